"""Creates the scheduled backups in the maintenance process."""

from __future__ import annotations

import logging
from contextlib import contextmanager
from typing import TYPE_CHECKING

from rucket.backup.cluster_backup import back_up_cluster
from rucket.backup.key_wrapping import name_secrets
from rucket.config.tables.backup import S3_SCHEME
from rucket.jobs.backups import Backups
from rucket.model.errors import BackupTargetError
from rucket.store.backups.creation import complete_backups
from rucket.store.backups.manifest import backup_time_ms

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.config.settings import Settings
    from rucket.datadir.host import Host
    from rucket.observe.metrics.job_metrics import BackupMetrics
    from rucket.ports.backup_target import BackupTarget
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext


_logger = logging.getLogger(__name__)


class ConfiguredBackups(Backups):
    """Manages the backups stored at ``backup.target``.

    Args:
        tasks: a dedicated thread pool, because the target may be slow.
    """

    def __init__(
        self,
        settings: Settings,
        context: ServiceContext,
        tasks: Tasks,
        metrics: BackupMetrics,
        host: Host,
        open_target: Callable[[Tasks], BackupTarget],
    ) -> None:
        self._host = host
        self._open = open_target
        self._settings = settings
        self._context = context
        self._tasks = tasks
        self._metrics = metrics
        self._target: BackupTarget | None = None

    async def newest_ms(self) -> int | None:
        """See `Backups.newest_ms`."""
        with self._translate_missing_file():
            names = await self._tasks.run_blocking(complete_backups, self._open_target())
        if not names:
            return None
        newest_ms = max(map(backup_time_ms, names))
        self._metrics.seen(newest_ms)
        return newest_ms

    async def create(self) -> None:
        """See `Backups.create`."""
        backup_settings = self._settings.backup
        with self._translate_missing_file():
            result = await back_up_cluster(
                self._settings,
                self._context,
                self._tasks,
                self._open_target(),
                backup_settings.keep,
                skip_damaged=backup_settings.skip_damaged,
                is_scheduled_target=True,
                host=self._host,
            )
        backup = result.backup
        self._metrics.seen(backup.created_ms)
        self._metrics.copied(backup.blob_bytes)
        _logger.info("backup %s: %d blobs were copied", backup.name, backup.blob_count)
        if result.problems:
            _logger.error(
                "backup %s skipped %d unreadable blobs: run `rucket verify`",
                backup.name,
                len(result.problems),
            )
        for name in result.damaged:
            _logger.warning(
                "older backup %s cannot be restored, because index rows are missing", name
            )
        if result.protection.problem:
            _logger.error(
                "Object Lock may not protect all files of backup %s: %s",
                backup.name,
                result.protection.problem,
            )
        if backup.wrapped_keys is not None and not name_secrets(backup.wrapped_keys):
            _logger.warning(
                "backup %s cannot restore access keys, because no secret protects its sealing "
                "key. Set a master key, or a root secret key that nobody can guess",
                backup.name,
            )
        if result.plain_key_problem:
            _logger.error(
                "older backups may still contain the unencrypted sealing key: %s",
                result.plain_key_problem,
            )
        if result.expiry_problem:
            _logger.warning("cannot delete older backups: %s", result.expiry_problem)

    @contextmanager
    def _translate_missing_file(self) -> Iterator[None]:
        try:
            yield
        except FileNotFoundError as error:
            raise BackupTargetError(
                f"a file disappeared from {self._settings.backup.target} during the backup: {error}"
            ) from error

    def _open_target(self) -> BackupTarget:
        """Opens the target. A directory is checked on every call, because it may be unmounted."""
        backup_settings = self._settings.backup
        if self._target is None or not backup_settings.target.startswith(S3_SCHEME):
            self._target = self._open(self._tasks)
        return self._target
