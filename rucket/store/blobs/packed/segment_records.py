"""Lists the live records of a device's segments by reading their headers. All calls block."""

from __future__ import annotations

from contextlib import closing, suppress
from typing import TYPE_CHECKING, override

from rucket.model.names import BlobId
from rucket.store.blobs.bad_sectors import BadSectorTolerantFile
from rucket.store.blobs.packed.segment_walk import read_record_header, walk_segment
from rucket.store.blobs.read_ahead import ReadAheadFile
from rucket.store.blobs.summaries.summary_files import SummarizedFiles

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.ports.disk import Disk
    from rucket.store.blobs.bad_sectors import RecordFile
    from rucket.store.blobs.listing import ListedBlob
    from rucket.store.blobs.packed.directory import PackedDirectory
    from rucket.store.blobs.packed.segment_walk import FoundRecord


class SegmentRecords(SummarizedFiles):
    """Implements `SummarizedFiles` for segments."""

    def __init__(self, disk: Disk, directory: PackedDirectory) -> None:
        self._disk = disk
        self._directory = directory

    @override
    def path_of(self, segment_id: bytes, /) -> str:
        return self._directory.segment_path(segment_id)

    @override
    def is_live(self, file: RecordFile, segment_id: bytes, offset_bytes: int, /) -> bool:
        found = read_record_header(file, segment_id, offset_bytes, "")
        return found is not None and found.header is not None and not found.is_deleted

    @override
    def scan(self, segment_id: bytes, /) -> dict[int, ListedBlob]:
        path = self.path_of(segment_id)
        with suppress(FileNotFoundError), closing(self._disk.open(path)) as file:
            headers = BadSectorTolerantFile(ReadAheadFile(file), path)
            return _live(file, list(walk_segment(headers, segment_id, path)))
        return {}

    def read_at(self, segment_id: bytes, offsets: Iterable[int]) -> dict[int, ListedBlob]:
        """Like `scan`, but reads only the records at the given offsets."""
        path = self.path_of(segment_id)
        with suppress(FileNotFoundError), closing(self._disk.open(path)) as file:
            headers = BadSectorTolerantFile(ReadAheadFile(file), path)
            found = [
                read_record_header(headers, segment_id, each, path) for each in sorted(offsets)
            ]
            return _live(file, found)
        return {}


def _live(file: RecordFile, records: Sequence[FoundRecord | None]) -> dict[int, ListedBlob]:
    size_bytes = file.size_bytes()
    return {
        each.offset_bytes: (BlobId(each.header.blob_id), each.header.written_ms)
        for each in records
        if each is not None
        and each.header is not None
        and not each.is_deleted
        and each.header.data_end_bytes(each.offset_bytes) <= size_bytes
    }
