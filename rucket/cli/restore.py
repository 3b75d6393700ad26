"""``rucket restore``."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from rucket.backup.restore import restore as restore_backup
from rucket.cli.cluster_backups import has_cluster_backups
from rucket.cli.cluster_backups import restore as restore_cluster_backup
from rucket.cli.progress_bars import ProgressBars
from rucket.cli.server_options import SettingsFileOption
from rucket.config.sources import load_settings
from rucket.observe.log import configure_logging

if TYPE_CHECKING:
    from rucket.service.geo.restoring import RestoreReport
    from rucket.store.backups.manifest import ClusterBackup

app = typer.Typer(add_completion=False, rich_markup_mode=None)

_HELP: Final = """Restore a backup. Every byte of it that is used is verified.

A backup of a cluster, or in another S3 store, is restored into a cluster of any size, or a single
server, that runs on this machine and has no buckets and users yet. Run an interrupted restore
again, and it goes on.

A backup of a single server becomes a data directory, which has to be empty. Devices of the backup
that storage.devices names at the same paths get their blobs back, and have to be empty, too; all
other blobs go to the data directory. So do all blobs if -d names another directory than the
settings do: the devices in the settings belong to that other server. No server starts on a
directory with an unfinished restore.
"""

_EPILOG: Final = """Exit codes: 0 done; 1 a file or blob couldn't be read or written, or versions
were left out; 2 wrong directories or command line, or a cluster that isn't empty.
"""


@app.command(help=_HELP, epilog=_EPILOG)
def restore(
    source: Annotated[
        str,
        typer.Argument(metavar="SOURCE", help="The backup: a directory, or s3://BUCKET/PREFIX."),
    ],
    config: SettingsFileOption = None,
    data_dir: Annotated[
        Path | None,
        typer.Option("-d", "--data-dir", metavar="DIR", help="An empty one: storage.data_dir."),
    ] = None,
    backup: Annotated[
        str,
        typer.Option("--backup", metavar="NAME", help="A cluster's backup.  [default: newest]"),
    ] = "",
) -> None:
    """Restore a backup."""
    settings = load_settings(config, {"storage": {"data_dir": data_dir}})
    if has_cluster_backups(source):
        configure_logging("warning", pretty=True, process="restore")
        _print_restored(*restore_cluster_backup(settings, source, backup))
        return
    configured = load_settings(config, {}).storage
    is_beside = (
        "data_dir" in configured.model_fields_set
        and configured.data_dir != settings.storage.data_dir
    )
    devices = () if is_beside else settings.storage.devices
    configure_logging("warning", pretty=True, process="restore")
    with ProgressBars() as bars:
        manifest = restore_backup(
            Path(source),
            settings.storage.data_dir,
            bars.show,
            [str(device.path) for device in devices],
        )
    typer.echo(
        f"{settings.storage.data_dir} shows record {manifest.position}, with "
        f"{manifest.blob_count} blobs: start the server"
    )
    if manifest.missing_blobs:
        typer.echo(f"{len(manifest.missing_blobs)} blobs are not in the backup")


def _print_restored(backup: ClusterBackup, report: RestoreReport) -> None:
    typer.echo(
        f"backup {backup.name} is restored: {report.bucket_count} buckets, {report.user_count} "
        f"users, {report.access_key_count} access keys, {report.version_count} versions"
    )
    for problem in report.problems:
        typer.echo(f"LEFT OUT  {problem}")
    if report.left_out_count:
        typer.echo(f"{report.left_out_count} versions are left out")
        raise typer.Exit(1)
