"""Stores the summaries of a device's segments or mirrors in ``packed/summaries/ID``.

A summary lists the records of a file, so a job learns what the file holds with a single read. It
may choose what a job examines, but it never justifies a deletion. A summary can therefore be
removed at any time. It is never synced, and an I/O error only makes the caller scan the file.

Only the compactor creates summaries:

1. Create the summary without its table, and record the file's size and mtime.
2. Scan the file.
3. Sync the file, so that a power failure cannot undo what the scan saw. Then add the table.

Any process that deletes a record writes the tombstone first. It then marks the record as possibly
deleted, and advances the recorded mtime if that mtime was current. Either the scan or the summary
therefore receives each deletion, and no lock is needed. Readers check the header of a possibly
deleted record, until the compactor has synced the tombstone and marked the record as deleted.

A summary is used only while the file has the recorded size and mtime. Any other write, such as a
new replica or a change by an administrator, invalidates the summary. After a power failure, a
summary may list a deleted record. That record is then deleted again as an orphan or as surplus. The
scrubber calls `verify`, which finds all remaining differences.
"""

from __future__ import annotations

import logging
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final, Protocol

from rucket.model import layout
from rucket.model.errors import CorruptionError, DeviceError, StorageFullError
from rucket.store.blobs.blob_ids import RECORD_ALIGNMENT_BYTES
from rucket.store.blobs.read_ahead import ReadAheadFile
from rucket.store.blobs.summaries.summary_format import (
    DELETED,
    HEADER_SIZE_BYTES,
    MTIME,
    MTIME_OFFSET_BYTES,
    POSSIBLY_DELETED,
    UNCHANGED,
    Summary,
    decode_header,
    encode_head,
    encode_table,
    state_offset_bytes,
    table_offset_bytes,
)
from rucket.store.small_documents import list_directory_or_empty, read_small_file
from rucket.store.space_budget import Purpose, SpaceBudget

if TYPE_CHECKING:
    from collections.abc import Container, Iterator, Sequence

    from rucket.ports.disk import Disk, File
    from rucket.store.blobs.bad_sectors import RecordFile
    from rucket.store.blobs.listing import ListedBlob
    from rucket.store.blobs.summaries.summary_format import ScannedRecord

_DIRECTORY: Final = "summaries"
_OPEN_COST_BYTES: Final = 64 * 1024
_ERRORS: Final = (FileNotFoundError, CorruptionError, DeviceError, StorageFullError)

_logger = logging.getLogger(__name__)


class SummarizedFiles(Protocol):
    """The segments or the mirrors of a device."""

    def path_of(self, file_id: bytes, /) -> str:
        """Returns the path of a file, whether or not the file exists."""
        ...

    def is_live(self, file: RecordFile, file_id: bytes, offset_bytes: int, /) -> bool:
        """Returns whether a readable record without a tombstone starts at an offset."""
        ...

    def scan(self, file_id: bytes, /) -> dict[int, ListedBlob]:
        """Reads the live records of a file, keyed and sorted by offset. The file may be missing."""
        ...


class Summaries:
    """The summaries of one kind of file. All calls block, and any process may make them.

    Args:
        id_size_bytes: The length of the files' IDs, which tells the two kinds apart.
    """

    def __init__(self, disk: Disk, root: str, files: SummarizedFiles, id_size_bytes: int) -> None:
        self._disk = disk
        self._root = root
        self._directory = f"{root}/{_DIRECTORY}"
        self._files = files
        self._id_size_bytes = id_size_bytes

    def _path(self, file_id: bytes) -> str:
        return f"{self._directory}/{file_id.hex()}"

    def file_ids(self) -> set[bytes]:
        """Returns the IDs of the files that have a summary, whether or not it is valid."""
        names = list_directory_or_empty(self._disk, self._directory, layout.SUMMARIES)
        return {bytes.fromhex(name) for name in names if len(name) == 2 * self._id_size_bytes}

    def load(self, file_id: bytes) -> Summary | None:
        """Returns the summary of a file, or None if the file has no valid summary or is missing."""
        path, file_path = self._path(file_id), self._files.path_of(file_id)
        with suppress(*_ERRORS):
            # The mtime is read before and after, because a deletion may be in progress.
            before_ms = self._disk.modified_ms(file_path)
            summary = Summary(read_small_file(self._disk, path), file_id, path)
            if summary.modified_ms not in (before_ms, self._disk.modified_ms(file_path)):
                return None
            with closing(self._disk.open(file_path)) as file:
                if file.size_bytes() != summary.file_size_bytes:
                    return None
                headers = ReadAheadFile(file)
                for offset_bytes in summary.possibly_deleted():
                    if not self._files.is_live(headers, file_id, offset_bytes):
                        summary.mark_deleted(offset_bytes)
            return summary
        return None

    def live_records(self, file_id: bytes) -> dict[int, ListedBlob]:
        """Like `SummarizedFiles.scan`, but uses the file's summary if it is valid."""
        summary = self.load(file_id)
        return self._files.scan(file_id) if summary is None else summary.live_records()

    def record_deletion(self, file_id: bytes, offset_bytes: int, before_ms: int) -> None:
        """Records that a tombstone was written to a file whose mtime had been `before_ms`."""
        self._update(file_id, [offset_bytes], POSSIBLY_DELETED, before_ms)

    def record_repeated_deletion(self, file_id: bytes, offset_bytes: int) -> None:
        """Records that a record was already deleted, in case the summary has missed that."""
        with suppress(*_ERRORS):
            with closing(self._disk.open(self._path(file_id))) as file:
                state = file.read_at(state_offset_bytes(offset_bytes), 1)
            if state == UNCHANGED:
                self._update(file_id, [offset_bytes], POSSIBLY_DELETED, None)

    def record_freed(self, file_id: bytes, offsets: Sequence[int], before_ms: int) -> None:
        """Records that records with durable tombstones became a hole. See `record_deletion`."""
        self._update(file_id, offsets, DELETED, before_ms)

    def sync_deletions(self, file_id: bytes, summarized: File, offsets: Sequence[int]) -> None:
        """Syncs tombstones that the caller has read, so that no reader has to check them again."""
        if offsets:
            with suppress(*_ERRORS):
                summarized.sync_data()
                self._update(file_id, offsets, DELETED, None)

    def _update(
        self, file_id: bytes, offsets: Sequence[int], state: bytes, before_ms: int | None
    ) -> None:
        path = self._path(file_id)
        with suppress(*_ERRORS), closing(self._disk.open(path, writable=True)) as file:
            size_bytes, modified_ms = decode_header(file.read_at(0, HEADER_SIZE_BYTES), path)
            for offset_bytes in offsets:
                if offset_bytes < size_bytes:
                    file.write_at(state_offset_bytes(offset_bytes), [state])
            if modified_ms == before_ms:
                after_ms = self._disk.modified_ms(self._files.path_of(file_id))
                if after_ms != before_ms:
                    file.write_at(MTIME_OFFSET_BYTES, [MTIME.pack(after_ms)])

    def begin(self, file_id: bytes, summarized: File) -> bool:
        """Starts a new summary before a scan. Returns False if the summary cannot be stored."""
        self.discard(file_id)
        with suppress(*_ERRORS):
            # The reserve is needed for deletions and compaction.
            if not SpaceBudget.measure(self._disk, self._root).allows(Purpose.DATA, 1):
                return False
            with closing(self._create(file_id)) as file:
                modified_ms = self._disk.modified_ms(self._files.path_of(file_id))
                file.write_at(0, [encode_head(summarized.size_bytes(), modified_ms)])
            return True
        return False

    def _create(self, file_id: bytes) -> File:
        try:
            return self._disk.create(self._path(file_id))
        except FileNotFoundError:
            self._disk.make_directories(self._root, [_DIRECTORY])
            return self._disk.create(self._path(file_id))

    def finish(self, file_id: bytes, summarized: File, records: Sequence[ScannedRecord]) -> bool:
        """Completes a summary with the result of the scan.

        Returns False if the summary cannot be stored. If the scrubber has removed the incomplete
        summary, the result is True, and the caller notices the removal as for any other summary.
        """
        path = self._path(file_id)
        try:
            with closing(self._disk.open(path, writable=True)) as file:
                size_bytes, _ = decode_header(file.read_at(0, HEADER_SIZE_BYTES), path)
                if size_bytes == summarized.size_bytes():
                    summarized.sync_data()
                    whole = [
                        each
                        for each in records
                        if each.header.data_end_bytes(each.offset_bytes) <= size_bytes
                    ]
                    table = encode_table(file_id, size_bytes, whole)
                    file.write_at(table_offset_bytes(size_bytes), [table])
                    return True
        except FileNotFoundError:
            return True
        except _ERRORS as error:
            _logger.debug("cannot store the summary %s: %s", path, error)
        self.discard(file_id)
        return False

    def discard(self, file_id: bytes) -> None:
        """Removes the summary of a file, if there is one."""
        with suppress(*_ERRORS):
            self._disk.remove(self._path(file_id))

    def discard_others(self, kept: Container[bytes]) -> None:
        """Removes the summaries of all files except the given ones."""
        for file_id in sorted(self.file_ids()):
            if file_id not in kept:
                self.discard(file_id)

    def verify(self) -> Iterator[int]:
        """Compares each summary with its file, and removes the summaries that differ.

        The compactor then creates them again. Yields the cost of each comparison in bytes.
        """
        for file_id in sorted(self.file_ids()):
            listed, actual = self._listed(file_id), None
            with suppress(*_ERRORS):
                actual = None if listed is None else self._files.scan(file_id)
            if actual is None or not self._is_confirmed(file_id, listed or {}, actual):
                _logger.debug("removing the outdated summary %s", self._path(file_id))
                self.discard(file_id)
            yield _OPEN_COST_BYTES + len(actual or ()) * RECORD_ALIGNMENT_BYTES

    def _listed(self, file_id: bytes) -> dict[int, ListedBlob] | None:
        summary = self.load(file_id)
        return None if summary is None else summary.live_records()

    def _is_confirmed(
        self, file_id: bytes, listed: dict[int, ListedBlob], actual: dict[int, ListedBlob]
    ) -> bool:
        """Returns whether a scan differs from a summary only by deletions during the scan."""
        if listed == actual:
            return True
        later = self._listed(file_id)
        return later is not None and later.items() <= actual.items() <= listed.items()
