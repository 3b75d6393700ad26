"""Reads the records of an open mirror. All calls block."""

from __future__ import annotations

from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final, override

from rucket.model.errors import CorruptionError
from rucket.model.names import BlobId
from rucket.store.blobs.bad_sectors import BadSectorTolerantFile
from rucket.store.blobs.blob_ids import RECORD_ALIGNMENT_BYTES
from rucket.store.blobs.mirrors.mirror_format import SEALED, decode_mirror_record
from rucket.store.blobs.packed.segment_format import SEGMENT_HEADER_SIZE_BYTES
from rucket.store.blobs.read_ahead import ReadAheadFile
from rucket.store.blobs.summaries.summary_files import SummarizedFiles
from rucket.store.blobs.verified_blocks import VerifiedBlocks

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.ports.disk import Disk, File
    from rucket.store.blobs.bad_sectors import RecordFile
    from rucket.store.blobs.listing import ListedBlob
    from rucket.store.blobs.mirrors.directory import MirrorDirectory
    from rucket.store.blobs.mirrors.mirror_format import MirrorRecord
    from rucket.store.blobs.packed.segment_format import RecordHeader

MIRROR_SIZE_BYTES_MAX: Final = 2 * 1024**3
"""The maximum size of a mirror, which is twice the largest segment size. A blob that would end
beyond this offset is stored as a separate file.
"""


def read_record(
    file: RecordFile, prefix: bytes, offset_bytes: int, path: str
) -> MirrorRecord | None:
    """Reads the header of the record at an offset. Returns None if no record starts there."""
    data = file.read_at(offset_bytes, RECORD_ALIGNMENT_BYTES)
    return decode_mirror_record(data, prefix, offset_bytes, path)


def walk_mirror(file: RecordFile, prefix: bytes, path: str) -> Iterator[MirrorRecord]:
    """Yields the records of a mirror in order, without reading its holes."""
    offset = SEGMENT_HEADER_SIZE_BYTES
    for start, end in file.data_ranges(offset, MIRROR_SIZE_BYTES_MAX):
        offset = max(offset, start - start % RECORD_ALIGNMENT_BYTES)
        while offset < end:
            record = read_record(file, prefix, offset, path)
            if record is not None:
                yield record
            if record is None or record.header is None:
                offset += RECORD_ALIGNMENT_BYTES
            else:
                offset += record.header.record_size_bytes


def blocks_of(file: File, offset_bytes: int, header: RecordHeader, path: str) -> VerifiedBlocks:
    """Returns a reader that verifies the data of a record."""
    return VerifiedBlocks(
        file,
        offset_bytes + header.size_bytes,
        header.data_size_bytes,
        header.block_size_bytes,
        header.checks,
        f"{path}@{offset_bytes}",
    )


def is_intact(file: File, record: MirrorRecord) -> bool:
    """Reads a whole record, and returns whether all of its checksums match."""
    header = record.header
    if header is None:
        return False
    try:
        blocks_of(file, record.offset_bytes, header, "").read(0, header.data_size_bytes)
    except CorruptionError:
        return False
    return True


class MirrorRecords(SummarizedFiles):
    """Implements `SummarizedFiles` for mirrors."""

    def __init__(self, disk: Disk, directory: MirrorDirectory) -> None:
        self._disk = disk
        self._directory = directory

    @override
    def path_of(self, prefix: bytes, /) -> str:
        return self._directory.segment_path(prefix)

    @override
    def is_live(self, file: RecordFile, prefix: bytes, offset_bytes: int, /) -> bool:
        record = read_record(file, prefix, offset_bytes, "")
        if record is None or record.header is None:
            return False
        return record.state == SEALED and not record.is_deleted

    @override
    def scan(self, prefix: bytes, /) -> dict[int, ListedBlob]:
        path = self.path_of(prefix)
        with suppress(FileNotFoundError), closing(self._disk.open(path)) as file:
            headers = BadSectorTolerantFile(ReadAheadFile(file), path)
            records = list(walk_mirror(headers, prefix, path))
            size_bytes = file.size_bytes()  # The mirror may have grown during the scan.
            return {
                record.offset_bytes: (BlobId(record.header.blob_id), record.header.written_ms)
                for record in records
                if record.header is not None
                and not record.is_deleted
                and record.header.data_end_bytes(record.offset_bytes) <= size_bytes
                and (record.state == SEALED or is_intact(file, record))
            }
        return {}
