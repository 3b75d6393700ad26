"""Finds blobs that may need repair, by comparing what this node should store with what it has.

The work is divided into scans. Each scan reads the references of some placement groups once, and
keeps its position when the placement changes::

    full scan        all groups of this node          after a start or a lost device, and daily
    change scan      groups in which this node's      after each placement change
                     role differs from an earlier
                     placement
    urgent scan      groups with several holders      before either of these
                     that are down
    fragment scan    groups with irregular fragments  after an inconclusive check

A scan always selects groups according to the latest placement, so after a change it may already
have skipped groups that now matter. To cover those groups, each placement change adds a scan that
compares the new placement with the previous one. The newest scan runs first.

A fragment is *irregular* if its number differs from this node's position among the holders, or if
the blob has too few holders. Only such fragments can become duplicates when other holders change.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs.group_references import (
    REPLICATED,
    GroupScan,
    group_holders,
    shape_of,
)
from rucket.cluster.members import QUEUED_MAPS_MAX
from rucket.cluster.placement import GROUP_COUNT, group_of
from rucket.model.identifiers.slot_ids import layout_of
from rucket.store.blobs.blob_ids import BlobKind, coding_of

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable

    from rucket.cluster.members import Members
    from rucket.cluster.placement import ClusterMap
    from rucket.model.identifiers.slot_ids import StripeLayout
    from rucket.model.names import BlobId
    from rucket.ports.index import IndexReader
    from rucket.ports.replicas import ReplicaStore

SWEEPS_MAX: Final = 32
"""The maximum number of pending scans. Each scan keeps a placement in memory, so a single full scan
replaces all of them when this limit is exceeded.
"""

_IDS_PER_LIST: Final = 4000
_SELECTIONS_MAX: Final = 4 * GROUP_COUNT
_FULL: Final = "full"
_URGENT: Final = "urgent"
_FRAGMENTS: Final = "fragments"


class _Listing:
    """A paginated listing of this node's stored blobs, for lookups in ascending ID order."""

    def __init__(self, local: ReplicaStore) -> None:
        self._local = local
        self._last: BlobId | None = None
        self._is_at_end = False
        self.page: set[BlobId] = set()

    def covers(self, blob_id: BlobId) -> bool:
        """Returns whether the blob's ID falls within the range of the current page."""
        return self._is_at_end or (self._last is not None and blob_id <= self._last)

    def advance(self) -> None:
        """Lists the next page. This call blocks."""
        listed = self._local.list_ids(self._last, _IDS_PER_LIST)
        self.page = {blob_id for blob_id, _ in listed}
        self._last, self._is_at_end = (listed[-1][0], False) if listed else (None, True)


@dataclass(slots=True)
class _Sweep:
    """A scan in progress.

    Attributes:
        is_routine: Whether the count of missing blobs is valid before this scan finishes.
        reset_selection: Makes the scan select its groups again.
        listing: Filters out the stored replicas. Only a full scan has a listing, because most blobs
            in the other scans must be opened anyway.
        pending: The references that have been read but not yet inspected.
    """

    scan: GroupScan
    is_routine: bool
    reset_selection: Callable[[], None]
    listing: _Listing | None
    pending: deque[BlobId] = field(default_factory=deque)


class BlobComparison:
    """Compares the blobs that the index references with the blobs that this node stores.

    The methods block and are not thread-safe.

    Attributes:
        map: The placement that the scans use.
        fragment_counts: The shapes of the erasure-coded blobs that have been seen in the
            index or the log. Any thread may read this attribute.
        layouts: The layouts that have been seen since the last finished full scan began.
    """

    def __init__(self, local: ReplicaStore, members: Members, index: IndexReader) -> None:
        self._local = local
        self._members = members
        self._index = index
        self._maps = members.subscribe_to_maps()
        self._sweeps: dict[Hashable, _Sweep] = {}
        self._irregular: set[tuple[int, int]] = set()
        self.map = members.map
        self.fragment_counts: frozenset[int] = frozenset()
        self.layouts: set[StripeLayout] = set()
        self._new_layouts: set[StripeLayout] = set()

    @property
    def is_running(self) -> bool:
        """Whether any scan is unfinished."""
        return bool(self._sweeps)

    @property
    def is_complete(self) -> bool:
        """Whether all missing blobs have been identified. True if only routine scans remain."""
        return all(each.is_routine for each in self._sweeps.values())

    def record_reference(self, blob_id: BlobId) -> None:
        """Records the shape of a blob that was added to the log after the last scan."""
        if blob_id[0] == BlobKind.CODED:
            self.fragment_counts |= {shape_of(blob_id)}
        if layout := layout_of(blob_id):
            self.layouts.add(layout)
            self._new_layouts.add(layout)

    def record_irregular(self, blob_id: BlobId) -> None:
        """Records that this node's fragment of a blob could become a duplicate."""
        self._irregular.add((group_of(blob_id), shape_of(blob_id)))

    def follow_placement(self) -> bool:
        """Schedules a scan for each placement change, and returns whether there was any change."""
        if not self._maps:
            return False
        may_have_dropped = len(self._maps) >= QUEUED_MAPS_MAX
        # An unfinished full scan covers the remaining references, unless it is a routine scan,
        # which is too slow.
        full = self._sweeps.get(_FULL)
        is_covered = full is not None and not (full.is_routine or full.scan.is_complete)
        stop = full.scan.position if full is not None and is_covered else None
        while self._maps:
            previous_map, self.map = self.map, self._maps.popleft()
            self._add(
                previous_map, partial(self._has_changed, previous_map), is_routine=False, stop=stop
            )
        for sweep in self._sweeps.values():
            sweep.reset_selection()
        if may_have_dropped or len(self._sweeps) > SWEEPS_MAX:
            self.compare_all(is_routine=False)
        else:
            self._add_urgent()
        return True

    def compare_all(self, *, is_routine: bool) -> None:
        """Starts a scan of all this node's placement groups, and cancels all other scans."""
        is_routine = is_routine and self.is_complete
        self._sweeps.clear()
        self._new_layouts.clear()
        self._add(_FULL, self._is_holder, is_routine=is_routine)
        self._add_urgent()

    def compare_irregular(self) -> None:
        """Starts a scan of the placement groups that may contain duplicate fragments, if any."""
        if self._irregular:
            self._add(_FRAGMENTS, self._is_irregular, is_routine=True)

    def advance(self, inspect: Callable[[BlobId], None]) -> None:
        """Does a bounded amount of work, and passes at most one blob to `inspect`.

        `inspect` receives erasure-coded blobs, and replicated blobs that may be missing locally.
        After an error, the next call repeats the work.
        """
        name, sweep = next(reversed(self._sweeps.items()))
        pending, listing = sweep.pending, sweep.listing
        if not pending:
            if sweep.scan.is_complete:
                del self._sweeps[name]
                if name == _FULL:
                    self.layouts = sweep.scan.seen_layouts | self._new_layouts
                return
            pending += sweep.scan.next_page()
            self.fragment_counts |= sweep.scan.seen_counts
            self.layouts |= sweep.scan.seen_layouts
        while pending:
            blob_id = pending[0]
            if listing is not None and coding_of(blob_id) is None:
                if not listing.covers(blob_id):
                    listing.advance()
                    return
                if blob_id in listing.page:
                    pending.popleft()
                    continue
            inspect(blob_id)
            pending.popleft()
            return

    def _add(
        self,
        name: Hashable,
        select: Callable[[int, int], bool],
        *,
        is_routine: bool,
        stop: bytes | None = None,
    ) -> None:
        cached = lru_cache(maxsize=_SELECTIONS_MAX)(select)
        # A full scan reads all erasure-coded references, to learn their shapes.
        needs_counts = name in {_FULL, _URGENT}
        scan = GroupScan(
            self._index, cached, lambda: None if needs_counts else self.fragment_counts, stop
        )
        listing = _Listing(self._local) if name == _FULL else None
        self._sweeps.pop(name, None)
        self._sweeps[name] = _Sweep(scan, is_routine, cached.cache_clear, listing)

    def _add_urgent(self) -> None:
        """Schedules a priority scan of the placement groups that have several holders down.

        The list of missing blobs has a size limit. These groups are scanned first so that less
        urgent blobs do not fill the list.
        """
        down = {peer.name for peer in self._members.peers if peer.is_unreachable}
        if len(down) <= 1:
            return
        full_map = self._members.full_map

        def is_urgent(group: int, fragment_count: int) -> bool:
            holders = group_holders(full_map, group, fragment_count)
            return sum(each in down for each in holders) > 1 and self._is_holder(
                group, fragment_count
            )

        self._add(_URGENT, is_urgent, is_routine=True)

    def _is_holder(self, group: int, fragment_count: int) -> bool:
        return self._members.local_name in group_holders(self.map, group, fragment_count)

    def _is_irregular(self, group: int, fragment_count: int) -> bool:
        return (group, fragment_count) in self._irregular and self._is_holder(group, fragment_count)

    def _has_changed(self, previous_map: ClusterMap, group: int, fragment_count: int) -> bool:
        """Returns whether this node holds the group and must inspect it again after a change.

        `previous_map` is the placement that applied before the change.
        """
        local, holders = self._members.local_name, group_holders(self.map, group, fragment_count)
        if local not in holders:
            return False
        previous_holders = group_holders(previous_map, group, fragment_count)
        if local not in previous_holders:
            return True
        if fragment_count == REPLICATED or holders == previous_holders:
            return False
        has_moved = [each == local for each in holders] != [
            each == local for each in previous_holders
        ]
        return has_moved or "" in holders or (group, fragment_count) in self._irregular
