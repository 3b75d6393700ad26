"""Metrics for background jobs, reported by the maintenance process."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from rucket.observe.metrics.metric_factory import counter, gauge

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.jobs.holds import HoldReason


_MS_PER_S: Final = 1000


class JobMetrics:
    """Counts the successful and failed steps of each background job (`rucket.jobs.runner`)."""

    def __init__(self) -> None:
        self._runs = counter(
            "rucket_job_runs_total", "Number of background job steps that succeeded, by job.", "job"
        )
        self._failures = counter(
            "rucket_job_failures_total",
            "Number of background job steps that failed, by job. Failed steps are retried.",
            "job",
        )
        self._succeeded = gauge(
            "rucket_job_last_success_timestamp_seconds",
            "Unix time of the last successful step of each background job. For scrub, backup and "
            "region-comparison, the time of the last complete cycle.",
            "job",
            mode="max",
        )
        self._paused = gauge(
            "rucket_job_paused", "1 if the background job is paused, otherwise 0.", "job"
        )
        self._held = gauge(
            "rucket_job_held_seconds",
            "Time for which a background job has been held, paused or failing, by reason. 0 once "
            "the hold has ended. The `command` label names the command to run.",
            "job",
            "reason",
            "command",
            mode="livemostrecent",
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

    def held(self, name: str, reason: HoldReason, duration_s: float) -> None:
        """Records the age of a job's oldest hold with a reason, or 0 if no such hold remains."""
        self._held.labels(name, reason.value, reason.command(name)).set(duration_s)


class GarbageMetrics:
    """Metrics for blobs that await garbage collection (`rucket.jobs.reclaiming.garbage_age`)."""

    def __init__(self) -> None:
        self._count = gauge(
            "rucket_garbage_blobs",
            "Unreferenced blobs awaiting garbage collection. NaN while the node's index is not "
            "up to date.",
        )
        self._age = gauge(
            "rucket_garbage_oldest_age_seconds",
            "Age of the oldest blob awaiting garbage collection. 0 if there is none, and NaN "
            "while the node's index is not up to date.",
        )

    def measured(self, blob_count: int, age_s: float) -> None:
        """Records how many blobs are awaiting collection, and the age of the oldest one."""
        self._count.set(blob_count)
        self._age.set(age_s)

    def unknown(self) -> None:
        """Sets both gauges to NaN, because this node cannot currently measure them."""
        self._count.set(math.nan)
        self._age.set(math.nan)


class ScrubMetrics:
    """The scrubber's progress and findings (`rucket.jobs.scrubbing.scrubber`).

    Args:
        kinds: all kinds of corruption. Each series starts at zero so that alerts can use it.
    """

    def __init__(self, kinds: Iterable[str]) -> None:
        self._blobs = counter(
            "rucket_scrub_blobs_verified_total", "Blobs fully verified by the scrubber."
        )
        self._bytes = counter(
            "rucket_scrub_bytes_verified_total", "Blob bytes verified by the scrubber."
        )
        self._rows = counter(
            "rucket_scrub_rows_verified_total", "Index rows verified by the scrubber."
        )
        self._errors = counter(
            "rucket_scrub_errors_total",
            "Errors found by the scrubber, by kind. An error is counted again in each scrub "
            "cycle until it is repaired.",
            "kind",
        )
        for kind in kinds:
            self._errors.labels(kind)
        self._completed = gauge(
            "rucket_scrub_last_cycle_completed_timestamp_seconds",
            "Unix time at which the last scrub cycle completed, or 0 if none has.",
            mode="max",
        )
        self._progress = gauge(
            "rucket_scrub_cycle_progress_ratio",
            "Progress of the current scrub cycle, from 0 to 1. Stays at 1 between cycles.",
            mode="max",
        )
        self._duration = gauge(
            "rucket_scrub_cycle_duration_ratio",
            "Duration of the current or the last scrub cycle, whichever is longer, divided by "
            "storage.scrub.cycle_days. Above 1, the scrubber is missing its cycle.",
            mode="max",
        )

    def verified(self, row_count: int, blob_count: int, size_bytes: int) -> None:
        """Counts the rows, complete blobs and blob bytes that have been verified."""
        self._rows.inc(row_count)
        self._blobs.inc(blob_count)
        self._bytes.inc(size_bytes)

    def lasted(self, ratio: float) -> None:
        """Records the duration of a cycle as a multiple of its allowed time."""
        self._duration.set(ratio)

    def found(self, kind: str) -> None:
        """Records an instance of corruption."""
        self._errors.labels(kind).inc()

    def progressed(self, ratio: float, last_completed_ms: int) -> None:
        """Records the current cycle's progress and the time when a cycle last completed."""
        self._progress.set(ratio)
        self._completed.set(last_completed_ms / _MS_PER_S)


class CheckpointMetrics:
    """Metrics for index checkpoints."""

    def __init__(self) -> None:
        self._taken = counter("rucket_checkpoint_taken_total", "Index checkpoints created.")
        self._failed = counter(
            "rucket_checkpoint_failed_total",
            "Failed index checkpoints. The write-ahead log grows until a checkpoint succeeds.",
        )
        self._position = gauge(
            "rucket_checkpoint_position",
            "Sequence number of the last log record included in the newest checkpoint.",
            mode="max",
        )
        self._completed = gauge(
            "rucket_checkpoint_last_completed_timestamp_seconds",
            "Unix time of the newest checkpoint, or 0 if there is none.",
            mode="max",
        )
        self._size = gauge("rucket_checkpoint_size_bytes", "Size of the newest checkpoint.")
        self._duration = gauge(
            "rucket_checkpoint_duration_seconds",
            "Time taken to create the newest checkpoint. SQLite's WAL file cannot shrink while a "
            "checkpoint is being created.",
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
            "Start time of the last successful backup, as a Unix timestamp. The value is 0 if "
            "there is no backup yet or this node has never been the leader.",
            mode="max",
        )
        gauge(
            "rucket_backup_interval_seconds",
            "Configured interval between scheduled backups.",
            mode="max",
        ).set(interval_s)
        self._bytes = counter(
            "rucket_backup_copied_bytes_total", "Bytes of objects copied into backups."
        )
        self._failures = counter(
            "rucket_backup_failures_total", "Failed backups. A failed backup is retried."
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
    """Metrics for event delivery (`rucket.jobs.delivery.event_delivery`)."""

    def __init__(self) -> None:
        self._delivered = counter(
            "rucket_events_delivered_total", "Events accepted by the webhook."
        )
        self._failures = counter(
            "rucket_events_delivery_failures_total",
            "Failed event deliveries. A failed delivery is retried.",
        )
        self._lost = counter(
            "rucket_events_lost_records_total",
            "Write-ahead log records that were discarded before their events were delivered.",
        )
        self._last_loss = gauge(
            "rucket_events_last_loss_timestamp_seconds",
            "Unix time at which the event stream last lost events, or 0 if this node knows of no "
            "loss.",
        )
        self._last_loss.set(0)  # A gauge is not exported until it has been set.
        self._backlog = gauge(
            "rucket_events_backlog_records",
            "Log records that have not yet been processed for event delivery.",
        )

    def delivered(self, event_count: int) -> None:
        """Records events that the sink has accepted."""
        self._delivered.inc(event_count)

    def failed(self) -> None:
        """Records a failed delivery, which will be retried."""
        self._failures.inc()

    def lost(self, record_count: int) -> None:
        """Counts log records that were discarded before they were read."""
        self._lost.inc(record_count)

    def set_last_loss(self, time_s: float) -> None:
        """Sets the Unix time of the last loss, which an earlier leader may have found."""
        self._last_loss.set(time_s)

    def is_behind_by(self, record_count: int) -> None:
        """Sets the number of log records that have not been read yet."""
        self._backlog.set(record_count)


class AccessLogMetrics:
    """Metrics for access log delivery (`rucket.jobs.delivery.access_logs`). Gateways also use this
    class to count the lines that they drop.
    """

    def __init__(self) -> None:
        self._lines = counter(
            "rucket_access_log_lines_total",
            "Bucket access log lines, by outcome (delivered, refused or dropped). Lines are "
            "refused if the target bucket denies access or logging was disabled. Lines are "
            "dropped if the queue is full.",
            "outcome",
        )
        self._age = gauge(
            "rucket_access_log_waiting_seconds",
            "Age of the oldest bucket access log line that is still waiting to be delivered.",
        )

    def delivered(self, line_count: int) -> None:
        """Records lines that were written to a log object."""
        self._lines.labels("delivered").inc(line_count)

    def refused(self, line_count: int) -> None:
        """Counts access log lines that were discarded because their delivery was refused."""
        self._lines.labels("refused").inc(line_count)

    def waits(self, age_s: float) -> None:
        """Sets the age of the oldest undelivered line."""
        self._age.set(age_s)

    def dropped(self, line_count: int) -> None:
        """Records lines that were dropped because the spool was full."""
        self._lines.labels("dropped").inc(line_count)


class LifecycleMetrics:
    """Metrics for lifecycle actions (`rucket.jobs.lifecycle.lifecycle_job`)."""

    def __init__(self) -> None:
        self._actions = counter(
            "rucket_lifecycle_actions_total",
            "Lifecycle actions performed: objects expired, delete markers removed, versions "
            "transitioned and uploads aborted.",
            "action",
        )
        self._waiting = gauge(
            "rucket_lifecycle_waiting_seconds",
            "Time for which due lifecycle actions have been waiting for a restore, a backfill or "
            "another region. 0 if none are waiting.",
        )
        self._waiting.set(0)

    def waits(self, duration_s: float) -> None:
        """Sets the time for which due actions have been waiting."""
        self._waiting.set(duration_s)

    def acted(self, action: str) -> None:
        """Records a lifecycle action."""
        self._actions.labels(action).inc()


class RotationMetrics:
    """The progress of a key rotation (`rucket.jobs.keys.key_rotation`)."""

    def __init__(self) -> None:
        self._rows = counter(
            "rucket_encryption_rotation_rows_total",
            "Index rows scanned by key rotation.",
        )
        self._rewrapped = counter(
            "rucket_encryption_data_keys_rewrapped_total",
            "Data keys that key rotation has rewrapped under the active master key.",
        )

    def record_scan(self, row_count: int, rewrapped_count: int) -> None:
        """Records the rows scanned and the data keys rewrapped under the active master key."""
        self._rows.inc(row_count)
        self._rewrapped.inc(rewrapped_count)
