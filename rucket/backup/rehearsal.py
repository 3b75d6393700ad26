"""Proves a backup by restoring it into a scratch store and reading everything back."""

from __future__ import annotations

import sys
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from rucket.backup.cluster_backup import choose_backup, loaded_rows, open_target, restore_rows
from rucket.backup.key_wrapping import OperatorSecrets, name_secrets
from rucket.backup.read_back import PROBLEMS_MAX, ReadBack, read_back
from rucket.datadir.host import SYSTEM_HOST
from rucket.model.errors import RucketError, StorageFullError
from rucket.ports.index import Table
from rucket.state.rows import STATISTICS
from rucket.store.backups.creation import complete_backups
from rucket.store.backups.read_only_target import ReadOnlyTarget
from rucket.store.space_budget import Purpose, SpaceBudget

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.ports.backup_target import BackupTarget
    from rucket.ports.index import Index
    from rucket.recovery.report import Progress
    from rucket.service.context import ServiceContext
    from rucket.store.backups.manifest import ClusterBackup

_ROW_COPY_COUNT: Final = 3
"""Rows take space in the index and in the log, and the store keeps space for a checkpoint."""

_INTERVALS_MAX: Final = 2
"""A backup is outdated at the same age at which `RucketBackupOverdue` fires."""

_HOUR_S: Final = 3600


@dataclass(slots=True)
class Rehearsal:
    """The result of a rehearsal.

    Attributes:
        age_s: the age of the backup when the rehearsal started.
        interval_s: the interval of the schedule that the backup has recorded, or 0.
        problems: the failures before or besides the failures in `versions`.
        has_expired: whether the rehearsal failed, and the backup was deleted in the meantime.
    """

    backup: str = ""
    age_s: float = 0.0
    interval_s: float = 0.0
    restore_s: float = 0.0
    read_back_s: float = 0.0
    bucket_count: int = 0
    user_count: int = 0
    access_key_count: int = 0
    versions: ReadBack = field(default_factory=ReadBack)
    problems: list[str] = field(default_factory=list)
    has_expired: bool = False

    @property
    def has_failed(self) -> bool:
        """Whether anything could not be restored or read."""
        return bool(self.problems or self.versions.failed_count)


@dataclass(frozen=True, slots=True)
class Expectations:
    """What a backup must satisfy besides being intact.

    Attributes:
        age_s_max: the greatest acceptable age, or None for any age.
        allows_empty: whether a backup without any object versions is acceptable.
    """

    age_s_max: float | None
    allows_empty: bool

    def problems(self, result: Rehearsal) -> list[str]:
        """Describes the expectations that a rehearsed backup does not meet."""
        found, versions = [], result.versions
        if self.age_s_max is not None and result.age_s > self.age_s_max:
            found.append(
                f"the backup is older than {self.age_s_max / _HOUR_S:g} h. Check the backup job, "
                "or pass a greater --max-age"
            )
        is_empty = not (result.has_failed or versions.verified_count or versions.not_checked)
        if is_empty and not self.allows_empty:
            found.append(
                "an empty backup proves nothing. Create a new backup, or pass --allow-empty"
            )
        return found


def default_age_s_max(settings: Settings, name: str, result: Rehearsal) -> float | None:
    """Returns the age limit of the newest backup. A backup that is chosen by name has no limit.

    The settings of a rehearsal often lack the schedule, so the backup's own record stands in.
    """
    interval_s = settings.backup.interval_s
    if "interval_s" not in settings.backup.model_fields_set:
        interval_s = result.interval_s or interval_s
    return None if name else _INTERVALS_MAX * interval_s


async def rehearse(
    settings: Settings,
    secrets: OperatorSecrets,
    context: ServiceContext,
    location: str,
    name: str,
    progress: Progress,
) -> Rehearsal:
    """Rehearses the named backup, or the newest backup, in an empty store.

    Raises:
        OperatingError: the target is unreadable or does not have the backup.
    """
    run = context.tasks.run_blocking
    target = ReadOnlyTarget(open_target(settings.backup, location, context.tasks))
    try:
        backup = await run(choose_backup, target, name)
    except FileNotFoundError:  # The backup has expired since the listing.
        backup = await run(choose_backup, target, name)
    result = Rehearsal(backup.name, max(0, context.clock.wall_ms() - backup.created_ms) / 1000)
    result.interval_s = backup.interval_s
    if backup.missing_blobs:
        count = len(backup.missing_blobs)
        result.problems.append(f"the backup skipped {count} damaged blobs when it was created")
    try:
        await _restore_and_read(settings, secrets, context, target, backup, progress, result)
    except StorageFullError as error:
        result.problems.append(f"{error}. Choose a scratch directory with more free space")
    except RucketError as error:
        result.problems.append(str(error))
    if result.has_failed and backup.name not in await run(complete_backups, target):
        result.has_expired = True
        result.problems.insert(0, "the backup expired during the rehearsal: increase backup.keep")
    return result


async def _restore_and_read(
    settings: Settings,
    secrets: OperatorSecrets,
    context: ServiceContext,
    target: BackupTarget,
    backup: ClusterBackup,
    progress: Progress,
    result: Rehearsal,
) -> None:
    started_s = context.clock.monotonic_s()
    async with loaded_rows(settings, context, target, backup, progress) as rows:
        await context.tasks.run_blocking(_check_space, str(settings.storage.data_dir), rows)
        report = await restore_rows(
            context, target, backup, rows, progress, secrets=secrets, skip_sealed_keys=True
        )
        restored_s = context.clock.monotonic_s()
        result.restore_s = restored_s - started_s
        result.bucket_count, result.user_count = report.bucket_count, report.user_count
        result.access_key_count = report.access_key_count
        if report.skipped_key_count:
            names = name_secrets(backup.wrapped_keys)
            reason = f"the settings lack {names} of the backed-up deployment"
            result.problems.append(
                f"cannot decrypt {report.skipped_key_count} access keys: "
                f"{reason if names else 'the backup does not contain the sealing key'}"
            )
        result.problems += report.problems[:PROBLEMS_MAX]
        result.versions = await read_back(context, rows, progress)
        result.read_back_s = context.clock.monotonic_s() - restored_s


def _check_space(directory: str, rows: Index) -> None:
    """Fails before any object is downloaded, instead of filling the disk."""
    usage = rows.disk_usage()
    needed_bytes = 0 if usage is None else _ROW_COPY_COUNT * usage.rows_bytes
    with rows.snapshot() as snapshot:
        for _, value in snapshot.scan(Table.BUCKET_STATISTICS, b"", None, sys.maxsize):
            statistics = STATISTICS.decode(value)
            needed_bytes += statistics.size_bytes + statistics.noncurrent_size_bytes
    budget = SpaceBudget.measure(SYSTEM_HOST.open_disk(), directory)
    if not budget.allows(Purpose.DATA, needed_bytes):
        raise StorageFullError(
            f"the restore needs about {needed_bytes:,} bytes, but only "
            f"{max(0, budget.available_bytes(Purpose.DATA)):,} bytes are available in {directory}"
        )
