"""Metrics for background jobs, reported by the maintenance process."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from rucket.observe.metric_factory import counter, gauge

if TYPE_CHECKING:
    from collections.abc import Iterable


_MS_PER_S: Final = 1000


class JobMetrics:
    """Run and failure metrics for each background job (`rucket.jobs.runner`)."""

    def __init__(self) -> None:
        self._runs = counter(
            "rucket_job_runs_total", "Steps of background jobs that succeeded, by job.", "job"
        )
        self._failures = counter(
            "rucket_job_failures_total",
            "Steps of background jobs that failed and are tried again, by job.",
            "job",
        )
        self._succeeded = gauge(
            "rucket_job_last_success_timestamp_seconds",
            "When a step of a background job last succeeded, seconds since the Unix epoch.",
            "job",
            mode="max",
        )
        self._paused = gauge(
            "rucket_job_paused", "Whether a background job is paused: 1 or 0.", "job"
        )

    def begins(self, name: str) -> None:
        """Initializes a job's series to zero, so that alerts can use them."""
        for metric in (self._runs, self._failures, self._succeeded, self._paused):
            metric.labels(name)

    def succeeded(self, name: str, now_ms: int) -> None:
        """Records a successful step."""
        self._runs.labels(name).inc()
        self._succeeded.labels(name).set(now_ms / _MS_PER_S)

    def failed(self, name: str) -> None:
        """Records a failed step."""
        self._failures.labels(name).inc()

    def paused(self, name: str, *, is_paused: bool) -> None:
        """Records whether the job is paused."""
        self._paused.labels(name).set(is_paused)


class GarbageMetrics:
    """Metrics for blobs that are awaiting garbage collection (`rucket.jobs.garbage_age`)."""

    def __init__(self) -> None:
        self._count = gauge(
            "rucket_garbage_blobs",
            "Unreferenced blobs that wait for garbage collection; NaN while the node's index is "
            "not current.",
        )
        self._age = gauge(
            "rucket_garbage_oldest_age_seconds",
            "Time for which the oldest unreferenced blob has waited for garbage collection; 0 if "
            "there is none, NaN while the node's index is not current.",
        )

    def measured(self, blob_count: int, age_s: float) -> None:
        """Records a measurement."""
        self._count.set(blob_count)
        self._age.set(age_s)

    def unknown(self) -> None:
        """Records that this node cannot measure the garbage now."""
        self._count.set(math.nan)
        self._age.set(math.nan)


class ScrubMetrics:
    """The scrubber's progress and findings (`rucket.jobs.scrubbing`).

    Args:
        kinds: all kinds of corruption. Each series starts at zero so that alerts can use it.
    """

    def __init__(self, kinds: Iterable[str]) -> None:
        self._blobs = counter("rucket_scrub_blobs_verified_total", "Blobs verified to their end.")
        self._bytes = counter("rucket_scrub_bytes_verified_total", "Bytes of blobs verified.")
        self._rows = counter("rucket_scrub_rows_verified_total", "Rows of the index verified.")
        self._errors = counter(
            "rucket_scrub_errors_total", "Damages found, by kind; again in every cycle.", "kind"
        )
        for kind in kinds:
            self._errors.labels(kind)
        self._completed = gauge(
            "rucket_scrub_last_cycle_completed_timestamp_seconds",
            "End of the last complete cycle, seconds since the Unix epoch; 0 before the first one.",
            mode="max",
        )
        self._progress = gauge(
            "rucket_scrub_cycle_progress_ratio",
            "Progress of the cycle, 0 to 1; 1 until the next one is due.",
            mode="max",
        )

    def verified(self, row_count: int, blob_count: int, size_bytes: int) -> None:
        """Records verified rows, completed blobs and blob bytes."""
        self._rows.inc(row_count)
        self._blobs.inc(blob_count)
        self._bytes.inc(size_bytes)

    def found(self, kind: str) -> None:
        """Records an instance of corruption."""
        self._errors.labels(kind).inc()

    def progressed(self, ratio: float, last_completed_ms: int) -> None:
        """Records the progress of the current cycle and the end of the last complete cycle."""
        self._progress.set(ratio)
        self._completed.set(last_completed_ms / _MS_PER_S)


class CheckpointMetrics:
    """Metrics for index checkpoints."""

    def __init__(self) -> None:
        self._taken = counter("rucket_checkpoint_taken_total", "Checkpoints made.")
        self._failed = counter(
            "rucket_checkpoint_failed_total",
            "Checkpoints that could not be made; the log grows until one can.",
        )
        self._position = gauge(
            "rucket_checkpoint_position",
            "Last record of the log in the newest checkpoint.",
            mode="max",
        )
        self._completed = gauge(
            "rucket_checkpoint_last_completed_timestamp_seconds",
            "Time of the newest checkpoint, seconds since the Unix epoch; 0 before the first one.",
            mode="max",
        )
        self._size = gauge("rucket_checkpoint_size_bytes", "Size of the newest checkpoint.")
        self._duration = gauge(
            "rucket_checkpoint_duration_seconds",
            "Duration of the newest checkpoint, in which the index's own WAL couldn't shrink.",
        )

    def taken(self, position: int, size_bytes: int, duration_s: float, completed_ms: int) -> None:
        """Records a successful checkpoint."""
        self._taken.inc()
        self._position.set(position)
        self._size.set(size_bytes)
        self._duration.set(duration_s)
        self._completed.set(completed_ms / _MS_PER_S)

    def failed(self) -> None:
        """Records a failed checkpoint."""
        self._failed.inc()


class BackupMetrics:
    """Metrics for scheduled backups, reported by the node that runs them.

    Args:
        interval_s: the configured time between backups.
    """

    def __init__(self, interval_s: float) -> None:
        self._completed = gauge(
            "rucket_backup_last_completed_timestamp_seconds",
            "Time that the newest complete backup shows, seconds since the Unix epoch; 0 before "
            "the first one, and on nodes that have never been the leader.",
            mode="max",
        )
        gauge(
            "rucket_backup_interval_seconds",
            "Time from one scheduled backup to the next.",
            mode="max",
        ).set(interval_s)
        self._bytes = counter(
            "rucket_backup_copied_bytes_total", "Bytes of objects copied into backups."
        )
        self._failures = counter(
            "rucket_backup_failures_total", "Backups that could not be made, and are tried again."
        )

    def seen(self, created_ms: int) -> None:
        """Records the creation time of the newest complete backup."""
        self._completed.set(created_ms / _MS_PER_S)

    def copied(self, size_bytes: int) -> None:
        """Records bytes copied to the backup target."""
        self._bytes.inc(size_bytes)

    def failed(self) -> None:
        """Records a failed backup."""
        self._failures.inc()


class EventMetrics:
    """Metrics for event delivery (`rucket.jobs.event_delivery`)."""

    def __init__(self) -> None:
        self._delivered = counter(
            "rucket_events_delivered_total", "Events that the webhook has taken."
        )
        self._failures = counter(
            "rucket_events_delivery_failures_total", "Deliveries that failed and are tried again."
        )
        self._lost = counter(
            "rucket_events_lost_records_total",
            "Records of the log whose events are lost, since the log was removed before they were "
            "delivered.",
        )
        self._backlog = gauge(
            "rucket_events_backlog_records",
            "Backlog of the log's records that may have events to deliver.",
        )

    def delivered(self, event_count: int) -> None:
        """Records events that the sink has accepted."""
        self._delivered.inc(event_count)

    def failed(self) -> None:
        """Records a failed delivery, which will be retried."""
        self._failures.inc()

    def lost(self, record_count: int) -> None:
        """Records log records that were discarded before they were read."""
        self._lost.inc(record_count)

    def is_behind_by(self, record_count: int) -> None:
        """Sets the number of log records that have not been read yet."""
        self._backlog.set(record_count)


class AccessLogMetrics:
    """Metrics for access log delivery (`rucket.jobs.access_logs`). Gateways also use this class to
    count the lines that they drop.
    """

    def __init__(self) -> None:
        self._lines = counter(
            "rucket_access_log_lines_total",
            "Lines of buckets' access logs: delivered; refused by their target, or no longer "
            "configured; dropped, because the backlog was full.",
            "outcome",
        )
        self._age = gauge(
            "rucket_access_log_waiting_seconds",
            "Age of the oldest line of buckets' access logs that can't be delivered now.",
        )

    def delivered(self, line_count: int) -> None:
        """Records lines that were written to a log object."""
        self._lines.labels("delivered").inc(line_count)

    def refused(self, line_count: int) -> None:
        """Records lines that were discarded because delivery is not permitted."""
        self._lines.labels("refused").inc(line_count)

    def waits(self, age_s: float) -> None:
        """Sets the age of the oldest undelivered line."""
        self._age.set(age_s)

    def dropped(self, line_count: int) -> None:
        """Records lines that were dropped because the spool was full."""
        self._lines.labels("dropped").inc(line_count)


class LifecycleMetrics:
    """Metrics for lifecycle actions (`rucket.jobs.lifecycle`)."""

    def __init__(self) -> None:
        self._actions = counter(
            "rucket_lifecycle_actions_total",
            "Objects expired, delete markers removed, versions moved to another storage class and "
            "uploads ended by lifecycle rules.",
            "action",
        )

    def acted(self, action: str) -> None:
        """Records a lifecycle action."""
        self._actions.labels(action).inc()


class RotationMetrics:
    """The progress of a key rotation (`rucket.jobs.key_rotation`)."""

    def __init__(self) -> None:
        self._rows = counter(
            "rucket_encryption_rotation_rows_total",
            "Rows of the index that a key rotation has read.",
        )
        self._rewrapped = counter(
            "rucket_encryption_data_keys_rewrapped_total",
            "Data keys that a key rotation has encrypted under the active master key.",
        )

    def looked_at(self, row_count: int, rewrapped_count: int) -> None:
        """Records the rows scanned and the data keys rewrapped under the active master key."""
        self._rows.inc(row_count)
        self._rewrapped.inc(rewrapped_count)
