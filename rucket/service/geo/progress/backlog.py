"""Measures the changes that this region has not delivered to its peers, by bucket.

The backlog is the log after a stream's position. A meter remembers the totals of whole blocks of
records, so a long outage does not make each measurement slower. If a full sync is running or will
be needed, the log does not show what is missing, and the buckets' sizes give an upper bound.
"""

from __future__ import annotations

import heapq
import sys
from contextlib import closing, suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import LogPositionLostError
from rucket.model.hlc import physical_ms_of
from rucket.model.messages.backlog_messages import BacklogReport, BucketBacklog
from rucket.ports.index import Table
from rucket.service.geo.progress.pending import COUNTED_MAX, pending_versions
from rucket.service.geo.progress.stream_notes import FULL_SYNC, STREAM_PREFIX
from rucket.state.changes import RemovalChange, VersionChange, changes_of
from rucket.state.commands import CompleteMultipartUpload, MergeVersion, PutObject, decode_command
from rucket.state.inspection.recount import all_rows
from rucket.state.rows import BUCKET, applied_position, find_statistics
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from rucket.model.records import StreamPosition
    from rucket.ports.index import IndexReader, OffloadingReader, Snapshot
    from rucket.ports.log import LogEntry, LogReader
    from rucket.service.context import GatewayContext, ServiceContext
    from rucket.service.geo.progress.full_sync import FullSync

BUCKETS_LISTED_MAX: Final = 5

_BLOCK_RECORDS: Final = 1000
_NEW_BLOCKS_MAX: Final = 50
"""Limits the work of one measurement. The next measurement continues the count."""

_READ_SIZE_BYTES_MAX: Final = 1024 * 1024
_LAST_KEY: Final = chr(sys.maxunicode)
_MS_PER_S: Final = 1000


class _Amount(NamedTuple):
    objects: int
    size_bytes: int
    oldest_hlc: int


@dataclass(slots=True)
class Tally:
    """The totals of some changes. `records` and `oldest_hlc` also cover buckets and identities."""

    records: int = 0
    oldest_hlc: int = sys.maxsize
    buckets: dict[str, _Amount] = field(default_factory=dict)

    def count(self, hlc: int, records: int = 1) -> None:
        """Counts changes of any kind, the oldest of which has the timestamp `hlc`."""
        self.records += records
        self.oldest_hlc = min(self.oldest_hlc, hlc)

    def add(self, bucket: str, amount: _Amount) -> None:
        """Adds changes to the objects of a bucket. The caller also calls `count`."""
        if (known := self.buckets.get(bucket)) is not None:
            oldest_hlc = min(known.oldest_hlc, amount.oldest_hlc)
            amount = _Amount(known[0] + amount[0], known[1] + amount[1], oldest_hlc)
        self.buckets[bucket] = amount

    def merge(self, other: Tally) -> None:
        """Adds all changes of another tally."""
        self.count(other.oldest_hlc, other.records)
        for bucket, amount in other.buckets.items():
            self.add(bucket, amount)


class Backlog(NamedTuple):
    """A report, and the number of undelivered changes of all kinds."""

    report: BacklogReport
    records: int


class BacklogMeter:
    """Measures backlogs for one process. Its methods block, and may run in several threads."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._blocks: dict[int, Tally] = {}
        self._applied = 0

    def measure(
        self, index: IndexReader | OffloadingReader, log: LogReader, region: str
    ) -> Backlog:
        """Returns the backlog for a peer.

        Raises:
            OperatingError: The index or the log cannot be read.
        """
        position, full_sync, applied, tally = index.read(lambda rows: self._poll(rows, region))
        accuracy = "exact" if tally.records < COUNTED_MAX else "at-least"
        logged, uncounted = None, 0
        if position is not None:
            with suppress(LogPositionLostError):
                logged, uncounted = self._count_log(log, position.sequence_number, applied)
        if logged is not None and full_sync is None:
            tally.merge(logged)
            return self._report(tally, "at-least" if uncounted else accuracy, uncounted)
        since_hlcs = [] if logged is not None or position is None else [position.hlc]
        since_hlcs += [full_sync.since_hlc] if full_sync is not None and full_sync.since_hlc else []
        since_hlc = min(since_hlcs, default=0)
        if since_hlc:
            tally.count(since_hlc, 0)
        if logged is not None:
            tally.count(logged.oldest_hlc, logged.records)
        elif position is not None:
            uncounted = max(0, applied - position.sequence_number)
        if logged is None or uncounted or accuracy != "exact":
            full_sync, tally.buckets = None, {}  # Only the size of all buckets is an upper bound.
        else:
            tally.merge(Tally(buckets=logged.buckets))
        tally.merge(index.read(lambda rows: _count_stored(rows, full_sync, since_hlc)))
        return self._report(tally, "at-most", uncounted)

    def _poll(
        self, snapshot: Snapshot, region: str
    ) -> tuple[StreamPosition | None, FullSync | None, int, Tally]:
        """Returns a stream's position, its full sync, the log's end and the pending versions."""
        stream, (applied, _) = STREAM_PREFIX + region, applied_position(snapshot)
        names = self._context.settings.other_regions
        positions = {name: stream_position(snapshot, STREAM_PREFIX + name) for name in names}
        needed = min((it.sequence_number for it in positions.values() if it), default=applied)
        for start in list(self._blocks):
            if (
                start < needed or applied < self._applied
            ):  # A log that loses its tail reuses numbers.
                self._blocks.pop(start, None)
        self._applied, pending = applied, Tally()
        for each in pending_versions(snapshot, stream, COUNTED_MAX):
            pending.count(each.version.hlc)
            pending.add(each.bucket_name, _Amount(1, each.size_bytes, each.version.hlc))
        return positions[region], FULL_SYNC.read(snapshot, stream), applied, pending

    def _count_log(self, log: LogReader, after: int, applied: int) -> tuple[Tally, int]:
        """Returns the totals of the records after a position, and how many were not counted."""
        tally, new_count = Tally(), 0
        while after < applied:
            last = min(applied, after - after % _BLOCK_RECORDS + _BLOCK_RECORDS)
            is_whole = last - after == _BLOCK_RECORDS
            if (block := self._blocks.get(after) if is_whole else None) is None:
                if new_count == _NEW_BLOCKS_MAX:
                    break
                block, new_count = _count_records(log, after, last), new_count + 1
                if is_whole:
                    self._blocks[after] = block
            tally.merge(block)
            after = last
        return tally, max(0, applied - after)

    def _report(self, tally: Tally, accuracy: str, uncounted: int) -> Backlog:
        now_ms = self._context.clock.wall_ms()

        def age_s(hlc: int) -> float:
            return max(0, now_ms - physical_ms_of(hlc)) / _MS_PER_S

        def measured(value: float) -> bool:
            return bool(value) or accuracy != "at-least"

        amounts = tally.buckets
        oldest = heapq.nsmallest(
            BUCKETS_LISTED_MAX, amounts, key=lambda it: (amounts[it][2], -amounts[it][1], it)
        )
        objects = sum(each.objects for each in amounts.values())
        size_bytes = sum(each.size_bytes for each in amounts.values())
        lag_s = 0.0 if tally.oldest_hlc == sys.maxsize else age_s(tally.oldest_hlc)
        report = BacklogReport(
            accuracy,
            objects if measured(objects) else None,
            size_bytes if measured(size_bytes) else None,
            lag_s if measured(lag_s) else None,
            tuple(BucketBacklog(it, *amounts[it][:2], age_s(amounts[it][2])) for it in oldest),
        )
        return Backlog(report, tally.records + uncounted)


async def measure_backlog(context: GatewayContext, region: str) -> Backlog:
    """Returns the backlog for a peer, from the meter of this gateway process."""
    meter, index, open_log = (
        context.singleton(BacklogMeter),
        context.offloading_index,
        context.open_log,
    )
    assert index is not None, "every gateway process has an offloading index reader"
    assert open_log is not None, "every gateway process can open the log"

    def measure() -> Backlog:
        with closing(open_log()) as log:
            return meter.measure(index, log, region)

    return await context.tasks.run_blocking(measure)


def _count_records(log: LogReader, after: int, last: int) -> Tally:
    tally = Tally()
    while after < last:
        entries = log.read(after, last, _READ_SIZE_BYTES_MAX)
        for entry in entries:
            _count_record(tally, entry)
        after = entries[-1].sequence_number
    return tally


def _count_record(tally: Tally, entry: LogEntry) -> None:
    command = decode_command(entry.payload)
    if not (changes := changes_of(command, entry.hlc)):
        return
    tally.count(entry.hlc)
    if isinstance(changes[0], VersionChange | RemovalChange):
        size_bytes = 0
        if isinstance(command, PutObject | CompleteMultipartUpload | MergeVersion):
            size_bytes = command.metadata.size_bytes
        tally.add(changes[0].bucket_name, _Amount(1, size_bytes, entry.hlc))


def _count_stored(snapshot: Snapshot, full_sync: FullSync | None, since_hlc: int) -> Tally:
    """Returns the contents of the buckets that a full sync has not finished, or of all buckets."""
    tally = Tally()
    for _, value in all_rows(snapshot, Table.BUCKETS):
        bucket = BUCKET.decode(value)
        stored = find_statistics(snapshot, bucket.bucket_id)
        if stored is None or (full_sync and full_sync.has_passed(bucket.name, _LAST_KEY, 0)):
            continue
        if objects := stored.object_count + stored.noncurrent_count + stored.delete_marker_count:
            hlc = max(since_hlc, bucket.created_hlc)
            tally.count(hlc, objects)
            size_bytes = stored.size_bytes + stored.noncurrent_size_bytes
            tally.add(bucket.name, _Amount(objects, size_bytes, hlc))
    return tally
