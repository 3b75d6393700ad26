"""Lets an isolated read use a small range of a blob that is in the page cache.

A cached response names the range instead of holding its data. Every request therefore reads the
data again and verifies its checksums, and the page cache remains the only cache of blobs.

Such a read needs no protection from garbage collection. It ends in the event loop iteration in
which its rows were current, so no watermark can be published in between.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

from rucket.ports.asgi import Fallback
from rucket.wire.s3.isolation_errors import NotIsolatedError

if TYPE_CHECKING:
    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader, Blobs
    from rucket.ports.disk import Buffer

BODY_BYTES_MAX: Final = 64 * 1024
"""A response is written without waiting for the client, so a connection buffers this much."""


class BlobRange(NamedTuple):
    """The part of a blob that is the body of a response."""

    blob_id: BlobId
    offset: int
    size_bytes: int


class ResidentBlobs:
    """Takes the place of `Blobs`, and permits only reads that do not wait.

    Attributes:
        reads: The ranges that have been read, with their data. The caller clears the list.
    """

    def __init__(self, blobs: Blobs) -> None:
        self._blobs = blobs
        self.reads: list[tuple[BlobRange, Buffer]] = []

    def open_cached(self, blob_id: BlobId) -> _RecordingReader:
        """Like `Blobs.open_cached`, but raises NotIsolatedError instead of returning None."""
        if (reader := self._blobs.open_cached(blob_id)) is None:
            raise NotIsolatedError(Fallback.BLOB)
        return _RecordingReader(reader, blob_id, self.reads)

    def read_again(self, blob_range: BlobRange) -> Buffer | None:
        """Returns the verified data of a recorded range, or None if that would have to wait."""
        blob_id, offset, size_bytes = blob_range
        if (reader := self._blobs.open_cached(blob_id)) is None:
            return None
        try:
            is_complete = reader.size_bytes >= offset + size_bytes
            return reader.read_cached(offset, size_bytes) if is_complete else None
        finally:
            reader.close()

    def __getattr__(self, name: str) -> NoReturn:
        raise NotIsolatedError(Fallback.BLOB)


class _RecordingReader:
    def __init__(
        self, reader: BlobReader, blob_id: BlobId, reads: list[tuple[BlobRange, Buffer]]
    ) -> None:
        self._reader = reader
        self._blob_id = blob_id
        self._reads = reads
        self.size_bytes = reader.size_bytes
        self.close = reader.close

    def read_cached(self, offset: int, size_bytes: int) -> Buffer:
        data = None if size_bytes > BODY_BYTES_MAX else self._reader.read_cached(offset, size_bytes)
        if data is None:
            raise NotIsolatedError(Fallback.BLOB)
        self._reads.append((BlobRange(self._blob_id, offset, size_bytes), data))
        return data
