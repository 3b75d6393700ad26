"""Shows the progress and the report of ``rucket import objects``."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final, Self, override

import typer
from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn, TimeRemainingColumn

from rucket.cli.output.terminal_text import unescaped
from rucket.console.formatting import format_bytes
from rucket.importer.objects.losses import ACCEPT_LOSSES
from rucket.importer.objects.report import Observer

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.importer.objects.report import BucketReport, Options, Problem
    from rucket.ports.clock import Clock

_BAR_INTERVAL_S: Final = 0.1
_LOG_INTERVAL_S: Final = 30.0
_MINUTE_S: Final = 60
_VERSION_COST_BYTES: Final = 64 * 1024
"""The weight of a request in the progress bar, so that small objects also move the bar."""


def printable(text: str) -> str:
    """Escapes control characters, because names from another store are untrusted."""
    return "".join(each if each.isprintable() else repr(each)[1:-1] for each in text)


class ImportProgress(Observer):
    """Writes problems and a progress bar to standard error. A log gets occasional lines instead."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._console = Console(file=unescaped(sys.stderr))
        self._has_bar = self._console.is_terminal
        self._bar = Progress(
            TextColumn("{task.description}", markup=False),
            BarColumn(),
            TimeRemainingColumn(),
            console=self._console,
            transient=True,
        )
        self._shown_s = clock.monotonic_s()
        self._task = self._bar.add_task("")
        self.begin_stage("Connecting")

    def __enter__(self) -> Self:
        if self._has_bar:
            self._bar.start()
        return self

    def __exit__(self, *_: object) -> None:
        if self._has_bar:
            self._bar.stop()

    @override
    def begin_stage(self, name: str, count: int | None = None, size_bytes: int = 0) -> None:
        self._name, self._total_count, self._total_bytes = printable(name), count, size_bytes
        self._count = self._size_bytes = 0
        self._bar.remove_task(self._task)
        total = None if count is None else count * _VERSION_COST_BYTES + size_bytes
        self._task = self._bar.add_task(self._name, total=total)

    @override
    def advance(self, count: int, size_bytes: int = 0) -> None:
        self._count += count
        self._size_bytes += size_bytes
        now_s = self._clock.monotonic_s()
        if now_s - self._shown_s < (_BAR_INTERVAL_S if self._has_bar else _LOG_INTERVAL_S):
            return
        self._shown_s = now_s
        done_bytes = min(self._size_bytes, self._total_bytes)
        text = f"{self._name}: {self._count:,}"
        if self._total_count:
            text += f" of {self._total_count:,}"
        if self._total_bytes:
            text += f", {format_bytes(done_bytes)} of {format_bytes(self._total_bytes)}"
        if self._has_bar:
            completed = self._count * _VERSION_COST_BYTES + done_bytes
            self._bar.update(self._task, description=text, completed=completed)
        else:
            typer.echo(text, err=True)

    @override
    def report_problem(self, bucket: str, problem: Problem) -> None:
        text = f"failed  {bucket}/{problem.key} (version {problem.version_id}): {problem.reason}"
        self._console.out(printable(text), highlight=False)


def print_reports(reports: Sequence[BucketReport], options: Options, elapsed_s: float) -> None:
    """Prints what was compared in each bucket, and what to do next."""
    for report in reports:
        renamed = "" if report.source == report.destination else f" -> {report.destination}"
        typer.echo(printable(report.source + renamed))
        for label, text in _rows(report, options):
            typer.echo(printable(f"  {label:<16}{text}"))
    typer.echo(f"\nThe pass took {elapsed_s:,.1f} s. {_conclusion(reports, options)}")
    if any(each.downtime_s is not None for each in reports):
        full_s = sum(each.downtime_s or 0 for each in reports)
        short_s = sum(each.downtime_without_recheck_s or 0 for each in reports)
        typer.echo(
            f"Estimated downtime for a last pass: {_duration(full_s)}, or {_duration(short_s)} "
            "with --no-recheck, plus the time to copy new changes."
        )


def _duration(seconds: float) -> str:
    minutes = round(seconds / _MINUTE_S)
    return f"{seconds:,.1f} s" if seconds < 10 * _MINUTE_S else f"{minutes:,} min"


def _rows(report: BucketReport, options: Options) -> list[tuple[str, str]]:
    copied, updated, removed = (
        ("would copy", "would update", "would remove")
        if options.is_dry_run
        else ("copied", "updated", "removed")
    )
    was_listed = (report.is_covered and not report.error) or report.versions + report.delete_markers
    rows: list[tuple[object, str, str]] = [
        (
            was_listed,
            "source",
            (
                f"versions: {report.versions:,} ({format_bytes(report.size_bytes)}), "
                f"delete markers: {report.delete_markers:,}"
            ),
        ),
        (was_listed, "unchanged", f"{report.unchanged:,}"),
        (was_listed, copied, f"{report.copied:,} ({format_bytes(report.copied_bytes)})"),
        (
            report.verified_by_digest,
            "verified",
            f"{report.verified_by_digest:,} by ETag or checksum",
        ),
        (
            report.verified_by_rereading,
            "verified",
            f"{report.verified_by_rereading:,} by a second read",
        ),
        (
            report.unchanged,
            "tags and locks",
            f"compared for {report.rechecked:,} of the unchanged versions"
            if report.rechecked
            else "not compared for the unchanged versions",
        ),
        (report.updated, updated, f"{report.updated:,}"),
        (report.removed, removed, f"{report.removed:,}"),
        (
            report.disputed_keys,
            "disputed",
            f"{report.disputed_keys:,} keys differed between listings, and were requested directly",
        ),
        (report.deferred, "deferred", f"{report.deferred:,} changed in the source during the pass"),
        (report.failed, "failed", f"{report.failed:,}, named on standard error"),
        (
            report.confirmed is not None,
            "final listing",
            (
                f"{report.confirmed or 0:,} of {report.versions + report.delete_markers:,} "
                "equal in key, ID, order, date, size and ETag"
            ),
        ),
        *(
            (True, "warning", text + (f" (versions: {count:,})." if count else "."))
            for text, count in report.warnings.items()
        ),
        (report.error, "error", report.error),
    ]
    return [(label, text) for is_shown, label, text in rows if is_shown]


def _conclusion(reports: Sequence[BucketReport], options: Options) -> str:
    if options.is_dry_run:
        return "This was a dry run. Nothing was changed."
    if all(each.finished for each in reports):
        gaps = " despite the failed versions" if any(each.failed for each in reports) else ""
        return f"The import is finished{gaps}, and the buckets accept writes."
    if not any(each.error or each.failed for each in reports):
        return "The buckets reject other writers until you run a last pass with --finish."
    advice = "The import is not finished. Fix the problems, and run the command again."
    if any(ACCEPT_LOSSES in each.reason for report in reports for each in report.problems):
        # Do not suggest that the operator finishes without versions that could be copied.
        advice += f" With {ACCEPT_LOSSES}, it copies the versions that would lose a property."
    elif options.finishes and any(each.failed_permanently for each in reports):
        advice += " With --accept-missing, it finishes without the versions that cannot be copied."
    return advice
