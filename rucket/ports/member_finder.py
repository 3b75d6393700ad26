"""Discovery of a cluster's nodes, where no setting names them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol


@dataclass(frozen=True, slots=True)
class FoundMembers:
    """The result of one search.

    Attributes:
        members: where each member is reached, by name: host, an address, and port.
        troubles: what is in the way of finding more, for the operator.
    """

    members: dict[str, tuple[str, int]]
    troubles: tuple[str, ...] = ()


class MemberFinder(Protocol):
    """Looks where members are announced."""

    def find(self) -> FoundMembers:
        """The nodes that are announced now. Blocks, for a bounded time; failures are in `troubles`.
        All nodes that search at the same time find the same.
        """
        ...
