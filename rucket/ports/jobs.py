"""The status of background jobs, as reported by the admin API."""

from __future__ import annotations

import enum
from typing import Final, Protocol

import msgspec


@enum.unique
class JobName(enum.StrEnum):
    """The operator-facing names of the background jobs."""

    GARBAGE = "garbage"
    ORPHANS = "orphans"
    MISSED_DELETIONS = "missed-deletions"
    COMPACTION = "compaction"
    DRAIN = "drain"
    CHECKPOINTS = "checkpoints"
    HISTORY = "history"
    KEY_ROTATION = "key-rotation"
    LIFECYCLE = "lifecycle"
    SCRUB = "scrub"
    EVENTS = "events"
    NOTIFICATIONS = "notifications"
    ACCESS_LOGS = "access-logs"
    AUDIT = "audit"
    BACKUP = "backup"
    BUCKET_REPLICATION = "bucket-replication"
    REPLICATION_TARGETS = "replication-targets"
    REGION_REPLICATION = "region-replication"
    REGION_COMPARISON = "region-comparison"
    REGION_REFETCH = "region-refetch"
    REPAIR = "repair"
    SURPLUS = "surplus"
    ABSENT_REPLICAS = "absent-replicas"
    REBALANCE = "rebalance"
    RE_ENCODING = "re-encoding"

    @property
    def deletes_data(self) -> bool:
        """Whether the job can destroy blobs or backups that the current metadata does not need."""
        return _DELETES_DATA[self]


_DELETES_DATA: Final = {
    JobName.GARBAGE: True,
    JobName.ORPHANS: True,
    JobName.MISSED_DELETIONS: False,  # It only repeats deletions that have taken place.
    JobName.COMPACTION: True,
    JobName.DRAIN: False,
    JobName.CHECKPOINTS: False,
    JobName.HISTORY: False,  # It leaves the blobs to `garbage`.
    JobName.KEY_ROTATION: False,
    JobName.LIFECYCLE: True,
    JobName.SCRUB: False,
    JobName.EVENTS: False,
    JobName.NOTIFICATIONS: False,
    JobName.ACCESS_LOGS: False,
    JobName.AUDIT: False,
    JobName.BACKUP: True,
    JobName.BUCKET_REPLICATION: False,
    JobName.REPLICATION_TARGETS: False,
    JobName.REGION_REPLICATION: False,
    JobName.REGION_COMPARISON: False,
    JobName.REGION_REFETCH: False,  # It leaves the replaced blobs to `garbage`.
    JobName.REPAIR: False,
    JobName.SURPLUS: True,
    JobName.ABSENT_REPLICAS: False,
    JobName.REBALANCE: False,
    JobName.RE_ENCODING: False,
}

DELETING_JOBS: Final = tuple(name for name in JobName if name.deletes_data)
"""A job that is missing from the table above fails the import of this module."""


@enum.unique
class JobState(enum.StrEnum):
    """The state of a job."""

    RUNNING = "running"
    WAITING = "waiting"
    """The job is idle until its next run."""

    FAILING = "failing"
    """The last run failed, and the job will retry."""

    PAUSED = "paused"
    ELSEWHERE = "elsewhere"
    """The job runs only on the leader, and this node is not the leader."""

    COMPLETE = "complete"
    """The job has no more work until the server restarts."""


class HoldStatus(msgspec.Struct, frozen=True):
    """A hold on a job (`rucket.model.jobs.holds`).

    Attributes:
        reason: a `HoldReason`. A node with a newer release may report other values.
        since_ms: when this node first saw the hold.
        command: the command that ends the hold, or that shows what to repair.
    """

    reason: str
    scope: str
    since_ms: int
    detail: str
    command: str


class JobCycle(msgspec.Struct, frozen=True):
    """A finished cycle of a job.

    Attributes:
        result: what the cycle has found or done, such as ``no damage found``.
    """

    finished_ms: int
    result: str


class JobStatus(msgspec.Struct, frozen=True):
    """The status of a job on a node.

    Attributes:
        name: the name used to pause or start the job. All instances of a job share this name.
        part: what this instance works on, such as a target or a region. Empty if the job has a
            single instance.
        is_leaders: whether the leader runs the job for the whole cluster.
        done_count: the amount of work done since the server started, measured in `unit`.
        unit: the unit of `done_count`. Empty if the job does not count its work.
        progress: the completed fraction of the current round, from 0 to 1, or None if unknown.
        last_error: the error from the last failed run. Empty if no run has failed since startup.
        next_run_ms: the time of the next run, or None if no run is scheduled.
        blocked_by: the reason why the job cannot do its work yet. Empty if it is not blocked.
        holds: all work that the job is leaving undone, including after a pause or a failure.
        last_cycle: the last finished cycle. For a job without a schedule, the last time that it had
            work. None if there was no such cycle.
        next_cycle_ms: the start of the next cycle. None during a cycle, and without a schedule.
        is_scheduled: whether the job has cycles on a schedule. Other jobs run when there is work.
    """

    name: str
    state: JobState
    part: str = ""
    is_leaders: bool = False
    done_count: int = 0
    unit: str = ""
    progress: float | None = None
    last_success_ms: int | None = None
    last_error: str = ""
    last_error_ms: int | None = None
    next_run_ms: int | None = None
    blocked_by: str = ""
    holds: tuple[HoldStatus, ...] = ()
    last_cycle: JobCycle | None = None
    next_cycle_ms: int | None = None
    is_scheduled: bool = False


class Jobs(Protocol):
    """Reports the status of background jobs across all nodes."""

    def status(self) -> dict[str, tuple[JobStatus, ...] | None]:
        """Returns each node's job status, or None for an unreachable node.

        The status may be a few seconds old. This call blocks.
        """
        ...
