"""``rucket restore``."""

from __future__ import annotations

import re
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import msgspec
import typer

from rucket.backup.key_wrapping import describe_lost_keys, operator_secrets
from rucket.backup.rehearsal import Expectations, default_age_s_max
from rucket.backup.restore import restore as restore_backup
from rucket.cli.backups.cluster_backups import (
    has_cluster_backups,
    load_backup_settings,
    load_server_settings,
    rehearse,
)
from rucket.cli.backups.cluster_backups import restore as restore_cluster_backup
from rucket.cli.output.progress_bars import ProgressBars
from rucket.cli.output.terminal_text import one_line
from rucket.cli.server_options import SettingsFileOption
from rucket.daemon.machine.running_node import run_on_any_node
from rucket.model.errors import ConfigurationError
from rucket.observe.log import configure_logging

if TYPE_CHECKING:
    from rucket.service.geo.recovery.restoring import RestoreReport
    from rucket.store.backups.manifest import ClusterBackup
    from rucket.store.wrapped_keys import WrappedKeys

app = typer.Typer(add_completion=False, rich_markup_mode=None)

_HELP: Final = """Restore a backup, verifying all data that is read from it.

A cluster backup, or a backup in another S3 store, is restored into a running cluster of any size or
a standalone server. The server must run on this machine and have no buckets or users yet. To resume
an interrupted restore, run the command again.

A backup of a standalone server is restored into an empty data directory. If storage.devices lists a
device at its original path, that device's blobs are restored to it, and the device must be empty.
All other blobs are restored to the data directory. If -d differs from the configured data
directory, the configured devices are not used, because they belong to another server. A server does
not start on a partially restored directory.

To restore the access keys, the settings need the root secret key or the master key of the backed-up
store, for example in RUCKET__AUTH__SECRET_KEY. A generated root key is also found in the configured
data directory, which is ./data by default. Without the secret, nothing is restored unless you pass
--skip-sealed-keys.
"""

_EPILOG: Final = """Exit codes: 0 on success, 1 if a read or write failed or versions were skipped,
2 for an invalid directory or command line, a missing secret, or a cluster that is not empty.
"""

_CLOSED: Final = (
    "The backup belongs to a replicated region, so the store serves no clients yet. Add the [geo] "
    "settings. If the other regions are lost, run `rucket geo serve`"
)

_UNITS_S: Final = {"s": 1, "m": 60, "h": 3600, "d": 86_400}


@app.command(help=_HELP, epilog=_EPILOG)
def restore(
    source: Annotated[
        str,
        typer.Argument(metavar="SOURCE", help="Backup directory or s3://BUCKET/PREFIX."),
    ],
    config: SettingsFileOption = None,
    data_dir: Annotated[
        Path | None,
        typer.Option(
            "-d",
            "--data-dir",
            metavar="DIR",
            help="Empty directory to restore into (storage.data_dir).",
        ),
    ] = None,
    backup: Annotated[
        str,
        typer.Option(
            "--backup", metavar="NAME", help="Name of a cluster backup.  [default: newest]"
        ),
    ] = "",
    *,
    rehearse_in: Annotated[
        Path | None,
        typer.Option(
            "--rehearse-in",
            metavar="DIR",
            exists=True,
            file_okay=False,
            resolve_path=True,
            help=(
                "Only test a cluster backup: restore it into a temporary store below DIR, read "
                "all versions back, and print the result as JSON. This needs no server."
            ),
        ),
    ] = None,
    skip_sealed_keys: Annotated[
        bool,
        typer.Option(
            "--skip-sealed-keys",
            help="If the secret that decrypts the access keys is lost, restore everything else.",
        ),
    ] = False,
    max_age: Annotated[
        str,
        typer.Option(
            "--max-age",
            metavar="AGE",
            help=(
                "Fail a rehearsal if the backup is older, such as 26h.  [default: twice "
                "backup.interval_s, or no limit with --backup]"
            ),
        ),
    ] = "",
    allow_empty: Annotated[
        bool, typer.Option("--allow-empty", help="Let a rehearsal accept a backup without objects.")
    ] = False,
) -> None:
    """Restore a backup."""
    if rehearse_in is not None:
        if data_dir is not None or skip_sealed_keys:
            raise ConfigurationError(
                "--rehearse-in cannot be combined with --data-dir or --skip-sealed-keys"
            )
        settings = load_backup_settings(config, None)
        settings.outbound.activate()
        configure_logging("error", pretty=True, process="restore")
        age_s_max = _parse_age_s(max_age) if max_age else None
        result = rehearse(settings, source, backup, rehearse_in)
        if age_s_max is None:
            age_s_max = default_age_s_max(settings, backup, result)
        result.problems += Expectations(age_s_max, allow_empty).problems(result)
        typer.echo(msgspec.json.format(msgspec.json.encode(result)).decode())
        raise typer.Exit(int(result.has_failed))
    if max_age or allow_empty:
        raise ConfigurationError("--max-age and --allow-empty require --rehearse-in")
    if has_cluster_backups(source):
        settings = load_server_settings(config, data_dir)
        settings.outbound.activate()
        configure_logging("warning", pretty=True, process="restore")
        run = partial(
            restore_cluster_backup, location=source, name=backup, skip_sealed_keys=skip_sealed_keys
        )
        _print_restored(*run_on_any_node(settings, run))
        return
    settings = load_backup_settings(config, data_dir)
    settings.outbound.activate()
    configured = load_backup_settings(config, None)
    is_other_directory = (
        "data_dir" in configured.storage.model_fields_set
        and configured.storage.data_dir != settings.storage.data_dir
    )
    devices = () if is_other_directory else settings.storage.devices
    configure_logging("warning", pretty=True, process="restore")
    # The configured data directory may hold the generated root key of the backed-up server.
    secrets, others = operator_secrets(settings), operator_secrets(configured)
    secrets = replace(secrets, root_secrets=(*secrets.root_secrets, *others.root_secrets))
    with ProgressBars() as bars:
        manifest, skipped_key_count, is_region, object_count = restore_backup(
            Path(source),
            settings.storage.data_dir,
            bars.show,
            [str(device.path) for device in devices],
            secrets=secrets,
            skip_sealed_keys=skip_sealed_keys,
        )
    if manifest.missing_blobs:
        typer.echo(f"{len(manifest.missing_blobs)} blobs are not in the backup")
    _print_skipped_keys(skipped_key_count, manifest.wrapped_keys)
    typer.echo(
        f"restored {object_count} objects to {settings.storage.data_dir} (up to log record "
        f"{manifest.position}). You can now start the server"
    )
    if is_region and not settings.geo.regions:
        typer.echo(_CLOSED)


def _print_skipped_keys(count: int, wrapped: WrappedKeys | None) -> None:
    if count:
        typer.echo(f"LEFT OUT  {count} access keys: {describe_lost_keys(wrapped)}")


def _parse_age_s(text: str) -> float:
    found = re.fullmatch(r"([0-9]+(?:\.[0-9]+)?)([smhd])", text)
    if found is None:
        raise ConfigurationError(f"--max-age {text} is invalid. Use a value such as 90m, 26h or 7d")
    return float(found[1]) * _UNITS_S[found[2]]


def _print_restored(backup: ClusterBackup, report: RestoreReport) -> None:
    typer.echo(
        f"backup {backup.name} is restored: {report.bucket_count} buckets, {report.user_count} "
        f"users, {report.access_key_count} access keys, {report.version_count} versions"
    )
    _print_skipped_keys(report.skipped_key_count, backup.wrapped_keys)
    if report.is_closed:
        typer.echo(_CLOSED)
    for problem in report.problems:
        typer.echo(f"LEFT OUT  {one_line(problem)}")
    if report.left_out_count:
        typer.echo(f"{report.left_out_count} versions were not restored")
        raise typer.Exit(1)
