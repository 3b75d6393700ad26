"""Finds the replicas and fragments on this node that belong on other nodes, and removes them.

Surplus files arise when nodes are added or removed, and when a node substitutes for a node that is
down. `rucket.cluster.blobs.surplus_deletion` decides whether a removal is safe. Unreferenced blobs
are orphans, which `rucket.jobs.reclaiming.garbage` removes.

The job keeps a set of placement groups that are due for a scan. A placement change adds the groups
that this node no longer holds. A group whose surplus files could not be removed is scanned again
after `RETRY_S`. All groups are due after a start and every `INTERVAL_S`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs import blob_holds
from rucket.cluster.blobs.census import BLOBS_PER_CENSUS
from rucket.cluster.blobs.group_references import (
    REPLICATED,
    group_holders,
    shape_of,
)
from rucket.cluster.blobs.surplus_deletion import SurplusDeletion
from rucket.cluster.members import QUEUED_MAPS_MAX
from rucket.cluster.placement import GROUP_COUNT, group_of, has_slots
from rucket.model.identifiers.slot_ids import blob_of, slot_of
from rucket.state.rows import referenced_among
from rucket.store.blobs.passes import BYTES_PER_STEP

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from rucket.cluster.members import Members
    from rucket.cluster.placement import ClusterMap
    from rucket.model.jobs.holds import Hold
    from rucket.model.names import BlobId
    from rucket.observe.metrics.repair_metrics import RepairMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.index import IndexReader
    from rucket.ports.replicas import ReplicaStore

INTERVAL_S: Final = 60 * 60.0
"""The interval between full scans of all placement groups."""

RETRY_S: Final = 30.0
FULL_LISTING_THRESHOLD: Final = GROUP_COUNT
"""If a node stores fewer blobs than this, listing them all is cheaper than finding the placement
groups that have moved.
"""

_LISTED_COST_BYTES: Final = 64
_CHECK_COST_BYTES: Final = 4096


@dataclass(frozen=True, slots=True)
class SurplusReplicaPorts:
    """The dependencies of `SurplusReplicaRemover`.

    Attributes:
        local: The local blob store.
        index: An index reader for exclusive use by this job.
        fragment_counts: Returns the shapes of recently written blobs.
        inspect: Asks repair to inspect a blob. See `SurplusDeletion`.
        is_current: See `SurplusDeletion`.
        scanned: The same devices as `local`, listed without summaries. None if `local` is listed
            in that way.
    """

    local: ReplicaStore
    members: Members
    index: IndexReader
    observer: RepairMetrics
    clock: Clock
    fragment_counts: Callable[[], Iterable[int]]
    inspect: Callable[[BlobId], None]
    is_current: Callable[[], bool] = lambda: True
    scanned: ReplicaStore | None = None


class SurplusReplicaRemover:
    """A background job that removes surplus replicas and fragments in small steps.

    Implements the `Compaction` protocol of `rucket.jobs.reclaiming.compaction`. The methods block
    and are not thread-safe.
    """

    def __init__(self, ports: SurplusReplicaPorts) -> None:
        self._ports = ports
        self._removal = SurplusDeletion(
            ports.local, ports.members, ports.clock, ports.is_current, ports.inspect
        )
        self._maps = ports.members.subscribe_to_maps()
        self._map = ports.members.map
        self._earlier_maps: list[ClusterMap] = []
        self._fragment_counts = {REPLICATED}
        self._due: set[int] = set()
        self._remaining_counts: dict[int, int] = {}
        self._stored_counts: dict[int, int] = {}
        self._next_full_s = float("-inf")
        self._retry_s = float("-inf")
        self._running: Iterator[int] | None = None
        self._drained_map: ClusterMap | None = None
        self._unsettled: Hold | None = None

    @property
    def is_drained(self) -> bool:
        """Whether this node is excluded from placement and no longer stores any referenced blob.

        If so, a departing node can safely leave the cluster. Thread-safe.
        """
        return self._drained_map is self._ports.members.map

    def holds(self) -> Sequence[Hold]:
        """Returns the reason why surplus files are being kept, if any. Thread-safe."""
        members = self._ports.members
        if not members.is_rebalancing_enabled:
            return (blob_holds.PAUSED,)
        if self._unsettled is not None:
            return (self._unsettled,)
        if not self._remaining_counts:
            return ()
        is_reachable = not any(peer.is_unreachable for peer in members.peers)
        return (blob_holds.HOLDERS_INCOMPLETE if is_reachable else blob_holds.HOLDERS_UNAVAILABLE,)

    def step(self) -> int:
        """Continues the scan. Returns the step's cost in bytes, or 0 if no work remains."""
        self._follow_placement()
        if not self._removal.is_settled():
            self._running = self._drained_map = None
            if not self._is_in_placement():
                self._next_full_s = float("-inf")
            # The routine scan after a start is not work that is known to be waiting.
            has_work = self._earlier_maps or self._remaining_counts or not self._is_in_placement()
            hold = blob_holds.unsettled(is_current=self._ports.is_current())
            self._unsettled = hold if has_work else None
            return 0
        self._unsettled = None
        now_s = self._ports.clock.monotonic_s()
        if self._running is None:
            if not self._ports.members.is_rebalancing_enabled:
                return 0
            self._plan(now_s)
            if not (self._due or self._earlier_maps):
                return 0
            self._running = self._scan()
        running, self._running = self._running, None
        cost_bytes = 0
        for cost in running:
            cost_bytes += cost
            if cost_bytes >= BYTES_PER_STEP:
                self._running = running
                return cost_bytes
        return 0

    def run_now(self) -> None:
        """Schedules an immediate scan of all placement groups."""
        self._next_full_s = float("-inf")

    def _is_in_placement(self) -> bool:
        return any(node.name == self._ports.members.local_name for node in self._map.nodes)

    def _follow_placement(self) -> None:
        may_have_dropped = len(self._maps) >= QUEUED_MAPS_MAX
        while self._maps:
            self._earlier_maps.append(self._map)
            self._map, self._running = self._maps.popleft(), None
        if may_have_dropped or len(self._earlier_maps) >= QUEUED_MAPS_MAX:
            self._earlier_maps.clear()
            self._next_full_s = float("-inf")

    def _plan(self, now_s: float) -> None:
        """Schedules the placement groups whose periodic scan or retry is due.

        A node that is excluded from placement always scans all groups.
        """
        if self._remaining_counts and (now_s >= self._retry_s or self._earlier_maps):
            self._due.update(self._remaining_counts)
        is_started = bool(self._due or self._earlier_maps)
        if now_s >= self._next_full_s or (is_started and not self._is_in_placement()):
            self._due, self._next_full_s = set(range(GROUP_COUNT)), now_s + INTERVAL_S
            self._earlier_maps.clear()

    def _schedule_moved_groups(self) -> Iterator[int]:
        """Schedules a scan of the placement groups that have moved to other nodes."""
        counts = {*self._fragment_counts}
        counts.update(self._ports.fragment_counts())
        for group in range(GROUP_COUNT):
            if any(
                self._local_share(earlier_map, group, count) > share
                for count in counts
                for share in [self._local_share(self._map, group, count)]
                if has_slots(count) or not share
                for earlier_map in self._earlier_maps
            ):
                self._due.add(group)
            yield _CHECK_COST_BYTES
        self._earlier_maps.clear()

    def _scan(self) -> Iterator[int]:
        """Scans the scheduled placement groups.

        A group stays scheduled until its surplus files have been processed.
        """
        if self._earlier_maps and sum(self._stored_counts.values()) < FULL_LISTING_THRESHOLD:
            self._due, self._earlier_maps = set(range(GROUP_COUNT)), []
        elif self._earlier_maps:
            yield from self._schedule_moved_groups()
        is_full = len(self._due) == GROUP_COUNT
        groups: list[int] = []
        surplus: list[BlobId] = []
        store = self._ports.local
        if self._ports.scanned is not None and not self._is_in_placement():
            store = self._ports.scanned  # A summary must not be the proof that this node is empty.
        for group, blob_ids in store.list_groups(sorted(self._due)):
            groups.append(group)
            self._stored_counts[group] = len(blob_ids)
            if blob_ids:
                surplus += self._surplus_among(group, blob_ids)
                yield _LISTED_COST_BYTES * len(blob_ids)
            if not surplus or len(surplus) >= BLOBS_PER_CENSUS:
                yield from self._remove(groups, surplus)
                groups, surplus = [], []
        yield from self._remove(groups, surplus)
        self._ports.observer.is_surplus(sum(self._remaining_counts.values()))
        is_empty = is_full and not (self._is_in_placement() or self._remaining_counts)
        self._drained_map = self._map if is_empty else None
        self._retry_s = self._ports.clock.monotonic_s() + RETRY_S

    def _local_share(self, cluster_map: ClusterMap, group: int, shape: int) -> int:
        """Returns how many of this node's slots a placement uses. Those are the first slots."""
        return group_holders(cluster_map, group, shape).count(self._ports.members.local_name)

    def _surplus_among(self, group: int, file_ids: Sequence[BlobId]) -> list[BlobId]:
        shapes = [shape_of(each) for each in file_ids]
        self._fragment_counts.update(shapes)
        shares = {each: self._local_share(self._map, group, each) for each in set(shapes)}
        return [
            file_id
            for file_id, shape in zip(file_ids, shapes, strict=True)
            if (slot_of(file_id) or 0) >= shares[shape]
        ]

    def _remove(self, groups: Sequence[int], surplus: Sequence[BlobId]) -> Iterator[int]:
        """Removes the surplus files that can safely be removed, and counts the rest by group."""
        remaining: list[BlobId] = []
        for start in range(0, len(surplus), BLOBS_PER_CENSUS):
            batch = surplus[start : start + BLOBS_PER_CENSUS]
            referenced = set(referenced_among(self._ports.index, map(blob_of, batch)))
            live = [each for each in batch if blob_of(each) in referenced]
            remaining += self._removal.remove_surplus(live)
            yield _CHECK_COST_BYTES * len(batch)
        for group in groups:
            self._remaining_counts.pop(group, None)
            self._due.discard(group)
        for group in map(group_of, remaining):
            self._remaining_counts[group] = self._remaining_counts.get(group, 0) + 1
