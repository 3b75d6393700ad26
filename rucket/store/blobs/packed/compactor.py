"""Compaction reclaims the space of deleted blobs by moving live records out of a segment.

Each pass checks some relocation maps, measures the segments that have changed and rebuilds lost
maps. A segment is scanned only if it has no valid summary (`rucket.store.blobs.summaries`). The
pass then compacts each segment that has enough dead space, without relying on its summary:

1. Lock the segment and classify its records.
2. Copy the live records, verifying each block.
3. Sync the copies, and then the maps that point to them.
4. Delete the copies of records that were deleted in the meantime.
5. Remove the segment.

On a tight disk, the copies of each segment go into a new segment of exactly their size. Ordinary
segments are small there, so their unused ends could take more space than compaction frees. Once
many of these copies have become so small that their headers matter, they are merged.

A crash at any step is safe. Before the maps are written, the copies are dead space in a
closed segment. Afterwards, the records of the old segment are dead space.

The compactor checks for tombstones after the maps point to the copies, and `PackedBlobs.delete`
checks the map after writing its tombstone. A copy therefore never outlives its blob. Readers find a
record at its original location or through the map, and open records stay readable. An unlocked
segment has no writer, because the writer has closed the segment or died.

A segment is skipped if a referenced or mapped record is missing from it, or if a record fails
verification. The scrubber must deal with that damage first.
"""

from __future__ import annotations

import contextlib
import logging
import posixpath
from bisect import bisect_right
from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Protocol

from rucket import blob_deletion
from rucket.model.errors import CorruptionError
from rucket.model.names import BlobId
from rucket.store.blobs.blob_ids import PackedOrigin, blob_origin, packed_blob_id
from rucket.store.blobs.packed.relocation_map_format import EMPTY_MAP, RecordLocation
from rucket.store.blobs.packed.segment_contents import SegmentContents, SegmentSurvey
from rucket.store.blobs.packed.segment_format import (
    SEGMENT_HEADER_SIZE_BYTES,
    decode_segment_header,
    encode_record_header,
)
from rucket.store.blobs.packed.segment_walk import read_record_header
from rucket.store.blobs.passes import PassRunner
from rucket.store.blobs.read_ahead import ReadAheadFile
from rucket.store.space_budget import Purpose, SpaceBudget

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Sequence

    from rucket.observe.metrics.device_metrics import DevicePackedMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.disk import File
    from rucket.store.blobs.packed.packed_blobs import PackedBlobs
    from rucket.store.blobs.packed.relocation_map_format import RelocationMap
    from rucket.store.blobs.packed.segment_contents import ReadableRecord
    from rucket.store.blobs.packed.segment_writer import Reservation

    ReferencedBlobs = Callable[[bytes], Iterator[bytes]]
    """Given a segment on this device, returns the IDs of its referenced blobs.

    A blob belongs to the segment to which it was first written.
    """

_OPEN_COST_BYTES: Final = 64 * 1024
_HEADER_COST_BYTES: Final = 4096
_MAP_COST_BYTES: Final = 64 * 1024
_SUMMARY_COST_BYTES: Final = 64 * 1024
_TIGHT_DEAD_RATIO_MIN: Final = 0.05
_MERGED_SEGMENT_COUNT: Final = 16
_MERGED_SIZE_BYTES_MAX: Final = 8 * SEGMENT_HEADER_SIZE_BYTES
_MAPS_PER_PASS: Final = 64
_MAP_CHECK_INTERVAL_S: Final = 60 * 60.0
_MTIME_STABLE_AFTER_MS: Final = 2000
"""Once a segment's mtime is this old, any new write is guaranteed to change it."""

_logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _SegmentScan:
    """The cached result of measuring a segment.

    Attributes:
        is_summarized: Whether the segment had a summary afterwards.
        has_only_live: Whether every record without a tombstone is live.
    """

    modified_ms: int
    scanned_ms: int
    size_bytes: int
    live_bytes: int
    is_summarized: bool
    has_only_live: bool
    is_skipped: bool = False

    @property
    def dead_bytes(self) -> int:
        return self.size_bytes - self.live_bytes

    @property
    def copy_bytes(self) -> int:
        """The space for a copy of the live records, and an estimate for their relocation maps."""
        return SEGMENT_HEADER_SIZE_BYTES + self.live_bytes + _MAP_COST_BYTES


class MirrorPass(Protocol):
    """Compacts the mirrors of a device (`rucket.store.blobs.mirrors.mirror_compactor`)."""

    def run_pass(self) -> Generator[int, None, int]:
        """Compacts all mirrors. Yields each step's cost in bytes, and returns the bytes freed."""
        ...

    def sizes(self) -> list[tuple[int, int]]:
        """Returns the live and dead bytes of each mirror that remained after the last pass."""
        ...


class Compactor:
    """Compacts the segments of a device in bounded steps. Blocking and not thread-safe.

    Args:
        blobs: The packed blobs of the device, also used to write the copies. No other process may
            compact them.
        referenced_blobs: Looks up the referenced blobs in the index.
        dead_ratio_min: Fraction of dead space, from 0 to 1, at which a segment is compacted.
        mirrors: Compacts the mirrors of the same device at the start of each pass.
    """

    def __init__(
        self,
        blobs: PackedBlobs,
        clock: Clock,
        referenced_blobs: ReferencedBlobs,
        dead_ratio_min: float,
        observer: DevicePackedMetrics,
        mirrors: MirrorPass | None = None,
    ) -> None:
        self._summaries = blobs.summaries
        self._mirrors = mirrors
        self._blobs = blobs
        self._disk = blobs.disk
        self._directory = blobs.directory
        self._clock = clock
        self._referenced_blobs = referenced_blobs
        self._dead_ratio_min = dead_ratio_min
        self._observer = observer
        self._survey = SegmentSurvey(
            blobs.device_number, self._find_map, self._directory.has_segment
        )
        self._scans: dict[bytes, _SegmentScan] = {}
        self._relocated_counts: Counter[bytes] | None = None
        self._damaged_maps: set[bytes] = set()
        self._map_ids: set[bytes] = set()
        self._last_checked_map = b""
        self._checked_maps: dict[bytes, tuple[int, float]] = {}
        self._passes = PassRunner(self._pass)

    def step(self) -> int:
        """Performs a bounded amount of work.

        Returns:
            The number of bytes read and written, or 0 when a pass over all segments is complete.

        Raises:
            CorruptionError, DeviceError, StorageFullError: The current pass cannot continue.
        """
        size_bytes = self._passes.step()
        return 0 if self._passes.is_complete else size_bytes

    def _pass(self) -> Iterator[int]:
        lost: dict[bytes, dict[int, RecordLocation]] = {}
        # Mirrors come first, because they free the space that copying records needs.
        if self._mirrors is not None and (freed_bytes := (yield from self._mirrors.run_pass())):
            self._observer.compacted(0, freed_bytes)
        yield from self._check_maps()
        cached = self._reusable_scans()
        self._scans = {}
        if self._relocated_counts is None:
            self._relocated_counts = yield from self._count_relocated()
        for segment_id in self._directory.segment_ids():
            yield from self._scan_if_changed(segment_id, cached.get(segment_id), lost)
        yield from self._rebuild_maps(lost)
        self._update_metrics()
        if self._scans:
            yield from self._compact_candidates()
        self._summaries.discard_others(self._scans)
        self._update_metrics()

    def _reusable_scans(self) -> dict[bytes, _SegmentScan]:
        """Returns the previous pass's results, except for segments that need a new summary."""
        if self._damaged_maps:
            return {}
        summarized = self._summaries.file_ids()
        return {
            segment_id: scan
            for segment_id, scan in self._scans.items()
            if not scan.is_summarized or segment_id in summarized
        }

    def _check_maps(self) -> Iterator[int]:
        """Rereads the next batch of relocation maps from disk.

        This process has most maps cached and would not notice damage, but readers in other
        processes fail on a damaged map.
        """
        present = set(self._directory.relocation_map_ids())
        missing = self._map_ids - present
        self._map_ids |= present
        unchecked = sorted(present)[bisect_right(sorted(present), self._last_checked_map) :]
        self._last_checked_map = (
            unchecked[_MAPS_PER_PASS - 1] if len(unchecked) > _MAPS_PER_PASS else b""
        )
        self._checked_maps = {key: it for key, it in self._checked_maps.items() if key in present}
        for segment_id in [*sorted(missing), *unchecked[:_MAPS_PER_PASS]]:
            if not self._claim_map_check(segment_id):
                continue
            yield _MAP_COST_BYTES
            try:
                if self._blobs.relocations.load(segment_id):
                    continue
                path = self._directory.relocation_map_path(segment_id)
                _logger.error("the relocation map %s is missing or empty", path)
            except CorruptionError as error:
                _logger.error("%s", error)  # noqa: TRY400 - the message says it all
            self._damaged_maps.add(segment_id)
            # The cached map is intact, so write it back to the device immediately.
            with contextlib.suppress(CorruptionError):
                locations = self._blobs.relocations.get_map(segment_id)
                if locations:
                    self._save({segment_id: locations.to_dict()})
                    self._damaged_maps.discard(segment_id)

    def _claim_map_check(self, segment_id: bytes) -> bool:
        """Returns whether a map has changed or is due for a check, and schedules the next check."""
        try:
            modified_ms = self._disk.modified_ms(self._directory.relocation_map_path(segment_id))
        except FileNotFoundError:
            return True
        now_s = self._clock.monotonic_s()
        checked_ms, due_s = self._checked_maps.get(segment_id, (0, now_s))
        if checked_ms == modified_ms and now_s < due_s:
            return False
        if self._clock.wall_ms() - modified_ms > _MTIME_STABLE_AFTER_MS:
            self._checked_maps[segment_id] = modified_ms, now_s + _MAP_CHECK_INTERVAL_S
        return True

    def _update_metrics(self) -> None:
        sizes = [(each.live_bytes, each.dead_bytes) for each in self._scans.values()]
        sizes += [] if self._mirrors is None else self._mirrors.sizes()
        self._observer.surveyed(
            len(sizes), sum(live for live, _ in sizes), sum(dead for _, dead in sizes)
        )

    def _compact_candidates(self) -> Iterator[int]:
        initial = self._measure_budget()
        has_copied = False
        for segment_id in self._candidates(initial):
            live_bytes = self._scans[segment_id].live_bytes
            if has_copied and self._must_wait_for_space(initial, live_bytes):
                return
            yield from self._compact(segment_id, is_tight=initial.is_tight)
            has_copied |= live_bytes > 0 and segment_id not in self._scans
        if initial.is_tight:
            yield from self._merge_small_segments()

    def _merge_small_segments(self) -> Iterator[int]:
        """Merges copies, whose records already have maps. A new map would cost a header's space."""
        small = [
            segment_id
            for segment_id, scan in self._scans.items()
            if scan.size_bytes <= _MERGED_SIZE_BYTES_MAX
            and not scan.is_skipped
            and self._relocated_counts is not None
            and self._relocated_counts[segment_id]
        ]
        for start in range(0, len(small) - _MERGED_SEGMENT_COUNT + 1, _MERGED_SEGMENT_COUNT):
            group = small[start : start + _MERGED_SEGMENT_COUNT]
            size_bytes = sum(self._scans[each].size_bytes for each in group)
            if not self._measure_budget().allows(Purpose.FREEING, size_bytes):
                return
            yield from self._merge(group)

    def _merge(self, segment_ids: Sequence[bytes]) -> Iterator[int]:
        """Compacts several segments into one new segment."""
        sizes_bytes: dict[bytes, dict[int, int]] = {}
        for segment_id in segment_ids:
            path = self._directory.segment_path(segment_id)
            with contextlib.closing(self._disk.open(path)) as file:
                contents = yield from self._scan_contents(file, segment_id, path)
            sizes_bytes[segment_id] = {
                each.location.offset_bytes: each.header.record_size_bytes for each in contents.live
            }
        all_sizes = [size for sizes in sizes_bytes.values() for size in sizes.values()]
        if not all_sizes:
            return
        unused = self._blobs.writer.reserve_segment(all_sizes)
        try:
            for segment_id, sizes in sizes_bytes.items():
                reserved = dict(zip(sizes, unused, strict=False))
                del unused[: len(sizes)]
                try:
                    yield from self._compact(segment_id, is_tight=True, reserved=reserved)
                finally:
                    unused += reserved.values()  # These records were not copied.
        finally:
            for reservation in unused:
                reservation.release()

    def _must_wait_for_space(self, initial: SpaceBudget, live_bytes: int) -> bool:
        """Returns whether a copy needs the reserve, although this pass has gained no space yet.

        A removed segment keeps its space until the readers in all processes have closed it. The
        limit is below that of clients, whose writes would otherwise end every pass.
        """
        budget = self._measure_budget()
        fits = budget.allows(Purpose.METADATA, SEGMENT_HEADER_SIZE_BYTES + live_bytes)
        return not fits and budget.free_bytes < initial.free_bytes

    def _candidates(self, budget: SpaceBudget) -> list[bytes]:
        """Returns the segments worth compacting, emptiest first.

        A copy that fails ends the pass, so segments that do not fit yet come last, smallest first.
        """
        is_tight, available_bytes = budget.is_tight, budget.available_bytes(Purpose.RECOVERY)

        def is_worthwhile(segment: _SegmentScan) -> bool:
            gain_bytes = segment.dead_bytes - SEGMENT_HEADER_SIZE_BYTES
            if segment.live_bytes and gain_bytes <= 0:
                return False
            if segment.dead_bytes >= self._dead_ratio_min * segment.size_bytes:
                return True
            return is_tight and gain_bytes >= _TIGHT_DEAD_RATIO_MIN * segment.size_bytes

        found = [
            (
                max(0, segment.copy_bytes - available_bytes),
                segment.live_bytes / max(1, segment.size_bytes),
                segment_id,
            )
            for segment_id, segment in self._scans.items()
            if not segment.is_skipped and is_worthwhile(segment)
        ]
        return [segment_id for *_, segment_id in sorted(found)]

    def _measure_budget(self) -> SpaceBudget:
        path = self._directory.segment_path(next(iter(self._scans)))
        return SpaceBudget.measure(self._disk, posixpath.dirname(path))

    def _scan_if_changed(
        self,
        segment_id: bytes,
        cached: _SegmentScan | None,
        lost: dict[bytes, dict[int, RecordLocation]],
    ) -> Iterator[int]:
        """Measures a segment, unless it is being written or is unchanged since the last pass."""
        path = self._directory.segment_path(segment_id)
        try:
            modified_ms = self._disk.modified_ms(path)
            is_mtime_stable = (
                cached and cached.scanned_ms - cached.modified_ms > _MTIME_STABLE_AFTER_MS
            )
            if cached and is_mtime_stable and cached.modified_ms == modified_ms:
                self._scans[segment_id] = cached
                return
            file = self._disk.open(path, writable=True)
        except FileNotFoundError:
            return
        try:
            if not file.try_lock():
                return
            scanned_ms = self._clock.wall_ms()
            summary = self._summaries.load(segment_id)
            if summary is not None and (
                (cached is not None and cached.has_only_live)
                or self._survey.are_all_live(segment_id, summary.live_records())
            ):
                self._summaries.sync_deletions(segment_id, file, summary.newly_deleted)
                self._scans[segment_id] = _SegmentScan(
                    modified_ms,
                    scanned_ms,
                    summary.file_size_bytes,
                    summary.live_bytes,
                    is_summarized=True,
                    has_only_live=True,
                )
                yield _SUMMARY_COST_BYTES + _HEADER_COST_BYTES * len(summary.newly_deleted)
                return
            has_begun = self._summaries.begin(segment_id, file)
            contents = yield from self._scan_contents(file, segment_id, path)
            if contents.live:  # A power failure may leave a segment without header and records.
                self._check_header(file, segment_id, path)
            for record in contents.lost:
                lost.setdefault(record.origin.segment_id, {})[record.origin.offset_bytes] = (
                    record.location
                )
            self._scans[segment_id] = _SegmentScan(
                modified_ms,
                scanned_ms,
                contents.size_bytes,
                contents.live_size_bytes,
                has_begun and self._summaries.finish(segment_id, file, contents.undeleted),
                has_only_live=len(contents.live) == len(contents.undeleted),
            )
        finally:
            file.close()

    def _check_header(self, file: File, segment_id: bytes, path: str) -> None:
        """Logs a warning if the segment header is damaged.

        The records can still be used, because they have their own checksums.
        """
        try:
            header = decode_segment_header(file.read_at(0, _HEADER_COST_BYTES), path)
        except CorruptionError as error:
            _logger.warning("%s", error)
        else:
            if header.segment_id != segment_id:
                _logger.warning(
                    "segment file %s has the header of a different segment (%s)",
                    path,
                    header.segment_id.hex(),
                )

    def _scan_contents(
        self, file: File, segment_id: bytes, path: str
    ) -> Generator[int, None, SegmentContents]:
        yield _OPEN_COST_BYTES
        contents = SegmentContents(file.size_bytes())
        for _ in self._survey.survey(file, segment_id, path, contents):
            yield _HEADER_COST_BYTES
        return contents

    def _rebuild_maps(self, lost: dict[bytes, dict[int, RecordLocation]]) -> Iterator[int]:
        """Rebuilds missing or damaged relocation maps."""
        if self._damaged_maps:
            # A segment that this process is still writing may also contain moved records.
            for segment_id in self._directory.segment_ids():
                if segment_id not in self._scans:
                    yield from self._find_lost(segment_id, lost)
        for segment_id in sorted({*lost, *self._damaged_maps}):
            found = lost.get(segment_id, {})
            origins = (blob_origin(blob_id) for blob_id in self._referenced_blobs(segment_id))
            referenced = {
                origin.offset_bytes for origin in origins if isinstance(origin, PackedOrigin)
            }
            # Unreferenced records are mapped too, and may turn out to be orphans. Such a record is
            # either a blob whose command is still in flight, or a copy that a crash left unmapped
            # before its blob was deleted.
            _logger.log(
                logging.WARNING if referenced & found.keys() else logging.DEBUG,
                "the relocation map of segment %s was lost or damaged, and was rebuilt with %d "
                "blobs",
                segment_id.hex(),
                len(found),
            )
            self._save({segment_id: self._find_map(segment_id).to_dict() | found})
            yield _MAP_COST_BYTES
            for location in found.values():
                self._scans.pop(location.segment_id, None)
        self._damaged_maps.clear()

    def _find_lost(
        self, segment_id: bytes, lost: dict[bytes, dict[int, RecordLocation]]
    ) -> Iterator[int]:
        path = self._directory.segment_path(segment_id)
        try:
            file = self._disk.open(path)
        except FileNotFoundError:
            return
        try:
            contents = yield from self._scan_contents(file, segment_id, path)
        finally:
            file.close()
        for record in contents.lost:
            lost.setdefault(record.origin.segment_id, {})[record.origin.offset_bytes] = (
                record.location
            )

    def _compact(
        self, segment_id: bytes, *, is_tight: bool, reserved: dict[int, Reservation] | None = None
    ) -> Iterator[int]:
        """Compacts a segment.

        Args:
            reserved: The space for each record's copy, by the record's offset. This method removes
                and releases the entries that it uses.
        """
        path = self._directory.segment_path(segment_id)
        try:
            file = self._disk.open(path, writable=True)
        except FileNotFoundError:
            return
        try:
            if not file.try_lock():
                return
            contents = yield from self._scan_contents(file, segment_id, path)
            if self._relocated_counts is None:
                self._relocated_counts = yield from self._count_relocated()
            missing = contents.describe_missing(
                segment_id,
                self._find_map(segment_id),
                self._referenced_blobs(segment_id),
                self._relocated_counts[segment_id],
            )
            if contents.lost:
                # The next pass rescans the segment and maps the records.
                del self._scans[segment_id]
                return
            if missing:
                self._skip(segment_id, missing)
                return
            copies = _RecordCopier(self._blobs, file, path)
            try:
                offsets = [each.location.offset_bytes for each in contents.live]
                if reserved is not None and reserved.keys() >= set(offsets):
                    copies.use([reserved.pop(each) for each in offsets])
                elif is_tight and contents.live:
                    copies.reserve_own_segment(contents.live)
                for record in contents.live:
                    yield copies.copy(record)
                self._make_durable(copies)
            except CorruptionError as error:
                self._skip(segment_id, str(error))
                return
            finally:
                copies.release()
            if self._damaged_maps:
                return  # The other records of the damaged maps must be found first.
            map_cost_bytes = self._update_maps(segment_id, contents, copies)
            # A delete that missed the new map has written its tombstone by now
            # (`PackedBlobs.delete`).
            copies.propagate_deletions()
            for origin in contents.deleted_and_moved:
                blob_deletion.repeat_deletion(self._blobs, packed_blob_id(origin))
            self._remove(segment_id)
            self._observer.compacted(
                contents.live_size_bytes, contents.size_bytes - contents.live_size_bytes
            )
            yield map_cost_bytes
        finally:
            file.close()

    def _make_durable(self, copies: _RecordCopier) -> None:
        copies.sync()

    def _remove(self, segment_id: bytes) -> None:
        path = self._directory.segment_path(segment_id)
        blob_deletion.remove_emptied_segment(self._disk, self._blobs.relocations, path)
        self._scans.pop(segment_id, None)

    def _skip(self, segment_id: bytes, reason: str) -> None:
        _logger.error("cannot compact segment %s of packed blobs: %s", segment_id.hex(), reason)
        self._scans[segment_id].is_skipped = True

    def _count_relocated(self) -> Generator[int, None, Counter[bytes]]:
        counts: Counter[bytes] = Counter()
        for segment_id in self._directory.relocation_map_ids():
            counts.update(self._find_map(segment_id).destination_counts())
            yield _MAP_COST_BYTES
        return counts

    def _update_maps(
        self, segment_id: bytes, contents: SegmentContents, copies: _RecordCopier
    ) -> int:
        """Durably records the copies in the relocation maps.

        All other map entries for the segment are dropped.

        Returns:
            The estimated number of bytes written.
        """
        changed: dict[bytes, dict[int, RecordLocation]] = {}
        for record, location in copies.copied:
            changed.setdefault(record.origin.segment_id, {})[record.origin.offset_bytes] = location
        for origin in contents.deleted_relocated:
            changed.setdefault(origin.segment_id, {})
        maps: dict[bytes, dict[int, RecordLocation]] = {}
        for origin_segment, moved in changed.items():
            merged = self._find_map(origin_segment).to_dict() | moved
            maps[origin_segment] = {
                offset: location
                for offset, location in merged.items()
                if location.segment_id != segment_id
            }
        self._save(maps)
        return _MAP_COST_BYTES * len(maps)

    def _save(self, maps: dict[bytes, dict[int, RecordLocation]]) -> None:
        counts = self._relocated_counts
        self._relocated_counts = None
        self._map_ids.difference_update(maps)
        if counts is not None:
            for origin_segment, locations in maps.items():
                previous = self._find_map(origin_segment).destination_counts()
                counts.subtract(previous)
                counts.update(location.segment_id for location in locations.values())
                for segment_id in previous:
                    if not counts[segment_id]:
                        del counts[segment_id]  # A Counter would keep the entry forever.
        self._blobs.relocations.save(maps)
        self._map_ids.update(segment_id for segment_id, locations in maps.items() if locations)
        self._relocated_counts = counts

    def _find_map(self, segment_id: bytes) -> RelocationMap:
        """Returns the relocation map of a segment. A damaged map is treated as lost."""
        try:
            return self._blobs.relocations.get_map(segment_id)
        except CorruptionError as error:
            if segment_id not in self._damaged_maps:
                _logger.error("%s", error)  # noqa: TRY400 - the message says it all
            self._damaged_maps.add(segment_id)
            return EMPTY_MAP


class _RecordCopier:
    """Copies a segment's records into this process's open segments."""

    def __init__(self, blobs: PackedBlobs, file: File, path: str) -> None:
        self._blobs = blobs
        self._file = file
        self._path = path
        self._reservations: list[Reservation] = []
        self.copied: list[tuple[ReadableRecord, RecordLocation]] = []

    def use(self, reservations: list[Reservation]) -> None:
        """Takes over the space for the records, which must then be copied in this order."""
        self._reservations = reservations

    def reserve_own_segment(self, records: list[ReadableRecord]) -> None:
        """Reserves a whole segment for the records, which must then be copied in this order."""
        sizes_bytes = [record.header.record_size_bytes for record in records]
        self._reservations = self._blobs.writer.reserve_segment(sizes_bytes)

    def copy(self, record: ReadableRecord) -> int:
        """Copies a record, verifying each block. Returns the number of bytes read and written.

        Raises:
            CorruptionError: The record is corrupt.
        """
        header = record.header
        data = record.blocks(self._file, self._path).read(0, header.data_size_bytes)
        if len(self._reservations) == len(self.copied):
            self._reservations.append(self._blobs.writer.reserve(header.record_size_bytes))
        reservation = self._reservations[len(self.copied)]
        offset = reservation.offset_bytes
        encoded = encode_record_header(header, reservation.segment_id, offset)
        reservation.write_at(0, [encoded, data])
        location = RecordLocation(self._blobs.device_number, reservation.segment_id, offset)
        self.copied.append((record, location))
        return 2 * header.record_size_bytes

    def sync(self) -> None:
        """Makes all copies durable."""
        for reservation in {held.segment_id: held for held in self._reservations}.values():
            reservation.sync()

    def release(self) -> None:
        """Releases the space reservations made for the copied records."""
        for reservation in self._reservations:
            reservation.release()

    def propagate_deletions(self) -> None:
        """Deletes the copies of records that were deleted after being copied."""
        headers = ReadAheadFile(self._file)
        for record, _ in self.copied:
            found = read_record_header(
                headers, record.location.segment_id, record.location.offset_bytes, self._path
            )
            if found is not None and found.is_deleted:
                blob_deletion.repeat_deletion(self._blobs, BlobId(record.header.blob_id))
