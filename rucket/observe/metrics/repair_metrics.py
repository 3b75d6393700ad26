"""Metrics for replica repair, reported by the maintenance process."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

import msgspec

from rucket.observe.metrics.metric_factory import counter, gauge
from rucket.ports.cluster import NodeReport

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping

    from rucket.ports.cluster import RepairGaps, RepairProgress


class RepairMetrics:
    """Metrics for missing and surplus replicas and fragments, and for re-encoding.

    The values come from `rucket.cluster.blobs.replica_repair` (this node),
    `rucket.cluster.blobs.missing_replicas` (nodes that are down),
    `rucket.cluster.blobs.surplus_replicas` and `rucket.jobs.redundancy.reencoding`.

    Args:
        on_report: receives this node's report at startup and whenever the report changes.
        report_absent: receives the number of missing blobs for each node that is down.
    """

    def __init__(
        self,
        on_report: Callable[[NodeReport], None] = lambda _: None,
        report_absent: Callable[[dict[str, int]], None] = lambda _: None,
    ) -> None:
        self._notify = on_report
        self._report = NodeReport(awaits_first_count=True)
        self._report_lock = threading.Lock()
        on_report(self._report)  # The report of the previous maintenance process is out of date.
        self._report_absent = report_absent
        self._missing_count = 0
        self._absent_count = 0
        self._reencode_count = 0
        self._missing_blobs = gauge(
            "rucket_repair_missing_blobs",
            "Number of replicas and fragments that need repair, including those on nodes that "
            "are down. Sum the values of all nodes to get the cluster total.",
        )
        self._counting = gauge(
            "rucket_repair_counting",
            "1 while this node is still counting its missing blobs. During that time, "
            "`rucket_repair_missing_blobs` is only a lower bound.",
        )
        self._counting.set(1)
        self._missing_bytes = gauge(
            "rucket_repair_missing_bytes",
            "Total size of the missing blobs, in bytes. Blobs of unknown size are not counted.",
        )
        self._fetched_blobs = counter(
            "rucket_repair_fetched_blobs_total",
            "Missing replicas and fragments that this node has fetched or rebuilt.",
        )
        self._fetched_bytes = counter(
            "rucket_repair_fetched_bytes_total",
            "Bytes of replicas and fragments fetched or rebuilt.",
        )
        self._surplus = gauge(
            "rucket_repair_surplus_blobs",
            "Replicas and fragments stored on this node but assigned to other nodes. They are "
            "deleted after the assigned nodes have a copy.",
        )
        self._pending_reencode = gauge(
            "rucket_repair_unfit_blobs",
            "Blobs that this node is re-encoding because their fragment count does not match "
            "the cluster size.",
        )
        self._reencoded_bytes = counter(
            "rucket_repair_refitted_bytes_total", "Bytes of blobs that were re-encoded."
        )
        self._lost = counter(
            "rucket_repair_lost_blobs_total",
            "Blobs that are still in use but cannot be read, because all replicas or too many "
            "fragments are lost.",
        )
        self._unrecoverable = gauge(
            "rucket_repair_unrecoverable_blobs",
            "Unrecoverable blobs that belong to existing objects, as detected by this node. "
            "`rucket cluster lost-objects` lists the objects by bucket and key.",
        )
        self._unrecoverable.set(0)
        self._backlog = gauge(
            "rucket_repair_backlog_records",
            "Log records that the repair job has not yet checked. The value is at least 1 while "
            "a full scan is in progress.",
        )

    def is_missing(
        self, blob_count: int, size_bytes: int, counted_placement: int | None = None
    ) -> None:
        """Records how many blobs this node lacks.

        `counted_placement` identifies the placement that the count is based on, as in `NodeReport`.
        It is None while the node is still counting.
        """
        self._missing_blobs.set(blob_count + self._absent_count)
        self._missing_bytes.set(size_bytes)
        self._counting.set(counted_placement is None)
        self._missing_count = blob_count
        with self._report_lock:
            work = msgspec.structs.replace(
                self._report.work,
                missing_blobs=blob_count + self._reencode_count,
                missing_bytes=size_bytes,
            )
            is_waiting = self._report.awaits_first_count and counted_placement is None
            self._publish(
                work=work, counted_placement=counted_placement, awaits_first_count=is_waiting
            )

    def progressed(self, progress: RepairProgress) -> None:
        """Records the remaining bytes and the rate of this node's repair."""
        with self._report_lock:
            self._publish(progress=progress)

    def has_gaps(self, gaps: RepairGaps | None) -> None:
        """Records the result of a complete count, or None while the node is counting."""
        with self._report_lock:
            self._publish(gaps=gaps)

    def are_absent(self, by_node: Mapping[str, int], charged: int) -> None:
        """Records the number of missing blobs (replicas or fragments) for each node that is down.

        Each remaining node reports a share of these blobs. `charged` is this node's share, which is
        added to its own count of missing blobs.
        """
        self._absent_count = charged
        self._missing_blobs.set(self._missing_count + charged)
        self._report_absent(dict(by_node))
        with self._report_lock:
            self._publish(absent=dict(by_node))

    def is_unfit(self, blob_count: int) -> None:
        """Records the number of blobs awaiting re-encoding. The backlog counts them as missing."""
        self._pending_reencode.set(blob_count)
        self._reencode_count = blob_count
        self._update_backlog(missing_blobs=self._missing_count + blob_count)

    def refitted(self, size_bytes: int) -> None:
        """Records that a blob was re-encoded."""
        self._reencoded_bytes.inc(size_bytes)

    def is_surplus(self, blob_count: int) -> None:
        """Records the number of local blobs that belong on other nodes and have not moved yet."""
        self._surplus.set(blob_count)
        self._update_backlog(surplus_blobs=blob_count)

    def fetched(self, size_bytes: int) -> None:
        """Records that a blob was fetched from another node."""
        self._fetched_blobs.inc()
        self._fetched_bytes.inc(size_bytes)

    def lost(self) -> None:
        """Records that a referenced blob was not found on any node."""
        self._lost.inc()

    def are_unrecoverable(self, blob_count: int) -> None:
        """Records how many referenced blobs are currently known to be unrecoverable."""
        self._unrecoverable.set(blob_count)

    def observed(self, down: Collection[str], *, has_storage: bool) -> None:
        """Records which peers are unreachable, and whether this node can store blobs."""
        with self._report_lock:
            self._publish(down=tuple(sorted(down)), has_storage=has_storage)

    def is_behind_by(self, record_count: int) -> None:
        """Records the number of log records that repair has not checked yet.

        A pending full comparison of expected and stored blobs counts as one extra record.
        """
        self._backlog.set(record_count)
        self._update_backlog(unseen_records=record_count)

    def _update_backlog(self, **changes: int) -> None:
        with self._report_lock:
            self._publish(work=msgspec.structs.replace(self._report.work, **changes))

    def _publish(self, **changes: object) -> None:
        report = msgspec.structs.replace(self._report, **changes)
        if report != self._report:
            self._report = report
            self._notify(report)
