"""The names that a stack has given to a node and to the regions."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

STACK_NAMES_VARIABLE: Final = "RUCKET_STACK_NAMES"
"""Holds `StackNames` as JSON. It is no setting, because an earlier release would refuse that."""

_Name = Annotated[str, msgspec.Meta(pattern=r"\A[\w.-]*\Z", max_length=253)]


class StackNames(msgspec.Struct, frozen=True):
    """The names for messages and commands. All of them are empty outside a stack.

    Attributes:
        node: the name of this server. Empty for a pod, whose host name is its name.
        regions: the name of each region in the stack, by its S3 name.
    """

    stack: _Name = ""
    node: _Name = ""
    regions: dict[str, _Name] = {}

    def region(self, s3_name: str) -> str:
        """Returns the operator's name for a region."""
        return self.regions.get(s3_name, s3_name)


NO_STACK: Final = StackNames()
