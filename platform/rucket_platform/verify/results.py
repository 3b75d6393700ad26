"""Checks, their outcomes, and the verdict that follows from them."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING

from rucket_platform.command_line import ExitCode

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from rucket_platform.reports.content import Table


class Area(StrEnum):
    """A group of checks, in the order of the report."""

    NODES = "Nodes"
    ACCESS = "Access"
    CERTIFICATES = "Certificates"
    HEALTH = "Health"
    REDUNDANCY = "Redundancy"
    DECLARATIONS = "Declared settings"
    REPLICATION = "Replication"
    GUARANTEES = "Guarantees"
    BACKUPS = "Backups"
    CANARY = "Canary"
    BEHAVIOR = "S3 behavior"
    CONDITIONS = "Conditional writes"
    PROTECTION = "Protections"
    LOAD = "Verified load"
    CONFORMANCE = "s3-tests"
    CLEANUP = "Cleanup"


class Status(StrEnum):
    """The outcome of a check, from the most to the least urgent."""

    FAILED = "failed"
    UNCHECKED = "not checked"
    WARNING = "warning"
    ACCEPTED = "accepted"
    NOT_SUPPORTED = "not supported"
    PASSED = "passed"
    NOT_APPLICABLE = "not applicable"

    @property
    def rank(self) -> int:
        """The position in the order of urgency, where 0 is the most urgent."""
        return list(Status).index(self)

    @property
    def needs_attention(self) -> bool:
        """Whether the summary lists checks with this outcome."""
        return self not in {Status.PASSED, Status.NOT_APPLICABLE}


class Grade(StrEnum):
    """What a run has shown about a guarantee. Its `Status` says whether that fails the run."""

    BROKEN = "broken"
    KEPT = "kept"
    NOT_CHECKED = "not checked"


@dataclass(frozen=True, slots=True)
class Difference:
    """One way in which a store differs from S3. A requirements file can accept it by name.

    Attributes:
        script: The file in the report folder that reproduces the difference, if there is one.
        status: The outcome, which `Requirements.apply` decides.
    """

    name: str
    text: str
    script: str = ""
    status: Status = Status.FAILED


@dataclass(frozen=True, slots=True)
class Evidence:
    """What a check observed.

    Attributes:
        brief: A few words for the report's overview.
        files: Additional files for the report folder, by name.
        differences: All reasons for a failure, if the check can name them.
        is_unfinished: Whether the time ran out before the check had finished.
        grade: Applies only to the check of a guarantee.
    """

    text: str
    status: Status = Status.PASSED
    brief: str = ""
    table: Table | None = None
    files: Mapping[str, bytes] = field(default_factory=dict)
    differences: tuple[Difference, ...] = ()
    is_unfinished: bool = False
    grade: Grade = Grade.NOT_CHECKED


@dataclass(frozen=True, slots=True)
class Check:
    """A planned check.

    Attributes:
        on_timeout: The outcome if the check is still running at the deadline.
        is_optional: Whether a store may state that it does not support the feature.
    """

    area: Area
    region: str
    name: str
    run: Callable[[], Evidence]
    on_timeout: Status = Status.UNCHECKED
    is_optional: bool = False


class CheckEnded(Exception):
    """Ends a check that has not passed."""

    def __init__(self, text: str, status: Status = Status.FAILED) -> None:
        super().__init__(text)
        self.evidence = Evidence(text, status)


def require(condition: object, problem: str) -> None:
    """Fail the running check unless the condition holds."""
    if not condition:
        raise CheckEnded(problem)


@dataclass(frozen=True, slots=True)
class Result:
    """A finished check. `region` is empty for a check of the whole deployment."""

    area: Area
    region: str
    name: str
    evidence: Evidence
    duration_s: float = 0.0

    @property
    def status(self) -> Status:
        """The check's outcome."""
        return self.evidence.status

    @property
    def grade(self) -> Grade | None:
        """The grade, if the check is about a guarantee."""
        return self.evidence.grade if self.area is Area.GUARANTEES else None

    @property
    def title(self) -> str:
        """The check's name, with its region."""
        return f"{self.name} ({self.region})" if self.region else self.name


def exit_code(results: Iterable[Result]) -> ExitCode:
    """Return the verdict. A failure takes precedence over a check that could not run."""
    found = {result.status for result in results}
    if Status.FAILED in found:
        return ExitCode.FAILED
    is_complete = Status.PASSED in found and Status.UNCHECKED not in found
    return ExitCode.PASSED if is_complete else ExitCode.UNJUDGED


def tally(results: Iterable[Result]) -> str:
    """Count the outcomes, as in `1 failed, 20 passed`."""
    counts = Counter(result.status for result in results)
    return ", ".join(
        f"{counts[status]} {'with a warning' if status is Status.WARNING else status}"
        for status in Status
        if counts[status]
    )
