"""Moves a version's data to another storage class, and copies extents to new blobs.

Blobs are copied as stored, without decryption, and are verified as they are read. A command then
points the version at the copies and releases the old blobs. A large version takes several commands.
Reads in progress are not affected.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NoReturn

import msgspec

from rucket import blob_deletion
from rucket.model.errors import ConditionalRequestConflict, CorruptionError, MissingBlobError
from rucket.model.names import BlobId
from rucket.model.records import Content, Extent
from rucket.service.commits import committed, new_commit_id
from rucket.service.data.blocking_work import BlockingWork
from rucket.service.s3.ingest import applied_hlc, commit_new_blobs, discard
from rucket.service.suspect_blobs import report_unreadable
from rucket.state.commands import MoveContent
from rucket.state.versions.object_versions import find_version

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.records import BucketInfo, VersionName
    from rucket.ports.blobs import Blobs, BlobWriter, ReadableBlobs, VerifiedBytes
    from rucket.service.context import ServiceContext

UNCOMMITTED_S_MAX: Final = 10 * 60.0
"""The interval at which copied blobs are committed, so that they are not mistaken for orphans.

See `rucket.jobs.reclaiming.garbage`.
"""

_PIECE_SIZE_BYTES: Final = 1024 * 1024


async def move_to_class(
    context: ServiceContext, bucket: BucketInfo, key: str, version: VersionName, storage_class: str
) -> None:
    """Moves a version to another storage class. Durable on return.

    Raises:
        ConditionalRequestConflict: The version was changed or deleted concurrently.
        CorruptionError, DeviceError, StorageFullError: The data could not be read or written.
    """
    version_ref = bucket.bucket_id, key, version
    with context.readers.begin():
        found = await context.index.look_up(find_version, *version_ref)
        if found is None or found[0].is_delete_marker:
            raise ConditionalRequestConflict
        metadata, content = found
        extents, uncommitted = list(content.extents), list[Extent]()
        committed_s = context.clock.monotonic_s()
        for number, extent in enumerate(content.extents):
            if context.blobs.is_placed_for(BlobId(extent.blob_id), storage_class):
                continue
            try:
                extents[number] = await copy_extent(context, extent, storage_class)
            except BaseException as error:
                await discard(context, Content(extents=tuple(uncommitted)))
                if isinstance(error, FileNotFoundError):
                    await context.index.resolve(
                        _raise_for_missing_blob, context, version_ref, content, error
                    )
                raise
            uncommitted.append(extents[number])
            if context.clock.monotonic_s() - committed_s >= UNCOMMITTED_S_MAX:
                moved = msgspec.structs.replace(content, extents=tuple(extents))
                await _commit(
                    context, version_ref, content, moved, metadata.storage_class, uncommitted
                )
                content, uncommitted, committed_s = moved, [], context.clock.monotonic_s()
        moved = msgspec.structs.replace(content, extents=tuple(extents))
        await _commit(context, version_ref, content, moved, storage_class, uncommitted)


async def _commit(
    context: ServiceContext,
    version_ref: tuple[int, str, VersionName],
    expected: Content,
    content: Content,
    storage_class: str,
    uncommitted: Sequence[Extent],
) -> None:
    """Commits the version's new content. `uncommitted` lists the extents that are not yet
    referenced.
    """
    commit_id = new_commit_id(context)
    command = MoveContent(commit_id, *version_ref, expected, content, storage_class)
    committed(await commit_new_blobs(context, command, Content(extents=tuple(uncommitted))))


def _raise_for_missing_blob(
    context: ServiceContext,
    version_ref: tuple[int, str, VersionName],
    content: Content,
    error: Exception,
) -> NoReturn:
    """Raises the appropriate error for a missing blob.

    This is a conflict error if the version was replaced or deleted, and a corruption error
    otherwise.
    """
    with context.index.snapshot() as snapshot:
        found = find_version(snapshot, *version_ref)
    if found is None or found[1] != content:
        raise ConditionalRequestConflict from error
    raise MissingBlobError(f"object {version_ref[1]}", error) from error


async def copy_extent(
    context: ServiceContext,
    extent: Extent,
    storage_class: str,
    pause_after: Callable[[int], float] = lambda _: 0.0,
    device: int | None = None,
    *,
    source: ReadableBlobs | None = None,
) -> Extent:
    """Copies an extent into a new, uncommitted blob.

    After each piece, the copy sleeps for the time that `pause_after` returns for the piece's size.
    `device` is passed to `Blobs.create`. `source` holds the extent if this store does not.

    Raises:
        FileNotFoundError: The source blob no longer exists.
        CorruptionError, DeviceError, StorageFullError: The source could not be read, or the copy
            could not be written.
    """
    begun_hlc = applied_hlc(context)
    copy = _ExtentCopy(
        context.blobs if source is None else source, context.blobs, extent, storage_class, device
    )
    work: BlockingWork[int] | None = None
    try:
        while copy.blob_id is None:
            work = BlockingWork(context.tasks, "copy blob", None, copy.step)
            size_bytes = await work.result()
            await context.tasks.sleep(pause_after(size_bytes))
    except BaseException as error:
        context.tasks.spawn(_abort_copy(context, copy, work), "abort copy")
        if source is None and isinstance(error, FileNotFoundError | CorruptionError):
            report_unreadable(context, Content(extents=(extent,)))
        raise
    context.new_blobs.add(copy.blob_id, begun_hlc)
    return extent.moved_to(copy.blob_id)


async def _abort_copy(
    context: ServiceContext, copy: _ExtentCopy, work: BlockingWork[int] | None
) -> None:
    if work is not None:
        await work.wait()
    await context.tasks.run_blocking(copy.discard)


class _ExtentCopy:
    """Copies an extent into a new blob.

    The methods are blocking and must not be called concurrently.

    Attributes:
        blob_id: The ID of the new blob, set once the blob is durable.
    """

    def __init__(
        self,
        source: ReadableBlobs,
        blobs: Blobs,
        extent: Extent,
        storage_class: str,
        device: int | None,
    ) -> None:
        self.blob_id: BlobId | None = None
        self._device = device
        self._source = source
        self._blobs = blobs
        self._extent = extent
        self._storage_class = storage_class
        self._reader: VerifiedBytes | None = None
        self._writer: BlobWriter | None = None
        self._copied_bytes = 0

    def step(self) -> int:
        """Copies the next piece and returns its size. The last piece also finishes the blob."""
        extent = self._extent
        if self._reader is None:
            self._reader = self._source.open(BlobId(extent.blob_id))
        if self._writer is None:
            self._writer = self._blobs.create(self._storage_class, extent.size_bytes, self._device)
        size_bytes = min(_PIECE_SIZE_BYTES, extent.size_bytes - self._copied_bytes)
        if size_bytes:
            self._writer.write(self._reader.read(extent.offset + self._copied_bytes, size_bytes))
            self._copied_bytes += size_bytes
        if self._copied_bytes == extent.size_bytes:
            self.blob_id = self._writer.finish()
            self._close()
        return size_bytes

    def _close(self) -> None:
        if self._reader is not None:
            self._reader.close()
            self._reader = None

    def discard(self) -> None:
        """Aborts the copy and removes any data written."""
        self._close()
        if self._writer is not None:
            self._writer.abort()
        if self.blob_id is not None:
            blob_deletion.remove_unpublished(self._blobs, [self.blob_id])
