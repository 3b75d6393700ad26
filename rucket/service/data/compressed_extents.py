"""The format of a compressed extent, and a reader that decompresses ranges of it.

::

    zstd frame | zstd frame | ... | skippable frame header | padding | the end of each frame (u64)

Every frame except the last holds `Compression.frame_size_bytes` of plaintext. The table of frame
ends is stored in the blob, so the size of a row does not depend on the size of the data. The bytes
form a valid zstd file. If the object is encrypted, they are then encrypted as a separate stream.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

import msgspec
import zstandard

from rucket.model.errors import CorruptionError
from rucket.model.names import BlobId
from rucket.ports.disk import Buffer

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import Extent
    from rucket.ports.blobs import Blobs, ReadableBlobs, VerifiedBytes

FRAME_SIZE_BYTES: Final = 256 * 1024

_LEVEL: Final = 1
"""This level compresses logs about as well as the default level, and needs less CPU time."""

_SKIPPABLE_MAGIC: Final = 0x184D2A50
_SKIPPABLE_HEADER: Final = struct.Struct("<II")
_END_SIZE_BYTES: Final = 8
_FRAME_OVERHEAD_BYTES_MAX: Final = 8 * 1024
"""More than zstd adds to the largest frame of incompressible data."""

_READ_AHEAD_BYTES: Final = 512 * 1024
_ENDS_PER_READ: Final = 1024
_WHOLE_READ_BYTES_MAX: Final = 256 * 1024
"""An extent of up to this size is read at once, instead of its table first."""

Read = Callable[[int, int], Buffer]
"""Reads a number of bytes at an offset. The offset is the first argument."""


def new_compressor() -> zstandard.ZstdCompressor:
    """Returns a compressor whose frames record their size and checksum. It is not thread-safe."""
    return zstandard.ZstdCompressor(level=_LEVEL, write_checksum=True, write_content_size=True)


def trailer_size_bytes(frame_count: int) -> int:
    """Returns the number of bytes that follow the frames, without any padding."""
    return _SKIPPABLE_HEADER.size + _END_SIZE_BYTES * frame_count


def encode_trailer(ends: Sequence[int], padding_bytes: int) -> tuple[bytes, bytes]:
    """Returns the bytes that precede the padding, and the bytes that follow it."""
    table = struct.pack(f"<{len(ends)}Q", *ends)
    return _SKIPPABLE_HEADER.pack(_SKIPPABLE_MAGIC, padding_bytes + len(table)), table


class CompressedData(msgspec.Struct, frozen=True):
    """Everything that is needed to read the plaintext of a compressed extent.

    Attributes:
        size_bytes: The size of the plaintext.
        compressed_size_bytes: The size of the frames and the trailer, without encryption.
        decrypting: Adds decryption to a function that reads the stored bytes.
    """

    extent: Extent
    size_bytes: int
    compressed_size_bytes: int
    decrypting: Callable[[Read], Read] | None = None

    @classmethod
    def unencrypted(cls, extent: Extent) -> CompressedData:
        """Describes a compressed extent of an object that is not encrypted."""
        return cls(extent, extent.original_size_bytes, extent.size_bytes)

    def open(self, blobs: ReadableBlobs, end: int, *, reads_ahead: bool = True) -> FrameReader:
        """Opens the extent for reads that stop at the plaintext offset `end`. This call blocks."""
        return FrameReader(
            self, blobs.open(BlobId(self.extent.blob_id)), end, reads_ahead=reads_ahead
        )

    def open_at(self, blobs: Blobs, end: int, *, reads_ahead: bool = True) -> FrameReader:
        """Like `open`, but saves a round trip for a small blob on another node."""
        blob_id, size_bytes = BlobId(self.extent.blob_id), self.extent.size_bytes
        if size_bytes > _WHOLE_READ_BYTES_MAX:
            return self.open(blobs, end, reads_ahead=reads_ahead)
        return FrameReader(self, blobs.open_at(blob_id, 0, size_bytes), end)

    def read_cached(self, blobs: Blobs, offset: int, size_bytes: int) -> Buffer | None:
        """Returns plaintext without blocking, or None if the extent is large or not cached."""
        if self.size_bytes > FRAME_SIZE_BYTES:
            return None
        reader = blobs.open_cached(BlobId(self.extent.blob_id))
        if reader is None:
            return None
        try:
            is_complete = reader.size_bytes >= self.extent.size_bytes
            stored = reader.read_cached(0, self.extent.size_bytes) if is_complete else None
        finally:
            reader.close()
        if stored is None:
            return None
        return FrameReader(self, _Memory(stored), offset + size_bytes).read(offset, size_bytes)


class _Memory:
    """Presents the bytes of an extent as an open blob."""

    def __init__(self, stored: Buffer) -> None:
        self._stored = stored

    def read(self, offset: int, size_bytes: int) -> bytes:
        return bytes(self._stored[offset : offset + size_bytes])

    def close(self) -> None:
        """Does nothing, because no file is open."""


class FrameReader:
    """Reads the plaintext of a compressed extent. Implements `BlobReader`, so the methods block.

    The reader keeps one frame, a part of the table, and up to 512 KiB of the following frames.

    Args:
        end: The plaintext offset beyond which nothing is read ahead.
    """

    def __init__(
        self, data: CompressedData, blob: VerifiedBytes, end: int, *, reads_ahead: bool = True
    ) -> None:
        assert data.extent.compression is not None, "the extent is compressed"
        self.size_bytes = data.size_bytes
        self.close = blob.close
        self._data = data
        self._blob = blob
        self._ahead_bytes = _READ_AHEAD_BYTES if reads_ahead else 0
        self._read: Read = self._read_stored
        if data.decrypting is not None:
            self._read = data.decrypting(self._read_stored)
        self._frame_size_bytes = data.extent.compression.frame_size_bytes
        self._stop = -(-end // self._frame_size_bytes)
        count = -(-data.size_bytes // self._frame_size_bytes)
        self._table_offset = data.compressed_size_bytes - _END_SIZE_BYTES * count
        self._first_number = 0
        self._bounds: Sequence[int] = ()  # The start of frame `_first_number`, and the next ends.
        self._buffer_offset, self._buffer = 0, memoryview(b"")
        self._frame_number, self._frame = -1, b""
        self._decompressor = zstandard.ZstdDecompressor()

    def read(self, offset: int, size_bytes: int) -> bytes:
        """Decompresses the frames that overlap a range, and returns the range.

        Raises:
            CorruptionError: The table or a frame is damaged.
        """
        end, step = offset + size_bytes, self._frame_size_bytes
        if end > self.size_bytes:
            raise self._damage(f"the extent has {self.size_bytes} bytes, but {end} were requested")
        pieces = [
            memoryview(self._decompress(number))[
                max(0, offset - number * step) : end - number * step
            ]
            for number in range(offset // step, -(-end // step))
        ]
        return b"".join(pieces)

    def read_cached(self, offset: int, size_bytes: int) -> None:
        """Returns None, because decompression belongs in a worker thread."""
        del offset, size_bytes

    def _decompress(self, number: int) -> bytes:
        if number == self._frame_number:
            return self._frame
        expected = min(self._frame_size_bytes, self.size_bytes - number * self._frame_size_bytes)
        frame = self._read_frame(number)
        try:
            # The library allocates the size that the frame declares, so this bounds the output.
            if (declared := zstandard.frame_content_size(frame)) != expected:
                raise self._damage(f"frame {number} has {declared} bytes instead of {expected}")
            self._frame = self._decompressor.decompress(frame, allow_extra_data=False)
        except zstandard.ZstdError as error:
            raise self._damage(f"frame {number} cannot be decompressed: {error}") from error
        self._frame_number = number
        return self._frame

    def _read_frame(self, number: int) -> memoryview:
        if not 0 <= number - self._first_number < len(self._bounds) - 1:
            self._read_table(number)
        start, stop = self._bounds[number - self._first_number : number - self._first_number + 2]
        size_bytes_max = self._frame_size_bytes + _FRAME_OVERHEAD_BYTES_MAX
        if not start < stop <= min(self._table_offset, start + size_bytes_max):
            raise self._damage(f"the table gives frame {number} the invalid range {start}-{stop}")
        ahead = min(self._bounds[-1], self._table_offset, start + self._ahead_bytes)
        return self._fetch(start, stop, ahead)

    def _read_table(self, number: int) -> None:
        if self._table_offset < _SKIPPABLE_HEADER.size:
            raise self._damage("the extent is too short for its table of frames")
        if self._data.extent.size_bytes <= _WHOLE_READ_BYTES_MAX:
            self._fetch(0, self._data.compressed_size_bytes, 0)
        first, stop = max(0, number - 1), max(number + 1, min(self._stop, number + _ENDS_PER_READ))
        offset = self._table_offset + _END_SIZE_BYTES * first
        table = self._fetch(offset, offset + _END_SIZE_BYTES * (stop - first), 0)
        ends = struct.unpack(f"<{stop - first}Q", table)
        self._first_number, self._bounds = number, ends if number else (0, *ends)

    def _fetch(self, start: int, stop: int, ahead: int) -> memoryview:
        """Returns a range of the compressed bytes. A read from the blob continues to `ahead`."""
        if not self._buffer_offset <= start <= stop <= self._buffer_offset + len(self._buffer):
            self._buffer = memoryview(self._read(start, max(stop, ahead) - start))
            self._buffer_offset = start
        return self._buffer[start - self._buffer_offset : stop - self._buffer_offset]

    def _read_stored(self, offset: int, size_bytes: int) -> bytes:
        # A reader without a size, such as that of a backup, checks the range itself.
        needed_bytes = self._data.extent.size_bytes
        if getattr(self._blob, "size_bytes", needed_bytes) < needed_bytes:
            raise self._damage(f"the blob is shorter than its extent of {needed_bytes} bytes")
        return self._blob.read(offset, size_bytes)

    def _damage(self, detail: str) -> CorruptionError:
        return CorruptionError(f"compressed blob {self._data.extent.blob_id.hex()}", detail)
