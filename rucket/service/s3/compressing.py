"""Compresses a body while it is ingested. `rucket.service.data.compressed_extents` has the format.

A body whose sample does not compress never reaches this module's sink. Otherwise, the sink keeps
the first frames in memory, and stores the plaintext after all unless they save space with their
redundancy. Most bodies end before that memory is full.

A longer body streams into one blob of unknown size, except in a cluster with erasure coding, which
needs the size of a blob in advance. There, each blob gets a size that the rest of the body will
probably fill, and is padded if the prediction was too high. The sizes first grow and then shrink
geometrically, so even the largest part has only a few extents.

Each compressed extent is encrypted as a stream with a new random ID, and so with a key of its own.
The nonces of the object's own stream are only ever used for the object's plaintext.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

import zstandard

from rucket import blob_deletion
from rucket.model.buckets.compression import COMPRESSION, should_compress
from rucket.model.names import ID_SIZE_BYTES, BlobId
from rucket.model.objects.encryption import hides_content
from rucket.model.records import Compression, Extent
from rucket.service.data.compressed_extents import (
    FRAME_SIZE_BYTES,
    encode_trailer,
    new_compressor,
    trailer_size_bytes,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.blobs import BlobWriter
    from rucket.ports.disk import Buffer
    from rucket.ports.random import Random
    from rucket.service.context import ServiceContext
    from rucket.service.encryption.chunks import StreamSealer

EXTENTS_PER_BODY_MAX: Final = 6
"""An object of 10,000 parts must fit into a command, and into the 60,000 pieces of a transfer."""

HELD_BYTES_MAX: Final = 1024 * 1024
"""How many compressed bytes wait in memory before a blob of unknown size is created."""

CODED_HELD_BYTES_MAX: Final = 8 * 1024 * 1024
"""The same limit with erasure coding. It covers a part of the usual size."""

DURATION_S_MAX: Final = 20 * 60.0
"""A slower body is not split, because its first blob could be removed as an orphan."""

_SAVED_BYTES_MIN: Final = 4096
"""Small blobs occupy multiples of this size."""

_SAVED_SHARE_MIN: Final = 1 / 16
_SAMPLE_COUNT: Final = 4
_SAMPLE_SHARE: Final = 1 / 64
_SAMPLE_BYTES_MIN: Final = 256
_SAMPLE_BYTES_MAX: Final = 8 * 1024
_PREDICTED_SHARE: Final = 3 / 4
_GROWTH_MAX: Final = 8
_PREDICTED_BYTES_MAX: Final = 2 * 1024**3
_WRITE_SIZE_BYTES: Final = 1024 * 1024


class _Hasher(Protocol):
    def update(self, data: bytearray, /) -> None: ...


class _Body(Protocol):
    """The members of `rucket.service.s3.ingest.Payload` that a sink uses."""

    @property
    def size_bytes(self) -> int | None: ...

    def hashers(self) -> Sequence[_Hasher]: ...

    def verify(self) -> None: ...


def wants_compression(
    context: ServiceContext,
    bucket: BucketInfo,
    key: str,
    metadata: ObjectMetadata,
    encryption: bytes | None,
) -> bool:
    """Returns whether new data of an object is to be compressed.

    Data with SSE-C or SSE-KMS never is. Replication needs the uncompressed ciphertext, and lacks
    the key to produce it.

    Args:
        encryption: The object's encryption record.
    """
    default = context.settings.compression
    if not (default.enabled or COMPRESSION in bucket.configurations) or hides_content(encryption):
        return False
    return should_compress(
        default,
        bucket,
        key,
        metadata.content_headers.get("content-type", ""),
        is_encrypted=encryption is not None,
    )


def seems_compressible(data: Buffer) -> bool:
    """Compresses a few evenly spaced samples, which takes microseconds."""
    if len(data) <= _SAVED_BYTES_MIN:
        return False
    view, step = memoryview(data), len(data) // _SAMPLE_COUNT
    size_bytes = min(max(int(len(data) * _SAMPLE_SHARE), _SAMPLE_BYTES_MIN), _SAMPLE_BYTES_MAX)
    starts = range((step - size_bytes) // 2, step * _SAMPLE_COUNT, step)
    sample = b"".join([view[start : start + size_bytes] for start in starts])
    return len(new_compressor().compress(sample)) <= len(sample) * (1 - _SAVED_SHARE_MIN)


def _saves_space(compressed_bytes: float, plain_bytes: float) -> bool:
    return plain_bytes - compressed_bytes >= max(_SAVED_BYTES_MIN, plain_bytes * _SAVED_SHARE_MIN)


def frame_size_bytes(sealer: StreamSealer | None) -> int:
    """Returns the plaintext size of a frame. An extent must end where an encrypted chunk would."""
    return FRAME_SIZE_BYTES if sealer is None else sealer.whole_chunks_within(FRAME_SIZE_BYTES)


def compress_small(
    context: ServiceContext, data: Buffer, sealer: StreamSealer | None
) -> tuple[Buffer, Compression] | None:
    """Returns the stored form of a body that fits into one frame, or None if it saves no space."""
    if not seems_compressible(data):
        return None
    frame = new_compressor().compress(data)
    stored: Buffer = b"".join((frame, *encode_trailer([len(frame)], 0)))
    factor = context.blobs.space_factor
    if not _saves_space(len(stored) * factor(len(stored)) / factor(len(data)), len(data)):
        return None
    if sealer is None:
        return stored, Compression(len(data), FRAME_SIZE_BYTES)
    stream_id = context.random.token_bytes(ID_SIZE_BYTES)
    stored = sealer.for_stream(stream_id).seal(stored, is_last=True)
    original_bytes = sealer.sealed_size_bytes(len(data))
    return stored, Compression(original_bytes, frame_size_bytes(sealer), stream_id)


class ExtentWriter:
    """Writes frames to a new blob. The methods block.

    Args:
        create: Creates the blob, given its size.
        capacity_bytes: The exact size of the blob without encryption, or None for any size.
        sealer: The encryptor of the object. It only supplies the data key.
    """

    def __init__(
        self,
        create: Callable[[int | None], BlobWriter],
        capacity_bytes: int | None,
        sealer: StreamSealer | None,
        random: Random,
    ) -> None:
        self._capacity_bytes = size_bytes = capacity_bytes
        self._stream_id = b"" if sealer is None else random.token_bytes(ID_SIZE_BYTES)
        self._sealer = None if sealer is None else sealer.for_stream(self._stream_id)
        if sealer is not None and capacity_bytes is not None:
            size_bytes = sealer.sealed_size_bytes(capacity_bytes)
        self._ends: list[int] = []
        self._unwritten: list[bytes] = []
        self._frame_bytes = self._plain_bytes = self._stored_bytes = 0
        self._padding_bytes: int | None = None
        self._table = b""
        self._writer = create(size_bytes)

    def add(self, frame: bytes, plain_bytes: int) -> bool:
        """Appends a frame, which may wait for `flush`. Returns False if it does not fit."""
        end = self._frame_bytes + len(frame)
        needed_bytes = end + trailer_size_bytes(len(self._ends) + 1)
        if self._capacity_bytes is not None and needed_bytes > self._capacity_bytes:
            return False
        self._ends.append(end)
        self._unwritten.append(frame)
        self._frame_bytes, self._plain_bytes = end, self._plain_bytes + plain_bytes
        if end - self._stored_bytes >= _WRITE_SIZE_BYTES:
            self.flush()
        return True

    def flush(self, *, is_last: bool = False) -> None:
        """Writes the queued frames."""
        data: Buffer = b"".join(self._unwritten)
        self._unwritten.clear()
        if self._sealer is not None:
            data = self._sealer.seal(data, is_last=is_last)
        if len(data):
            self._writer.write(data)
            self._stored_bytes += len(data)

    def finish_step(self) -> Extent | None:
        """Writes a bounded part of the trailer. Returns the extent once the blob is durable."""
        if self._padding_bytes is None:
            used_bytes = self._frame_bytes + trailer_size_bytes(len(self._ends))
            self._padding_bytes = (self._capacity_bytes or used_bytes) - used_bytes
            header, self._table = encode_trailer(self._ends, self._padding_bytes)
            self._unwritten.append(header)
        size_bytes = min(self._padding_bytes, _WRITE_SIZE_BYTES)
        self._padding_bytes -= size_bytes
        self._unwritten.append(bytes(size_bytes))
        if self._padding_bytes:
            self.flush()
            return None
        self._unwritten.append(self._table)
        self.flush(is_last=True)
        sealer, plain_bytes = self._sealer, self._plain_bytes
        original_bytes = plain_bytes if sealer is None else sealer.sealed_size_bytes(plain_bytes)
        compression = Compression(original_bytes, frame_size_bytes(sealer), self._stream_id)
        return Extent(self._writer.finish(), self._stored_bytes, 0, compression)

    def finish(self) -> Extent:
        """Writes the whole trailer, and makes the blob durable."""
        while (extent := self.finish_step()) is None:
            pass
        return extent

    def abort(self) -> None:
        """Discards the blob, unless it is finished."""
        self._writer.abort()


class FrameSplitter:
    """Cuts consecutive buffers into the plaintext of frames."""

    def __init__(self, size_bytes: int) -> None:
        self._size_bytes = size_bytes
        self._partial = bytearray()

    def split(self, data: Buffer, *, is_last: bool) -> list[Buffer]:
        """Returns the frames that `data` completes, and keeps the remainder."""
        view, step, frames = memoryview(data), self._size_bytes, list["Buffer"]()
        if self._partial:
            missing_bytes = step - len(self._partial)
            self._partial += view[:missing_bytes]
            view = view[missing_bytes:]
            if len(self._partial) == step or is_last:
                frames.append(self._partial)
                self._partial = bytearray()
        end = len(view) if is_last else len(view) - len(view) % step
        frames += [view[start : start + step] for start in range(0, end, step)]
        self._partial += view[end:]
        return frames


class CompressingSink:
    """Hashes, compresses and writes a body. Implements `rucket.service.s3.ingest.Sink`.

    Attributes:
        extents: The extents whose blobs are durable.
        reserved_bytes: The upload memory that the caller must release.
    """

    @classmethod
    def start(
        cls,
        context: ServiceContext,
        storage_class: str,
        payload: _Body,
        sealer: StreamSealer | None,
        first_buffer: Buffer,
    ) -> CompressingSink | None:
        """Returns a sink, or None if the body seems incompressible or memory is short."""
        if not seems_compressible(first_buffer):
            return None
        size_bytes, factor = payload.size_bytes, context.blobs.space_factor
        needs_sizes = factor(size_bytes) < factor(None)
        limit_bytes = CODED_HELD_BYTES_MAX if needs_sizes else HELD_BYTES_MAX
        sink = cls(context, storage_class, payload, sealer, needs_sizes=needs_sizes)
        memory = context.upload_memory
        for held_bytes, acquire in (
            (limit_bytes, memory.acquire_spare),
            (limit_bytes // 4, memory.acquire),
        ):
            # One frame can exceed the limit, and one more can be incomplete.
            reserved_bytes = held_bytes + 2 * FRAME_SIZE_BYTES
            reserved_bytes = min(reserved_bytes, size_bytes or reserved_bytes)
            if acquire(reserved_bytes):
                sink.reserved_bytes, sink._held_bytes_max = reserved_bytes, held_bytes
                return sink
        return None

    def __init__(
        self,
        context: ServiceContext,
        storage_class: str,
        payload: _Body,
        sealer: StreamSealer | None,
        *,
        needs_sizes: bool,
    ) -> None:
        self.blob_id: BlobId | None = None
        self.device = context.blobs.device_for(storage_class)
        self.extents: list[Extent] = []
        self.reserved_bytes = 0
        self._context = context
        self._storage_class = storage_class
        self._payload = payload
        self._sealer = sealer
        self._needs_sizes = needs_sizes
        self._started_s = context.clock.monotonic_s()
        self._splitter = FrameSplitter(frame_size_bytes(sealer))
        self._held: list[tuple[bytes, int]] = []  # Frames, each with the size of its plaintext.
        self._held_bytes = self._held_bytes_max = 0
        self._received_bytes = self._assigned_bytes = 0  # The plaintext so far, and that in blobs.
        self._has_ended = self._is_verified = False
        self._compressed: ExtentWriter | None = None
        self._plain: BlobWriter | None = None
        self._plain_stored_bytes = 0

    def process(self, data: bytearray, is_last: bool) -> None:  # noqa: FBT001 - a port calls it
        """Hashes and writes `data`, and starts to finish the last blob after the last buffer."""
        self.hash(data)
        self.write(data, is_last)
        if is_last:
            self.finish()

    def hash(self, data: bytearray) -> None:
        """Hashes `data`."""
        for hasher in self._payload.hashers():
            hasher.update(data)

    def write(self, data: bytearray, is_last: bool) -> None:  # noqa: FBT001 - a port calls it
        """Compresses, encrypts and writes `data`."""
        self._received_bytes += len(data)
        self._has_ended = is_last
        compressor = new_compressor()
        for plain in self._splitter.split(data, is_last=is_last):
            if self._plain is None:
                self._add(compressor.compress(plain), len(plain))
            else:
                self._write_plain(plain)
        if self._compressed is not None and not is_last:
            self._compressed.flush()

    def finish(self) -> None:
        """Verifies the hashes and makes the last blob durable. Call this until `blob_id` is set."""
        if not self._is_verified:
            self._payload.verify()
            self._is_verified = True
        if self._held:
            self._store_held()
        if self._compressed is not None:
            if (extent := self._compressed.finish_step()) is None:
                return
            self.extents.append(extent)
        elif self._plain is not None:
            self._write_plain(b"", is_last=True)
            self.extents.append(Extent(self._plain.finish(), self._plain_stored_bytes))
        self.blob_id = BlobId(self.extents[-1].blob_id)

    def discard(self) -> None:
        """Removes all blobs, whether they are finished or partial."""
        for writer in (self._compressed, self._plain):
            if writer is not None:
                writer.abort()
        blob_ids = [BlobId(extent.blob_id) for extent in self.extents]
        blob_deletion.remove_unpublished(self._context.blobs, blob_ids)

    def _add(self, frame: bytes, plain_bytes: int) -> None:
        if self._compressed is not None:
            if self._compressed.add(frame, plain_bytes):
                self._assigned_bytes += plain_bytes
                return
            self.extents.append(self._compressed.finish())
            self._compressed = None
        # The library allocates the size of the plaintext for a frame, and only a copy frees it.
        self._held.append((bytes(memoryview(frame)), plain_bytes))
        self._held_bytes += len(frame)
        if self._held_bytes > self._held_bytes_max or len(self.extents) + 1 == EXTENTS_PER_BODY_MAX:
            self._store_held()

    def _store_held(self) -> None:
        """Creates the next blob for the frames in memory, or for their plaintext."""
        held, self._held = self._held, []
        size_bytes, self._held_bytes = self._held_bytes + trailer_size_bytes(len(held)), 0
        plain_bytes = sum(each for _, each in held)
        left_bytes = self._left_bytes()
        later_bytes = None if left_bytes is None else left_bytes - plain_bytes
        capacity_bytes = self._capacity_bytes(size_bytes, plain_bytes, later_bytes)
        factor = self._context.blobs.space_factor
        cost_bytes = size_bytes * factor(capacity_bytes) / factor(left_bytes)
        may_continue = capacity_bytes is None or not later_bytes or self._may_split(plain_bytes)
        if may_continue and _saves_space(cost_bytes, plain_bytes):
            writer = ExtentWriter(self._create, capacity_bytes, self._sealer, self._context.random)
            self._compressed = writer
            for each in held:
                writer.add(*each)
            self._assigned_bytes += plain_bytes
            return
        if self._sealer is not None:
            self._sealer.skip(self._assigned_bytes)
            left_bytes = left_bytes and self._sealer.sealed_size_bytes(left_bytes)
        self._plain = self._create(left_bytes)
        decompressor = zstandard.ZstdDecompressor()
        for frame, _ in held:
            self._write_plain(decompressor.decompress(frame))

    def _left_bytes(self) -> int | None:
        """Returns the size of the plaintext that belongs to no blob yet, if it is known."""
        if self._has_ended:
            return self._received_bytes - self._assigned_bytes
        announced = self._payload.size_bytes
        if announced is None:
            return None
        return max(announced, self._received_bytes) - self._assigned_bytes

    def _capacity_bytes(
        self, size_bytes: int, plain_bytes: int, later_bytes: int | None
    ) -> int | None:
        """Returns the size of a blob that starts with frames of the given sizes."""
        if later_bytes == 0:
            return size_bytes
        if later_bytes is None or not self._needs_sizes:
            return None
        expected_bytes = later_bytes * size_bytes // plain_bytes
        if expected_bytes <= self._held_bytes_max:
            return size_bytes
        stored_bytes = size_bytes + sum(extent.size_bytes for extent in self.extents)
        predicted_bytes = int(expected_bytes * _PREDICTED_SHARE)
        return size_bytes + min(predicted_bytes, stored_bytes * _GROWTH_MAX, _PREDICTED_BYTES_MAX)

    def _may_split(self, plain_bytes: int) -> bool:
        """Returns whether another extent may follow the next one."""
        share = (self._assigned_bytes + plain_bytes) / (self._payload.size_bytes or 1)
        elapsed_s = self._context.clock.monotonic_s() - self._started_s
        is_in_time = bool(self.extents) or elapsed_s <= DURATION_S_MAX * share
        return is_in_time and len(self.extents) + 1 < EXTENTS_PER_BODY_MAX

    def _create(self, size_bytes: int | None) -> BlobWriter:
        return self._context.blobs.create(self._storage_class, size_bytes, self.device)

    def _write_plain(self, data: Buffer, *, is_last: bool = False) -> None:
        assert self._plain is not None, "the rest of the body is stored uncompressed"
        if self._sealer is not None:
            data = self._sealer.seal(data, is_last=is_last)
        if len(data):
            self._plain.write(data)
            self._plain_stored_bytes += len(data)
