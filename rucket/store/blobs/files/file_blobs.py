"""Stores each blob in a separate file on a single device.

::

    files/XX/ID          XX is the third byte of the ID, which is the first random byte
    foreign/PPPP/XX/ID   blobs first written to another device, for example before a restore or a
                         drain. PPPP is the first two bytes of the ID, and XX is the third.

A blob file is created unnamed, then written, linked and synced, and finally its directory is
synced. The command that references the blob is sent only afterwards, so a referenced blob is always
complete. If the gateway dies before sending the command, the file is an orphan, which the
maintenance process removes. With deferred syncing, both syncs are left to
`rucket.store.blobs.deferred_sync`.

A replica of another node's blob is synced before it is linked. A command may already reference that
blob, and readers assume that a linked file is complete.
"""

from __future__ import annotations

import posixpath
from contextlib import closing, suppress
from typing import TYPE_CHECKING, override

from rucket.model import layout
from rucket.model.errors import CorruptionError, DeviceError, OperatingError
from rucket.model.names import BlobId
from rucket.ports.blobs import BlobWriter, DeviceBlobStore
from rucket.store.blobs.blob_ids import BlobKind, group_of_token, new_file_blob_id
from rucket.store.blobs.device_records import IDENTITY_NAME
from rucket.store.blobs.files.blob_file_format import (
    BLOCK_SIZE_BYTES,
    CHECKSUM_SIZE_BYTES,
    FOOTER_SIZE_BYTES,
    Footer,
    decode_checksums,
    decode_footer,
    encode_tail,
)
from rucket.store.blobs.listing import Pager
from rucket.store.blobs.verified_blocks import BlockChecksums, VerifiedBlocks

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket.ports.disk import Buffer, Disk, File
    from rucket.ports.random import Random
    from rucket.store.blobs.deferred_sync import DeferredSync
    from rucket.store.blobs.listing import ListedBlob

_TAIL_READ_BYTES = 4096
_VERIFY_READ_BYTES = 1024 * 1024
_DIRECTORY_COUNT = 256
_DIRECTORY_NUMBERS = {f"{number:02x}": number for number in range(_DIRECTORY_COUNT)}
_FILES = "files"
_FOREIGN = "foreign"
_ID_BYTE_OF_DIRECTORY = 2
_TEMPORARY_SUFFIX = ".new"
"""Suffix for the temporary name of a replacement file, used until the file is renamed."""


class FileBlobs(DeviceBlobStore):
    """Stores blobs as files in `directory`, which `prepare` must have initialized.

    Args:
        device_number: The device number to encode in new blob IDs.
        deferred_sync: Performs deferred syncs. If None, finished blobs are synced immediately.
        is_placed_locally: See `generate_token`.
        has_identity: Whether `directory` has an identity file whenever its disk is mounted.
    """

    def __init__(
        self,
        disk: Disk,
        directory: str,
        device_number: int,
        random: Random,
        deferred_sync: DeferredSync | None = None,
        is_placed_locally: Callable[[bytes], bool] | None = None,
        *,
        has_identity: bool = False,
    ) -> None:
        self._has_identity = has_identity
        self._disk = disk
        self._directory = directory
        self._device_number = device_number
        self._random = random
        self._deferred_sync = deferred_sync
        self._is_placed_locally = is_placed_locally
        self._created_directories: set[str] = set()
        self._synced_shards: dict[str, frozenset[str]] = {}  # By parent directory.
        self._pager = Pager(self.walk_ids)

    def prepare(self) -> None:
        """Creates the ``files`` directory and its subdirectories."""
        files = posixpath.join(self._directory, _FILES)
        self._disk.make_directory(files)
        self._disk.make_directories(files, list(_DIRECTORY_NUMBERS))

    def reset(self) -> None:
        """Forgets which directories exist, because the disk may have been replaced."""
        self._created_directories.clear()
        self._synced_shards.clear()

    def path(self, blob_id: BlobId) -> str:
        """Returns the path of a blob's file, whether or not the file exists."""
        name = f"{blob_id[_ID_BYTE_OF_DIRECTORY]:02x}/{blob_id.hex()}"
        if blob_id[1] == self._device_number:
            return f"{self._directory}/{_FILES}/{name}"
        prefix = blob_id[:_ID_BYTE_OF_DIRECTORY].hex()
        return f"{self._directory}/{_FOREIGN}/{prefix}/{name}"

    @override
    def create(self, storage_class: str, size_bytes_expected: int | None) -> FileBlobWriter:
        """Starts a new blob. A device accepts blobs of any storage class."""
        del storage_class
        blob_id = new_file_blob_id(self._device_number, self._random, self._is_placed_locally)
        path = self.path(blob_id)
        return FileBlobWriter(self._disk, path, blob_id, size_bytes_expected, self._deferred_sync)

    @override
    def store_all(
        self,
        storage_class: str,
        bodies: Sequence[Buffer],
        on_ids_assigned: Callable[[list[BlobId]], None] | None = None,
    ) -> list[BlobId]:
        """Writes each blob as a separate file, and passes the IDs to the `on_ids_assigned`
        callback.
        """
        blob_ids = []
        for body in bodies:
            writer = self.create(storage_class, len(body))
            try:
                writer.write(body)
                blob_ids.append(writer.finish())
            except BaseException:
                writer.abort()
                raise
        if on_ids_assigned is not None:
            on_ids_assigned(blob_ids)
        return blob_ids

    def adopt(self, blob_id: BlobId, size_bytes: int) -> FileBlobWriter:
        """Starts copying a blob from another device into a new file. The blob keeps its ID.

        When the writer finishes, there must be no other file at the blob's path. The new file is
        synced immediately, regardless of the sync strategy.
        """
        path = self.path(blob_id)
        self._make_parents(posixpath.dirname(path))
        return FileBlobWriter(self._disk, path, blob_id, size_bytes)

    def create_replica(self, blob_id: BlobId, size_bytes: int | None) -> FileBlobWriter:
        """Starts writing a replica or fragment. The file is durable once the writer finishes.

        A request may arrive twice, so the file may exist already. An intact file is never replaced.
        A damaged file, such as half a file left by a crash, is replaced atomically.
        """
        path = self.path(blob_id)
        self._make_parents(posixpath.dirname(path))
        return FileBlobWriter(self._disk, path, blob_id, size_bytes, may_exist=True)

    def link_damaged(self, file: File, file_path: str, blob_id: BlobId) -> None:
        """Gives a damaged file of this device the name of its blob.

        The name is not synced, because the file keeps its other name and can be linked again.

        Raises:
            CorruptionError: The file's checksums are lost, so none of its blocks is usable.
        """
        FileBlobReader(file, file_path, blob_id)
        path = self.path(blob_id)
        self._make_parents(posixpath.dirname(path))
        file.link(path)

    def has_foreign_blobs(self) -> bool:
        """Returns whether this device has ever stored a blob whose ID refers to another device."""
        try:
            return _FOREIGN in self._disk.list_directory(self._directory, layout.DEVICE)
        except DeviceError, FileNotFoundError:
            return False

    def _make_parents(self, directory: str) -> None:
        """Creates the parent directories once per process.

        Existing directories are not skipped, because a crash may have left them unsynced.

        Raises:
            FileNotFoundError: The device is not mounted, so nothing was created.
        """
        if directory in self._created_directories:
            return
        if self._has_identity:
            self._disk.modified_ms(posixpath.join(self._directory, IDENTITY_NAME))
        components = directory.removeprefix(self._directory + "/").split("/")
        for depth in range(1, len(components)):
            path = posixpath.join(self._directory, *components[:depth])
            if path not in self._created_directories:
                self._disk.make_directory(path)
                self._created_directories.add(path)
        self._make_shard(directory)
        self._created_directories.add(directory)

    def _make_shard(self, directory: str) -> None:
        """Creates a directory in a durable parent. One sync covers all existing directories."""
        parent, name = posixpath.split(directory)
        names = self._synced_shards.get(parent)
        try:
            if names is None:
                names = frozenset(self._disk.list_directory(parent, layout.BLOB_SHARDS))
            elif name in names:
                self._disk.modified_ms(directory)  # This checks that it still exists.
                return
            self._disk.make_directories(parent, [name])
            self._synced_shards[parent] = names
        except FileNotFoundError:
            self._disk.make_directory(directory)

    @override
    def open_cached(self, blob_id: BlobId) -> FileBlobReader | None:
        """Always returns None, because this method must not block and opening a file might."""
        del blob_id
        return None

    @override
    def open(self, blob_id: BlobId) -> FileBlobReader:
        path = self.path(blob_id)
        file = self._disk.open(path)
        try:
            return FileBlobReader(file, path, blob_id)
        except BaseException:
            file.close()
            raise

    @override
    def delete(self, blob_id: BlobId) -> None:
        """Deletes a blob without syncing the directory.

        If a power failure undoes the deletion, the blob is still unreferenced and is harmless.
        """
        path = self.path(blob_id)
        for each in (path, path + _TEMPORARY_SUFFIX):
            with suppress(FileNotFoundError):
                self._disk.remove(each)

    @override
    def list_ids(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        return self._pager.page(after, limit)

    def walk_ids(self, after: BlobId | None) -> Iterator[ListedBlob]:
        """Yields the blobs whose IDs are greater than `after`, in order."""
        start = after or b""
        for prefix, directory in self._prefixes():
            if prefix < start[: len(prefix)]:
                continue
            for number, subdirectory in self._subdirectories(directory):
                if prefix + bytes([number]) < start[: len(prefix) + 1]:
                    continue
                for blob_id in self._ids_in(subdirectory, prefix.hex()):
                    if blob_id > start:
                        try:
                            written_ms = self._disk.modified_ms(f"{subdirectory}/{blob_id.hex()}")
                        except FileNotFoundError:
                            continue  # The file was just deleted.
                        yield blob_id, written_ms

    def list_groups(self, groups: Sequence[int]) -> Iterator[list[BlobId]]:
        """Yields the blob IDs in each given placement group."""
        found: dict[int, list[BlobId]] = {group: [] for group in groups}
        wanted = {group >> 8 for group in groups}
        for directory in dict.fromkeys(directory for _, directory in self._prefixes()):
            for number, subdirectory in self._subdirectories(directory):
                if group_of_token(bytes([number, 0])) >> 8 in wanted:
                    for blob_id in self._ids_in(subdirectory, ""):
                        group = group_of_token(blob_id[_ID_BYTE_OF_DIRECTORY:])
                        if group in found:
                            found[group].append(blob_id)
        for group in groups:
            yield found.pop(group)

    def _prefixes(self) -> list[tuple[bytes, str]]:
        """Returns the two-byte ID prefixes that this device may store, each with its directory.

        The result is sorted by prefix.
        """
        present = self._disk.list_directory(self._directory, layout.DEVICE)
        prefixes = []
        if _FILES in present:
            files = posixpath.join(self._directory, _FILES)
            # Packed blobs are stored as files after a restore or a return from quarantine.
            prefixes += [(bytes([kind, self._device_number]), files) for kind in BlobKind]
        if _FOREIGN in present:
            foreign = posixpath.join(self._directory, _FOREIGN)
            for name in self._disk.list_directory(foreign, layout.FOREIGN_BLOBS):
                prefixes.append((bytes.fromhex(name), posixpath.join(foreign, name)))
        return sorted(prefixes)

    def _subdirectories(self, directory: str) -> list[tuple[int, str]]:
        """Returns a (number, path) pair for each existing subdirectory.

        A subdirectory holds the blobs whose IDs have that number as their third byte.
        """
        names = self._disk.list_directory(directory, layout.BLOB_SHARDS)
        return [(_DIRECTORY_NUMBERS[name], f"{directory}/{name}") for name in names]

    def _ids_in(self, subdirectory: str, name_prefix: str) -> list[BlobId]:
        names = self._disk.list_directory(subdirectory, layout.BLOB_FILES)
        return [BlobId(bytes.fromhex(name)) for name in names if name.startswith(name_prefix)]


class FileBlobWriter(BlobWriter):
    """Implements the `BlobWriter` port for a blob file.

    Attributes:
        directory: The directory into which the file is linked.
    """

    def __init__(
        self,
        disk: Disk,
        path: str,
        blob_id: BlobId,
        size_bytes_expected: int | None,
        deferred_sync: DeferredSync | None = None,
        *,
        may_exist: bool = False,
    ) -> None:
        self._disk = disk
        self._deferred_sync = deferred_sync
        self._may_exist = may_exist
        self._path = path
        self.directory = posixpath.dirname(path)
        self._blob_id = blob_id
        self._file: File | None = disk.create_unnamed(self.directory)
        self._is_removable = False
        self._checksums = BlockChecksums(BLOCK_SIZE_BYTES)
        if size_bytes_expected is not None:
            block_count = -(-size_bytes_expected // BLOCK_SIZE_BYTES)
            tail_size_bytes = block_count * CHECKSUM_SIZE_BYTES + FOOTER_SIZE_BYTES
            try:
                self._file.allocate(size_bytes_expected + tail_size_bytes)
            except OperatingError:
                self.abort()
                raise

    @property
    @override
    def blob_id(self) -> BlobId:
        return self._blob_id

    @override
    def reserve(self) -> BlobId:
        return self._blob_id

    @override
    def write(self, data: Buffer) -> None:
        assert self._file is not None
        offset = self._checksums.size_bytes
        self._checksums.update(data)  # The data leaves the CPU's cache while the write waits.
        self._file.write_at(offset, [data])

    @override
    def finish(self) -> BlobId:
        self.complete()
        if self._may_exist:
            self.sync_file()
            self.link()
        else:
            # Linking before the sync lets the file system persist the name and the data together. A
            # crash in between can leave an incomplete file, but no command references that file.
            self.link()
            self.sync_file()
        if self._deferred_sync is None:
            self._disk.sync_directory(self.directory)
        self.close()
        return self._blob_id

    def complete(self) -> None:
        """Appends the checksums and the footer after all data has been written."""
        assert self._file is not None
        size_bytes = self._checksums.size_bytes
        tail = encode_tail(self._blob_id, size_bytes, self._checksums.all())
        self._file.write_at(size_bytes, [tail])

    def link(self) -> None:
        """Links the completed file into its directory."""
        assert self._file is not None
        if self._may_exist:
            # A peer may count on this file as soon as it has a name, even if a later step fails.
            _link_unless_intact(self._disk, self._file, self._path, self._blob_id)
        else:
            self._file.link(self._path)
            self._is_removable = True

    def sync_file(self) -> None:
        """Syncs the file's data, but not its directory entry.

        With deferred syncing, hands both the file and the directory to `DeferredSync` instead.
        """
        assert self._file is not None
        if self._deferred_sync is None:
            self._file.sync_data()
        else:
            self._deferred_sync.add_file(self._file, self.directory, self._checksums.size_bytes)
            self._file = None

    def close(self) -> None:
        """Closes the finished file."""
        if self._file is not None:
            self._file.close()
            self._file = None

    @override
    def abort(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None
            if self._is_removable:
                with suppress(FileNotFoundError):
                    self._disk.remove(self._path)


class FileBlobReader:
    """Implements the `BlobReader` port for a blob file."""

    def __init__(self, file: File, path: str, blob_id: BlobId) -> None:
        self._file = file
        file_size_bytes = file.size_bytes()
        tail_offset = max(0, file_size_bytes - _TAIL_READ_BYTES)
        tail = file.read_at(tail_offset, file_size_bytes - tail_offset)
        footer = decode_footer(tail, path)
        if footer.blob_id != blob_id or footer.file_size_bytes > file_size_bytes:
            raise CorruptionError(path, "the file is truncated or contains the wrong blob")
        self.size_bytes = footer.data_size_bytes
        checksums = decode_checksums(self._read_checksums(footer, tail), footer, path)
        self._blocks = VerifiedBlocks(
            file, 0, self.size_bytes, footer.block_size_bytes, checksums, path
        )

    def _read_checksums(self, footer: Footer, tail: bytes) -> bytes:
        size_bytes = footer.block_count * CHECKSUM_SIZE_BYTES
        start = len(tail) - FOOTER_SIZE_BYTES - size_bytes
        if start >= 0:
            return tail[start : start + size_bytes]
        return self._file.read_at(footer.data_size_bytes, size_bytes)

    def read(self, offset: int, size_bytes: int) -> bytes:
        """See `BlobReader.read`."""
        return self._blocks.read(offset, size_bytes)

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """See `BlobReader.read_cached`."""
        return self._blocks.read_cached(offset, size_bytes)

    def close(self) -> None:
        """See `BlobReader.close`."""
        self._file.close()


def _link_unless_intact(disk: Disk, file: File, path: str, blob_id: BlobId) -> None:
    """Links a synced file at the given path, unless an intact copy of the blob is already there.

    This is the only function that replaces stored blob bytes. Replacing is safe because the old
    file has failed its checksums and the new file is complete and durable.

    Raises:
        DeviceError: the existing file cannot be read, so it is kept.
    """
    try:
        file.link(path)
    except FileExistsError:
        if _sync_if_intact(disk, path, blob_id):
            return
        with suppress(FileNotFoundError):
            disk.remove(path + _TEMPORARY_SUFFIX)
        file.link(path + _TEMPORARY_SUFFIX)
        disk.rename(path + _TEMPORARY_SUFFIX, path)


def _sync_if_intact(disk: Disk, path: str, blob_id: BlobId) -> bool:
    """Returns whether a blob file is intact, by verifying every block.

    An intact file is also synced, because its writer may have crashed before syncing it.
    """
    try:
        with closing(disk.open(path, writable=True)) as file:
            reader = FileBlobReader(file, path, blob_id)
            for offset in range(0, reader.size_bytes, _VERIFY_READ_BYTES):
                reader.read(offset, min(_VERIFY_READ_BYTES, reader.size_bytes - offset))
            file.sync_data()
    except CorruptionError, FileNotFoundError:
        return False
    return True
