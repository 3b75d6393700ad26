"""Reads a packed blob from its record, which has a header and checksummed blocks."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import CorruptionError
from rucket.store.blobs.packed.segment_format import decode_record_header, has_tombstone
from rucket.store.blobs.verified_blocks import VerifiedBlocks

if TYPE_CHECKING:
    from rucket.model.names import BlobId
    from rucket.ports.disk import Buffer, File
    from rucket.store.blobs.packed.segment_files import SegmentFiles, SharedSegment


class DeletedError(FileNotFoundError):
    """The record exists but has a tombstone."""


class PackedBlobReader:
    """Implements the `BlobReader` port for a packed blob.

    Args:
        data: The first `RECORD_ALIGNMENT_BYTES` bytes of the record.
    """

    __slots__ = ("_blocks", "_data", "_files", "_segment", "data_end_bytes", "size_bytes")

    def __init__(
        self,
        files: SegmentFiles,
        segment: SharedSegment,
        offset_bytes: int,
        blob_id: BlobId,
        data: bytes,
    ) -> None:
        file: File = segment.file
        name = f"{segment.path}@{offset_bytes}"
        try:
            header = decode_record_header(data, segment.segment_id, offset_bytes, name)
        except CorruptionError as error:
            if has_tombstone(data):
                raise DeletedError(name) from error
            raise
        if header.is_deleted:
            raise DeletedError(name)
        if header.blob_id != blob_id:
            raise CorruptionError(
                name, f"found blob {header.blob_id.hex()} instead of {blob_id.hex()}"
            )
        start = offset_bytes + header.size_bytes
        self.size_bytes = header.data_size_bytes
        self._blocks = VerifiedBlocks(
            file, start, self.size_bytes, header.block_size_bytes, header.checks, name
        )
        # For a small blob, the header read has already fetched all the data.
        end = header.size_bytes + self.size_bytes
        self.data_end_bytes = offset_bytes + end
        self._data = data[header.size_bytes : end] if end <= len(data) else None
        self._files = files
        self._segment: SharedSegment | None = segment

    def read(self, offset: int, size_bytes: int) -> bytes:
        """See `BlobReader.read`."""
        if self._data is not None:
            return self._blocks.verify_and_slice(self._data, 0, self.size_bytes, offset, size_bytes)
        return self._blocks.read(offset, size_bytes)

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """See `BlobReader.read_cached`."""
        if self._data is not None:
            return self._blocks.verify_and_slice(self._data, 0, self.size_bytes, offset, size_bytes)
        return self._blocks.read_cached(offset, size_bytes)

    def close(self) -> None:
        """See `BlobReader.close`."""
        segment, self._segment = self._segment, None
        if segment is not None:
            self._files.release(segment)
