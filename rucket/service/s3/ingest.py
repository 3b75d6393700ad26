"""Ingests a request body by hashing and writing it as it arrives, without buffering all of it.

A small body is hashed and verified in memory. A body of a few KiB is then stored inline, and other
small bodies go to `BlobBatcher`. A larger body is streamed to a blob. Each buffer is hashed,
optionally encrypted, and written in worker threads while the next buffer is received. Any failure
or cancellation aborts the blob.

Large buffers are hashed and written in parallel, because hashing needs a core while writing waits
for the device. A blob is finished (synced) only after its data is verified, so it never has to be
deleted from a device that may have failed in the meantime.

At most two buffers exist per request. Under memory pressure, buffers are smaller and are processed
sequentially (`rucket.service.data.upload_memory`). This module is independent of HTTP and disks,
and accepts any `Payload`.
"""

from __future__ import annotations

import logging
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from rucket import blob_deletion
from rucket.model.errors import (
    DeviceUnavailableError,
    EntityTooLarge,
    MajorityLostError,
    OperatingError,
    OverloadedError,
    StorageFullError,
)
from rucket.model.names import BlobId
from rucket.model.objects.encryption import hides_content
from rucket.model.records import Content, Extent
from rucket.service.data.blocking_work import BlockingWork, clean_up
from rucket.service.data.upload_memory import UNCOUNTED_BYTES_MAX
from rucket.service.s3.compressing import CompressingSink, compress_small
from rucket.service.s3.versions import commit_to_bucket
from rucket.state.access.authorization_epoch import STALE_AUTHORIZATION
from rucket.state.outcomes import Committed
from rucket.state.rows import applied_position
from rucket.state.rules.abandoned_blobs import UPLOAD_EXPIRED

if TYPE_CHECKING:
    from collections.abc import Awaitable, Iterator, Sequence

    from rucket.model.records import Checksum, Record
    from rucket.ports.blobs import Blobs, BlobWriter
    from rucket.ports.disk import Buffer
    from rucket.ports.random import Random
    from rucket.service.context import ServiceContext
    from rucket.service.data.upload_memory import UploadMemory
    from rucket.service.encryption.chunks import StreamSealer


BUFFER_SIZE_BYTES = 1024 * 1024
SMALL_SIZE_BYTES_MAX = UNCOUNTED_BYTES_MAX
"""The largest body that is hashed on the event loop.

At this size, hashing takes as long as handing the work to a thread.
"""

_LAST_BUFFER_SIZE_BYTES_MAX = BUFFER_SIZE_BYTES + BUFFER_SIZE_BYTES // 4
_WHOLE_PIECE_BYTES_MIN = BUFFER_SIZE_BYTES - BUFFER_SIZE_BYTES // 4
"""A piece of this size is a buffer by itself. Removing its framing has left it slightly short."""

_PARALLEL_BYTES_MIN = 256 * 1024
"""The minimum buffer size at which parallel hashing and writing is worth two extra thread hops."""

_MD5_SIZE_BYTES: Final = 16

_NOT_COMMITTED: Final = (
    StorageFullError,
    DeviceUnavailableError,
    MajorityLostError,
    OverloadedError,
)
"""If `Commits.commit` raises one of these errors, the command has not reached any log."""

_logger = logging.getLogger(__name__)

_INLINE_BYTES_MAX = 8 * 1024
_LARGE_CLUSTER_INLINE_BYTES_MAX = 1024
_SMALL_CLUSTER_NODES_MAX = 5


class Hasher(Protocol):
    """Receives every byte of a body, in order."""

    def update(self, data: bytes | bytearray | memoryview, /) -> None:
        """Adds the next chunk of data."""
        ...


class Digest(Hasher, Protocol):
    """A hasher that produces a digest."""

    def digest(self) -> bytes:
        """Returns the digest of all data so far."""
        ...


class Payload(Protocol):
    """A body that is read once, until an empty piece marks the end, and is then verified."""

    @property
    def md5(self) -> Digest:
        """The hasher that computes the ETag. This hasher is also included in `hashers`."""
        ...

    @property
    def size_bytes(self) -> int | None:
        """The size of the body, if known in advance."""
        ...

    async def read(self) -> bytes | bytearray | memoryview:
        """Returns the next piece, or empty bytes at the end. The caller may keep the piece."""
        ...

    def hashers(self) -> Sequence[Hasher]:
        """Returns the hashers, which must receive every byte once before `verify` is called."""
        ...

    def verify(self) -> None:
        """Raises S3Error if the data does not match the sender's checksums."""
        ...


class ChecksummedPayload(Payload, Protocol):
    """A body whose checksum is stored with the object."""

    def checksum(self) -> Checksum | None:
        """Returns the checksum to store. Call this after the body has been read and verified."""
        ...


class Sink(Protocol):
    """Hashes and writes the buffers of a body. `_BlobSink` describes the members."""

    blob_id: BlobId | None
    device: int

    def process(self, data: bytearray, is_last: bool, /) -> None:  # noqa: FBT001 - a port calls it
        """Hashes and writes `data`, and calls `finish` after the last buffer."""
        ...

    def hash(self, data: bytearray, /) -> None:
        """Hashes `data`."""
        ...

    def write(self, data: bytearray, is_last: bool, /) -> None:  # noqa: FBT001 - a port calls it
        """Writes `data`."""
        ...

    def finish(self) -> None:
        """Verifies the hashes and makes the data durable. It is repeated until `blob_id` is set."""
        ...

    def discard(self) -> None:
        """Removes everything that was written."""
        ...


class Ingested(msgspec.Struct, frozen=True):
    """An ingested body that is not yet visible to clients.

    Blob data is already durable. Inline data becomes durable with the commit.

    Attributes:
        size_bytes: The plaintext size. Encrypted `content` is larger.
        md5: The 16-byte MD5 of the plaintext.
    """

    content: Content
    size_bytes: int
    md5: bytes


async def ingest(
    context: ServiceContext,
    payload: Payload,
    storage_class: str,
    *,
    may_be_inline: bool = True,
    sealer: StreamSealer | None = None,
    compresses: bool = False,
) -> Ingested:
    """Reads, verifies and stores a whole body.

    Args:
        payload: The body, which must not have been read yet.
        storage_class: Determines the device of the blob.
        may_be_inline: Whether a small body may be stored in the command. Otherwise, every non-empty
            body becomes a blob.
        sealer: Encrypts the stored data. An encrypted empty body still has stored bytes.
        compresses: Whether the body is compressed if that saves space. Inline data never is.

    Raises:
        S3Error: The body is incomplete or fails verification. Nothing is left behind.
        StorageFullError, DeviceError: The body could not be written. Nothing is left behind.
    """
    _check_size(context, payload.size_bytes or 0)
    buffer, is_last = await _receive_buffer(payload, payload.size_bytes, context.upload_memory)
    size_bytes = len(buffer)
    if not is_last or size_bytes > SMALL_SIZE_BYTES_MAX:
        begun_hlc = applied_hlc(context)
        if compresses and (
            compressing := CompressingSink.start(context, storage_class, payload, sealer, buffer)
        ):
            try:
                _, size_bytes = await _ingest_blob(
                    context, payload, compressing, buffer, is_last=is_last
                )
            finally:
                context.upload_memory.release(compressing.reserved_bytes)
            content = Content(extents=tuple(compressing.extents))
            for blob_id in _blob_ids(content):
                context.new_blobs.add(blob_id, begun_hlc)
            return Ingested(content, size_bytes, payload.md5.digest())
        sink = _BlobSink(context.blobs, storage_class, payload, sealer)
        blob_id, size_bytes = await _ingest_blob(context, payload, sink, buffer, is_last=is_last)
        context.new_blobs.add(blob_id, begun_hlc)
        content = Content(extents=(Extent(blob_id, sink.stored_size_bytes),))
        return Ingested(content, size_bytes, payload.md5.digest())
    for hasher in payload.hashers():
        hasher.update(buffer)
    payload.verify()
    may_compress = compresses and not (may_be_inline and fits_inline(context, size_bytes))
    if may_compress and (small := compress_small(context, buffer, sealer)):
        blob_id = await store_small_blob(context, storage_class, small[0])
        content = Content(extents=(Extent(blob_id, len(small[0]), 0, small[1]),))
        return Ingested(content, size_bytes, payload.md5.digest())
    stored = buffer if sealer is None else sealer.seal(buffer, is_last=True)
    needs_blob = not fits_inline(context, size_bytes) if may_be_inline else len(stored) > 0
    if needs_blob:
        blob_id = await store_small_blob(context, storage_class, stored)
        content = Content(extents=(Extent(blob_id, len(stored)),))
    else:
        content = Content(inline=bytes(stored)) if may_be_inline else Content()
    return Ingested(content, size_bytes, payload.md5.digest())


def fits_inline(context: ServiceContext, size_bytes: int) -> bool:
    """Returns whether a body is small enough to be stored in the log and the index.

    An inline body is cheaper to write than a blob, but every node stores it several times.
    """
    if context.settings.inline_size_bytes_max is not None:
        return size_bytes <= context.settings.inline_size_bytes_max
    return size_bytes <= _LARGE_CLUSTER_INLINE_BYTES_MAX or (
        size_bytes <= _INLINE_BYTES_MAX and context.node_count() <= _SMALL_CLUSTER_NODES_MAX
    )


def applied_hlc(context: ServiceContext) -> int:
    """Returns the timestamp of the newest applied command. Call this before creating a blob."""
    return context.index.read(applied_position)[1]


async def store_small_blob(context: ServiceContext, storage_class: str, data: Buffer) -> BlobId:
    """Stores a new blob, which the caller must commit or discard. See `BlobBatcher.store`."""
    begun_hlc = applied_hlc(context)
    blob_id = await context.blob_batcher.store(storage_class, data)
    context.new_blobs.add(blob_id, begun_hlc)
    return blob_id


async def commit_new_blobs(context: ServiceContext, command: Record, content: Content) -> Record:
    """Commits a command that references the new blobs in `content` or has inline data.

    If the commit certainly failed, the blobs are deleted. If the outcome is unknown, for example
    because the request was cancelled, the blobs are kept. The orphans job deletes them if
    necessary. After `STALE_AUTHORIZATION`, the caller must commit the blobs again or discard them.

    Raises:
        CommitUnknownError: The command may or may not have been committed.
        StorageFullError, DeviceUnavailableError, MajorityLostError, OverloadedError: The command
            was not committed.
    """
    if not content.extents:
        return await commit_to_bucket(context, command)
    blob_ids = _blob_ids(content)
    begun_hlc = context.new_blobs.begun_hlc(blob_ids)
    try:
        stamped = msgspec.structs.replace(command, blobs_begun_hlc=begun_hlc)
        outcome = await commit_to_bucket(context, stamped)
        if isinstance(outcome, Committed):
            return outcome
        if outcome != STALE_AUTHORIZATION:
            await discard(context, content)
    except _NOT_COMMITTED:
        await discard(context, content)
        raise
    finally:
        context.new_blobs.untrack(blob_ids)  # As in `committing`, the blobs may be referenced now.
    if outcome == STALE_AUTHORIZATION:
        for blob_id in blob_ids:
            context.new_blobs.add(blob_id, begun_hlc)
    if outcome == UPLOAD_EXPIRED:
        raise DeviceUnavailableError(
            f"blob {content.extents[0].blob_id.hex()} was removed as an orphan before the write "
            "was committed. The likely cause is a long process pause or a clock jump. Nothing "
            "was stored, so retry the write"
        )
    return outcome


@contextmanager
def committing[C: "Record"](context: ServiceContext, command: C, content: Content) -> Iterator[C]:
    """Yields the command for the caller to commit, with a timestamp that predates its new blobs.

    Once the `with` block exits, the index might reference the blobs, so `discard` will no longer
    delete them.
    """
    blob_ids = _blob_ids(content)
    try:
        begun_hlc = context.new_blobs.begun_hlc(blob_ids)
        yield msgspec.structs.replace(command, blobs_begun_hlc=begun_hlc)
    finally:
        context.new_blobs.untrack(blob_ids)


async def discard(context: ServiceContext, content: Content) -> None:
    """Deletes blobs that this process has written and that no command will ever reference."""
    blob_ids = context.new_blobs.untrack(_blob_ids(content))
    if blob_ids:
        await _await_removal(_discard(context, blob_ids))


async def _discard(context: ServiceContext, blob_ids: Sequence[BlobId]) -> None:
    permit = await context.index.look_up(blob_deletion.permit_uncommitted, blob_ids)
    for device, part in permit.by_device(context.blobs.device_of).items():
        await _await_removal(
            context.tasks.run_cacheable_on_device(device, blob_deletion.remove, context.blobs, part)
        )


def _blob_ids(content: Content) -> list[BlobId]:
    return [BlobId(extent.blob_id) for extent in content.extents]


async def _await_removal(removing: Awaitable[None]) -> None:
    """Awaits the removal of an unreferenced blob, and logs any failure without raising.

    After a failure, the blob becomes an orphan for maintenance to remove, and the request's result
    is unaffected.
    """
    try:
        await removing
    except OperatingError as error:
        _logger.warning("cannot remove an orphaned blob at the moment: %s", error)


def _check_size(context: ServiceContext, size_bytes: int) -> None:
    size_bytes_max = context.settings.max_body_size_bytes
    if size_bytes > size_bytes_max:
        raise EntityTooLarge(ProposedSize=str(size_bytes), MaxSizeAllowed=str(size_bytes_max))


async def _receive_buffer(
    payload: Payload, size_bytes_left: int | None, memory: UploadMemory
) -> tuple[bytearray, bool]:
    """Receives the next buffer and counts it against the memory limit.

    Returns the buffer and whether the body has ended.

    A short remainder is appended to this buffer, because a separate buffer would cost another
    thread hop.
    """
    piece = await payload.read()
    buffer = piece if isinstance(piece, bytearray) else bytearray(piece)
    size_bytes = len(buffer)
    if size_bytes_left is not None and (
        size_bytes_left <= _LAST_BUFFER_SIZE_BYTES_MAX or size_bytes_left == size_bytes
    ):
        size_bytes_wanted = size_bytes_left + _LAST_BUFFER_SIZE_BYTES_MAX
    else:
        size_bytes_wanted = 0 if size_bytes >= _WHOLE_PIECE_BYTES_MIN else BUFFER_SIZE_BYTES
    may_grow = memory.hold(0, size_bytes)
    try:
        while piece and size_bytes < size_bytes_wanted:
            # If all data has arrived, reading the end marker needs no memory.
            if not may_grow and SMALL_SIZE_BYTES_MAX <= size_bytes != size_bytes_left:
                break
            piece = await payload.read()
            if piece:
                buffer += piece
                size_bytes_before, size_bytes = size_bytes, len(buffer)
                may_grow = memory.hold(size_bytes_before, size_bytes)
    except BaseException:
        memory.release(size_bytes)
        raise
    return buffer, not piece


async def _ingest_blob(
    context: ServiceContext, payload: Payload, sink: Sink, buffer: bytearray, *, is_last: bool
) -> tuple[BlobId, int]:
    """Streams the body into a blob. Returns the blob ID and the body size."""
    memory = context.upload_memory
    size_bytes = 0
    held = [len(buffer)]  # The sizes of the live buffers.
    pending: list[BlockingWork[None]] = []
    try:
        while True:
            size_bytes += len(buffer)
            _check_size(context, size_bytes)
            await _wait_all(pending)
            if len(held) > 1:
                memory.release(held.pop(0))
            pending = _start_processing(context, sink, buffer, is_last=is_last)
            if is_last:
                break
            if memory.is_full:
                await _wait_all(pending)
                pending, buffer = [], bytearray()
                memory.release(held.pop())
            remaining_bytes = (
                None if payload.size_bytes is None else payload.size_bytes - size_bytes
            )
            buffer, is_last = await _receive_buffer(payload, remaining_bytes, memory)
            held.append(len(buffer))
        await _wait_all(pending)
        while sink.blob_id is None:
            pending = [BlockingWork(context.tasks, "finish blob", sink.device, sink.finish)]
            await _wait_all(pending)
    except BaseException:
        context.tasks.spawn(_abort(context, sink, pending, held), "abort blob")
        raise
    for each in held:
        memory.release(each)
    assert sink.blob_id is not None, "the blob is complete"
    return sink.blob_id, size_bytes


def _start_processing(
    context: ServiceContext, sink: Sink, buffer: bytearray, *, is_last: bool
) -> list[BlockingWork[None]]:
    """Starts processing a buffer. All earlier buffers must be finished."""
    tasks = context.tasks
    if len(buffer) < _PARALLEL_BYTES_MIN:
        return [BlockingWork(tasks, "write blob", sink.device, sink.process, buffer, is_last)]
    return [
        BlockingWork(tasks, "write blob", sink.device, sink.write, buffer, is_last),
        BlockingWork(tasks, "hash blob", None, sink.hash, buffer),
    ]


async def _wait_all(pending: Sequence[BlockingWork[None]]) -> None:
    for work in pending:
        await work.result()


async def _abort(
    context: ServiceContext,
    sink: Sink,
    pending: Sequence[BlockingWork[None]],
    held: Sequence[int],
) -> None:
    for work in pending:
        await work.wait()
    for size_bytes in held:
        context.upload_memory.release(size_bytes)
    await _await_removal(clean_up(context.tasks, sink.device, sink.discard))


class _BlobSink:
    """Hashes and writes the buffers of a body.

    The methods are blocking and must not be called concurrently, except that `hash` and `write` may
    process the same buffer in parallel.

    Attributes:
        blob_id: The ID of the blob, set once the blob is durable.
        device: The device whose threads must run the calls.
        stored_size_bytes: The number of bytes written.
    """

    __slots__ = (
        "_blobs",
        "_payload",
        "_sealer",
        "_storage_class",
        "_writer",
        "blob_id",
        "device",
        "stored_size_bytes",
    )

    def __init__(
        self,
        blobs: Blobs,
        storage_class: str,
        payload: Payload,
        sealer: StreamSealer | None,
    ) -> None:
        self.blob_id: BlobId | None = None
        self.stored_size_bytes = 0
        self.device = blobs.device_for(storage_class)
        self._sealer = sealer
        self._blobs = blobs
        self._storage_class = storage_class
        self._payload = payload
        self._writer: BlobWriter | None = None

    def process(self, data: bytearray, is_last: bool) -> None:  # noqa: FBT001 - a port calls it
        """Hashes and writes `data`, and finishes the blob after the last buffer."""
        self.hash(data)
        self.write(data, is_last)
        if is_last:
            self.finish()

    def hash(self, data: bytearray) -> None:
        """Hashes `data`."""
        for hasher in self._payload.hashers():
            hasher.update(data)

    def write(self, data: bytearray, is_last: bool) -> None:  # noqa: FBT001 - a port calls it
        """Encrypts and writes `data`."""
        view = memoryview(data)
        if self._sealer is not None:
            view = self._sealer.seal(view, is_last=is_last)
        if self._writer is None:
            size_bytes_expected = len(view) if is_last else self._expected_size_bytes(len(data))
            self._writer = self._blobs.create(self._storage_class, size_bytes_expected, self.device)
        self._writer.write(view)
        self.stored_size_bytes += len(view)

    def finish(self) -> None:
        """Verifies the hashes, and makes the blob durable."""
        assert self._writer is not None, "the whole body has been written"
        self._payload.verify()
        self.blob_id = self._writer.finish()

    def _expected_size_bytes(self, size_bytes: int) -> int | None:
        """Returns the expected stored size. A body that exceeds its announced size is rejected
        later.
        """
        announced = self._payload.size_bytes
        if announced is None:
            return None
        announced = max(announced, size_bytes)
        return announced if self._sealer is None else self._sealer.sealed_size_bytes(announced)

    def discard(self) -> None:
        """Removes the blob, whether it is finished or partial."""
        if self._writer is not None:
            self._writer.abort()
        if self.blob_id is not None:
            blob_deletion.remove_unpublished(self._blobs, [self.blob_id])


def entity_tag(md5: bytes, encryption: bytes | None, random: Random) -> str:
    """Returns the ETag of a new object or part.

    Normally the ETag is the MD5, so clients can verify the data. With SSE-KMS or SSE-C it is
    random. Source: S3 API Reference, "Object", ETag.

    Args:
        encryption: The object's encryption record, or None if the object is not encrypted.
        random: Generates the ETag if it must not reveal anything about the data.
    """
    return random.token_bytes(_MD5_SIZE_BYTES).hex() if hides_content(encryption) else md5.hex()
