"""``rucket backup``."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from rucket.backup.node_backup import back_up
from rucket.backup.restore import is_backup
from rucket.cli.cluster_backups import has_cluster_backups, make
from rucket.cli.progress_bars import ProgressBars
from rucket.cli.server_options import DataDirOption, SettingsFileOption
from rucket.config.sources import load_settings
from rucket.model.errors import ConfigurationError
from rucket.observe.log import configure_logging

if TYPE_CHECKING:
    from rucket.backup.cluster_backup import MadeBackup

app = typer.Typer(add_completion=False, rich_markup_mode=None)

_HELP: Final = """Make a backup while the server runs.

A backup of a cluster, or to another S3 store, has all objects of the store with their versions, its
buckets, users and policies, and is restored into a cluster of any size. Make it where earlier
backups are: only new data is copied, and the oldest backups beyond --keep are removed.

A backup of a single server into a directory has the files of its data directory, of one moment. A
second one into the same directory replaces the first when it is complete.

An interrupted backup leaves earlier ones as they are. Backups hold secrets. The settings of
[backup] say how another S3 store is reached.
"""

_EPILOG: Final = """Examples:

\b
  rucket backup                             to backup.target of the settings
  rucket backup s3://backups/rucket
  rucket backup -d /srv/rucket /mnt/backup
  rucket verify /mnt/backup
  rucket restore /mnt/backup

Exit codes: 0 done; 1 a file or blob couldn't be read or written: no backup was made; 2 wrong
directories or command line.
"""


@app.command(help=_HELP, epilog=_EPILOG)
def backup(
    target: Annotated[
        str | None,
        typer.Argument(
            metavar="[TARGET]",
            help="A directory, or s3://BUCKET/PREFIX. Empty, or with earlier backups.",
        ),
    ] = None,
    config: SettingsFileOption = None,
    data_dir: DataDirOption = None,
    keep: Annotated[
        int | None,
        typer.Option("--keep", min=1, help="Backups of a cluster that are kept: backup.keep."),
    ] = None,
    *,
    skip_damaged: Annotated[
        bool, typer.Option("--skip-damaged", help="Leave out blobs that can't be read.")
    ] = False,
    recheck: Annotated[
        bool,
        typer.Option(
            "--recheck", help="Request every blob on the target instead of relying on its listing."
        ),
    ] = False,
) -> None:
    """Create a backup while the server is running."""
    settings = load_settings(config, {"storage": {"data_dir": data_dir}})
    configure_logging("warning", pretty=True, process="backup")
    place = target or settings.backup.target
    if not place:
        raise ConfigurationError("no target: name a directory or s3://BUCKET, or set backup.target")
    if (
        place == settings.backup.target
        or keep is not None
        or has_cluster_backups(place)
        or (settings.cluster.is_on and not is_backup(Path(place)))
    ):
        made = make(settings, place, keep, skip_damaged=skip_damaged, trusts_target=not recheck)
        _print_made(place, made)
        return
    with ProgressBars() as bars:
        report = back_up(
            settings.storage.data_dir, Path(place), bars.show, skip_damaged=skip_damaged
        )
    manifest = report.manifest
    typer.echo(
        f"{target} shows record {manifest.position}: {manifest.blob_count} blobs, "
        f"{manifest.blob_bytes} bytes; {report.copied_count} of them were copied"
    )
    if report.forgotten_count:
        typer.echo(f"{report.forgotten_count} blobs were lost with devices that are forgotten")
    for problem in report.problems:
        typer.echo(f"LEFT OUT  {problem}")


def _print_made(place: str, made: MadeBackup) -> None:
    backup = made.backup
    typer.echo(
        f"{place} has backup {backup.name}: {backup.blob_count} blobs, {backup.blob_bytes} bytes "
        "were copied"
    )
    for name in made.expired:
        typer.echo(f"removed backup {name}")
    for name in made.damaged:
        typer.echo(f"older backup {name} cannot be restored, because rows are missing")
    if made.expiry_problem:
        typer.echo(f"older backups can't be removed: {made.expiry_problem}")
    for blob_id, why in made.problems.items():
        typer.echo(f"LEFT OUT  blob {blob_id}: {why}")
