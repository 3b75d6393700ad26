"""The outcome of one region's rehearsal, and its presentation."""

from __future__ import annotations

from datetime import timedelta
from typing import Literal

import msgspec

from rucket_platform.terminal_text import one_line


class Versions(msgspec.Struct):
    """The result of reading the object versions back."""

    verified_count: int = 0
    verified_bytes: int = 0
    delete_marker_count: int = 0
    failed_count: int = 0
    not_checked: dict[str, int] = {}
    problems: list[str] = []


class Outcome(msgspec.Struct):
    """The report of `rucket restore --rehearse-in`. Without a `backup`, no restore was started."""

    problems: list[str]
    backup: str | None = None
    age_s: float | None = None
    restore_s: float = 0.0
    read_back_s: float = 0.0
    total_s: float = 0.0
    bucket_count: int = 0
    user_count: int = 0
    access_key_count: int = 0
    versions: Versions = msgspec.field(default_factory=Versions)

    @property
    def status(self) -> Literal["passed", "incomplete", "failed"]:
        """A rehearsal is incomplete if it could not check some versions, or has found none."""
        if self.problems or self.versions.failed_count:
            return "failed"
        is_proven = self.versions.verified_count and not self.versions.not_checked
        return "passed" if is_proven else "incomplete"


def format_duration(seconds: float) -> str:
    """Format a duration as `12.3 s`, or as `1:02:03` if it is a minute or more."""
    duration = timedelta(seconds=round(seconds))
    return f"{seconds:.1f} s" if duration < timedelta(minutes=1) else str(duration)


def describe(region: str, outcome: Outcome) -> str:
    """Return the report for a terminal."""
    versions, rows = outcome.versions, []
    if outcome.age_s is not None:
        rows.append(("backup", f"{outcome.backup}, {format_duration(outcome.age_s)} old"))
    if outcome.restore_s:
        counts = (
            f"{outcome.bucket_count:,} buckets, {outcome.user_count:,} users and "
            f"{outcome.access_key_count:,} access keys"
        )
        rows.append(("restored", f"{counts} in {format_duration(outcome.restore_s)}"))
    if outcome.read_back_s:
        counts = (
            f"{versions.verified_count:,} versions ({versions.verified_bytes:,} bytes) and "
            f"{versions.delete_marker_count:,} delete markers"
        )
        rows.append(("verified", f"{counts} in {format_duration(outcome.read_back_s)}"))
    for reason, count in versions.not_checked.items():
        rows.append(("not checked", f"{count:,} versions: {reason}"))
    has_versions = versions.verified_count or versions.failed_count or versions.not_checked
    if not has_versions and (outcome.read_back_s or outcome.status == "incomplete"):
        rows.append(("not checked", "the backup contains no objects"))
    rows += [("FAILED", problem) for problem in (*outcome.problems, *versions.problems)]
    if unlisted_count := versions.failed_count - len(versions.problems):
        rows.append(("FAILED", f"{unlisted_count:,} more versions"))
    title = f"{region}: {outcome.status} after {format_duration(outcome.total_s)}"
    lines = [title, *(f"  {label:<12} {text}" for label, text in rows)]
    return "".join(f"{one_line(line)}\n" for line in lines)
