"""``rucket verify``."""

from __future__ import annotations

import json
from contextlib import closing
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final, NoReturn

import typer

from rucket.backup.restore import is_backup, verify_backup
from rucket.cli.admin.options import Format
from rucket.cli.backups.cluster_backups import has_cluster_backups
from rucket.cli.backups.cluster_backups import verify as verify_cluster_backups
from rucket.cli.output.progress_bars import ProgressBars
from rucket.cli.output.terminal_text import one_line
from rucket.cli.server_options import SettingsFileOption
from rucket.config.sources import load_settings
from rucket.daemon.wiring.database import connect
from rucket.datadir.metadata_mode import uses_database
from rucket.observe.log import configure_logging
from rucket.recovery.database.verify import verify_with_database
from rucket.recovery.exclusive_access import offline
from rucket.recovery.verify import verify_data_directory

if TYPE_CHECKING:
    from rucket.recovery.report import VerifyReport

app = typer.Typer(add_completion=False, rich_markup_mode=None)

_EXIT_PROBLEMS: Final = 1

_HELP: Final = """Read a whole data directory and report any corruption.

Stop the server first. A running server verifies itself (see storage.scrub). This command does not
change or repair anything. It checks:

\b
  log     that every segment and record is present and decodes to a command
  index   each row's checksum, the consistency of rows and counters, SQLite's pages,
          and that the index is not ahead of the log
  blobs   every block of every referenced blob (orphans are counted)

With BACKUP, a directory or s3://BUCKET/PREFIX, it verifies the output of `rucket backup`.

Settings are loaded as for `rucket serve`. -d is sufficient unless the configuration sets its own
sealing key or a database.
"""

_EPILOG: Final = """Examples:

\b
  rucket verify -d /srv/rucket
  rucket verify /mnt/backup
  rucket verify -d /srv/rucket -f json | jq .problems

Exit codes: 0 if there is no damage, 1 if damage was found, 2 if nothing was checked because the
data directory is missing or in use or the command line is invalid.
"""


@app.command(help=_HELP, epilog=_EPILOG)
def verify(
    backup: Annotated[
        str | None,
        typer.Argument(metavar="[BACKUP]", help="Backup to verify instead of a data directory."),
    ] = None,
    config: SettingsFileOption = None,
    data_dir: Annotated[
        Path | None,
        typer.Option(
            "-d", "--data-dir", metavar="DIR", help="Data directory to verify (storage.data_dir)."
        ),
    ] = None,
    output: Annotated[Format, typer.Option("-f", "--format", help="Output format.")] = Format.TEXT,
) -> None:
    """Read a whole data directory and report any corruption."""
    is_local = backup is not None and not has_cluster_backups(backup)
    verified = Path(backup) if backup is not None and is_local else data_dir
    settings = load_settings(config, {"storage": {"data_dir": verified}})
    settings.outbound.activate()
    configure_logging("warning", pretty=True, process="verify")
    key = settings.auth.sealing_key_bytes
    location = str(settings.storage.data_dir) if backup is None else backup
    if has_cluster_backups(location):
        _finish(verify_cluster_backups(settings, location), output)
    with ProgressBars() as bars:
        if is_backup(settings.storage.data_dir):
            report = verify_backup(settings.storage.data_dir, bars.show)
        elif settings.database.is_enabled and uses_database(settings.storage.directory):
            with (
                offline(settings.storage.data_dir, is_any_mode=True),
                closing(connect(settings)) as database,
            ):
                report = verify_with_database(settings.storage.directory, database, key, bars.show)
        else:
            report = verify_data_directory(settings.storage.data_dir, key, bars.show)
    _finish(report, output)


def _finish(report: VerifyReport, output: Format) -> NoReturn:
    if output is Format.JSON:
        typer.echo(json.dumps(_document(report), indent=2, ensure_ascii=False))
    else:
        _print(report)
    raise typer.Exit(_EXIT_PROBLEMS if report.problems else 0)


def _document(report: VerifyReport) -> dict[str, Any]:
    return {"is_clean": not report.problems, **asdict(report)}


def _print(report: VerifyReport) -> None:
    typer.echo(f"data directory  {report.data_dir}")
    for area, figures in report.figures.items():
        counts = ", ".join(f"{name.replace('_', ' ')} {count:,}" for name, count in figures.items())
        typer.echo(f"{area:<14}  {counts}")
    for note in report.notes:
        typer.echo(f"note            {note}")
    for problem in report.problems:
        typer.echo(one_line(f"PROBLEM         {problem.area}: {problem.what}: {problem.detail}"))
    for repair in report.repairs:
        typer.echo(f"repair          {repair}")
    count = len(report.problems)
    typer.echo("nothing is damaged" if not count else f"{count} problems")
