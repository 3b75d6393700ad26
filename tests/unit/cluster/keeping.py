"""What one node of a cluster does to have what it should."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.cluster.blobs.repair_ports import RepairPorts
from rucket.cluster.blobs.replica_repair import ReplicaRepairer
from rucket.cluster.blobs.surplus_replicas import SurplusReplicaPorts, SurplusReplicaRemover
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import LogPositionLostError
from rucket.model.records import Content, Extent
from rucket.state.commands import DeleteObject, PutObject
from rucket.store.log_cursors import LogCursors
from tests.unit.fakes import FakeClock
from tests.unit.state.applied_log import FIRST_MS, AppliedLog, metadata

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from rucket.model.names import BlobId
    from rucket.ports.log import LogEntry
    from tests.unit.cluster.loopback_cluster import Cluster


class Keeping:
    """The log and the rows that all members have, and what one of them does about them.

    Args:
        made: the cluster.
        root: where the cursor goes.
        log: with a bucket; None: a new one.
        number: of the member; by default the last.
    """

    def __init__(
        self, made: Cluster, root: Path, log: AppliedLog | None = None, number: int = -1
    ) -> None:
        self.cluster = made
        self.node = made.nodes[number]
        self.members = made.members[number]
        self.own = self.node.own
        self.log = log or AppliedLog()
        if log is None:
            self.log.make_bucket()
        self.node.index = self.log.index
        self.clock = FakeClock()
        self.cursors = LogCursors(OsDisk(), str(root / f"cursors-{number}"))
        self.surplus_count = 0
        self.is_current = True
        self.excess = SurplusReplicaRemover(
            SurplusReplicaPorts(
                self.own,
                self.members,
                self.log.index,
                self,
                self.clock,
                lambda: self.repairer.fragment_counts(),  # noqa: PLW0108 - tests restart repair
                lambda blob_id: self.repairer.queue_repair(blob_id),  # noqa: PLW0108 - likewise
                lambda: self.is_current,
            )
        )
        self.first = 1
        self.available_bytes = 1 << 40
        self.missing = (0, 0)
        self.fetched_bytes: list[int] = []
        self.lost_count = self.backlog = self.unrecoverable_count = 0
        self.is_counted = False
        self.repairer = self.start()

    def start(self) -> ReplicaRepairer:
        """As the maintenance process does."""
        return ReplicaRepairer(
            RepairPorts(
                local=self.own,
                members=self.members,
                index=self.log.index,
                log=self,
                cursors=self.cursors,
                observer=self,
                clock=self.clock,
                is_current=lambda: self.is_current,
                available_bytes=lambda: self.available_bytes,
            )
        )

    def put(self, key: str, blob_id: BlobId, size_bytes: int) -> None:
        content = Content(extents=(Extent(blob_id, size_bytes),))
        self.log.committed(PutObject(self.log.new_id(), 1, key, metadata(), content))
        self.clock.now_ms = FIRST_MS + self.log.now_ms

    def delete(self, key: str) -> None:
        self.log.committed(DeleteObject(self.log.new_id(), 1, key))

    def run(self, later_s: float = 60.0) -> None:
        """Does what is to be done by then."""
        self.clock.now_ms += round(later_s * 1000)
        while self.repairer.step():
            pass
        while self.excess.step():
            pass

    # LogTail
    def read(self, after: int, last: int, size_bytes_max: int) -> Sequence[LogEntry]:
        del size_bytes_max
        if after + 1 < self.first:
            raise LogPositionLostError(after, self.first)
        return self.log.entries[after : min(last, after + 4)]

    # RepairMetrics
    def is_missing(self, blob_count: int, size_bytes: int, counted_placement: int | None) -> None:
        self.missing = blob_count, size_bytes
        self.is_counted = counted_placement == self.members.map.fingerprint

    def has_gaps(self, gaps) -> None:
        self.gaps = gaps

    def progressed(self, progress) -> None:
        self.progress = progress

    def are_unrecoverable(self, blob_count: int) -> None:
        self.unrecoverable_count = blob_count

    def fetched(self, size_bytes: int) -> None:
        self.fetched_bytes.append(size_bytes)

    # RepairMetrics
    def is_surplus(self, blob_count: int) -> None:
        self.surplus_count = blob_count

    def lost(self) -> None:
        self.lost_count += 1

    def is_behind_by(self, record_count: int) -> None:
        assert record_count >= 0
        self.backlog = record_count
