"""Restores and verifies single-node backups.

A restored node continues from the backup's log position. The rows are loaded from the backup's
checkpoint, the blobs are copied and verified, and a new log is started. ``rucket.json`` is written
last, so no server can start on a partially restored directory.
"""

from __future__ import annotations

import os
import posixpath
from contextlib import closing
from typing import TYPE_CHECKING, NamedTuple

from rucket.backup.key_wrapping import NO_SECRETS, OperatorSecrets
from rucket.backup.lost_sealing_key import (
    can_open,
    drop_sealed_secrets,
    is_sealed_key,
    missing_secret_error,
)
from rucket.backup.node_backup import (
    CHECKPOINTS,
    backup_blob_store,
    copy_blob,
    count_objects,
    outside_secrets,
    referenced_blobs,
)
from rucket.backup.node_files import (
    DEVICES,
    IDENTITY,
    SEALING_KEY,
    read_backup_file,
    read_devices,
    recover_key_files,
)
from rucket.backup.restored_devices import RestoredDevices
from rucket.datadir.access import check_mounts, prepare_data_directory
from rucket.datadir.data_directory import LOCK_NAME, SEALING_KEY_SIZE_BYTES, DataDirectory
from rucket.disk import file_status
from rucket.disk.os_disk import OsDisk
from rucket.jobs.delivery.event_delivery import STREAM as EVENTS
from rucket.jobs.scrubbing.blob_scrubbing import verify_blob
from rucket.model import layout
from rucket.model.errors import ConfigurationError, CorruptionError, UnknownFormatError
from rucket.recovery.report import Area, VerifyReport
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.state.delivery.notification_streams import skip_pending_notifications
from rucket.state.regions.restore_notes import may_rejoin, stored_region_name
from rucket.state.regions.serving import CLOSURE, Closure, Reason
from rucket.state.rows import applied_position
from rucket.state.rules.stream_rules import delete_stream
from rucket.store.backup_manifest import MANIFEST_NAME, BackupManifest, read_manifest
from rucket.store.blobs.device_records import DEVICE_REGISTRY
from rucket.store.checkpoints.files import (
    describe_checkpoint,
    read_checkpoint,
    verify_checkpoint,
    write_checkpoint,
)
from rucket.store.empty_directories import list_content
from rucket.store.index.sqlite_index import SqliteIndex
from rucket.store.rebuilding import load_checkpoint
from rucket.store.small_documents import replace_small_file
from rucket.store.wal.repair import create_empty_log

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from rucket.model.names import BlobId
    from rucket.ports.disk import Disk
    from rucket.recovery.report import Progress
    from rucket.store.blobs.files.file_blobs import FileBlobs


class Restored(NamedTuple):
    """The result of a restore.

    Attributes:
        skipped_key_count: the number of access keys that were left out, because the sealing key
            is unavailable.
        is_region: whether the server must catch up with other regions before it serves clients.
    """

    manifest: BackupManifest
    skipped_key_count: int
    is_region: bool
    object_count: int


def is_backup(directory: Path) -> bool:
    """Whether a directory contains a complete backup."""
    return file_status.is_file(directory / MANIFEST_NAME)


def _manifest_of(disk: Disk, source: Path) -> BackupManifest:
    try:
        return read_manifest(disk, str(source))
    except FileNotFoundError as error:
        raise ConfigurationError(
            f"{source} has no {MANIFEST_NAME}: the directory is not a backup, or the backup was "
            "never completed"
        ) from error


def restore(
    source: Path,
    data_dir: Path,
    progress: Progress,
    devices: Sequence[str] = (),
    *,
    secrets: OperatorSecrets = NO_SECRETS,
    skip_sealed_keys: bool = False,
) -> Restored:
    """Creates a data directory from a backup.

    Args:
        devices: the configured devices. If the backed-up node had a device at the same path, that
            device's number and blobs are restored there, and the directory must be empty. All other
            blobs are restored to the data directory.
        secrets: decrypt the sealing key.
        skip_sealed_keys: leaves out the access keys instead of refusing a backup whose
            sealing key is unavailable. The directory then gets a new sealing key.

    Raises:
        ConfigurationError: the source is not a backup, or the data directory or a device is not
            empty, or the sealing key is unavailable. Nothing was changed.
        DataDirectoryError: a destination is on a disk that is not mounted. Nothing was changed.
        CorruptionError: the backup is corrupt. ``rucket.json`` has not been written, so a server
            cannot start on the partially restored directory.
        StorageFullError, DeviceError: a write failed. ``rucket.json`` has not been written.
    """
    disk = OsDisk()
    manifest = _manifest_of(disk, source)
    if file_status.exists(data_dir) and set(
        list_content(disk, str(data_dir), layout.DATA_DIRECTORY)
    ) - {LOCK_NAME}:
        raise ConfigurationError(
            f"{data_dir} isn't empty: restore into a new directory, or move this directory "
            "elsewhere. You can delete the directory if it is left over from an interrupted "
            "restore and has no rucket.json"
        )
    check_mounts(data_dir, devices)
    directory = DataDirectory(str(data_dir), disk)
    targets = RestoredDevices(
        disk, directory, manifest.node_id, read_devices(disk, str(source)), devices
    )
    targets.check()
    files = recover_key_files(manifest.wrapped_keys, secrets)
    lost_count = None
    if SEALING_KEY not in {*files, *manifest.files}:
        lost_count = _count_lost_keys(disk, _checkpoint_path(source, manifest), secrets.sealing_key)
        files[SEALING_KEY] = SystemRandom().token_bytes(SEALING_KEY_SIZE_BYTES)
    if lost_count and not skip_sealed_keys:
        raise missing_secret_error(lost_count, manifest.wrapped_keys)
    lock_descriptor = prepare_data_directory(data_dir)
    try:
        is_region = _restore(
            disk, source, manifest, (directory, targets), progress, has_key=lost_count is None
        )
        files |= {name: _small_file(disk, source, manifest, name) for name in manifest.files}
        for name in (*(name for name in files if name != IDENTITY), IDENTITY):
            path = posixpath.join(str(data_dir), name)
            disk.make_directory(posixpath.dirname(path))
            replace_small_file(disk, path, files[name])
    finally:
        os.close(lock_descriptor)
    object_count = count_objects(disk, _checkpoint_path(source, manifest))
    return Restored(manifest, lost_count or 0, is_region, object_count)


def _count_lost_keys(disk: Disk, checkpoint_path: str, configured: bytes | None) -> int | None:
    """Returns the number of access keys in a backup, or None if `configured` is their key."""
    rows = [
        row for rows in read_checkpoint(disk, checkpoint_path) for row in rows if is_sealed_key(row)
    ]
    if configured is not None and any(can_open(row, configured) for row in rows):
        return None
    return len(rows)


def _small_file(disk: Disk, source: Path, manifest: BackupManifest, name: str) -> bytes:
    return read_backup_file(disk, str(source), name, manifest.files[name])


def _restore(
    disk: Disk,
    source: Path,
    manifest: BackupManifest,
    target: tuple[DataDirectory, RestoredDevices],
    progress: Progress,
    *,
    has_key: bool,
) -> bool:
    """Restores the rows and the blobs. Returns whether they belong to a region."""
    directory, devices = target
    checkpoint = describe_checkpoint(disk, _checkpoint_path(source, manifest))
    if checkpoint.position != manifest.position:
        raise CorruptionError(
            checkpoint.path,
            f"the checkpoint ends at log record {checkpoint.position}, but the backup's manifest "
            f"specifies record {manifest.position}",
        )
    verify_checkpoint(disk, checkpoint.path)
    devices.prepare()
    missing = set(manifest.missing_blobs)
    stored = backup_blob_store(disk, str(source))
    for done, blob_id in enumerate(referenced_blobs(disk, checkpoint.path), start=1):
        if blob_id.hex() not in missing:
            _restore_blob(disk, stored, devices.blobs_for(blob_id), blob_id)
        progress("blobs", done, manifest.blob_count + len(missing))
    devices.register()
    disk.make_directory(posixpath.dirname(directory.index))
    with closing(SqliteIndex(directory.index, disk)) as index:
        load_checkpoint(index, disk, checkpoint, progress)
        with index.transaction() as transaction:
            delete_stream(EVENTS, transaction)  # the log records for pending events are gone
            skip_pending_notifications(transaction)
            if not has_key:
                drop_sealed_secrets(transaction)
            now_ms = SystemClock().wall_ms()
            is_region = bool(stored_region_name(transaction)) or may_rejoin(transaction, now_ms)
            if is_region:
                CLOSURE.store(transaction, Closure(Reason.RESTORED.value, now_ms))
        index.sync()
        with index.snapshot() as snapshot:
            write_checkpoint(disk, directory.checkpoints, snapshot)
            position, _ = applied_position(snapshot)
    create_empty_log(disk, directory.log, position + 1, 1, SystemRandom())
    return is_region


def _checkpoint_path(source: Path, manifest: BackupManifest) -> str:
    return posixpath.join(str(source), CHECKPOINTS, posixpath.basename(manifest.checkpoint))


def _restore_blob(disk: Disk, stored: FileBlobs, blobs: FileBlobs, blob_id: BlobId) -> None:
    try:
        reader = stored.open(blob_id)
    except FileNotFoundError as error:
        raise CorruptionError("the backup", f"blob {blob_id.hex()} is missing") from error
    try:
        copy_blob(reader, disk, blobs, blob_id)
    finally:
        reader.close()


def verify_backup(source: Path, progress: Progress, disk: Disk | None = None) -> VerifyReport:
    """Reads a whole backup and reports any corruption.

    Args:
        disk: the disk that holds the backup. Defaults to the local file system.

    Raises:
        ConfigurationError: the source is not a backup.
    """
    disk = disk or OsDisk()
    report = VerifyReport(str(source))
    try:
        manifest = _manifest_of(disk, source)
    except (CorruptionError, UnknownFormatError) as error:
        report.add(Area.DIRECTORY, MANIFEST_NAME, str(error))
        return report
    for name in manifest.files:
        try:
            _small_file(disk, source, manifest, name)
        except CorruptionError as error:
            report.add(Area.DIRECTORY, name, error.detail)
    registry = read_devices(disk, str(source))
    if registry is not None:
        try:
            DEVICE_REGISTRY.decode(registry, DEVICES)
        except (CorruptionError, UnknownFormatError) as error:
            report.add(Area.DIRECTORY, DEVICES, str(error))
    path = _checkpoint_path(source, manifest)
    try:
        verify_checkpoint(disk, path)
        blob_ids = list(referenced_blobs(disk, path))
        object_count = count_objects(disk, path)
        report.notes += outside_secrets(disk, path, manifest)
    except FileNotFoundError:
        report.add(Area.CHECKPOINTS, manifest.checkpoint, "the file is missing")
        return report
    except (CorruptionError, UnknownFormatError) as error:
        report.add(Area.CHECKPOINTS, manifest.checkpoint, str(error))
        return report
    _verify_blobs(disk, source, (manifest, blob_ids), report, progress)
    report.figures["backup"] = {
        "record": manifest.position,
        "objects": object_count,
        "blobs": manifest.blob_count,
    }
    if manifest.missing_blobs:
        count = len(manifest.missing_blobs)
        report.notes.append(
            f"{count} blobs were skipped because they were unreadable when the backup was created"
        )
    if report.problems:
        report.repairs.append(
            "To repair the backup, delete the damaged blob files from the backup directory and "
            "run `rucket backup` again."
        )
    return report


def _verify_blobs(
    disk: Disk,
    source: Path,
    expected: tuple[BackupManifest, list[BlobId]],
    report: VerifyReport,
    progress: Progress,
) -> None:
    manifest, blob_ids = expected
    missing = set(manifest.missing_blobs)
    blobs = backup_blob_store(disk, str(source))
    for done, blob_id in enumerate(blob_ids, start=1):
        subject = f"blob {blob_id.hex()}"
        try:
            if blob_id.hex() not in missing:
                with closing(blobs.open(blob_id)) as reader:
                    verify_blob(reader, 0, reader.size_bytes)
        except FileNotFoundError:
            report.add(Area.BLOBS, subject, "the blob is missing")
        except (CorruptionError, UnknownFormatError) as error:
            report.add(Area.BLOBS, subject, str(error))
        progress("blobs", done, len(blob_ids))
