"""Counts the replicas and fragments that are missing because nodes are down.

A node that is down cannot report its backlog, and the other nodes have not started to rebuild its
data. The count is therefore derived from the referenced blobs and the placement. For replicated
blobs, the scan covers only the placement groups assigned to nodes that are down.

If the nodes share one index, only one node scans it. The other nodes copy the counts from its
report, so that every node can show them.
"""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from functools import cache
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs.group_references import GroupScan, group_holders, shape_of
from rucket.cluster.members import holders_of
from rucket.cluster.placement import group_of
from rucket.model.errors import DeviceError
from rucket.store.blobs.blob_ids import coding_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.observe.metrics.repair_metrics import RepairMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.index import IndexReader
    from rucket.ports.replicas import BlobPeer

RECOUNT_S: Final = 30.0
"""The minimum pause before missing replicas are counted again.

The pause is extended to ten times the duration of the last count if that is longer.
"""

_COPY_INTERVAL_S: Final = 2.0
_PAUSE_TO_WORK_RATIO: Final = 10
_BLOB_COST_BYTES: Final = 256
_NAME: Final = attrgetter("name")


def scanning_peer(members: Members) -> BlobPeer | None:
    """Returns the node that runs the full scans of a shared index, or None if this node does.

    That is the first reachable node in name order. If nodes disagree about reachability, a scan
    merely runs twice.
    """
    earlier = (each for each in members.peers if each.name < members.local_name)
    return min((each for each in earlier if not each.is_unreachable), key=_NAME, default=None)


class MissingReplicaCounter:
    """A background job that counts the missing replicas in small steps.

    Implements the `Compaction` protocol of `rucket.jobs.reclaiming.compaction`.

    Blocks, and is not thread-safe.

    Args:
        index: An index reader for exclusive use by this job.
        will_be_reencoded: Returns whether an erasure-coded blob will be re-encoded for the
            remaining nodes. The re-encoding job counts such blobs.
        is_index_shared: Whether all nodes read the same index.
    """

    def __init__(
        self,
        members: Members,
        index: IndexReader,
        will_be_reencoded: Callable[[bytes], bool],
        observer: RepairMetrics,
        clock: Clock,
        *,
        is_index_shared: bool = False,
    ) -> None:
        self._is_index_shared = is_index_shared
        self._copied: dict[str, int] = {}
        self._members = members
        self._index = index
        self._will_be_reencoded = will_be_reencoded
        self._observer = observer
        self._clock = clock
        self._last_state: object = None
        self._next_s = float("-inf")
        self._running: Iterator[int] | None = None

    def step(self) -> int:
        """Continues the count. Returns the step's cost in bytes, or 0 if no work remains."""
        members = self._members
        unreachable = members.out.union(peer.name for peer in members.peers if peer.is_unreachable)
        scanner = scanning_peer(members) if self._is_index_shared else None
        state = unreachable, members.map, members.full_map, scanner and scanner.name
        if state != self._last_state:
            self._last_state, self._running, self._next_s = state, None, float("-inf")
            self._copied = {}
            if not unreachable:
                self._observer.are_absent({}, 0)
        if self._running is None:
            if not unreachable or self._clock.monotonic_s() < self._next_s:
                return 0
            if scanner is not None:
                self._copy(scanner, unreachable)
                return 0
            self._running = self._count(unreachable, reports_all=self._is_index_shared)
        try:
            return next(self._running)
        except StopIteration:
            self._running = None
            return 0
        except BaseException:
            self._last_state = self._running = None
            raise

    def _copy(self, scanner: BlobPeer, down_nodes: frozenset[str]) -> None:
        # The next node takes over once the scanner is known to be down.
        with suppress(DeviceError):
            absent = scanner.report().absent
            self._copied = {name: count for name, count in absent.items() if name in down_nodes}
        self._observer.are_absent(self._copied, 0)
        self._next_s = self._clock.monotonic_s() + _COPY_INTERVAL_S

    def _count(self, down_nodes: frozenset[str], *, reports_all: bool) -> Iterator[int]:
        started_s = self._clock.monotonic_s()
        missing: Counter[str] = Counter(dict.fromkeys(down_nodes, 0))
        degraded_count = 0
        members = self._members

        @cache
        def is_affected(group: int, fragment_count: int) -> bool:
            holders = group_holders(members.map, group, fragment_count)
            return "" in holders or not down_nodes.isdisjoint(holders)

        scan = GroupScan(self._index, is_affected)
        while not scan.is_complete:
            page = scan.next_page()
            by_layout: dict[object, list[BlobId]] = {}
            for blob_id in page:
                by_layout.setdefault(
                    (group_of(blob_id), coding_of(blob_id), shape_of(blob_id)), []
                ).append(blob_id)
            for blob_ids in by_layout.values():
                absent, is_reported_locally = self._absent_holders(blob_ids[0], down_nodes)
                for name in absent:
                    missing[name] += len(blob_ids)
                degraded_count += len(blob_ids) * (
                    bool(absent) if reports_all else is_reported_locally
                )
            yield (len(page) + 1) * _BLOB_COST_BYTES
        self._observer.are_absent(missing, degraded_count)
        now_s = self._clock.monotonic_s()
        self._next_s = now_s + max(RECOUNT_S, _PAUSE_TO_WORK_RATIO * (now_s - started_s))

    def _absent_holders(
        self, blob_id: BlobId, down_nodes: frozenset[str]
    ) -> tuple[list[str], bool]:
        """Returns which of a blob's holders are down, and whether this node should report the blob.

        A degraded blob is reported by its first reachable holder.
        """
        members = self._members
        holders = holders_of(members.map, blob_id)
        absent = [name for name in holders if name in down_nodes]
        if "" in holders and not self._will_be_reencoded(blob_id):
            full_holders = holders_of(members.full_map, blob_id)
            absent += [name for name in full_holders if name in down_nodes and name not in holders]
        first_reachable = next((name for name in holders if name and name not in down_nodes), "")
        return absent, bool(absent) and first_reachable == members.local_name
