"""``rucket admin objects restore``, which returns a prefix to an earlier time."""

from __future__ import annotations

import re
import shlex
from collections import Counter
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from rucket.cli.admin.options import CommonOptions, Format, print_json
from rucket.cli.admin.prefix_steps import BucketPrefixArgument, numbers_of, prefix_steps
from rucket.cli.output.progress_bars import ProgressBars
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.runtime.system import SystemClock
from rucket.wire.http.timestamps import format_exact_iso8601

if TYPE_CHECKING:
    from collections.abc import Iterator

_UNITS_S: Final = {"s": 1, "m": 60, "h": 3600, "d": 86_400}
_FAILURES_KEPT_MAX: Final = 20
_CHANGES: Final = {
    "reverted_count": "to revert to an earlier version",
    "undeleted_count": "to undelete",
    "deleted_count": "to delete (no version from that time)",
}
_LEFT_ALONE: Final = {"unchanged_count": "unchanged", "kept_count": "new and kept"}
_SKIPPED: Final = {
    "uncertain_count": "with uncertain history (see --include-uncertain)",
    "conflict_count": "changed during the count",
    "failed_count": "refused",
}


def restore(
    place: BucketPrefixArgument,
    *,
    to: Annotated[
        str,
        typer.Option(
            metavar="TIME",
            help="A time with its zone, such as 2026-03-01T14:30:00Z, or an age such as 90s, 15m, "
            "2h or 7d.",
        ),
    ],
    keep_new: Annotated[
        bool, typer.Option("--keep-new", help="Keep objects that did not exist at that time.")
    ] = False,
    include_uncertain: Annotated[
        bool,
        typer.Option(
            "--include-uncertain",
            help="Also change objects whose history lifecycle rules may have removed.",
        ),
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only count the changes.")] = False,
    yes: Annotated[bool, typer.Option("--yes", help="Do not ask for confirmation.")] = False,
    common: CommonOptions,
) -> None:
    """Restore a versioned bucket or a prefix to an earlier time. Press Ctrl-C to stop.

    The command shows the counts first. It only adds versions and delete markers, so you can undo
    it. Objects that are written after the command starts are kept.
    """
    client, time = common.connect(), _absolute_time(to)
    query = {
        "x-rucket-restore": "",
        "time": time,
        "keep-new": str(keep_new).lower(),
        "include-uncertain": str(include_uncertain).lower(),
    }
    is_json = common.output is Format.JSON
    report, token = _collect(prefix_steps(client, "GET", place, query), "Counting")
    typer.echo(f"Objects in {place}, compared with {time}:", err=is_json)
    for name, label in (_CHANGES | _LEFT_ALONE | _SKIPPED).items():
        if report[name] or name in _CHANGES:
            typer.echo(f"{report[name]:>9} {label}", err=is_json)
    typer.echo("Permanently deleted versions cannot be counted or restored.", err=True)
    for warning in report["warnings"]:
        typer.echo(f"Warning: {warning}", err=True)
    summary = "Nothing was changed."
    if not dry_run and any(report[name] for name in _CHANGES):
        if not yes and not typer.confirm("Make these changes?", err=True):
            raise OperatingError("nothing was restored")
        undo = ["rucket", "admin", "objects", "restore", place, "--to", report["undo_time"]]
        undo += ["-e", common.endpoint] if common.endpoint else []
        undo += ["-c", str(common.config)] if common.config else []
        typer.echo(f"To undo: {shlex.join(undo)}", err=is_json)
        total = sum(numbers_of(report).values())
        try:
            report, _ = _collect(
                prefix_steps(client, "POST", place, query, token), "Restoring", total
            )
        except OperatingError, KeyboardInterrupt:
            typer.echo(f"The restore is incomplete. Run it again with --to {time}", err=True)
            raise
        summary = "Reverted {}, undeleted {} and deleted {}.".format(*map(report.get, _CHANGES))
    if is_json:
        print_json({"time": time, "dry_run": dry_run, **report})
    else:
        typer.echo(summary)
    if skipped_count := sum(report[name] for name in _SKIPPED):
        raise OperatingError(
            f"{skipped_count} of the objects could not be restored. Resolve the causes that are "
            f"listed above, and run the command again with --to {time}. A new run also reverts "
            "the writes that were made during this run"
        )


def _absolute_time(text: str) -> str:
    """Converts an age to a time. The server validates any other text."""
    if not text:
        raise ConfigurationError("--to is empty. Specify a time, or an age such as 2h")
    age = re.fullmatch(r"([0-9]{1,9})([smhd])", text)
    if age is None:
        return text
    return format_exact_iso8601(
        max(0, SystemClock().wall_ms() - int(age[1]) * _UNITS_S[age[2]] * 1000)
    )


def _collect(
    steps: Iterator[dict[str, Any]], stage: str, total: int | None = None
) -> tuple[dict[str, Any], str]:
    """Runs the steps and prints every skipped key. Returns a report and the token to restore."""
    totals: Counter[str] = Counter()
    report: dict[str, Any] = {"failures": [], "warnings": []}
    token = ""
    with ProgressBars() as bars:
        for step in steps:
            totals.update(numbers_of(step))
            for failure in step["failures"]:
                typer.echo("{key!r}: {message} ({code})".format_map(failure), err=True)
            report["failures"] = [*report["failures"], *step["failures"]][:_FAILURES_KEPT_MAX]
            report["warnings"] = sorted({*report["warnings"], *step["warnings"]})
            report["undo_time"], token = step["undo_time"], step["restore_token"]
            bars.show(stage, totals.total(), total)
    return {**totals, **report}, token
