"""Metrics of background jobs; measured by the maintenance process."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from rucket.observe.metric_factory import counter, gauge

if TYPE_CHECKING:
    from collections.abc import Iterable


_MS_PER_S: Final = 1000


class JobMetrics:
    """Background jobs, by name (`rucket.jobs.runner`)."""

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
        """There is such a job: alerts see zeros from now on."""
        for metric in (self._runs, self._failures, self._succeeded, self._paused):
            metric.labels(name)

    def succeeded(self, name: str, now_ms: int) -> None:
        """A step has done its work."""
        self._runs.labels(name).inc()
        self._succeeded.labels(name).set(now_ms / _MS_PER_S)

    def failed(self, name: str) -> None:
        """A step couldn't do its work."""
        self._failures.labels(name).inc()

    def paused(self, name: str, *, is_paused: bool) -> None:
        """Whether the job is paused now."""
        self._paused.labels(name).set(is_paused)


class GarbageMetrics:
    """The blobs that wait for garbage collection (`rucket.jobs.garbage_age`)."""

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
        kinds: of what may be found; all are there from the start, so that an alert sees zero.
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
        """Rows, whole blobs, and bytes of blobs have been verified."""
        self._rows.inc(row_count)
        self._blobs.inc(blob_count)
        self._bytes.inc(size_bytes)

    def found(self, kind: str) -> None:
        """Something is damaged."""
        self._errors.labels(kind).inc()

    def progressed(self, ratio: float, last_completed_ms: int) -> None:
        """So much of the cycle is done."""
        self._progress.set(ratio)
        self._completed.set(last_completed_ms / _MS_PER_S)


class CheckpointMetrics:
    """Checkpoints of the index."""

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
        """A checkpoint was made."""
        self._taken.inc()
        self._position.set(position)
        self._size.set(size_bytes)
        self._duration.set(duration_s)
        self._completed.set(completed_ms / _MS_PER_S)

    def failed(self) -> None:
        """A checkpoint could not be made."""
        self._failed.inc()


class BackupMetrics:
    """Backups by schedule, on the node that makes them.

    Args:
        interval_s: how often there is to be one.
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
        """The newest complete backup is of that time."""
        self._completed.set(created_ms / _MS_PER_S)

    def copied(self, size_bytes: int) -> None:
        """So much was copied for a backup."""
        self._bytes.inc(size_bytes)

    def failed(self) -> None:
        """A backup could not be made."""
        self._failures.inc()


class EventMetrics:
    """The delivery of events (`rucket.jobs.event_delivery`)."""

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
        """The sink has taken so many events."""
        self._delivered.inc(event_count)

    def failed(self) -> None:
        """The sink hasn't taken its events; they will be delivered again."""
        self._failures.inc()

    def lost(self, record_count: int) -> None:
        """Records of the log were gone before they were read."""
        self._lost.inc(record_count)

    def is_behind_by(self, record_count: int) -> None:
        """The backlog: records of the log that aren't read yet."""
        self._backlog.set(record_count)


class AccessLogMetrics:
    """Lines of access logs (`rucket.jobs.access_logs`). Gateways count the lines that they
    drop, too.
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
        """So many are in an object."""
        self._lines.labels("delivered").inc(line_count)

    def refused(self, line_count: int) -> None:
        """So many may not be delivered, and are gone."""
        self._lines.labels("refused").inc(line_count)

    def waits(self, age_s: float) -> None:
        """The oldest one is so old."""
        self._age.set(age_s)

    def dropped(self, line_count: int) -> None:
        """So many had no room to wait in."""
        self._lines.labels("dropped").inc(line_count)


class LifecycleMetrics:
    """The actions of lifecycle rules (`rucket.jobs.lifecycle`)."""

    def __init__(self) -> None:
        self._actions = counter(
            "rucket_lifecycle_actions_total",
            "Objects expired, delete markers removed, versions moved to another storage class and "
            "uploads ended by lifecycle rules.",
            "action",
        )

    def acted(self, action: str) -> None:
        """Counts one."""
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
        """Rows were seen, and data keys brought under the active key."""
        self._rows.inc(row_count)
        self._rewrapped.inc(rewrapped_count)
