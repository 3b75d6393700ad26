"""Whole-store backup operations for `rucket backup`, `restore` and `verify`."""

from __future__ import annotations

import asyncio
import os
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.backup import rehearsal
from rucket.backup.cluster_backup import (
    back_up_cluster,
    choose_backup,
    open_target,
    restore_cluster,
    verify_cluster_backup,
)
from rucket.backup.key_wrapping import operator_secrets
from rucket.cli.output.progress_bars import ProgressBars
from rucket.config.from_minio.minio import client_variables, settings_of_urls
from rucket.config.sources import load_settings
from rucket.config.tables.backup import S3_SCHEME, check_backup_location
from rucket.daemon.machine.running_node import stranded_devices_beside
from rucket.daemon.scratch_store import scratch_store
from rucket.daemon.wiring.index_readers import host_of
from rucket.daemon.wiring.store_access import access_store
from rucket.disk import file_status
from rucket.model.errors import ConfigurationError
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.store.backups.creation import THREAD_COUNT
from rucket.store.backups.manifest import COMPLETE, UNFINISHED
from rucket.validation.weak_secrets import is_weak_secret

if TYPE_CHECKING:
    from rucket.backup.cluster_backup import BackupResult
    from rucket.backup.rehearsal import Rehearsal
    from rucket.config.settings import Settings
    from rucket.recovery.report import VerifyReport
    from rucket.service.geo.recovery.restoring import RestoreReport
    from rucket.store.backups.manifest import ClusterBackup

_REHEARSALS_MAX: Final = 3


def has_cluster_backups(location: str) -> bool:
    """Whether a location contains whole-store backups. Always true for an S3 URL, because S3
    targets support only that kind of backup.
    """
    return location.startswith(S3_SCHEME) or any(
        file_status.is_dir(Path(location) / name) for name in (COMPLETE, UNFINISHED)
    )


def load_server_settings(config: Path | None, data_dir: Path | None) -> Settings:
    """Loads the settings of the server on this machine. Options take precedence over MinIO's URLs.

    Raises:
        OperatingError: the settings are invalid.
    """
    if config is None and data_dir is None and (found := settings_of_urls(os.environ)):
        return found
    return load_backup_settings(config, data_dir)


def load_backup_settings(config: Path | None, data_dir: Path | None) -> Settings:
    """Loads the settings with the root secret of ``rucket server``, which protects backups."""
    secret = client_variables(os.environ).get("RUCKET_SECRET_KEY", "")
    minio = (
        []
        if is_weak_secret(secret)
        else [("MINIO_ROOT_PASSWORD", {"auth": {"secret_key": secret}})]
    )
    return load_settings(config, {"storage": {"data_dir": data_dir}}, defaults=minio)


def _absolute(location: str) -> str:
    try:
        return check_backup_location(
            location if location.startswith(S3_SCHEME) else str(Path(location).absolute())
        )
    except ValueError as error:
        raise ConfigurationError(f"{location}: {error}") from error


def create_backup(
    settings: Settings, location: str, keep: int | None, *, skip_damaged: bool, trusts_target: bool
) -> BackupResult:
    """Creates a backup of the whole store."""

    async def run() -> BackupResult:
        stranded = stranded_devices_beside(settings)
        async with access_store(settings, stranded) as (store_settings, gateway):
            data_dir = store_settings.storage.data_dir
            with closing(AsyncioTasks(THREAD_COUNT)) as tasks:
                return await back_up_cluster(
                    store_settings,
                    gateway,
                    tasks,
                    open_target(store_settings.backup, _absolute(location), tasks, data_dir),
                    store_settings.backup.keep if keep is None else keep,
                    skip_damaged=skip_damaged or store_settings.backup.skip_damaged,
                    trusts_target=trusts_target,
                    is_scheduled_target=location == store_settings.backup.target,
                    host=host_of(store_settings),
                )

    return asyncio.run(run())


def restore(
    settings: Settings, location: str, name: str, *, skip_sealed_keys: bool = False
) -> tuple[ClusterBackup, RestoreReport]:
    """Restores a backup into the store that is running on this machine."""

    async def run() -> tuple[ClusterBackup, RestoreReport]:
        async with access_store(settings) as (store_settings, gateway):
            data_dir = store_settings.storage.data_dir
            target = open_target(
                store_settings.backup, _absolute(location), gateway.tasks, data_dir
            )
            backup = await gateway.tasks.run_blocking(choose_backup, target, name)
            with ProgressBars() as bars:
                return backup, await restore_cluster(
                    store_settings,
                    gateway,
                    target,
                    backup,
                    bars.show,
                    skip_sealed_keys=skip_sealed_keys,
                )

    return asyncio.run(run())


def rehearse(settings: Settings, location: str, name: str, parent: Path) -> Rehearsal:
    """Rehearses a restore in a temporary directory below `parent`."""

    async def run() -> Rehearsal:
        async with scratch_store(settings, parent) as (scratch, context):
            with ProgressBars() as bars:
                return await rehearsal.rehearse(
                    scratch,
                    operator_secrets(settings),
                    context,
                    _absolute(location),
                    name,
                    bars.show,
                )

    # A rehearsal takes no lock, so a scheduled backup can expire the backup that is being read.
    for _ in range(_REHEARSALS_MAX - 1):
        result = asyncio.run(run())
        if name or not result.has_expired:
            return result
    return asyncio.run(run())


def verify(settings: Settings, location: str) -> VerifyReport:
    """Reads and verifies all backups at `location`."""

    async def run() -> VerifyReport:
        with closing(AsyncioTasks(1)) as tasks:
            target = open_target(settings.backup, _absolute(location), tasks)
            with ProgressBars() as bars:
                return await tasks.run_blocking(verify_cluster_backup, location, target, bars.show)

    return asyncio.run(run())
