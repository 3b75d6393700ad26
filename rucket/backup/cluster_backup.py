"""Backs up and restores a whole store with any number of nodes.

`rucket.store.backups` defines the format. Any node can create a backup, because it has all index
rows and can read missing blobs from its peers.
"""

from __future__ import annotations

import logging
import os
import posixpath
import time
from collections import Counter
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.backup.cluster_keys import with_keys, wrap_plain_keys
from rucket.backup.key_wrapping import OperatorSecrets, describe_lost_keys, operator_secrets
from rucket.backup.lost_sealing_key import missing_secret_error
from rucket.backup.outside_keys import (
    KEYED_TABLES,
    SEALED_TABLES,
    count_outside_keys,
    describe_outside_keys,
)
from rucket.backup.scratch import scratch_directory
from rucket.backup.store_identity import sealing_key_for, store_id_in
from rucket.backup.succession import Predecessor, find_predecessor, require_successor
from rucket.config.tables.backup import S3_SCHEME
from rucket.datadir.declared_mounts import refuse_missing_mount
from rucket.datadir.host import SYSTEM_HOST, Host
from rucket.disk import file_status
from rucket.disk.os_disk import OsDisk
from rucket.jobs.pacing.throttle import Throttle
from rucket.model.errors import (
    BackupTargetError,
    ConfigurationError,
    CorruptionError,
    DeviceError,
    StorageFullError,
    UnknownFormatError,
)
from rucket.model.feature_versions import WRAPPED_BACKUP_KEYS_VERSION
from rucket.model.rotating_key import accepted_keys
from rucket.model.watermark import Watermark
from rucket.net.clients.failover_peer import FailoverPeer
from rucket.net.clients.http_client import HttpClient
from rucket.net.clients.http_peer import PooledPeer
from rucket.ports.transfer_window import TransferWindow
from rucket.recovery.report import Area, VerifyReport
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.service.geo.recovery.restoring import Restore, RestoreSource, is_restoring
from rucket.service.identity.key_wrapping import count_sealed_keys
from rucket.service.identity.resealing import successors
from rucket.state.cluster_version import cluster_version
from rucket.state.rows import applied_position
from rucket.store.backup_manifest import MANIFEST_NAME
from rucket.store.backups.blob_pieces import BackedUpBlobs
from rucket.store.backups.creation import BackupPorts, complete_backups, create_cluster_backup
from rucket.store.backups.directory_target import DirectoryTarget
from rucket.store.backups.expiry import expire_backups
from rucket.store.backups.manifest import ClusterBackup, backup_name_at, backup_time_ms, read_backup
from rucket.store.backups.retention import Protection, protect_backup
from rucket.store.backups.row_chunks import read_chunk
from rucket.store.backups.verification import find_backup_damage
from rucket.store.checkpoints.files import read_checkpoint, write_checkpoint
from rucket.store.checkpoints.metadata_space import MetadataSpace
from rucket.store.checkpoints.snapshot_space import guard_space
from rucket.store.rebuilding import put_rows
from rucket.store.space_budget import Purpose, SpaceBudget
from rucket.store.watermark_files import WatermarkFile
from rucket.wire.s3_client.backup_bucket import S3Location
from rucket.wire.s3_client.backup_target import S3BackupTarget
from rucket.wire.s3_client.peer import S3Peer
from rucket.wire.sigv4.signer import SigningCredentials

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from rucket.config.settings import Settings
    from rucket.config.tables.backup import BackupSettings
    from rucket.ports.backup_target import BackupTarget
    from rucket.ports.disk import Disk
    from rucket.ports.index import Index
    from rucket.ports.tasks import Tasks
    from rucket.recovery.report import Progress
    from rucket.service.context import ServiceContext
    from rucket.service.geo.recovery.restoring import RestoreReport
    from rucket.store.backups.manifest import RowChunk
    from rucket.store.checkpoints.files import CheckpointFile

_PUBLISH_INTERVAL_S: Final = 1.0

_logger = logging.getLogger(__name__)


@dataclass(slots=True)
class BackupResult:
    """The result of a backup.

    Attributes:
        problems: the reason why each skipped blob could not be copied, by blob ID.
        expiry_problem: the reason why older backups could not be deleted.
        damaged: older backups that cannot be restored because rows are missing.
        outside_secrets: a sentence for each secret that a restore needs besides the backup.
        protection: whether the reused files are locked for as long as the new files.
        plain_key_problem: the reason why older backups may still contain the plain sealing key.
    """

    backup: ClusterBackup
    problems: dict[str, str] = field(default_factory=dict)
    expired: list[str] = field(default_factory=list)
    expiry_problem: str = ""
    damaged: list[str] = field(default_factory=list)
    outside_secrets: list[str] = field(default_factory=list)
    protection: Protection = field(default_factory=Protection)
    plain_key_problem: str = ""


def open_target(
    settings: BackupSettings, location: str, tasks: Tasks, data_dir: Path | None = None
) -> BackupTarget:
    """Opens a backup target, which must be outside the data directory.

    Raises:
        ConfigurationError: connection settings are missing, or the location is unsuitable.
        DataDirectoryError: the target is on a disk that is not mounted.
    """
    problem = settings.missing_setting_message(location)
    if problem:
        raise ConfigurationError(f"backup.{problem}")
    if not location.startswith(S3_SCHEME):
        path = Path(location).absolute()
        resolved = path.resolve()
        if data_dir is not None and data_dir.resolve() in (resolved, *resolved.parents):
            raise ConfigurationError(
                f"{location} is inside the data directory: choose a backup target outside it"
            )
        if file_status.exists(path / MANIFEST_NAME):
            raise ConfigurationError(
                f"{location} contains a single-node backup: choose another directory"
            )
        refuse_missing_mount(OsDisk(), "backup.target", str(path), os.path.realpath)
        return DirectoryTarget(OsDisk(), str(path))
    clock = SystemClock()
    bucket, _, prefix = location.removeprefix(S3_SCHEME).partition("/")
    prefix = prefix.strip("/")
    credentials = SigningCredentials(
        settings.access_key, settings.secret_key.get_secret_value(), settings.region
    )
    urls, tls = (settings.url, *settings.fallback_urls), settings.tls()
    clients = [HttpClient(url, settings.timeout_s, tls, clock=clock) for url in urls]
    peer = S3Peer(
        FailoverPeer([PooledPeer(client) for client in clients]),
        credentials,
        tasks,
        clock,
    )
    s3_location = S3Location(bucket, f"{prefix}/" if prefix else "")
    return S3BackupTarget(peer, s3_location, SystemThreads(), SystemRandom(), time.sleep)


async def back_up_cluster(
    settings: Settings,
    context: ServiceContext,
    tasks: Tasks,
    target: BackupTarget,
    keep: int,
    *,
    skip_damaged: bool,
    trusts_target: bool = True,
    is_scheduled_target: bool = False,
    host: Host = SYSTEM_HOST,
) -> BackupResult:
    """Backs up all current objects and deletes expired backups.

    Args:
        tasks: a dedicated thread pool, because the target may be slow.
        skip_damaged: see `create_cluster_backup`.
        trusts_target: see `create_cluster_backup`.
        is_scheduled_target: whether the target is ``backup.target``.

    Raises:
        OperatingError: the backup failed. Existing backups are kept.
    """
    run = tasks.run_blocking
    if context.cluster is not None:
        await context.cluster.read_barrier()
    disk, secrets = host.open_disk(), operator_secrets(settings)
    async with _locked(tasks, target), _hold_gc_watermark(settings, context, disk):
        with scratch_directory(settings, disk) as scratch:
            existing_backups = await run(complete_backups, target)
            # Backup names must sort in creation order, even if a clock was wrong.
            newest_ms = max(map(backup_time_ms, existing_backups), default=0)
            created_ms = max(context.clock.wall_ms(), newest_ms + 1)
            predecessor = await run(find_predecessor, target, existing_backups)
            checkpoint = await run(_dump_index, host, settings, scratch, predecessor)
            sealing_key = context.settings.sealing_key
            earlier_ids = context.index.read(successors)
            initial_backup = ClusterBackup(
                backup_name_at(created_ms),
                created_ms,
                await run(store_id_in, target, existing_backups, sealing_key, earlier_ids),
                checkpoint.position,
                (),
                interval_s=settings.backup.interval_s if is_scheduled_target else 0.0,
            )
            initial_backup = await run(
                with_keys, initial_backup, accepted_keys(sealing_key), secrets
            )
            throttle = Throttle(context.clock, host.threads, settings.backup.max_bytes_per_s)
            window = TransferWindow(tasks, context.clock)
            backup, problems = await create_cluster_backup(
                BackupPorts(target, tasks, context.blobs, throttle.wait_s, window),
                initial_backup,
                lambda: read_checkpoint(disk, checkpoint.path),
                skip_damaged=skip_damaged,
                trusts_target=trusts_target,
            )
            keys = await run(count_outside_keys, read_checkpoint(disk, checkpoint.path))
        protection = Protection()
        if settings.backup.extend_retention:
            protection = await run(protect_backup, target, backup)
        expiry = await run(expire_backups, target, keep, [*existing_backups, backup.name])
        reminders = _describe_outside_secrets(backup, keys)
        result = BackupResult(
            backup, problems, expiry.removed, expiry.problem, expiry.damaged, reminders, protection
        )
        # Until the upgrade is finalized, the previous release must be able to use its backups.
        if context.index.read(cluster_version) >= WRAPPED_BACKUP_KEYS_VERSION:
            result.plain_key_problem = await run(wrap_plain_keys, target, secrets)
        return result


def _dump_index(
    host: Host, settings: Settings, scratch: str, predecessor: Predecessor | None
) -> CheckpointFile:
    """Writes all index rows to a checkpoint in `scratch`.

    Fails if the store is being restored or may need a restore, because a new backup could expire
    the older backups needed for that restore.
    """
    # This runs on a worker thread, so it needs its own connection.
    with host.read_index(settings.storage.directory.index) as index, index.snapshot() as snapshot:
        if is_restoring(snapshot):
            raise BackupTargetError(
                "a backup is being restored to this store: wait for the restore to finish "
                "before you create a new backup"
            )
        if predecessor is not None:
            identity = host.directory(settings.storage.data_dir).read_identity()
            require_successor(snapshot, predecessor, identity.created_ms)
        disk = host.open_disk()
        if (usage := index.disk_usage()) is not None:
            _check_budget(settings, disk, usage.rows_bytes)
        return write_checkpoint(disk, scratch, snapshot, guard_space(disk, index, scratch))


def _check_budget(settings: Settings, disk: Disk, rows_bytes: int) -> None:
    """Refuses a copy of the index that would take the space for deletes or for a checkpoint."""
    directory = settings.storage.directory
    if settings.database.is_enabled:  # The node writes no checkpoints.
        budget = SpaceBudget.measure(disk, directory.root)
    else:
        paths = directory.root, directory.log, directory.checkpoints
        budget = MetadataSpace(disk, *paths, lambda: rows_bytes).measure().budget
    if (missing_bytes := rows_bytes - budget.available_bytes(Purpose.METADATA)) > 0:
        raise StorageFullError(
            f"the backup needs {missing_bytes:,} more bytes of free space in {directory.root} for "
            "a temporary copy of the index. Delete objects or add disk space"
        )


@asynccontextmanager
async def _locked(tasks: Tasks, target: BackupTarget) -> AsyncIterator[None]:
    lock = target.lock()
    await tasks.run_blocking(lock.__enter__)
    try:
        yield
    finally:
        await tasks.run_blocking(lock.__exit__, None, None, None)


@asynccontextmanager
async def _hold_gc_watermark(
    settings: Settings, context: ServiceContext, disk: Disk
) -> AsyncIterator[None]:
    """Protects the currently referenced blobs from deletion on any node until the context exits.

    To do so, this process publishes a garbage collection watermark.
    """
    name = f"backup-{context.random.token_bytes(8).hex()}"
    watermark_file = WatermarkFile(disk, settings.storage.directory.watermarks, name)
    with context.index.snapshot() as snapshot:
        _, watermark_hlc = applied_position(snapshot)

    async def publish_periodically() -> NoReturn:
        while True:
            await context.tasks.sleep(_PUBLISH_INTERVAL_S)
            with suppress(StorageFullError, DeviceError):  # the published value still holds
                watermark_file.publish(Watermark.at(watermark_hlc))

    watermark_file.publish(Watermark.at(watermark_hlc))
    publish_task = context.tasks.spawn(publish_periodically(), "backup watermark")
    try:
        yield
    finally:
        publish_task.cancel()
        watermark_file.close()


def choose_backup(target: BackupTarget, name: str) -> ClusterBackup:
    """Returns the backup with the given name, or the newest backup if `name` is empty.

    Raises:
        ConfigurationError: no such backup exists.
    """
    names = complete_backups(target)
    if not names:
        raise ConfigurationError(
            "there is no complete backup. Check the backup's location, or create a backup with "
            "`rucket backup`"
        )
    if name and name not in names:
        raise ConfigurationError(
            f"there is no backup named {name}. Available backups: {', '.join(names)}"
        )
    return read_backup(target, name or names[-1])


async def restore_cluster(
    settings: Settings,
    context: ServiceContext,
    target: BackupTarget,
    backup: ClusterBackup,
    progress: Callable[[str, int, int | None], None],
    host: Host = SYSTEM_HOST,
    *,
    skip_sealed_keys: bool = False,
) -> RestoreReport:
    """Restores a backup into an empty store.

    Args:
        skip_sealed_keys: if the backup's sealing key is unavailable, leaves out the access keys
            instead of refusing the restore.

    Raises:
        ConfigurationError: the store is not empty, or lacks the backup's sealing key. Nothing was
            changed in either case.
        EncryptionKeyError: a master key is missing. The restore can be resumed with that key.
        OperatingError: a read or write failed. The restore can be run again.
    """
    async with loaded_rows(settings, context, target, backup, progress, host) as index:
        return await restore_rows(
            context,
            target,
            backup,
            index,
            progress,
            secrets=operator_secrets(settings),
            skip_sealed_keys=skip_sealed_keys,
        )


@asynccontextmanager
async def loaded_rows(
    settings: Settings,
    context: ServiceContext,
    target: BackupTarget,
    backup: ClusterBackup,
    progress: Callable[[str, int, int | None], None],
    host: Host = SYSTEM_HOST,
) -> AsyncIterator[Index]:
    """Yields a temporary index with the rows of a backup."""
    with (
        scratch_directory(settings, host.open_disk()) as scratch,
        closing(host.create_index(posixpath.join(scratch, "rows.db"))) as index,
    ):
        await context.tasks.run_blocking(_load_rows, index, target, backup, progress)
        yield index


async def restore_rows(
    context: ServiceContext,
    target: BackupTarget,
    backup: ClusterBackup,
    index: Index,
    progress: Callable[[str, int, int | None], None],
    *,
    secrets: OperatorSecrets,
    skip_sealed_keys: bool,
) -> RestoreReport:
    """Restores a backup whose rows are in `index`. See `restore_cluster`."""
    run, configured = context.tasks.run_blocking, context.settings.sealing_key
    sealing_key = await run(
        index.read, lambda rows: sealing_key_for(rows, backup, secrets, configured, context.random)
    )
    skipped_count = 0 if sealing_key else await run(index.read, count_sealed_keys)
    if skipped_count and not skip_sealed_keys:
        raise missing_secret_error(skipped_count, backup.wrapped_keys)
    if skipped_count:  # A restore can take hours, so the operator may prefer to start again.
        reason = describe_lost_keys(backup.wrapped_keys)
        _logger.warning("this restore leaves out %d access keys: %s", skipped_count, reason)
    # A restore that has skipped keys must not be resumed as a complete restore.
    name = f"{backup.store}/{backup.name}{' with --skip-sealed-keys' if skipped_count else ''}"
    source = RestoreSource(name, index, BackedUpBlobs(target), sealing_key)
    restore = Restore(context, source, lambda count: progress("versions", count, None))
    return replace(await restore.run(), skipped_key_count=skipped_count)


def _describe_outside_secrets(backup: ClusterBackup, keys: Counter[str]) -> list[str]:
    return describe_outside_keys(
        f"backup {backup.name}", keys, backup.wrapped_keys, has_plain_key=bool(backup.sealing_key)
    )


def _count_keys(
    target: BackupTarget, backup: ClusterBackup, known: dict[RowChunk, Counter[str]]
) -> Counter[str]:
    """Reads only the chunks that are not in `known`, because backups share most of their chunks."""
    counts: Counter[str] = Counter()
    for chunk in (each for each in backup.chunks if each.table in KEYED_TABLES | SEALED_TABLES):
        with suppress(CorruptionError, UnknownFormatError):  # The caller reports the damage.
            if chunk not in known:
                known[chunk] = count_outside_keys([read_chunk(target, chunk)])
            counts += known[chunk]
    return counts


def _load_rows(
    index: Index,
    target: BackupTarget,
    backup: ClusterBackup,
    progress: Callable[[str, int, int | None], None],
) -> None:
    for done, chunk in enumerate(backup.chunks, start=1):
        rows = read_chunk(target, chunk)
        with index.transaction() as transaction:
            put_rows(transaction, rows)
        progress("rows", done, len(backup.chunks))


def verify_cluster_backup(location: str, target: BackupTarget, progress: Progress) -> VerifyReport:
    """Verifies all backups on a target and reports any corruption.

    Raises:
        ConfigurationError: the target has no complete backup.
    """
    report = VerifyReport(location)
    names = complete_backups(target)
    if not names:
        raise ConfigurationError(f"{location} has no complete backup")
    seen: set[str] = set()
    keys_by_chunk: dict[RowChunk, Counter[str]] = {}
    for name in names:
        try:
            backup = read_backup(target, name)
        except (CorruptionError, UnknownFormatError) as error:
            report.add(Area.DIRECTORY, f"backup {name}", str(error))
            continue
        row_count = sum(chunk.row_count for chunk in backup.chunks)
        report.figures[f"backup {name}"] = {"record": backup.position, "rows": row_count}
        keys = _count_keys(target, backup, keys_by_chunk)
        report.notes += _describe_outside_secrets(backup, keys)
        if backup.missing_blobs:
            count = len(backup.missing_blobs)
            report.notes.append(f"backup {name} skipped {count} damaged blobs when it was created")
        for subject, reason in find_backup_damage(target, backup, progress):
            if subject not in seen:
                seen.add(subject)
                report.add(Area.BLOBS, f"backup {name}: {subject}", reason)
    if report.problems:
        report.repairs.append(
            "Delete the damaged files listed above, and run `rucket backup` to copy them again. "
            "Any backup that is still damaged afterwards cannot be repaired."
        )
    return report
