"""Implements the `Blobs` port for a single device.

Small blobs are packed into segments, and each large blob is stored in its own file.

The blob ID records how the blob was written. A blob with a packed ID is looked up in the mirrors,
then in the device's own segments, and then as a file. The last step is needed because the blob may
have been extracted from its segment, or may have a format 1 ID that only resembles a packed ID.
"""

from __future__ import annotations

from contextlib import closing, suppress
from typing import TYPE_CHECKING, override

from rucket import blob_deletion
from rucket.model.errors import CorruptionError, DeviceError
from rucket.ports.blobs import BlobWriter, DeviceBlobStore
from rucket.store.blobs.blob_ids import PackedOrigin, blob_origin
from rucket.store.blobs.listing import Pager, merge_groups, merge_walks
from rucket.store.blobs.mirrors.mirror_format import segment_id_of
from rucket.store.blobs.mirrors.mirrored_blobs import MirroredBlobs
from rucket.store.blobs.packed.packed_blobs import BLOB_SIZE_BYTES_MAX

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader
    from rucket.ports.disk import Buffer, Disk
    from rucket.store.blobs.deferred_sync import DeferredSync
    from rucket.store.blobs.files.file_blobs import FileBlobs, FileBlobWriter
    from rucket.store.blobs.listing import ListedBlob
    from rucket.store.blobs.packed.packed_blobs import PackedBlobs


class DeviceBlobs(DeviceBlobStore):
    """Combines the file blobs and packed blobs of a device. All calls block.

    Args:
        files, packed: The two blob stores, which must be on the same device.
        packed_size_bytes_max: Blobs up to this size are packed if their size is known in advance.
        deferred_sync: Performs deferred syncs for both stores. If None, blobs are synced
            immediately.
    """

    def __init__(
        self,
        files: FileBlobs,
        packed: PackedBlobs,
        packed_size_bytes_max: int = BLOB_SIZE_BYTES_MAX,
        deferred_sync: DeferredSync | None = None,
    ) -> None:
        self.deferred_sync = deferred_sync
        self.files = files
        self.packed = packed
        self.mirrors = MirroredBlobs(
            packed.disk,
            packed.threads,
            packed.clock,
            packed.directory.root,
            lists_from_summaries=packed.lists_from_summaries,
            open_max=packed.open_max,
        )
        self._packed_size_bytes_max = packed_size_bytes_max
        self._pager = Pager(self.walk_ids)

    def prepare(self) -> None:
        """Creates the device's directories for blob files and packed blobs."""
        self.files.prepare()
        self.packed.prepare()

    def close(self) -> None:
        """Syncs unsynced blobs, and closes open files.

        Raises:
            DeviceError: a sync has failed.
        """
        try:
            if self.deferred_sync is not None:
                self.deferred_sync.sync()
        finally:
            self.packed.close()
            self.mirrors.close()

    def reset(self) -> None:
        """Lets go of everything on the current disk, so that later calls use the path again."""
        if self.deferred_sync is not None:
            self.deferred_sync.reset()
        self.files.reset()
        self.packed.reset()
        self.mirrors.directory.reset()
        self.mirrors.close()

    def close_removed(self) -> None:
        """See `PackedBlobs.close_removed`."""
        self.packed.close_removed()
        self.mirrors.close_removed()

    @override
    def create(self, storage_class: str, size_bytes_expected: int | None) -> BlobWriter:
        if size_bytes_expected is None or size_bytes_expected > self._packed_size_bytes_max:
            return self.files.create(storage_class, size_bytes_expected)
        return self.packed.create(size_bytes_expected)

    @override
    def store_all(
        self,
        storage_class: str,
        bodies: Sequence[Buffer],
        on_ids_assigned: Callable[[list[BlobId]], None] | None = None,
    ) -> list[BlobId]:
        """Stores several blobs, using a single write if all are small enough to be packed."""
        if max(map(len, bodies)) > self._packed_size_bytes_max:
            return self.files.store_all(storage_class, bodies, on_ids_assigned)
        return self.packed.store_all(bodies, on_ids_assigned)

    def adopt(self, blob_id: BlobId, size_bytes: int) -> BlobWriter:
        """Starts writing a blob that is being moved here from another device.

        The blob is always stored as a file, because the ID of a packed blob refers to an offset in
        its original segment.
        """
        return self.files.adopt(blob_id, size_bytes)

    def create_replica(self, blob_id: BlobId, size_bytes: int | None) -> BlobWriter:
        """See `FileBlobs.create_replica`."""
        return self.files.create_replica(blob_id, size_bytes)

    def store_replicas(self, replicas: Sequence[tuple[BlobId, Buffer]]) -> None:
        """See `AdoptingBlobs.store_replicas`."""
        write_replicas(self.packed.disk, self.files, replicas)

    def pack_replicas(self, replicas: Sequence[tuple[BlobId, Buffer]]) -> None:
        """See `AdoptingBlobs.pack_replicas`."""
        unpacked = self.mirrors.writer.store(replicas, self._packed_size_bytes_max)
        if unpacked:
            self.store_replicas(unpacked)
        for blob_id, _ in unpacked:
            if isinstance(blob_origin(blob_id), PackedOrigin) and self.mirrors.is_damaged(blob_id):
                blob_deletion.remove_replaced_record(self.files, self.mirrors, blob_id)

    @override
    def open(self, blob_id: BlobId) -> BlobReader:
        if isinstance(blob_origin(blob_id), PackedOrigin):
            for store in (self.mirrors, self.packed):
                try:
                    return store.open(blob_id)
                except FileNotFoundError:
                    pass
                except DeviceError:
                    # A record on a bad sector cannot be deleted when a file replaces it.
                    with suppress(FileNotFoundError):
                        return self.files.open(blob_id)
                    raise
        return self.files.open(blob_id)

    @override
    def open_cached(self, blob_id: BlobId) -> BlobReader | None:
        if isinstance(blob_origin(blob_id), PackedOrigin):
            return self.packed.open_cached(blob_id) or self.mirrors.open_cached(blob_id)
        return self.files.open_cached(blob_id)

    @override
    def delete(self, blob_id: BlobId) -> None:
        if isinstance(blob_origin(blob_id), PackedOrigin):
            self.mirrors.delete(blob_id)
            self.packed.delete(blob_id)
        self.files.delete(blob_id)

    @override
    def list_ids(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        return self._pager.page(after, limit)

    def walk_ids(self, after: BlobId | None) -> Iterator[ListedBlob]:
        """See `AdoptingBlobs.walk_ids`."""
        return merge_walks(each.walk_ids(after) for each in (self.files, self.packed, self.mirrors))

    def list_groups(self, groups: Sequence[int]) -> Iterator[list[BlobId]]:
        """See `AdoptingBlobs.list_groups`."""
        stores = (self.files, self.packed, self.mirrors)
        return merge_groups(each.list_groups(groups) for each in stores)

    def list_segment(self, prefix: bytes) -> list[BlobId]:
        """See `AdoptingBlobs.list_segment`."""
        summary = self.mirrors.summaries.load(prefix)
        listed = self.mirrors.list_mirror(prefix) if summary is None else []
        if prefix[1] == self.packed.device_number:
            listed += self.packed.blobs_originating_in(segment_id_of(prefix))
        return [blob_id for blob_id, _ in listed] + ([] if summary is None else summary.live_ids())

    def verify_summaries(self) -> Iterator[int]:
        """See `Summaries.verify`."""
        yield from self.packed.summaries.verify()
        yield from self.mirrors.summaries.verify()


def write_replicas(disk: Disk, files: FileBlobs, replicas: Sequence[tuple[BlobId, Buffer]]) -> None:
    """Writes replicas of another node's blobs under the given IDs. Durable on return.

    Each replica is a separate file. Blobs that were packed side by side share a directory, so a
    single directory sync covers many replicas.

    Raises:
        StorageFullError, DeviceError: a blob cannot be written. Others may already have been
            stored.
    """
    writers: list[FileBlobWriter] = []
    try:
        for blob_id, data in replicas:
            writer = files.create_replica(blob_id, None)  # A single write needs no preallocation.
            writers.append(writer)
            writer.write(data)
            writer.complete()
        for writer in writers:
            writer.sync_file()
        for writer in writers:
            writer.link()
        for directory in dict.fromkeys(writer.directory for writer in writers):
            disk.sync_directory(directory)
    except BaseException:
        for writer in writers:
            writer.abort()
        raise
    for writer in writers:
        writer.close()


class BufferedReplica(BlobWriter):
    """A `BlobWriter` that buffers a blob in memory and passes it to a callback when finished."""

    def __init__(
        self, blob_id: BlobId, store_replicas: Callable[[Sequence[tuple[BlobId, Buffer]]], None]
    ) -> None:
        self._blob_id = blob_id
        self._store_replicas = store_replicas
        self._chunks: list[bytes] = []

    @property
    @override
    def blob_id(self) -> BlobId:
        return self._blob_id

    @override
    def reserve(self) -> BlobId:
        return self._blob_id

    @override
    def write(self, data: Buffer) -> None:
        self._chunks.append(bytes(data))

    @override
    def finish(self) -> BlobId:
        self._store_replicas([(self._blob_id, b"".join(self._chunks))])
        self._chunks.clear()
        return self._blob_id

    @override
    def abort(self) -> None:
        self._chunks.clear()


def read_bulk(
    open_blob: Callable[[BlobId], BlobReader], blob_ids: Sequence[BlobId], size_bytes_max: int
) -> list[bytes | None]:
    """See `ReplicaStore.read_bulk`."""
    bodies: list[bytes | None] = []
    total_bytes = 0
    for blob_id in blob_ids:
        body = None
        try:
            with closing(open_blob(blob_id)) as reader:
                size_bytes = reader.size_bytes
                if size_bytes <= size_bytes_max:
                    if total_bytes + size_bytes > size_bytes_max:
                        break
                    body = reader.read(0, size_bytes)
                    total_bytes += size_bytes
        except CorruptionError, FileNotFoundError:
            pass
        except DeviceError as error:
            if error.is_inconclusive:
                raise
        bodies.append(body)
    return bodies
