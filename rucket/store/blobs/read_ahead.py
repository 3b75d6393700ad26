"""Reads the headers of small neighbouring records with a few large reads. All calls block."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import DeviceError

if TYPE_CHECKING:
    from rucket.store.blobs.bad_sectors import RecordFile

_CHUNK_SIZE_BYTES: Final = 256 * 1024
_STRIDE_BYTES_MAX: Final = 32 * 1024
_SHORT_STRIDES_MIN: Final = 4


class ReadAheadFile:
    """A file wrapper for a single scan, which may return data that was read earlier in the scan."""

    def __init__(self, file: RecordFile) -> None:
        self._file = file
        self._chunk = b""
        self._chunk_offset = self._last_offset = self._short_stride_count = 0
        self._has_failed = False

    def read_at(self, offset: int, size_bytes: int) -> bytes:
        """See `File.read_at`."""
        is_short = 0 < offset - self._last_offset <= _STRIDE_BYTES_MAX
        self._short_stride_count = self._short_stride_count + 1 if is_short else 0
        self._last_offset = offset
        start = offset - self._chunk_offset
        if 0 <= start <= len(self._chunk) - size_bytes:
            return self._chunk[start : start + size_bytes]
        is_dense = self._short_stride_count >= _SHORT_STRIDES_MIN
        if is_dense and size_bytes < _CHUNK_SIZE_BYTES and not self._has_failed:
            try:
                chunk = self._file.read_at(offset, _CHUNK_SIZE_BYTES)
            except DeviceError:
                self._has_failed = True  # The bad sector may lie outside the requested range.
            else:
                self._chunk, self._chunk_offset = chunk, offset
                return chunk[:size_bytes]
        return self._file.read_at(offset, size_bytes)

    def data_ranges(self, start: int, end: int) -> list[tuple[int, int]]:
        """See `File.data_ranges`."""
        return self._file.data_ranges(start, end)

    def size_bytes(self) -> int:
        """See `File.size_bytes`."""
        return self._file.size_bytes()
