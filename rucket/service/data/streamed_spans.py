"""Reads consecutive erasure-coded parts of an object from a `BlobStream`, and decrypts them."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from rucket.ports.blob_streams import BlobRange

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.blob_streams import BlobStreams
    from rucket.ports.disk import Buffer
    from rucket.service.data.blob_span import BlobSpan


class StreamedSpans:
    """The plaintext of some blob ranges. The caller must call `close`."""

    def __init__(self, streams: BlobStreams, spans: Sequence[BlobSpan]) -> None:
        self._spans = deque(spans)
        self._stream = streams.open(
            [BlobRange(it.blob_id, it.offset, it.size_bytes, it.extent_end) for it in spans]
        )
        self._position = 0  # The offset within the first span.
        self._partial_chunk = b""
        self.close = self._stream.close

    @property
    def is_at_end(self) -> bool:
        """Whether there are no more pieces."""
        return not self._spans

    async def read_all(self) -> bytes:
        """Returns all pieces as one, and closes the stream."""
        pieces = []
        try:
            while self._spans:
                pieces.append(await self.next_piece())
        finally:
            self.close()
        return b"".join(pieces)

    async def next_piece(self) -> Buffer:
        """Returns the next piece. Raises the same errors as `BlobStream.read`."""
        span = self._spans[0]
        offset, remaining_bytes = span.offset + self._position, span.size_bytes - self._position
        piece: Buffer = b""
        while not piece:
            piece = await self._stream.read()
            if self._partial_chunk:
                piece, self._partial_chunk = self._partial_chunk + piece, b""
            if len(piece) < remaining_bytes and (excess := len(piece) % span.chunk_size_bytes):
                piece, self._partial_chunk = memoryview(piece)[:-excess], bytes(piece[-excess:])
        self._position += len(piece)
        if self._position == span.size_bytes:
            self._spans.popleft()
            self._position = 0
        return piece if span.opener is None else span.opener.open(offset, piece)
