"""Lets a listing continue past the bad sectors of a segment or mirror.

Repair, scrubbing and garbage collection all depend on listings, so a single unreadable record
header must not stop them. The affected blob is omitted from the listing. A cluster node then counts
the blob as missing and fetches it again.
"""

from __future__ import annotations

import logging
from typing import Final, Protocol

from rucket.model.errors import DeviceError
from rucket.store.blobs.blob_ids import RECORD_ALIGNMENT_BYTES

BAD_BLOCKS_MAX: Final = 64
"""The maximum number of bad blocks to skip in one file before the listing fails. The limit exists
because each failed read can take seconds.
"""

_logger = logging.getLogger(__name__)


class RecordFile(Protocol):
    """The subset of `rucket.ports.disk.File` needed to scan record headers."""

    def read_at(self, offset: int, size_bytes: int) -> bytes:
        """See `File.read_at`."""
        ...

    def data_ranges(self, start: int, end: int) -> list[tuple[int, int]]:
        """See `File.data_ranges`."""
        ...

    def size_bytes(self) -> int:
        """See `File.size_bytes`."""
        ...


class BadSectorTolerantFile:
    """A file wrapper that returns zeros for unreadable blocks.

    The data may therefore be incomplete, and must never be used to decide what to delete.

    Attributes:
        bad_count: The number of blocks that could not be read.
    """

    def __init__(self, file: RecordFile, path: str) -> None:
        self._file = file
        self._path = path
        self.bad_count = 0

    def read_at(self, offset: int, size_bytes: int) -> bytes:
        """See `File.read_at`. The offset must be aligned to a record boundary."""
        try:
            return self._file.read_at(offset, size_bytes)
        except DeviceError as error:
            if error.is_inconclusive or self.bad_count >= BAD_BLOCKS_MAX:
                raise
            if size_bytes <= RECORD_ALIGNMENT_BYTES:
                self.bad_count += 1
                _logger.warning(
                    "skipping an unreadable block at offset %d of %s: %s", offset, self._path, error
                )
                return bytes(size_bytes)
        end = offset + size_bytes
        return b"".join(
            self.read_at(block_offset, min(RECORD_ALIGNMENT_BYTES, end - block_offset))
            for block_offset in range(offset, end, RECORD_ALIGNMENT_BYTES)
        )

    def data_ranges(self, start: int, end: int) -> list[tuple[int, int]]:
        """See `File.data_ranges`."""
        return self._file.data_ranges(start, end)

    def size_bytes(self) -> int:
        """See `File.size_bytes`."""
        return self._file.size_bytes()
