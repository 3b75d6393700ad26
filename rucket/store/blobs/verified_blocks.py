"""Blocking reads of data with per-block checksums. Every byte is verified before it is returned."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.encoding.crc32c import continue_crc32c, crc32c
from rucket.model.errors import CorruptionError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.disk import Buffer, File


def block_checksums(data: Buffer, block_size_bytes: int) -> tuple[int, ...]:
    """Returns the CRC32C of each block of `data`. The last block may be short."""
    view = memoryview(data)
    starts = range(0, len(view), block_size_bytes)
    return tuple([crc32c(view[start : start + block_size_bytes]) for start in starts])


class BlockChecksums:
    """Computes block checksums incrementally.

    Args:
        block_size_bytes: The size of every block except the last.
    """

    __slots__ = ("_block_crc", "_block_size_bytes", "_checks", "size_bytes")

    def __init__(self, block_size_bytes: int) -> None:
        self._block_size_bytes = block_size_bytes
        self._checks: list[int] = []
        self._block_crc = 0
        self.size_bytes = 0

    def update(self, data: Buffer) -> None:
        """Adds the next chunk of data."""
        view, block_bytes = memoryview(data), self._block_size_bytes
        size_bytes, start, crc = len(view), 0, self._block_crc
        for end in range(block_bytes - self.size_bytes % block_bytes, size_bytes + 1, block_bytes):
            self._checks.append(continue_crc32c(view[start:end], crc))
            start, crc = end, 0
        self._block_crc = continue_crc32c(view[start:], crc) if start < size_bytes else crc
        self.size_bytes += size_bytes

    def all(self) -> list[int]:
        """Returns the CRC32C of each block so far. The last block may be short."""
        if self.size_bytes % self._block_size_bytes:
            return [*self._checks, self._block_crc]
        return list(self._checks)


class VerifiedBlocks:
    """Reads a byte range of a file and verifies it against per-block checksums.

    Args:
        checksums: The CRC32C of each block. The last block may be short.
    """

    __slots__ = ("_block_size_bytes", "_checks", "_file", "_name", "_start", "size_bytes")

    def __init__(
        self,
        file: File,
        start: int,
        size_bytes: int,
        block_size_bytes: int,
        checksums: Sequence[int],
        name: str,
    ) -> None:
        self._file = file
        self._start = start
        self.size_bytes = size_bytes
        self._block_size_bytes = block_size_bytes
        self._checks = checksums
        self._name = name

    def read(self, offset: int, size_bytes: int) -> bytes:
        """Reads exactly `size_bytes` bytes, starting at `offset`.

        Raises:
            CorruptionError: A block in the range is corrupt.
            DeviceError: The file cannot be read.
        """
        first, end = self.align_to_blocks(offset, size_bytes)
        data = self._file.read_at(self._start + first, end - first)
        return self.verify_and_slice(data, first, end, offset, size_bytes)

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """Like `read`, but returns None if the read would have to wait for the device."""
        first, end = self.align_to_blocks(offset, size_bytes)
        data = self._file.read_cached_at(self._start + first, end - first)
        if data is None:
            return None
        if len(data) > size_bytes > self._block_size_bytes:
            data = memoryview(data)  # Slicing would otherwise copy a large range.
        return self.verify_and_slice(data, first, end, offset, size_bytes)

    def align_to_blocks(self, offset: int, size_bytes: int) -> tuple[int, int]:
        """Returns the start and end offsets of a range, expanded to block boundaries."""
        assert offset >= 0
        assert offset + size_bytes <= self.size_bytes
        block = self._block_size_bytes
        end = -(-(offset + size_bytes) // block) * block
        return offset // block * block, min(end, self.size_bytes)

    def verify_and_slice[Data: (bytes, "Buffer")](
        self, data: Data, first: int, end: int, offset: int, size_bytes: int
    ) -> Data:
        """Verifies the checksums of whole blocks, and returns the requested range from them.

        `first` and `end` are the byte offsets at which the given data starts and ends.

        Raises:
            CorruptionError: The data is truncated or has a checksum mismatch.
        """
        if len(data) != end - first:
            raise CorruptionError(self._name, f"the data is truncated at byte {first + len(data)}")
        block = self._block_size_bytes
        if end - first <= block:
            if data and crc32c(data) != self._checks[first // block]:
                self._raise_mismatch(first // block)
        else:
            view = memoryview(data)
            for number, start in enumerate(range(0, len(view), block), start=first // block):
                if crc32c(view[start : start + block]) != self._checks[number]:
                    self._raise_mismatch(number)
        if len(data) == size_bytes:
            return data
        return data[offset - first : offset - first + size_bytes]

    def _raise_mismatch(self, number: int) -> None:
        raise CorruptionError(self._name, f"checksum mismatch in block {number}")
