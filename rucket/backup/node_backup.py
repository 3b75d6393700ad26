"""Single-node backups: a directory that holds a node's complete state at a single log position.

::

    manifest.json               lists the files of the backup and is written last
    checkpoints/POSITION.ckpt   the index rows
    blobs/                      a file for each referenced blob, verified during the copy
    devices.json                the node's device registry
    files/                      rucket.json and keys/encryption.json
    LOCK                        locked while a backup is being written

Blobs are immutable, so a later backup to the same directory copies only new blobs. Blobs that are
no longer referenced are deleted after the new manifest is in place. An interrupted backup leaves
the previous backup intact.
"""

from __future__ import annotations

import posixpath
from contextlib import closing, suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from rucket.backup.key_wrapping import NO_SECRETS, OperatorSecrets
from rucket.backup.node_files import (
    FILES,
    IDENTITY,
    SEALING_KEY,
    commit_small_files,
    list_small_files,
    protect_key_files,
    read_backup_file,
    read_devices,
    read_node_files,
    write_devices,
    write_small_files,
)
from rucket.backup.outside_keys import count_outside_keys, describe_outside_keys
from rucket.cluster.stored_share import holds_only_share
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.gc_lock import LOCK, GcLock, locked_for_backup
from rucket.datadir.metadata_mode import require_embedded_mode
from rucket.devices.node_devices import open_node_devices
from rucket.disk import file_status
from rucket.disk.os_disk import OsDisk
from rucket.model import layout
from rucket.model.errors import (
    BackupTargetError,
    ConfigurationError,
    CorruptionError,
    DeviceError,
    DeviceUnavailableError,
    UnknownFormatError,
)
from rucket.model.names import BlobId
from rucket.model.records import NodeState
from rucket.ports.index import Table
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.state.rows import cluster_nodes
from rucket.store.backup_manifest import (
    MANIFEST_NAME,
    BackupManifest,
    read_manifest,
    write_manifest,
)
from rucket.store.backups.deletion import References, remove_from_target
from rucket.store.backups.directory_target import DirectoryTarget
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.blobs.files.file_blobs import FileBlobs, FileBlobWriter
from rucket.store.checkpoints.files import read_checkpoint, write_checkpoint
from rucket.store.checkpoints.snapshot_space import guard_space
from rucket.store.empty_directories import list_content
from rucket.store.index.sqlite_index import SqliteIndexReader

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping
    from pathlib import Path

    from rucket.ports.blobs import BlobReader, Blobs
    from rucket.ports.disk import Disk
    from rucket.ports.index import IndexReader, Snapshot
    from rucket.recovery.report import Progress
    from rucket.store.checkpoints.files import CheckpointFile
    from rucket.store.wrapped_keys import WrappedKeys

CHECKPOINTS: Final = "checkpoints"
BLOBS: Final = "blobs"
_CHUNK_SIZE_BYTES: Final = 1024 * 1024
_IDS_PER_LIST: Final = 1000


@dataclass(slots=True)
class BackupReport:
    """The result of a backup.

    Attributes:
        copied_count: the number of blobs copied. The rest were already in the backup.
        forgotten_count: the number of blobs on devices that an operator has declared lost (`rucket
            admin device forget`).
        problems: a message for each blob that could not be read.
        outside_secrets: see `outside_secrets`.
    """

    manifest: BackupManifest
    object_count: int
    copied_count: int = 0
    forgotten_count: int = 0
    problems: list[str] = field(default_factory=list)
    outside_secrets: list[str] = field(default_factory=list)


def backup_blob_store(disk: Disk, directory: str) -> FileBlobs:
    """Returns the blob store inside a backup directory."""
    return FileBlobs(disk, posixpath.join(directory, BLOBS), 0, SystemRandom())


def referenced_blobs(disk: Disk, checkpoint_path: str) -> Iterator[BlobId]:
    """Yields the IDs of the blobs that a checkpoint references, in order."""
    for rows in read_checkpoint(disk, checkpoint_path):
        for table, key, _, _ in rows:
            if table is Table.BLOB_REFERENCES:
                yield BlobId(key)


def count_objects(disk: Disk, checkpoint_path: str) -> int:
    """Returns the number of current objects in a checkpoint, including those without a blob."""
    batches = read_checkpoint(disk, checkpoint_path)
    return sum(row[0] is Table.OBJECTS for rows in batches for row in rows)


def outside_secrets(disk: Disk, checkpoint_path: str, manifest: BackupManifest) -> list[str]:
    """Returns a sentence for each secret that a restore needs besides the backup."""
    keys = count_outside_keys(read_checkpoint(disk, checkpoint_path))
    return describe_outside_keys(
        "the backup", keys, manifest.wrapped_keys, has_plain_key=SEALING_KEY in manifest.files
    )


def copy_blob(reader: BlobReader, disk: Disk, target: FileBlobs, blob_id: BlobId) -> int:
    """Copies a blob under the same ID, verifying every byte. The copy is durable on return.

    Returns:
        The size of the blob.

    Raises:
        CorruptionError: the source is corrupt or unreadable.
        StorageFullError, DeviceError: the copy cannot be written.
    """
    path = target.path(blob_id)
    disk.make_directory(posixpath.dirname(path))
    with suppress(FileNotFoundError):
        disk.remove(path)  # an incomplete copy
    writer = FileBlobWriter(disk, path, blob_id, reader.size_bytes)
    try:
        for offset in range(0, reader.size_bytes, _CHUNK_SIZE_BYTES):
            size_bytes = min(_CHUNK_SIZE_BYTES, reader.size_bytes - offset)
            try:
                chunk = reader.read(offset, size_bytes)
            except DeviceError as error:
                if error.is_inconclusive:
                    raise
                raise CorruptionError(f"blob {blob_id.hex()}", str(error)) from error
            writer.write(chunk)
        writer.finish()
    finally:
        writer.abort()
    return reader.size_bytes


def back_up(
    data_dir: Path,
    target: Path,
    progress: Progress,
    *,
    skip_damaged: bool = False,
    secrets: OperatorSecrets = NO_SECRETS,
) -> BackupReport:
    """Backs up a running or stopped node.

    The target directory must be empty or contain an earlier backup of the same node. If the backup
    fails, the earlier backup remains intact.

    Raises:
        ConfigurationError: `data_dir` is not a data directory, or the target is unsuitable.
        CorruptionError: index rows are unreadable, or referenced blobs are unreadable and
            `skip_damaged` is false.
        StorageFullError, DeviceError: the target cannot be written.
    """
    disk = OsDisk()
    source = DataDirectory(str(data_dir), disk)
    try:
        node_id = source.read_identity().node_id
    except FileNotFoundError as error:
        raise ConfigurationError(f"no data directory found at {data_dir}") from error
    require_embedded_mode(source, "Create a cluster backup instead")
    directory = str(target.absolute())
    _check_target_directory(target, data_dir)
    disk.make_directory(directory)
    _refuse_other_node(disk, directory, node_id)
    busy_error = ConfigurationError(f"another backup is being written to {directory}")
    with locked_for_backup(directory, busy_error), GcLock(source.gc_lock).suspend_gc():
        created_ms = SystemClock().wall_ms()
        # Read the files before the rows. A key rotation that finishes during the backup unregisters
        # the old key, which the rows in this backup may still need.
        files, wrapped = protect_key_files(read_node_files(disk, str(data_dir)), secrets)
        registry = read_devices(disk, str(data_dir))
        devices = open_node_devices(source)
        with closing(SqliteIndexReader(source.index)) as index:
            backup_source = BackupSource(
                node_id,
                created_ms,
                files,
                registry,
                index,
                devices.blobs,
                devices.is_forgotten,
                wrapped,
            )
            return write_backup(disk, directory, backup_source, progress, skip_damaged=skip_damaged)


@dataclass(frozen=True, slots=True)
class BackupSource:
    """The inputs of a backup.

    Attributes:
        created_ms: the current time in milliseconds since the Unix epoch.
        files: the node's identity file and key files, by path relative to the data directory.
        devices: the device registry, if the node has one.
        index: the source of the rows.
        blobs: the source of the referenced blobs.
        is_forgotten: returns whether a missing blob was on a device that an operator has declared
            lost. Such blobs are skipped without an error.
        wrapped_keys: the encrypted key files.
    """

    node_id: str
    created_ms: int
    files: Mapping[str, bytes]
    devices: bytes | None
    index: IndexReader
    blobs: Blobs
    is_forgotten: Callable[[BlobId], bool] = lambda _: False
    wrapped_keys: WrappedKeys | None = None


def write_backup(
    disk: Disk, directory: str, source: BackupSource, progress: Progress, *, skip_damaged: bool
) -> BackupReport:
    """Writes a backup to an existing directory. Raises the same errors as `back_up`.

    No file of the old backup changes until the new manifest is in place. Before the manifest is
    written, all files that it references are durable, including files left by an interrupted
    backup.
    """
    durable_blobs = _durable_blobs(disk, directory)
    with source.index.snapshot() as snapshot:
        _refuse_partial_node(snapshot)
        pace = guard_space(disk, source.index, directory)
        checkpoint = write_checkpoint(disk, posixpath.join(directory, CHECKPOINTS), snapshot, pace)
    copier = _BlobCopier(disk, source, backup_blob_store(disk, directory), durable_blobs, progress)
    copier.copy_all(checkpoint)
    if copier.problems and not skip_damaged:
        raise CorruptionError(
            f"the data of {len(copier.problems)} blobs",
            "no backup was created. Pass --skip-damaged to omit the damaged blobs. First error: "
            f"{copier.problems[0]}",
        )
    if source.devices is not None:
        write_devices(disk, directory, source.devices)
    manifest = BackupManifest(
        source.node_id,
        source.created_ms,
        checkpoint.position,
        posixpath.basename(checkpoint.path),
        copier.count,
        copier.size_bytes,
        write_small_files(disk, directory, source.files),
        copier.missing,
        source.wrapped_keys,
    )
    retained = _confirm_files(disk, directory, manifest)
    write_manifest(disk, directory, manifest)
    _confirm_manifest(disk, directory, manifest)
    commit_small_files(disk, directory, source.files)
    _remove_replaced(disk, directory, retained)
    forgotten_count = len(copier.missing) - len(copier.problems)
    secrets = outside_secrets(disk, checkpoint.path, manifest)
    object_count = count_objects(disk, checkpoint.path)
    return BackupReport(
        manifest, object_count, copier.copied_count, forgotten_count, copier.problems, secrets
    )


def _durable_blobs(disk: Disk, directory: str) -> Iterator[BlobId]:
    """Yields the blobs that the previous backup references, in order. These blobs are durable,
    whereas other blobs may have been left unsynced by an interrupted backup.
    """
    try:
        manifest = read_manifest(disk, directory)
    except FileNotFoundError, CorruptionError, UnknownFormatError:
        return
    missing = set(manifest.missing_blobs)
    path = posixpath.join(directory, CHECKPOINTS, posixpath.basename(manifest.checkpoint))
    with suppress(FileNotFoundError, CorruptionError, UnknownFormatError):
        yield from (each for each in referenced_blobs(disk, path) if each.hex() not in missing)


@dataclass(slots=True)
class _BlobCopier:
    """Copies the blobs referenced by a checkpoint, skipping any that are already in the backup."""

    disk: Disk
    source: BackupSource
    target: FileBlobs
    durable_blobs: Iterator[BlobId]
    progress: Progress
    next_durable: BlobId | None = None
    count: int = 0
    copied_count: int = 0
    size_bytes: int = 0
    missing: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)

    def copy_all(self, checkpoint: CheckpointFile) -> None:
        self.next_durable = next(self.durable_blobs, None)
        for blob_id in referenced_blobs(self.disk, checkpoint.path):
            size_bytes = self._existing_size_bytes(blob_id)
            if size_bytes is None:
                size_bytes = self._copy(blob_id)
            if size_bytes is not None:
                self.count += 1
                self.size_bytes += size_bytes
            self.progress("blobs", self.count, None)

    def _existing_size_bytes(self, blob_id: BlobId) -> int | None:
        """Returns the size of a blob that is already in the backup, or None if it must be copied.

        An existing blob is synced unless it is known to be durable.
        """
        if coding_of(blob_id) is not None:
            return None  # Earlier releases copied a fragment in place of the blob.
        try:
            reader = self.target.open(blob_id)
        except FileNotFoundError, CorruptionError:
            return None
        try:
            size_bytes = reader.size_bytes
        finally:
            reader.close()
        while self.next_durable is not None and self.next_durable < blob_id:
            self.next_durable = next(self.durable_blobs, None)
        if blob_id != self.next_durable:
            self._sync_file(self.target.path(blob_id))
        return size_bytes

    def _sync_file(self, path: str) -> None:
        """Syncs files that an interrupted backup may have left unsynced."""
        with closing(self.disk.open(path)) as file:
            file.sync_data()
        self.disk.sync_directory(posixpath.dirname(path))

    def _copy(self, blob_id: BlobId) -> int | None:
        try:
            reader = self.source.blobs.open(blob_id)
        except (FileNotFoundError, DeviceUnavailableError) as error:
            if self.source.is_forgotten(blob_id) and coding_of(blob_id) is None:
                self.missing.append(blob_id.hex())
            else:
                is_lost = isinstance(error, DeviceUnavailableError)
                self._record_missing(blob_id, str(error) if is_lost else "the blob is missing")
            return None
        except (CorruptionError, DeviceError) as error:
            if isinstance(error, DeviceError) and error.is_inconclusive:
                raise  # --skip-damaged must not omit a blob that may be intact.
            self._record_missing(blob_id, str(error))
            return None
        try:
            size_bytes = copy_blob(reader, self.disk, self.target, blob_id)
        except CorruptionError as error:
            self._record_missing(blob_id, str(error))
            return None
        finally:
            reader.close()
        self.copied_count += 1
        return size_bytes

    def _record_missing(self, blob_id: BlobId, reason: str) -> None:
        self.missing.append(blob_id.hex())
        self.problems.append(f"blob {blob_id.hex()}: {reason}")


def _check_target_directory(target: Path, data_dir: Path) -> None:
    if target.resolve() == data_dir.resolve() or data_dir.resolve() in target.resolve().parents:
        raise ConfigurationError(
            f"{target} is inside the data directory: choose a backup directory outside it"
        )
    if file_status.exists(target):
        if not file_status.is_dir(target):
            raise ConfigurationError(f"{target} is not a directory")
        disk, directory = OsDisk(), str(target)
        owned = set(disk.list_directory(directory, layout.NODE_BACKUP))
        # A data directory also has a lock file and checkpoints.
        was_started = {LOCK, CHECKPOINTS} <= owned and not file_status.exists(target / IDENTITY)
        if MANIFEST_NAME in owned or was_started:
            return
        unexpected = set(list_content(disk, directory, layout.NODE_BACKUP)) - owned
        if unexpected:
            raise ConfigurationError(
                f"{target} contains {min(unexpected)}, which is not part of a backup: choose an "
                "empty directory or a directory with an earlier backup"
            )


def _refuse_other_node(disk: Disk, directory: str, node_id: str) -> None:
    try:
        earlier = read_manifest(disk, directory)
    except FileNotFoundError:
        return
    if earlier.node_id != node_id:
        raise ConfigurationError(
            f"{directory} contains a backup of another node ({earlier.node_id}): choose a "
            "different directory"
        )


def _refuse_partial_node(snapshot: Snapshot) -> None:
    """Refuses to back up a node that stores only a subset of its cluster's blobs."""
    nodes = [node for node in cluster_nodes(snapshot) if node.state is not NodeState.GONE]
    if len(nodes) > 1 and holds_only_share(snapshot):
        raise ConfigurationError(
            f"this node is one of {len(nodes)} nodes and stores only part of the data, so you "
            "must back up the whole cluster. Run `rucket backup` with the configuration file "
            "(-c) and an empty target directory"
        )


def _confirm_files(disk: Disk, directory: str, manifest: BackupManifest) -> References:
    """Returns the files referenced by a manifest, after checking that they all exist."""
    checkpoint = posixpath.join(CHECKPOINTS, manifest.checkpoint)
    references = References({checkpoint, *(f"{FILES}/{name}" for name in manifest.files)})
    blobs, missing = backup_blob_store(disk, directory), set(manifest.missing_blobs)
    try:
        for name, checksum in manifest.files.items():
            read_backup_file(disk, directory, name, checksum)
        for blob_id in referenced_blobs(disk, posixpath.join(directory, checkpoint)):
            references.blobs.add(blob_id)
            if blob_id.hex() not in missing:
                blobs.open(blob_id).close()
    except (FileNotFoundError, CorruptionError) as error:
        raise _lost_file_error(directory, str(error)) from error
    return references


def _confirm_manifest(disk: Disk, directory: str, manifest: BackupManifest) -> None:
    try:
        found = read_manifest(disk, directory)
    except (FileNotFoundError, CorruptionError) as error:
        raise _lost_file_error(directory, str(error)) from error
    if found != manifest:
        raise _lost_file_error(directory, MANIFEST_NAME)


def _lost_file_error(directory: str, detail: str) -> BackupTargetError:
    return BackupTargetError(
        f"the backup failed: a file that was stored in {directory} is now missing or damaged "
        f"({detail}). Check the disk, and make sure that no other program deletes files there. "
        "Then run the backup again."
    )


def _remove_replaced(disk: Disk, directory: str, retained: References) -> None:
    """Removes the files of the backups that the new manifest has replaced.

    The directory holds a single backup, so any checkpoint, blob, identity file or key file that is
    not part of this backup is obsolete.
    """
    target = DirectoryTarget(disk, directory)

    def remove(name: str, retired: References) -> None:
        if name not in retained:
            remove_from_target(target, name, retained=retained, retired=retired)

    checkpoints = disk.list_directory(
        posixpath.join(directory, CHECKPOINTS), layout.CHECKPOINT_DIRECTORY
    )
    names = [posixpath.join(CHECKPOINTS, name) for name in checkpoints]
    for name in (*list_small_files(disk, directory), *names):
        remove(name, References({name}))
    blobs = backup_blob_store(disk, directory)
    after: BlobId | None = None
    with suppress(FileNotFoundError):
        while found := blobs.list_ids(after, _IDS_PER_LIST):
            retired = References()
            for blob_id, _ in found:
                if blob_id not in retained.blobs:
                    retired.blobs.add(blob_id)
                    remove(posixpath.relpath(blobs.path(blob_id), directory), retired)
            after = found[-1][0]
