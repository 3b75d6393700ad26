"""Taking in a body: hashed and written as it comes, never held whole, durable when this returns.

::

    gather ──ended, small──> in memory: hash, verify ──a few KiB──────────> Content.inline
       │                                               └── else: `BlobBatcher` ──> Content.extents
       └─ anything else ──> blob: hash, (encrypt and) write ┐ off the loop,
              ^                                             │ while the next is gathered
              └──── more ───────────────────────────────────┘
              └──── ended ──> verify, finish (fsync)                      ──> Content.extents
       failure, cancellation ──> abort

Large buffers are hashed and written side by side: the one takes a core, the other waits for the
device. A blob is finished only once its bytes are verified, so that it never has to be taken back
from a device that may have failed meanwhile. At most two buffers are alive: one is being gathered,
one is being processed; one after the other, and small, where other bodies take all the room
(`rucket.service.upload_memory`). Knows no HTTP and no disk; a body is anything that satisfies
`Payload`.
"""

from __future__ import annotations

import logging
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, Protocol, TypeVar

import msgspec

from rucket import removal
from rucket.model.encryption import hides_content
from rucket.model.errors import (
    DeviceUnavailableError,
    EntityTooLarge,
    MajorityLostError,
    OperatingError,
    OverloadedError,
    StorageFullError,
)
from rucket.model.names import BlobId
from rucket.model.records import Content, Extent
from rucket.service.blocking_work import BlockingWork, clean_up
from rucket.service.s3.versions import commit_to_bucket
from rucket.service.upload_memory import UNCOUNTED_BYTES_MAX
from rucket.state.outcomes import Committed
from rucket.state.rows import applied_position
from rucket.state.rules.abandoned_blobs import TOO_LATE

if TYPE_CHECKING:
    from collections.abc import Awaitable, Iterator, Sequence

    from rucket.model.records import Checksum, Record
    from rucket.ports.blobs import Blobs, BlobWriter
    from rucket.ports.disk import Buffer
    from rucket.ports.random import Random
    from rucket.service.encryption.chunks import StreamSealer
    from rucket.service.gateway import Gateway
    from rucket.service.upload_memory import UploadMemory

C = TypeVar("C", bound="Record")

BUFFER_SIZE_BYTES = 1024 * 1024
SMALL_SIZE_BYTES_MAX = UNCOUNTED_BYTES_MAX
"""To hash so much takes as long as to have a thread do it."""

_LAST_BUFFER_SIZE_BYTES_MAX = BUFFER_SIZE_BYTES + BUFFER_SIZE_BYTES // 4
_SIDE_BY_SIDE_BYTES_MIN = 256 * 1024
"""To hash and to write this much take longer than two more hops off the loop."""

_MD5_SIZE_BYTES: Final = 16

_NOT_COMMITTED: Final = (
    StorageFullError,
    DeviceUnavailableError,
    MajorityLostError,
    OverloadedError,
)
"""The errors by which `Commits.commit` guarantees that the command has not reached any log."""

_logger = logging.getLogger(__name__)


class Hasher(Protocol):
    """Sees every byte of a body, in order."""

    def update(self, data: bytes | bytearray | memoryview, /) -> None:
        """Takes the next bytes."""
        ...


class Digest(Hasher, Protocol):
    """A hasher with a digest."""

    def digest(self) -> bytes:
        """Of all bytes so far."""
        ...


class Payload(Protocol):
    """A body: read once, to its end, where an empty piece is; then verified."""

    @property
    def md5(self) -> Digest:
        """One of `hashers`: that of the entity tag."""
        ...

    @property
    def size_bytes(self) -> int | None:
        """How long it will be, where that is known."""
        ...

    async def read(self) -> bytes | bytearray | memoryview:
        """The next piece, empty at the end. The caller may keep it."""
        ...

    def hashers(self) -> Sequence[Hasher]:
        """The hashers, which have to see every byte once before `verify`."""
        ...

    def verify(self) -> None:
        """Raises S3Error if the bytes aren't those the sender meant."""
        ...


class ChecksummedPayload(Payload, Protocol):
    """A body with a checksum that is kept with its bytes."""

    def checksum(self) -> Checksum | None:
        """The stored body, once it has been read and verified."""
        ...


class Ingested(msgspec.Struct, frozen=True):
    """A body that is durable, or will be once it is committed inline, and that no client sees yet.

    Attributes:
        size_bytes: of the body, which is more in `content` where that is encrypted.
        md5: of the body, 16 bytes.
    """

    content: Content
    size_bytes: int
    md5: bytes


async def ingest(
    gateway: Gateway,
    payload: Payload,
    storage_class: str,
    *,
    may_be_inline: bool = True,
    sealer: StreamSealer | None = None,
) -> Ingested:
    """Reads `payload` to its end, verifies it and stores its bytes.

    Args:
        payload: the body; not read before this is called.
        storage_class: decides the device of its blob.
        may_be_inline: whether a small body may ride in the command. Otherwise any body but an
            empty one becomes a blob.
        sealer: encrypts the stored bytes; an empty body isn't empty then.

    Raises:
        S3Error: the body broke off or isn't what the sender meant; nothing of it is left.
        StorageFullError, DeviceError: it could not be written; nothing of it is left.
    """
    _check_size(gateway, payload.size_bytes or 0)
    buffer, is_last = await _gather(payload, payload.size_bytes, gateway.upload_memory)
    inline_size_bytes_max = gateway.settings.inline_size_bytes_max
    if not may_be_inline:
        inline_size_bytes_max = 0 if sealer is None else -1
    size_bytes = len(buffer)
    if not is_last or size_bytes > SMALL_SIZE_BYTES_MAX:
        begun_hlc = applied_hlc(gateway)
        sink = _BlobSink(gateway.blobs, storage_class, payload, sealer)
        blob_id, size_bytes = await _ingest_blob(gateway, payload, sink, buffer, is_last=is_last)
        gateway.new_blobs.add(blob_id, begun_hlc)
        content = Content(extents=(Extent(blob_id, sink.kept_size_bytes),))
        return Ingested(content, size_bytes, payload.md5.digest())
    for hasher in payload.hashers():
        hasher.update(buffer)
    payload.verify()
    kept = buffer if sealer is None else sealer.seal(buffer, is_last=True)
    if size_bytes > inline_size_bytes_max:
        blob_id = await store_small_blob(gateway, storage_class, kept)
        content = Content(extents=(Extent(blob_id, len(kept)),))
    else:
        content = Content(inline=bytes(kept)) if may_be_inline else Content()
    return Ingested(content, size_bytes, payload.md5.digest())


def applied_hlc(gateway: Gateway) -> int:
    """The timestamp of the newest command in the index. Read it before you create a blob."""
    with gateway.index.snapshot() as snapshot:
        return applied_position(snapshot)[1]


async def store_small_blob(gateway: Gateway, storage_class: str, data: Buffer) -> BlobId:
    """Stores a new blob that is to be committed or discarded. See `BlobBatcher.store`."""
    begun_hlc = applied_hlc(gateway)
    blob_id = await gateway.blob_batcher.store(storage_class, data)
    gateway.new_blobs.add(blob_id, begun_hlc)
    return blob_id


async def commit_new_blobs(gateway: Gateway, command: Record, content: Content) -> Record:
    """Commits a command that references the new blobs in `content`, or has its bytes inline.

    If the commit certainly failed, the blobs are deleted. If the outcome is unknown, for example
    because the request was cancelled, they are kept. The orphans job deletes them if necessary.

    Raises:
        CommitUnknownError: the command may or may not have been committed.
        StorageFullError, DeviceUnavailableError, MajorityLostError, OverloadedError: it was not.
    """
    if not content.extents:
        return await commit_to_bucket(gateway, command)
    with committing(gateway, command, content) as stamped:
        try:
            outcome = await commit_to_bucket(gateway, stamped)
        except _NOT_COMMITTED:
            await discard(gateway, content)
            raise
        if not isinstance(outcome, Committed):
            await discard(gateway, content)
    if outcome == TOO_LATE:
        raise DeviceUnavailableError(
            f"blob {content.extents[0].blob_id.hex()} was removed as an orphan before its commit, "
            "after a long pause or a clock step. Nothing was stored; repeat the write"
        )
    return outcome


@contextmanager
def committing(gateway: Gateway, command: C, content: Content) -> Iterator[C]:
    """Yields the command with the age of the new blobs in `content`, for the caller to commit.

    After the block, the blobs may be referenced, so `discard` no longer deletes them.
    """
    blob_ids = _blob_ids(content)
    try:
        begun_hlc = gateway.new_blobs.begun_hlc(blob_ids)
        yield msgspec.structs.replace(command, blobs_begun_hlc=begun_hlc)
    finally:
        gateway.new_blobs.take(blob_ids)


async def discard(gateway: Gateway, content: Content) -> None:
    """Deletes new blobs of this process that no command references or ever will."""
    blob_ids = gateway.new_blobs.take(_blob_ids(content))
    if blob_ids:
        await _removed(_discard(gateway, blob_ids))


async def _discard(gateway: Gateway, blob_ids: Sequence[BlobId]) -> None:
    with gateway.index.snapshot() as snapshot:
        permit = removal.permit_uncommitted(snapshot, blob_ids)
    for device, part in permit.by_device(gateway.blobs.device_of).items():
        await _removed(gateway.tasks.run_near_device(device, removal.remove, gateway.blobs, part))


def _blob_ids(content: Content) -> list[BlobId]:
    return [BlobId(extent.blob_id) for extent in content.extents]


async def _removed(removing: Awaitable[None]) -> None:
    """Removes an unnamed blob. If its device refuses, it is an orphan, which maintenance finds; the
    request gets its own answer all the same.
    """
    try:
        await removing
    except OperatingError as error:
        _logger.warning("an orphan blob can't be removed now: %s", error)


def _check_size(gateway: Gateway, size_bytes: int) -> None:
    size_bytes_max = gateway.settings.body_size_bytes_max
    if size_bytes > size_bytes_max:
        raise EntityTooLarge(ProposedSize=str(size_bytes), MaxSizeAllowed=str(size_bytes_max))


async def _gather(
    payload: Payload, size_bytes_left: int | None, memory: UploadMemory
) -> tuple[bytearray, bool]:
    """The next buffer, which `memory` has counted, and whether the body ends with it.

    A last bit isn't left for a buffer of its own: it would cost another hop.
    """
    size_bytes_wanted = BUFFER_SIZE_BYTES
    if size_bytes_left is not None and size_bytes_left <= _LAST_BUFFER_SIZE_BYTES_MAX:
        size_bytes_wanted = _LAST_BUFFER_SIZE_BYTES_MAX + 1
    piece = await payload.read()
    buffer = piece if isinstance(piece, bytearray) else bytearray(piece)
    size_bytes = len(buffer)
    may_grow = memory.hold(0, size_bytes)
    try:
        while piece and size_bytes < size_bytes_wanted:
            # Where nothing more is to come, it takes no room to see the end.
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
    gateway: Gateway, payload: Payload, sink: _BlobSink, buffer: bytearray, *, is_last: bool
) -> tuple[BlobId, int]:
    """The blob that the body has become, and its size."""
    memory = gateway.upload_memory
    size_bytes = 0
    held = [len(buffer)]  # the sizes of the buffers that are alive
    works: list[BlockingWork[None]] = []
    try:
        while True:
            size_bytes += len(buffer)
            _check_size(gateway, size_bytes)
            await _done(works)
            if len(held) > 1:
                memory.release(held.pop(0))
            works = _begin(gateway, sink, buffer, is_last=is_last)
            if is_last:
                break
            if memory.is_full:
                await _done(works)
                works, buffer = [], bytearray()
                memory.release(held.pop())
            left = None if payload.size_bytes is None else payload.size_bytes - size_bytes
            buffer, is_last = await _gather(payload, left, memory)
            held.append(len(buffer))
        await _done(works)
        if sink.blob_id is None:
            works = [BlockingWork(gateway.tasks, "finish blob", sink.device, sink.finish)]
            await _done(works)
    except BaseException:
        gateway.tasks.spawn(_abort(gateway, sink, works, held), "abort blob")
        raise
    for each in held:
        memory.release(each)
    assert sink.blob_id is not None, "it is finished"
    return sink.blob_id, size_bytes


def _begin(
    gateway: Gateway, sink: _BlobSink, buffer: bytearray, *, is_last: bool
) -> list[BlockingWork[None]]:
    """Starts on a buffer; earlier ones are finished."""
    tasks = gateway.tasks
    if len(buffer) < _SIDE_BY_SIDE_BYTES_MIN:
        return [BlockingWork(tasks, "write blob", sink.device, sink.take, buffer, is_last)]
    return [
        BlockingWork(tasks, "write blob", sink.device, sink.write, buffer, is_last),
        BlockingWork(tasks, "hash blob", None, sink.hash, buffer),
    ]


async def _done(works: Sequence[BlockingWork[None]]) -> None:
    for work in works:
        await work.result()


async def _abort(
    gateway: Gateway,
    sink: _BlobSink,
    works: Sequence[BlockingWork[None]],
    held: Sequence[int],
) -> None:
    for work in works:
        await work.ended()
    for size_bytes in held:
        gateway.upload_memory.release(size_bytes)
    await _removed(clean_up(gateway.tasks, sink.device, sink.discard))


class _BlobSink:
    """The end of the pipe. Its calls block, and come one after the other; only `hash` and `write`
    of the same buffer may come at once.

    Attributes:
        blob_id: of the written blob, once it is durable.
        device: whose threads the calls belong onto.
        kept_size_bytes: how much was written.
    """

    __slots__ = (
        "_blobs",
        "_payload",
        "_sealer",
        "_storage_class",
        "_writer",
        "blob_id",
        "device",
        "kept_size_bytes",
    )

    def __init__(
        self,
        blobs: Blobs,
        storage_class: str,
        payload: Payload,
        sealer: StreamSealer | None,
    ) -> None:
        self.blob_id: BlobId | None = None
        self.kept_size_bytes = 0
        self.device = blobs.device_for(storage_class)
        self._sealer = sealer
        self._blobs = blobs
        self._storage_class = storage_class
        self._payload = payload
        self._writer: BlobWriter | None = None

    def take(self, data: bytearray, is_last: bool) -> None:  # noqa: FBT001 - a port calls it
        """Hashes and writes `data`; with the last of it, finishes."""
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
        self.kept_size_bytes += len(view)

    def finish(self) -> None:
        """Verifies the hashes, and makes the blob durable."""
        assert self._writer is not None, "the last of it has been written"
        self._payload.verify()
        self.blob_id = self._writer.finish()

    def _expected_size_bytes(self, size_bytes: int) -> int | None:
        """The announced size, unless more bytes have come: that body will be refused."""
        announced = self._payload.size_bytes
        if announced is None:
            return None
        announced = max(announced, size_bytes)
        return announced if self._sealer is None else self._sealer.sealed_size_bytes(announced)

    def discard(self) -> None:
        """Leaves nothing behind, whether the blob was finished or failed half-way to it."""
        if self._writer is not None:
            self._writer.abort()
        if self.blob_id is not None:
            removal.remove_unpublished(self._blobs, [self.blob_id])


def entity_tag(md5: bytes, encryption: bytes | None, random: Random) -> str:
    """The entity tag of new bytes: for a body put at once their MD5, which clients compare. Under
    SSE-KMS and SSE-C it is random, for an object and for each part. Source: S3 API Reference,
    "Object", ETag.

    Args:
        encryption: the record of their object; None for one that isn't encrypted.
        random: for a tag that says nothing of them.
    """
    return random.token_bytes(_MD5_SIZE_BYTES).hex() if hides_content(encryption) else md5.hex()
