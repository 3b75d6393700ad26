"""The jobs of a node, as the admin API shows them."""

from __future__ import annotations

import enum
from typing import Protocol

import msgspec


@enum.unique
class JobName(enum.StrEnum):
    """The names of background jobs, for operators."""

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
    ACCESS_LOGS = "access-logs"
    BACKUP = "backup"
    BUCKET_REPLICATION = "bucket-replication"
    REPLICATION_TARGETS = "replication-targets"
    REGION_REPLICATION = "region-replication"
    REPAIR = "repair"
    ABSENT_REPLICAS = "absent-replicas"
    REBALANCE = "rebalance"
    RE_ENCODING = "re-encoding"


@enum.unique
class JobState(enum.StrEnum):
    """The state of a job."""

    RUNNING = "running"
    WAITING = "waiting"
    """Until its next run."""

    FAILING = "failing"
    """Its last run failed; it tries again."""

    PAUSED = "paused"
    ELSEWHERE = "elsewhere"
    """The leader does it for the whole cluster, and this node doesn't lead."""

    COMPLETE = "complete"
    """There is nothing left to do until the server's next start."""


class JobStatus(msgspec.Struct, frozen=True):
    """A job on a node.

    Attributes:
        name: it is paused and started by; several may have the same, each for a part.
        part: what this one works on, as a target or a region; empty where there is but one.
        is_leaders: whether the leader does it for all nodes of a cluster.
        done_count: how much it has done since the server's start, in `unit`.
        unit: what is counted; empty if nothing is.
        progress: the share of the present round that is done, 0 to 1; None if that isn't known.
        last_error: of the last run that failed; empty if none has since the server's start.
        next_run_ms: the moment of the next run; None if none is set.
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


class Jobs(Protocol):
    """The jobs of all nodes."""

    def status(self) -> dict[str, tuple[JobStatus, ...] | None]:
        """Their status, seconds old, by node; None for a node that doesn't answer. Blocks."""
        ...
