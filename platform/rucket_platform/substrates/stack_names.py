"""Passes the stack's names to a node, which uses them in its problems and their commands.

The names are in an environment variable, because an earlier release would refuse a new setting.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Mapping

STACK_NAMES_VARIABLE: Final = "RUCKET_STACK_NAMES"


def encode_names(stack: str, node: str, regions: Mapping[str, str]) -> str:
    """Return the variable's value. `regions` has the name of each region by its S3 name."""
    names = {"stack": stack, "node": node, "regions": dict(regions)}
    return json.dumps(names, sort_keys=True, separators=(",", ":"))


def names_environment(encoded: str | None) -> dict[str, str]:
    """Return the variables for a node. A node that an earlier release has declared has none."""
    return {STACK_NAMES_VARIABLE: encoded} if encoded else {}
