"""Decides when a node takes the lease. No I/O.

The lease only keeps writers from interrupting each other. It expires when a node has seen the head
unchanged for a while on its own monotonic clock, so no clocks are compared.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.ports.database import Head

RENEW_INTERVAL_S: Final = 0.4
LEASE_S: Final = 3.0
UNREACHABLE_LEASE_S: Final = 1.5
"""The duration of the lease if the connection to the writer is lost too."""

RELUCTANCE_S: Final = 1.5
"""A node that would be a poor writer waits this much longer."""


class LeaseWatch:
    """Observes the lease on behalf of one node.

    Attributes:
        head: The last head, or None if the last attempt to read it failed.
        changed_s: When the head last changed or became readable.
    """

    def __init__(self, name: str, now_s: float) -> None:
        self._name = name
        self.head: Head | None = None
        self.changed_s = self._requested_s = now_s

    @property
    def writer(self) -> str:
        """The node that holds the lease, or an empty string."""
        return "" if self.head is None else self.head.writer

    def observe(self, head: Head, requested_s: float, now_s: float) -> None:
        """Records the result of a query that started at `requested_s`."""
        if head != self.head:
            self.head, self.changed_s = head, now_s
        self._requested_s = requested_s

    def is_available(self, reachable: Collection[str], *, is_good_writer: bool) -> bool:
        """Returns whether this node, which is not writing, should take the lease now."""
        head = self.head
        if head is None:
            return False
        if head.writer == self._name or (is_good_writer and (head.is_yielding or not head.writer)):
            return True
        lease_s = LEASE_S if head.writer in reachable else UNREACHABLE_LEASE_S
        return self._requested_s - self.changed_s > lease_s + (
            0 if is_good_writer else RELUCTANCE_S
        )
