"""Frees the space used by deleted replicas in mirror files.

No data is copied, so this also works on a full disk.

A pass visits each mirror that has changed since the previous pass. If the mirror has a valid
summary (`rucket.store.blobs.summaries`) that accounts for all allocated space, the pass reads only
the records that were deleted. Otherwise, it scans the mirror:

- A deleted record becomes a hole. Its tombstone is synced first, because a power failure could
  otherwise leave a sealed record without its data.
- A pending record without a writer is sealed if it is intact. Otherwise it becomes a hole.
- Zeros between records become holes in the first pass after a start. Tools such as `tar` fill the
  holes with zeros when they copy a mirror.
- A mirror without records is removed, unless it has a bad sector or contains unreadable data that
  belongs to a referenced blob.

The scan does not take any locks. Before changing a byte range, the compactor locks the range and
reads its records again. A range that a writer has locked is left for the next pass.
"""

from __future__ import annotations

from contextlib import closing
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket import blob_deletion
from rucket.model.names import BlobId
from rucket.store.blobs.bad_sectors import BadSectorTolerantFile
from rucket.store.blobs.blob_ids import RECORD_ALIGNMENT_BYTES, PackedOrigin, blob_origin
from rucket.store.blobs.mirrors.mirror_format import PENDING, SEALED, STATE_OFFSET_BYTES
from rucket.store.blobs.mirrors.mirror_records import (
    MIRROR_SIZE_BYTES_MAX,
    is_intact,
    read_record,
    walk_mirror,
)
from rucket.store.blobs.read_ahead import ReadAheadFile
from rucket.store.blobs.summaries.summary_format import ScannedRecord

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator

    from rucket.ports.clock import Clock
    from rucket.ports.disk import File
    from rucket.store.blobs.mirrors.mirror_format import MirrorRecord
    from rucket.store.blobs.mirrors.mirrored_blobs import MirroredBlobs

_OPEN_COST_BYTES: Final = 64 * 1024
_HEADER_COST_BYTES: Final = 4096
_ZEROS_PER_HOLE_BYTES_MAX: Final = 1024 * 1024
_RECORDS_PER_HOLE_MAX: Final = 256
_MTIME_STABLE_AFTER_MS: Final = 2000
"""Once a mirror's mtime is this old, any new write is guaranteed to change it."""


@dataclass(slots=True)
class MirrorUsage:
    """The space that a mirror occupies.

    Attributes:
        scanned_mtime_ms: The mtime at the last scan. The mirror is skipped until its mtime changes.
            None if the mirror must be scanned again.
        is_sparse: Whether the gaps between the records have been checked for allocated zeros.
        is_summarized: Whether the mirror had a summary after the last visit.
    """

    live_bytes: int = 0
    dead_bytes: int = 0
    scanned_mtime_ms: int | None = None
    is_sparse: bool = False
    is_summarized: bool = False


class MirrorCompactor:
    """Compacts the mirrors of a device. Blocking and not thread-safe.

    Args:
        referenced_blobs: Returns the referenced blob IDs that start with a prefix.
        is_on_other_device: Returns whether another device has a blob.
        is_summarizing: Whether to use and write summaries, which a drain does not.

    Attributes:
        usage: The space usage of each mirror that remained after the last pass, by ID prefix.
    """

    def __init__(
        self,
        blobs: MirroredBlobs,
        clock: Clock,
        referenced_blobs: Callable[[bytes], Iterator[bytes]],
        is_on_other_device: Callable[[BlobId], bool] = lambda _: False,
        *,
        is_summarizing: bool = True,
    ) -> None:
        self._is_summarizing = is_summarizing
        self._summaries = blobs.summaries
        self._disk = blobs.disk
        self._directory = blobs.directory
        self._clock = clock
        self._referenced_blobs = referenced_blobs
        self._is_on_other_device = is_on_other_device
        self.usage: dict[bytes, MirrorUsage] = {}
        self._freed_bytes = 0

    def sizes(self) -> list[tuple[int, int]]:
        """Returns the live and dead bytes of each mirror that remained after the last pass."""
        return [(each.live_bytes, each.dead_bytes) for each in self.usage.values()]

    def run_pass(self) -> Generator[int, None, int]:
        """Compacts all mirrors. Yields each step's cost in bytes, and returns the bytes freed."""
        usage: dict[bytes, MirrorUsage] = {}
        self._freed_bytes = 0
        reusable = self._reusable_usage()
        for prefix in self._directory.prefixes():
            path = self._directory.segment_path(prefix)
            try:
                modified_ms = self._disk.modified_ms(path)
                known = reusable.get(prefix)
                if known is not None and known.scanned_mtime_ms == modified_ms:
                    usage[prefix] = known
                    continue
                file = self._disk.open(path, writable=True)
            except FileNotFoundError:
                continue
            with closing(file):
                found = yield from self._compact_summarized(file, prefix, path, modified_ms)
                if found is None:
                    found = yield from self._compact(file, prefix, path, modified_ms)
            if found is not None:
                usage[prefix] = found
        self.usage = usage
        if self._is_summarizing:
            self._summaries.discard_others({key for key, it in usage.items() if it.is_summarized})
        return self._freed_bytes

    def _reusable_usage(self) -> dict[bytes, MirrorUsage]:
        """Returns the previous pass's results, except for mirrors that need a new summary."""
        summarized = self._summaries.file_ids() if self._is_summarizing else set()
        return {
            prefix: usage
            for prefix, usage in self.usage.items()
            if not usage.is_summarized or prefix in summarized
        }

    def _compact_summarized(
        self, file: File, prefix: bytes, path: str, modified_ms: int
    ) -> Generator[int, None, MirrorUsage | None]:
        """Frees the deleted records that a summary names. Returns None if a scan is needed."""
        is_mtime_stable = self._clock.wall_ms() - modified_ms > _MTIME_STABLE_AFTER_MS
        summary = self._summaries.load(prefix) if self._is_summarizing else None
        if summary is None:
            return None
        yield _OPEN_COST_BYTES
        usage = MirrorUsage(summary.live_bytes, is_sparse=True, is_summarized=True)
        runs: list[list[MirrorRecord]] = []
        headers = BadSectorTolerantFile(ReadAheadFile(file), path)
        for offset_bytes in summary.newly_deleted:
            record = read_record(headers, prefix, offset_bytes, path)
            if record is not None and record.header is not None and record.is_deleted:
                _add_to_runs(runs, record)
            yield _HEADER_COST_BYTES
        yield from self._settle_runs(file, prefix, path, runs, usage)
        # This finds a replica that was added in the same instant as a deletion.
        if not usage.live_bytes or _allocated_bytes(file) != usage.live_bytes:
            return None
        if is_mtime_stable and not runs:
            usage.scanned_mtime_ms = modified_ms
        return usage

    def _settle_runs(
        self,
        file: File,
        prefix: bytes,
        path: str,
        runs: list[list[MirrorRecord]],
        usage: MirrorUsage,
    ) -> Iterator[int]:
        if any(run[0].is_deleted for run in runs):
            file.sync_data()
        for run in runs:
            self._seal_or_free(file, prefix, path, run, usage)
            yield _HEADER_COST_BYTES * len(run)

    def _compact(
        self, file: File, prefix: bytes, path: str, modified_ms: int
    ) -> Generator[int, None, MirrorUsage | None]:
        """Returns the space that the mirror still occupies, or None if it has been removed."""
        is_mtime_stable = self._clock.wall_ms() - modified_ms > _MTIME_STABLE_AFTER_MS
        usage = MirrorUsage()
        runs: list[list[MirrorRecord]] = []
        gaps: list[tuple[int, int]] = []
        gap_start = RECORD_ALIGNMENT_BYTES
        yield _OPEN_COST_BYTES
        live: list[ScannedRecord] = []
        has_begun = self._is_summarizing and self._summaries.begin(prefix, file)
        scanned = BadSectorTolerantFile(ReadAheadFile(file), path)
        for record in walk_mirror(scanned, prefix, path):
            yield _HEADER_COST_BYTES
            if record.header is None:
                continue
            if gap_start < record.offset_bytes:
                gaps.append((gap_start, record.offset_bytes))
            gap_start = _end_of(record)
            if record.state == SEALED and not record.is_deleted:
                usage.live_bytes += record.header.record_size_bytes
                live.append(ScannedRecord(record.offset_bytes, record.header))
            else:
                _add_to_runs(runs, record)
        sealed_bytes = usage.live_bytes
        yield from self._settle_runs(file, prefix, path, runs, usage)
        usage.is_sparse = True
        if not (scanned.bad_count or self.usage.get(prefix, MirrorUsage()).is_sparse):
            for gap in (*gaps, (gap_start, MIRROR_SIZE_BYTES_MAX)):
                for start, end in file.data_ranges(*gap):
                    yield from self._free_zeros(file, start, end, usage)
        may_be_empty = not (usage.live_bytes or scanned.bad_count)
        if may_be_empty and self._remove_if_empty(file, prefix, path):
            return None
        allocated_bytes = _allocated_bytes(file)
        usage.dead_bytes = max(0, allocated_bytes - usage.live_bytes)
        if has_begun and allocated_bytes == sealed_bytes and not scanned.bad_count:
            usage.is_summarized = self._summaries.finish(prefix, file, live)
        if is_mtime_stable and usage.live_bytes and usage.is_sparse and not runs:
            usage.scanned_mtime_ms = modified_ms
        return usage

    def _free_zeros(self, file: File, start: int, end: int, usage: MirrorUsage) -> Iterator[int]:
        """Frees the zeros in an allocated range that contains no readable record."""
        for first in range(start, end, _ZEROS_PER_HOLE_BYTES_MAX):
            last = min(end, first + _ZEROS_PER_HOLE_BYTES_MAX)
            if not file.try_lock_range(first, last):
                usage.is_sparse = False
                continue
            try:
                # Zeros that are followed by other data may be the erased header of a record.
                data = file.read_at(first, min(end, last + RECORD_ALIGNMENT_BYTES) - first)
                if data == bytes(len(data)) and blob_deletion.free_mirror_zeros(file, first, last):
                    self._freed_bytes += last - first
            finally:
                file.unlock_range(first, last)
            yield last - first

    def _seal_or_free(
        self, file: File, prefix: bytes, path: str, run: list[MirrorRecord], usage: MirrorUsage
    ) -> None:
        """Marks an intact pending record as complete, or frees deleted and incomplete records."""
        first = run[0]
        start, end = first.offset_bytes, _end_of(run[-1])
        if not file.try_lock_range(start, end):
            return
        try:
            if any(read_record(file, prefix, each.offset_bytes, path) != each for each in run):
                return
            if first.state == PENDING and not first.is_deleted and is_intact(file, first):
                file.sync_data()
                file.write_at(start + STATE_OFFSET_BYTES, [SEALED])
                usage.live_bytes += end - start
                return
            before_ms = self._disk.modified_ms(path)
            if blob_deletion.free_mirror_records(file, start, end):
                self._freed_bytes += end - start
                offsets = [each.offset_bytes for each in run]
                self._summaries.record_freed(prefix, offsets, before_ms)
        finally:
            file.unlock_range(start, end)

    def _remove_if_empty(self, file: File, prefix: bytes, path: str) -> bool:
        # Closing the file releases this lock.
        if not file.try_lock_range(0, MIRROR_SIZE_BYTES_MAX) or not file.is_linked():
            return False
        if any(each.header and not each.is_deleted for each in walk_mirror(file, prefix, path)):
            return False
        used = file.data_ranges(RECORD_ALIGNMENT_BYTES, MIRROR_SIZE_BYTES_MAX)
        for blob_id in self._referenced_blobs(prefix) if used else ():
            origin = blob_origin(blob_id)
            if not isinstance(origin, PackedOrigin):
                continue
            offset = origin.offset_bytes
            if any(start <= offset < end for start, end in used):
                record = read_record(file, prefix, offset, path)
                may_be_replica = record is None or (
                    record.state == SEALED and not record.is_deleted
                )
                if may_be_replica and not self._is_on_other_device(BlobId(blob_id)):
                    return False
        blob_deletion.remove_empty_mirror(self._disk, path)
        self._freed_bytes += sum(end - start for start, end in used)
        return True


def _end_of(record: MirrorRecord) -> int:
    assert record.header is not None
    return record.offset_bytes + record.header.record_size_bytes


def _allocated_bytes(file: File) -> int:
    used = file.data_ranges(RECORD_ALIGNMENT_BYTES, MIRROR_SIZE_BYTES_MAX)
    return sum(end - start for start, end in used)


def _add_to_runs(runs: list[list[MirrorRecord]], record: MirrorRecord) -> None:
    if runs and _extends_run(runs[-1], record):
        runs[-1].append(record)
    else:
        runs.append([record])


def _extends_run(run: list[MirrorRecord], record: MirrorRecord) -> bool:
    """Returns whether a record extends a run of adjacent deleted records."""
    last = run[-1]
    is_adjacent = _end_of(last) == record.offset_bytes
    return (
        is_adjacent and last.is_deleted and record.is_deleted and len(run) < _RECORDS_PER_HOLE_MAX
    )
