"""The port for discovering cluster nodes that are not listed in the configuration."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol


@dataclass(frozen=True, slots=True)
class FoundMembers:
    """The result of a discovery attempt.

    Attributes:
        members: the IP address and port of each node, by name.
        problems: messages for the operator that explain why some nodes could not be found.
    """

    members: dict[str, tuple[str, int]]
    problems: tuple[str, ...] = ()


class MemberFinder(Protocol):
    """Queries a service discovery source for cluster nodes."""

    def find(self) -> FoundMembers:
        """Returns the nodes that are currently advertised. Blocks for a bounded time.

        Failures are reported in `problems`. Nodes that search at the same time get the same result.
        """
        ...
