"""``rucket backup``."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from rucket.backup.key_wrapping import operator_secrets
from rucket.backup.node_backup import back_up
from rucket.backup.restore import is_backup
from rucket.cli.backups.cluster_backups import (
    create_backup,
    has_cluster_backups,
    load_server_settings,
)
from rucket.cli.output.progress_bars import ProgressBars
from rucket.cli.output.terminal_text import one_line
from rucket.cli.server_options import DataDirOption, SettingsFileOption
from rucket.daemon.machine.running_node import with_running_node
from rucket.model.errors import ConfigurationError
from rucket.observe.log import configure_logging
from rucket.ports.index import Table

if TYPE_CHECKING:
    from rucket.backup.cluster_backup import BackupResult

app = typer.Typer(add_completion=False, rich_markup_mode=None)

_HELP: Final = """Create a backup while the server is running.

A backup of a cluster, or a backup to another S3 store, contains all objects and their versions,
buckets, users and policies. You can restore it to a cluster of any size. If you reuse a target,
only new data is copied, and the oldest backups beyond --keep are deleted.

A backup of a standalone server to a directory is a point-in-time copy of its data directory. A new
backup to the same directory replaces the previous backup once it is complete.

An interrupted backup does not affect earlier backups. Configure access to another S3 store in the
[backup] section.

Anyone who reads a backup can read its unencrypted objects. To restore its access keys, you need the
root secret key or the master key, so run this command with the server's settings.
"""

_EPILOG: Final = """Examples:

\b
  rucket backup                             back up to the configured backup.target
  rucket backup s3://backups/rucket
  rucket backup -d /srv/rucket /mnt/backup
  rucket verify /mnt/backup
  rucket restore /mnt/backup

Exit codes: 0 on success, 1 if no backup was created because a read or write failed, or if the
retention of its files could not be extended, 2 for an invalid directory or command line.
"""


@app.command(help=_HELP, epilog=_EPILOG)
def backup(
    target: Annotated[
        str | None,
        typer.Argument(
            metavar="[TARGET]",
            help="Directory or s3://BUCKET/PREFIX. It must be empty or contain earlier backups.",
        ),
    ] = None,
    config: SettingsFileOption = None,
    data_dir: DataDirOption = None,
    keep: Annotated[
        int | None,
        typer.Option("--keep", min=1, help="Number of cluster backups to retain (backup.keep)."),
    ] = None,
    *,
    skip_damaged: Annotated[
        bool, typer.Option("--skip-damaged", help="Skip blobs that cannot be read.")
    ] = False,
    recheck: Annotated[
        bool,
        typer.Option(
            "--recheck",
            help=(
                "Check that each blob exists on the backup target, instead of relying on the "
                "target's file listing."
            ),
        ),
    ] = False,
) -> None:
    """Create a backup while the server is running."""
    settings = load_server_settings(config, data_dir)
    settings.outbound.activate()
    configure_logging("warning", pretty=True, process="backup")
    location = target or settings.backup.target
    if not location:
        raise ConfigurationError(
            "no backup target was specified: pass a directory or s3://BUCKET, or set backup.target"
        )
    settings = with_running_node(settings)
    if (
        location == settings.backup.target
        or keep is not None
        or has_cluster_backups(location)
        or (settings.cluster.is_enabled and not is_backup(Path(location)))
    ):
        result = create_backup(
            settings, location, keep, skip_damaged=skip_damaged, trusts_target=not recheck
        )
        _print_result(location, result)
        return
    with ProgressBars() as bars:
        report = back_up(
            settings.storage.data_dir,
            Path(location),
            bars.show,
            skip_damaged=skip_damaged,
            secrets=operator_secrets(settings),
        )
    manifest = report.manifest
    typer.echo(
        f"backed up {report.object_count} objects to {target} (up to log record "
        f"{manifest.position}). This run copied the metadata, which includes small objects, and "
        f"{report.copied_count} of {manifest.blob_count} blobs"
    )
    for reminder in report.outside_secrets:
        typer.echo(one_line(reminder))
    if report.forgotten_count:
        typer.echo(
            f"{report.forgotten_count} blobs are not in the backup, because they were on lost "
            "devices"
        )
    for problem in report.problems:
        typer.echo(f"LEFT OUT  {one_line(problem)}")


def _print_result(location: str, result: BackupResult) -> None:
    backup = result.backup
    object_count = sum(chunk.row_count for chunk in backup.chunks if chunk.table == Table.OBJECTS)
    typer.echo(
        f"{location} now contains backup {backup.name} with {object_count} objects. This run "
        f"copied {backup.blob_count} blobs ({backup.blob_bytes} bytes)"
    )
    for reminder in result.outside_secrets:
        typer.echo(one_line(reminder))
    for name in result.expired:
        typer.echo(f"removed backup {name}")
    for name in result.damaged:
        typer.echo(f"older backup {name} cannot be restored, because index rows are missing")
    if result.expiry_problem:
        typer.echo(f"cannot delete older backups: {result.expiry_problem}")
    if problem := result.plain_key_problem:
        typer.echo(
            f"older backups may still contain the unencrypted sealing key: {one_line(problem)}"
        )
    for blob_id, reason in result.problems.items():
        typer.echo(f"LEFT OUT  blob {blob_id}: {reason}")
    if problem := result.protection.problem:
        typer.echo(f"Object Lock may not protect all files of this backup: {one_line(problem)}")
    if result.protection.has_failed:
        raise typer.Exit(1)
