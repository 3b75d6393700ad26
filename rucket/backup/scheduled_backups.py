"""Builds the scheduled backup job for the maintenance process."""

from __future__ import annotations

import logging
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from rucket.backup.cluster_backup import back_up_cluster, open_target
from rucket.config.backup import S3_SCHEME
from rucket.jobs.backups import Backups, BackupSchedule
from rucket.model.errors import BackupTargetError
from rucket.observe.job_metrics import BackupMetrics
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.store.backups.creation import complete_backups
from rucket.store.backups.manifest import time_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.config.settings import Settings
    from rucket.jobs.runner import Job
    from rucket.ports.backup_target import BackupTarget
    from rucket.ports.tasks import Tasks
    from rucket.service.gateway import ServiceContext

_THREAD_COUNT: Final = 10

_logger = logging.getLogger(__name__)


class ConfiguredBackups(Backups):
    """The backups at ``backup.target``.

    Args:
        tasks: a dedicated thread pool, because the target may be slow.
    """

    def __init__(
        self, settings: Settings, gateway: ServiceContext, tasks: Tasks, metrics: BackupMetrics
    ) -> None:
        self._settings = settings
        self._gateway = gateway
        self._tasks = tasks
        self._metrics = metrics
        self._target: BackupTarget | None = None

    async def newest_ms(self) -> int | None:
        """See `Backups.newest_ms`."""
        with self._losing_no_file():
            names = await self._tasks.run_blocking(complete_backups, self._open_target())
        if not names:
            return None
        newest_ms = max(map(time_of, names))
        self._metrics.seen(newest_ms)
        return newest_ms

    async def make(self) -> None:
        """See `Backups.make`."""
        chosen = self._settings.backup
        with self._losing_no_file():
            made = await back_up_cluster(
                self._settings,
                self._gateway,
                self._tasks,
                self._open_target(),
                chosen.keep,
                skip_damaged=chosen.skip_damaged,
            )
        backup = made.backup
        self._metrics.seen(backup.created_ms)
        self._metrics.copied(backup.blob_bytes)
        _logger.info("backup %s: %d blobs were copied", backup.name, backup.blob_count)
        if made.problems:
            _logger.error(
                "backup %s skipped %d unreadable blobs: run `rucket verify`",
                backup.name,
                len(made.problems),
            )
        for name in made.damaged:
            _logger.warning(
                "older backup %s cannot be restored, because index rows are missing", name
            )
        if made.expiry_problem:
            _logger.warning("cannot delete older backups: %s", made.expiry_problem)

    @contextmanager
    def _losing_no_file(self) -> Iterator[None]:
        try:
            yield
        except FileNotFoundError as error:
            raise BackupTargetError(
                f"a file disappeared from {self._settings.backup.target} during the backup: {error}"
            ) from error

    def _open_target(self) -> BackupTarget:
        """Opens the target. A directory is checked on every call, because it may be unmounted."""
        chosen = self._settings.backup
        if self._target is None or not chosen.target.startswith(S3_SCHEME):
            data_dir = self._settings.storage.data_dir
            self._target = open_target(chosen, chosen.target, self._tasks, data_dir)
        return self._target


def backup_job(settings: Settings, gateway: ServiceContext) -> Job:
    """Builds the job that creates scheduled backups."""
    metrics = BackupMetrics(settings.backup.interval_s)
    backups = ConfiguredBackups(settings, gateway, AsyncioTasks(_THREAD_COUNT), metrics)
    return BackupSchedule(backups, gateway.clock, metrics, settings.backup.interval_s).job()
