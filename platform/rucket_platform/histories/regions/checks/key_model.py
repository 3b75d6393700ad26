"""Decides which changes to an object key a region may show."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket_platform.histories.regions.calls import ABSENT, LOCKS, Kind
from rucket_platform.histories.regions.order import INITIAL

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.order import Order

_CHANGES: Final = frozenset({Kind.WRITE, Kind.COPY, Kind.DELETE})


class KeyModel:
    """The calls on one key.

    Attributes:
        changes: The writes and deletions that may have taken effect, starting with `INITIAL`.
        reads: The successful reads.
        misses: The reads that found no object.
    """

    def __init__(self, calls: Sequence[Call], order: Order) -> None:
        self.calls = calls
        self._order = order
        self.changes = [INITIAL, *(it for it in calls if it.kind in _CHANGES and not it.is_refused)]
        self.reads = [it for it in calls if it.kind in {Kind.READ, Kind.PROBE} and it.found]
        self.misses = [it for it in self.of_kind(Kind.READ) if it.code == "NoSuchKey"]

    def of_kind(self, kind: Kind) -> list[Call]:
        """Returns the calls of one kind."""
        return [call for call in self.calls if call.kind is kind]

    def writes_of(self, value: str) -> list[Call]:
        """Returns the changes that leave a value. Only `ABSENT` can have more than one."""
        return [change for change in self.changes if change.value == value]

    def removals(self, change: Call) -> list[Call]:
        """Returns the requests that may have deleted the version of a change by its ID."""
        return [
            call
            for call in self.of_kind(Kind.DELETE_VERSION)
            if call.version == change.version and not call.is_refused
        ]

    def current(self, call: Call, *, asks_peers: bool = False) -> list[Call]:
        """Returns the changes that may be the newest for a call.

        Args:
            asks_peers: Whether the call must take the reachable regions into account.
        """
        return [
            change
            for change in self.changes
            if change is not call
            and (
                self._order.may_have_seen(call, change) or self._is_known(change, call, asks_peers)
            )
            and self.successor(change, call, asks_peers=asks_peers) is None
        ]

    def successor(self, change: Call, call: Call, *, asks_peers: bool = False) -> Call | None:
        """Returns a request that had certainly replaced or removed a change before a call."""
        for removal in self.removals(change):
            if self.is_final(removal, change) and self._is_known(removal, call, asks_peers):
                return removal
        end_s = self._order.end_s(call)
        for later in self.changes:
            if (
                later is not call
                and self.precedes(change, later)
                and self._is_known(later, call, asks_peers)
                and not any(it.started_s <= end_s for it in self.removals(later))
            ):
                return later
        return None

    def is_final(self, removal: Call, change: Call) -> bool:
        """Whether a deletion by ID must have removed a version. A lock may keep the version."""
        is_lockable = any(
            call.attribute in LOCKS and call.value and not call.is_refused
            for call in self.of_kind(Kind.SET_ATTRIBUTE)
            if call.version in {"", change.version} and not self._order.saw(removal, call)
        )
        return removal.is_done and self.precedes(change, removal) and not is_lockable

    def precedes(self, earlier: Call, later: Call) -> bool:
        """Whether two changes must take effect in this order."""
        if earlier is later or later is INITIAL:
            return False
        is_replaced = later.expected == earlier.value != ABSENT
        # The home region fetches the key from the other regions before it decides a condition.
        was_fetched = (
            later.expected is not None
            and earlier.is_done
            and earlier.ended_s <= later.started_s
            and self._order.is_healthy(later)
        )
        return (
            is_replaced
            or was_fetched
            or self._order.precedes(earlier, later)
            or self._was_read(earlier, later)
        )

    def _is_known(self, change: Call, call: Call, asks_peers: bool) -> bool:  # noqa: FBT001
        """Whether a change has certainly taken effect, and a call has to take it into account."""
        if not change.is_done:
            return self._was_read(change, call)
        is_at_peer = change.ended_s <= call.started_s and self._order.reaches(call, change.region)
        return (
            self._order.saw(call, change)
            or (asks_peers and is_at_peer)
            or self._was_read(change, call)
        )

    def _was_read(self, change: Call, call: Call) -> bool:
        """Whether the region of a call had already returned the value of a change."""
        return any(
            read.found == change.value
            and read.region == call.region
            and read.ended_s <= call.started_s
            for read in self.reads
        )
