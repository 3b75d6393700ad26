"""Holds: the reasons why a background job leaves work undone. Performs no I/O.

A job reports a hold instead of waiting silently. `rucket.jobs.runner` records when each hold began,
and publishes it in the job list and in the metric behind the `RucketJobHeld` alert. No hold has a
timeout, so every reason names the command that leads to its end.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Iterator

HOLDS_PER_JOB_MAX: Final = 50


@enum.unique
class HoldReason(enum.StrEnum):
    """Why work is held. The values appear in the admin API and in metrics."""

    PAUSED = "paused"
    FAILING = "failing"
    NO_QUORUM = "no-quorum"
    DATABASE_UNCONFIRMED = "database-unconfirmed"
    BACKUP_RUNNING = "backup-running"
    READS_OPEN = "reads-open"
    INDEX_DAMAGED = "index-damaged"
    RESTORE_UNFINISHED = "restore-unfinished"
    IMPORT_UNFINISHED = "import-unfinished"
    REGIONS_UNCONFIGURED = "regions-unconfigured"
    NOT_JOINED = "not-joined"
    CATCHING_UP = "catching-up"
    REGION_UNAVAILABLE = "region-unavailable"
    REGION_BEHIND = "region-behind"
    REGIONS_UNCOMPARED = "regions-uncompared"
    TARGET_BEHIND = "target-behind"
    CHANGES_LOST = "changes-lost"
    NODE_UNAVAILABLE = "node-unavailable"
    REBALANCE_PAUSED = "rebalance-paused"
    PLACEMENT_UNSETTLED = "placement-unsettled"
    REPAIR_UNFINISHED = "repair-unfinished"
    DEVICE_BLOCKED = "device-blocked"
    LOW_SPACE = "low-space"

    def command(self, job: str) -> str:
        """Returns the command that ends a job's hold, or that shows what to repair."""
        return _COMMANDS[self].format(job=job)


_COMMANDS: Final = {
    HoldReason.PAUSED: "rucket admin job resume {job}",
    HoldReason.FAILING: "rucket admin job list",
    HoldReason.NO_QUORUM: "rucket cluster status",
    HoldReason.DATABASE_UNCONFIRMED: "rucket cluster status",
    HoldReason.BACKUP_RUNNING: "rucket admin job list",
    HoldReason.READS_OPEN: "rucket cluster status",
    HoldReason.INDEX_DAMAGED: "rucket verify",
    HoldReason.RESTORE_UNFINISHED: "rucket restore --help",
    HoldReason.IMPORT_UNFINISHED: "rucket import status",
    HoldReason.REGIONS_UNCONFIGURED: "rucket geo join",
    HoldReason.NOT_JOINED: "rucket geo join",
    HoldReason.CATCHING_UP: "rucket geo status",
    HoldReason.REGION_UNAVAILABLE: "rucket geo status",
    HoldReason.REGION_BEHIND: "rucket geo status",
    HoldReason.REGIONS_UNCOMPARED: "rucket geo verify",
    HoldReason.TARGET_BEHIND: "rucket admin job list",
    HoldReason.CHANGES_LOST: "rucket admin job list",
    HoldReason.NODE_UNAVAILABLE: "rucket cluster status",
    HoldReason.REBALANCE_PAUSED: "rucket admin job resume rebalance",
    HoldReason.PLACEMENT_UNSETTLED: "rucket cluster status",
    HoldReason.REPAIR_UNFINISHED: "rucket cluster list-nodes",
    HoldReason.DEVICE_BLOCKED: "rucket admin device list",
    HoldReason.LOW_SPACE: "rucket admin status",
}


class Hold(msgspec.Struct, frozen=True):
    """Work that a job cannot do yet.

    Attributes:
        detail: completes the sentence "The job is waiting, because ...".
        bucket: the affected bucket. Empty if the hold applies to all buckets.
        key: the first affected key. Empty if the hold applies to the whole bucket.
        count: the number of holds that `Holds` has combined into this hold.
    """

    reason: HoldReason
    detail: str
    bucket: str = ""
    key: str = ""
    count: int = 1

    @property
    def scope(self) -> str:
        """Describes what is held."""
        first = f"{self.bucket}/{self.key}" if self.key else self.bucket or "everything"
        return first if self.count == 1 else f"{first} and {self.count - 1:,} more"


class HeldError(OperatingError):
    """A hold stops the whole step of a job. The runner reports the hold, and not a failure."""

    def __init__(self, reason: HoldReason, detail: str) -> None:
        super().__init__(detail)
        self.hold = Hold(reason, detail)


class Holds:
    """Collects the holds of a pass in bounded memory, with one entry per reason and bucket."""

    def __init__(self) -> None:
        self._holds: dict[tuple[HoldReason, str], Hold] = {}

    def add(self, hold: Hold) -> None:
        """Adds a hold, or counts it in a similar entry."""
        place = hold.reason, hold.bucket
        if place not in self._holds and len(self._holds) >= HOLDS_PER_JOB_MAX:
            place = next((each for each in self._holds if each[0] is hold.reason), place)
        if (first := self._holds.get(place)) is None:
            self._holds[place] = hold
        elif first.key or (first.bucket, first.key) != (hold.bucket, hold.key):
            self._holds[place] = msgspec.structs.replace(first, count=first.count + hold.count)

    def __iter__(self) -> Iterator[Hold]:
        """Iterates over the entries in the order in which they were first added."""
        return iter(self._holds.values())
