"""Finds the replicas and fragments on this node that belong on other nodes, and removes them.

Surplus files arise when nodes are added or removed, and when a node substitutes for a node that is
down. `rucket.cluster.blobs.surplus_removal` decides whether a removal is safe. Blobs that no row
references are orphans, which `rucket.jobs.garbage` removes.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs.census import BLOBS_PER_CENSUS
from rucket.cluster.blobs.surplus_removal import SurplusRemoval

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.observe.repair_metrics import RepairMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.copies import ReplicaStore

INTERVAL_S: Final = 60 * 60.0
"""The time between scans if the last scan left no surplus."""

RETRY_S: Final = 30.0
_IDS_PER_LIST: Final = 1000
_LOOK_COST_BYTES: Final = 4096


@dataclass(frozen=True, slots=True)
class SurplusReplicaPorts:
    """The ports of `SurplusReplicaRemover`.

    Attributes:
        own: the blobs of this node alone.
        is_named: whether a row references a blob.
        is_current: see `SurplusRemoval`.
    """

    own: ReplicaStore
    members: Members
    is_named: Callable[[BlobId], bool]
    observer: RepairMetrics
    clock: Clock
    is_current: Callable[[], bool] = lambda: True


class SurplusReplicaRemover:
    """A `Compaction` of `rucket.jobs.compaction`. Blocks, and is used by one thread at a time.

    Attributes:
        has_nothing_left: whether placement gives this node nothing, and the last scan found no
            referenced blob. A leaving node may then leave the cluster.
    """

    def __init__(self, ports: SurplusReplicaPorts) -> None:
        self._ports = ports
        self._removal = SurplusRemoval(ports.own, ports.members, ports.clock, ports.is_current)
        self._next_s = float("-inf")
        self._running: Iterator[int] | None = None
        self.has_nothing_left = False

    def step(self) -> int:
        """Does a bounded amount of work. Returns its cost in bytes, or 0 at the end of a scan."""
        now_s = self._ports.clock.monotonic_s()
        if not self._removal.is_settled():
            self._running, self._next_s = None, float("-inf")
            self.has_nothing_left = False
            return 0
        if self._running is None:
            if now_s < self._next_s or not self._ports.members.is_moving:
                return 0
            self._running = self._scan()
        try:
            return next(self._running)
        except StopIteration:
            self._running = None
            return 0
        except BaseException:
            self._running, self._next_s = None, now_s + RETRY_S
            raise

    def _scan(self) -> Iterator[int]:
        members = self._ports.members
        left_count = kept_count = 0
        after: BlobId | None = None
        while listed := self._ports.own.list_ids(after, _IDS_PER_LIST):
            after = listed[-1][0]
            surplus = [each for each, _ in listed if not members.is_kept_here(each)]
            kept_count += len(listed) - len(surplus)
            named = [blob_id for blob_id in surplus if self._ports.is_named(blob_id)]
            yield _LOOK_COST_BYTES
            for start in range(0, len(named), BLOBS_PER_CENSUS):
                some = named[start : start + BLOBS_PER_CENSUS]
                left_count += len(some) - self._removal.remove_surplus(some)
                yield _LOOK_COST_BYTES * len(some)
        self._ports.observer.is_surplus(left_count)
        is_member = members.own in {node.name for node in members.map.nodes}
        self.has_nothing_left = not (is_member or left_count or kept_count)
        interval_s = RETRY_S if left_count else INTERVAL_S
        self._next_s = self._ports.clock.monotonic_s() + interval_s
