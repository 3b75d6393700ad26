"""Reads and verifies object data in pieces, prefetching each piece while the previous one is sent.

`open_content` returns inline data or a single piece directly, with at most one thread hop. Larger
ranges return a `ContentStream` whose first piece is already loaded. FileNotFoundError at this stage
means that the snapshot was stale, and the caller retries.

If a blob turns out to be missing or damaged later, the stream raises and the response is aborted.
Data is never padded.

Pieces are aligned to multiples of the piece size within a blob, so partial blocks are read only at
the start and end of a range. A blob reader is closed after its last piece, or by
`ContentStream.aclose`. Erasure-coded blobs are read through `rucket.service.data.streamed_spans`,
unless they are compressed (`rucket.service.data.compressed_extents`).
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from typing import TYPE_CHECKING, Any, Protocol

import msgspec

from rucket.model.errors import CorruptionError, MissingBlobError
from rucket.model.names import BlobId
from rucket.model.objects.part_lookup import INDEXED_COUNT_MIN, extent_offsets
from rucket.ports.disk import Buffer
from rucket.service.data.blob_span import BlobSpan
from rucket.service.data.blocking_work import BlockingWork, clean_up
from rucket.service.data.compressed_extents import FRAME_SIZE_BYTES, CompressedData
from rucket.service.data.streamed_spans import StreamedSpans
from rucket.service.data.upload_memory import UNCOUNTED_BYTES_MAX

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable

    from rucket.model.records import Content
    from rucket.ports.blob_streams import BlobStreams
    from rucket.ports.blobs import BlobReader, Blobs
    from rucket.ports.tasks import Tasks
    from rucket.service.data.upload_memory import UploadMemory

PIECE_SIZE_BYTES = 512 * 1024
LAST_PIECE_SIZE_BYTES_MAX = (1024 + 64) * 1024
"""If no more than this many bytes remain, they are read as a single piece.

A 1 MiB object therefore does not need a stream, even if encryption adds authentication tags.
"""

_DECOMPRESSED_PIECE_SIZE_BYTES = 1024 * 1024
"""Each piece of compressed data needs a thread hop, even if the data is cached."""

_DECOMPRESSING_BYTES = 3 * _DECOMPRESSED_PIECE_SIZE_BYTES
"""The memory for two such pieces, and for the buffers of their reader."""

Piece = Buffer


class ByteSpan(msgspec.Struct, frozen=True):
    """A range of `size_bytes` bytes that starts at `offset`."""

    offset: int
    size_bytes: int

    @property
    def end(self) -> int:
        """The offset of the first byte after the range."""
        return self.offset + self.size_bytes


class ContentOpener(Protocol):
    """Maps plaintext ranges of an encrypted object to its stored content."""

    def open_inline(self, inline: bytes, span: ByteSpan) -> Piece:
        """Decrypts the range `span` of an inline body. Raises CorruptionError for invalid data."""
        ...

    def blob_spans(self, content: Content, span: ByteSpan) -> list[BlobSpan]:
        """Returns the blob ranges to read for `span`. Raises CorruptionError for invalid
        extents.
        """
        ...


def blob_spans(content: Content, span: ByteSpan) -> list[BlobSpan]:
    """Returns the blob ranges that hold `span`, in order. `span` must lie within the content."""
    spans: list[BlobSpan] = []
    start, extents = 0, content.extents
    if len(extents) >= INDEXED_COUNT_MIN:
        starts = extent_offsets(extents)
        position = bisect_right(starts, span.offset) - 1
        start, extents = starts[position], extents[position : bisect_left(starts, span.end)]
    for extent in extents:
        size_bytes = extent.size_bytes if extent.compression is None else extent.original_size_bytes
        first = max(span.offset, start)
        end = min(span.end, start + size_bytes)
        if first < end and extent.compression is not None:
            blob_id, data = BlobId(extent.blob_id), CompressedData.unencrypted(extent)
            spans.append(BlobSpan(blob_id, first - start, end - first, compressed=data))
        elif first < end:
            offset = extent.offset + first - start
            extent_end = extent.offset + extent.size_bytes
            spans.append(BlobSpan(BlobId(extent.blob_id), offset, end - first, None, extent_end))
        start += size_bytes
    return spans


async def open_content(
    blobs: Blobs,
    tasks: Tasks,
    content: Content,
    span: ByteSpan,
    opener: ContentOpener | None = None,
    streams: BlobStreams | None = None,
    memory: UploadMemory | None = None,
) -> Piece | ContentStream:
    """Returns the data in `span`, either directly if it is small or as a stream.

    The first piece of a stream has already been read. Encrypted content requires an `opener`.
    Without `streams`, erasure-coded blobs are read in worker threads. If `memory` is short,
    compressed data is read one frame at a time.

    Raises:
        FileNotFoundError: The first blob is missing, possibly because the snapshot is stale.
        CorruptionError: The first piece is corrupt.
        DeviceError: The read failed or timed out.
        OverloadedError: Too many operations are queued for the device.
    """
    if content.inline is not None:
        return _inline_bytes(content.inline, span, opener)
    spans = _spans_to_read(content, span, opener)
    if not spans:
        return b""
    cursor = _BlobCursor(blobs, spans)
    if cursor.is_one_piece:
        piece = cursor.next_piece_cached()
        if piece is not None:
            return piece
        if streams is None or spans[0].compressed or not streams.supports(spans[0].blob_id):
            device = cursor.device
            reading = tasks.run_cacheable_on_device(device, cursor.next_piece)
            return await tasks.await_device(device, reading)
        if span.size_bytes <= UNCOUNTED_BYTES_MAX:
            return await StreamedSpans(streams, spans).read_all()
    stream = ContentStream(tasks, cursor, streams)
    if memory is not None and any(each.compressed for each in spans):
        stream.reserve_decompression(memory)
    await stream.read_first()
    return stream


def _inline_bytes(inline: bytes, span: ByteSpan, opener: ContentOpener | None) -> Piece:
    if opener is not None:
        return opener.open_inline(inline, span)
    if len(inline) < span.end:
        raise CorruptionError(
            "an object's inline data",
            f"the data should be at least {span.end} bytes long, but has only {len(inline)} bytes",
        )
    return inline[span.offset : span.end]


def _spans_to_read(
    content: Content, span: ByteSpan, opener: ContentOpener | None
) -> list[BlobSpan]:
    if opener is not None:
        return opener.blob_spans(content, span)
    spans = blob_spans(content, span)
    if sum(part.size_bytes for part in spans) != span.size_bytes:
        raise CorruptionError(
            "an object's extent list", f"the extents do not cover the requested range {span}"
        )
    return spans


def blobs_to_read(content: Content, span: ByteSpan, opener: ContentOpener | None) -> list[BlobId]:
    """Returns the blobs that a read of `span` opens. Raises CorruptionError for invalid extents."""
    spans = _spans_to_read(content, span, opener) if content.inline is None else []
    return [each.blob_id for each in spans]


async def scan_content(
    blobs: Blobs,
    tasks: Tasks,
    content: Content,
    span: ByteSpan,
    consume: Callable[[Piece], None],
    opener: ContentOpener | None = None,
    pace: Callable[[], Awaitable[None]] | None = None,
) -> None:
    """Reads `span` and passes the pieces to `consume` in order, in a worker thread.

    Args:
        pace: Is awaited after each piece of a blob.

    Raises:
        FileNotFoundError: A blob is missing, possibly because the snapshot is stale.
        CorruptionError, DeviceError: See `open_content`.
    """
    if content.inline is not None:
        consume(_inline_bytes(content.inline, span, opener))
        return
    cursor = _BlobCursor(blobs, _spans_to_read(content, span, opener))
    work: BlockingWork[None] | None = None
    try:
        while not cursor.is_at_end:
            work = BlockingWork(
                tasks, "scan blob", cursor.device, lambda: consume(cursor.next_piece())
            )
            await work.result()
            if pace is not None:
                await pace()
    except BaseException:
        if work is not None:
            tasks.spawn(_close_after(tasks, cursor, work), "close blob")
        raise


async def _close_after(tasks: Tasks, cursor: _BlobCursor, work: BlockingWork[Any]) -> None:
    await work.wait()
    if cursor.is_open:
        await clean_up(tasks, cursor.device, cursor.close)


class ContentStream:
    """An async iterator over the pieces of an object. The caller must always close the stream.

    Attributes:
        blob_ids: The blobs that the stream reads.
    """

    __slots__ = (
        "_abort_error",
        "_cursor",
        "_is_closed",
        "_is_waiting",
        "_memory",
        "_on_close",
        "_on_damage",
        "_prefetch",
        "_ready",
        "_streamed",
        "_streams",
        "_tasks",
        "blob_ids",
    )

    def __init__(
        self, tasks: Tasks, cursor: _BlobCursor, streams: BlobStreams | None = None
    ) -> None:
        self._tasks = tasks
        self._streams = streams
        self._streamed: StreamedSpans | None = None
        self._cursor = cursor
        self.blob_ids = cursor.remaining_blob_ids()
        self._ready: Piece | None = None
        self._prefetch: BlockingWork[Piece] | None = None
        self._is_closed = self._is_waiting = False
        self._abort_error: Exception | None = None
        self._memory: UploadMemory | None = None
        self._on_close: Callable[[], None] | None = None
        self._on_damage: Callable[[], None] | None = None

    def reserve_decompression(self, memory: UploadMemory) -> None:
        """Reserves memory for large pieces until the stream is closed, or selects small pieces."""
        if memory.acquire_spare(_DECOMPRESSING_BYTES):
            self._memory = memory
        else:
            self._cursor.reads_single_frames = True

    def on_damage(self, callback: Callable[[], None]) -> None:
        """Registers a callback that runs if a later piece is corrupt or missing."""
        self._on_damage = callback

    def on_close(self, callback: Callable[[], None]) -> None:
        """Registers a callback that runs once when the stream is closed. The stream must still be
        open.
        """
        assert not self._is_closed
        self._on_close = callback

    async def read_first(self) -> None:
        """Reads the first piece. `open_content` calls this before it returns the stream.

        Raises:
            FileNotFoundError, CorruptionError, DeviceError: See `open_content`.
        """
        try:
            self._read_ahead()
            self._ready = await self._take()
        except BaseException:
            await self.aclose()
            raise

    def __aiter__(self) -> ContentStream:
        return self

    async def __anext__(self) -> Piece:
        """Returns the next piece.

        Raises:
            CorruptionError: The piece is corrupt, or its blob is missing.
            DeviceError: The piece could not be read.
            Exception: The error that was passed to `abort`.
        """
        if self._abort_error is not None:
            raise self._abort_error
        if self._streamed is not None and self._streamed.is_at_end and self._ready is None:
            self._streamed.close()  # Its memory stays reserved until the last piece has been sent.
            self._streamed = None
            self._read_ahead()
        is_at_end = self._ready is None and self._prefetch is None and self._streamed is None
        if self._is_closed or is_at_end:
            raise StopAsyncIteration
        self._is_waiting = True
        try:
            piece = await self._take()
            if self._abort_error is not None:
                raise self._abort_error
            self._read_ahead()
        except (FileNotFoundError, CorruptionError) as error:
            if self._on_damage is not None:
                self._on_damage()
            if isinstance(error, CorruptionError):
                raise
            raise MissingBlobError("the requested object", error) from error
        finally:
            self._is_waiting = False
        return piece

    def abort(self, error: Exception) -> None:
        """Makes the next piece fail, and releases the blobs even if the consumer is stalled."""
        self._abort_error = error
        if not self._is_waiting:  # Otherwise the consumer gets the error and closes the stream.
            self._close()

    async def aclose(self) -> None:
        """Closes the stream. The open blob is closed after any pending read has finished."""
        self._close()

    def _close(self) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        if self._memory is not None:
            self._memory.release(_DECOMPRESSING_BYTES)
        self._ready = None
        if self._streamed is not None:
            self._streamed.close()
            self._streamed = None
        if self._on_close is not None:
            self._on_close()
        if self._prefetch is not None:
            self._tasks.spawn(_close_after(self._tasks, self._cursor, self._prefetch), "close blob")
        elif self._cursor.is_open:
            closing = clean_up(self._tasks, self._cursor.device, self._cursor.close)
            self._tasks.spawn(closing, "close blob")

    def _read_ahead(self) -> None:
        """Starts reading the next piece, if any. A cached piece is available immediately."""
        if self._streamed is not None or self._cursor.is_at_end:
            return
        if self._streams is not None and (spans := self._cursor.take_supported(self._streams)):
            self._streamed = StreamedSpans(self._streams, spans)
            return
        self._ready = self._cursor.next_piece_cached()
        if self._ready is None:
            self._prefetch = BlockingWork(
                self._tasks, "read piece", self._cursor.device, self._cursor.next_piece
            )

    async def _take(self) -> Piece:
        if self._ready is not None:
            piece, self._ready = self._ready, None
            return piece
        if self._streamed is not None:
            return await self._streamed.next_piece()
        assert self._prefetch is not None, "the next piece has been requested"
        piece = await self._prefetch.result()
        self._prefetch = None
        return piece


class _BlobCursor:
    """Iterates over blob ranges. The methods are blocking and must not be called concurrently."""

    __slots__ = ("_blobs", "_position", "_reader", "_spans", "reads_single_frames")

    def __init__(self, blobs: Blobs, spans: Iterable[BlobSpan]) -> None:
        self._blobs = blobs
        self._spans = deque(spans)
        self.reads_single_frames = False
        self._reader: BlobReader | None = None
        self._position = 0  # The offset within the first span.

    @property
    def device(self) -> int:
        """The device that holds the next piece. The cursor must not be at the end."""
        return self._blobs.device_of(self._spans[0].blob_id)

    @property
    def is_at_end(self) -> bool:
        """Whether there are no more pieces."""
        return not self._spans

    @property
    def is_one_piece(self) -> bool:
        """Whether the next piece is the last."""
        return len(self._spans) == 1 and self._next_size_bytes() == self._spans[0].size_bytes

    @property
    def is_open(self) -> bool:
        """Whether a blob is open."""
        return self._reader is not None

    def remaining_blob_ids(self) -> tuple[BlobId, ...]:
        """Returns the blobs of the unread ranges."""
        return tuple([each.blob_id for each in self._spans])

    def take_supported(self, streams: BlobStreams) -> list[BlobSpan]:
        """Removes and returns the leading unread ranges that can be streamed. Does not block."""
        spans = []
        while self._reader is None and self._spans and streams.supports(self._spans[0].blob_id):
            if self._spans[0].compressed is not None:
                break
            spans.append(self._spans.popleft())
        return spans

    def next_piece(self) -> Piece:
        """Reads and verifies the next piece. The blob is closed after its last piece or on an
        error.
        """
        span = self._spans[0]
        size_bytes = self._next_size_bytes()
        try:
            offset = span.offset + self._position
            reader = self._open(span, offset, size_bytes)
            piece: Piece = reader.read(offset, size_bytes)
            if span.opener is not None:
                piece = span.opener.open(offset, piece)
        except BaseException:
            self.close()
            raise
        self._advance(size_bytes)
        return piece

    def next_piece_cached(self) -> Piece | None:
        """A non-blocking variant of `next_piece`.

        Returns None if the piece is not cached, or if it is large and must be decoded.
        """
        size_bytes = self._next_size_bytes()
        span = self._spans[0]
        if span.opener is not None and size_bytes > PIECE_SIZE_BYTES:
            return None
        if span.compressed is not None:
            plain = span.compressed.read_cached(
                self._blobs, span.offset + self._position, size_bytes
            )
            if plain is not None:
                self._advance(size_bytes)
            return plain
        if self._reader is None:
            reader = self._blobs.open_cached(span.blob_id)
            if reader is None:
                return None
            if reader.size_bytes < span.offset + span.size_bytes:
                reader.close()
                return None
            self._reader = reader
        offset = span.offset + self._position
        try:
            piece = self._reader.read_cached(offset, size_bytes)
            if piece is not None and span.opener is not None:
                piece = span.opener.open(offset, piece)
        except BaseException:
            self.close()
            raise
        if piece is not None:
            self._advance(size_bytes)
        return piece

    def close(self) -> None:
        """Closes the open blob, if any."""
        if self._reader is not None:
            self._reader.close()
            self._reader = None

    def _open(self, span: BlobSpan, offset: int, size_bytes: int) -> BlobReader:
        if self._reader is None and span.compressed is not None:
            self._reader = span.compressed.open_at(
                self._blobs, span.offset + span.size_bytes, reads_ahead=not self.reads_single_frames
            )
        elif self._reader is None:
            self._reader = self._blobs.open_at(span.blob_id, offset, size_bytes)
            if self._reader.size_bytes < span.offset + span.size_bytes:
                detail = (
                    f"the blob has only {self._reader.size_bytes} bytes, which is too short for "
                    f"{span}"
                )
                raise CorruptionError(f"blob {span.blob_id.hex()}", detail)
        return self._reader

    def _next_size_bytes(self) -> int:
        span = self._spans[0]
        remaining_bytes = span.size_bytes - self._position
        if self.reads_single_frames and span.compressed is not None:
            offset = span.offset + self._position
            return min(remaining_bytes, FRAME_SIZE_BYTES - offset % FRAME_SIZE_BYTES)
        if remaining_bytes <= LAST_PIECE_SIZE_BYTES_MAX:
            return remaining_bytes
        step = PIECE_SIZE_BYTES if span.compressed is None else _DECOMPRESSED_PIECE_SIZE_BYTES
        return step - (span.offset + self._position) % step

    def _advance(self, size_bytes: int) -> None:
        self._position += size_bytes
        if self._position == self._spans[0].size_bytes:
            self.close()
            self._spans.popleft()
            self._position = 0
