"""``rucket repair log``."""

from __future__ import annotations

from pathlib import Path  # noqa: TC003 -- typer reads annotations
from typing import TYPE_CHECKING, Annotated, Final

import typer

from rucket.cli.inspection.values import printable, time_of, to_json_line
from rucket.cli.server_options import ConfirmedOption, SettingsFileOption
from rucket.config.sources import load_settings
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import UnknownFormatError
from rucket.recovery.exclusive_access import offline
from rucket.recovery.log_repair import LogRepairer
from rucket.runtime.system import SystemRandom
from rucket.state.commands import MalformedCommandError, decode_command

if TYPE_CHECKING:
    from rucket.ports.log import LogEntry
    from rucket.recovery.log_repair import LogRepair
    from rucket.store.wal.repair import SalvagePlan

HELP: Final = """Repair a log in which acknowledged records are unreadable.

A server does not start with such a log. This command shows which records are damaged, kept and
discarded. It discards the unreadable records and all later records, which depend on them. If the
index has already applied the damaged records, nothing is discarded. The old segments are moved to
wal-replaced/ and are never deleted. If you have a backup, restoring it may lose less data.

Nothing is changed without --yes. Exit codes: 0 if the log is intact or was repaired, 1 if the log
needs a repair, 2 if the directory is unusable.
"""

_EXIT_NEEDS_REPAIR: Final = 1
_DISCARDED_SHOWN_MAX: Final = 1000


def repair_log(
    config: SettingsFileOption = None,
    data_dir: Annotated[
        Path | None,
        typer.Option(
            "-d", "--data-dir", metavar="DIR", help="Data directory to repair (storage.data_dir)."
        ),
    ] = None,
    *,
    is_confirmed: ConfirmedOption = False,
    is_dry_run: Annotated[
        bool,
        typer.Option("--dry-run", help="Only show the plan. This is the default without --yes."),
    ] = False,
) -> None:
    """Repair a log in which acknowledged records are unreadable."""
    if is_confirmed and is_dry_run:
        raise typer.BadParameter("--yes and --dry-run cannot be combined")
    storage = load_settings(config, {"storage": {"data_dir": data_dir}}).storage
    with offline(storage.data_dir):
        repairer = LogRepairer(
            OsDisk(), str(storage.data_dir), SystemRandom(), storage.wal.segment_size_bytes
        )
        repair = repairer.plan()
        if repair.salvage is None:
            typer.echo("the log needs no repair")
            return
        _print(repair, repair.salvage)
        if not is_confirmed:
            typer.echo("nothing was changed: pass --yes to proceed")
            raise typer.Exit(_EXIT_NEEDS_REPAIR)
        repairer.execute(repair)
        typer.echo(f"the log has been repaired. The old segments are in {repair.replaced}")


def _print(repair: LogRepair, salvage: SalvagePlan) -> None:
    for segment, detail in repair.problems:
        typer.echo(f"PROBLEM   {segment}: {detail}")
    if repair.applied is None:
        typer.echo(f"index     unreadable: {repair.index_problem}")
        typer.echo(
            "          after the repair, run `rucket verify` to learn how to rebuild the index"
        )
    else:
        typer.echo(f"index     the last applied record is {repair.applied}")
    first, last = salvage.first_sequence_number, salvage.last_sequence_number
    if first <= last:
        typer.echo(f"kept      records {first} to {last}")
    else:
        typer.echo(
            "the repair keeps none of the old log records, and the new log begins with record "
            f"{first}"
        )
    for begin, end in salvage.lost:
        typer.echo(f"LOST      records {begin} to {end}: unreadable")
    for entry in repair.discarded[:_DISCARDED_SHOWN_MAX]:
        typer.echo(f"LOST      record {_describe(entry)}")
    if len(repair.discarded) > _DISCARDED_SHOWN_MAX:
        remaining_count = len(repair.discarded) - _DISCARDED_SHOWN_MAX
        typer.echo(
            f"LOST      {remaining_count} more records, up to record "
            f"{repair.discarded[-1].sequence_number}"
        )
    if not salvage.lost and not repair.discarded and repair.applied is not None:
        typer.echo(
            "          no data is lost, because the discarded log records have already been "
            "applied to the index"
        )


def _describe(entry: LogEntry) -> str:
    try:
        command = decode_command(entry.payload)
        name, fields = type(command).__name__, to_json_line(printable(command))
    except (MalformedCommandError, UnknownFormatError) as error:
        name, fields = "(not a command)", str(error)
    return f"{entry.sequence_number}  {time_of(entry.hlc)}  {name}  {fields}"
