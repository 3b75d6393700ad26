"""Finds the overwrites of objects that are still in transit, which a grant must follow.

A region that has not received an object takes its overwrite for a new key, which is not a removal
(`rucket.state.regions.removals`). Before a grant, the regions therefore exchange the names of their
unsent writes, and each region looks for its own newer versions of those keys. If a list is too
long, any unsent write of the other regions may be such an overwrite.
"""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import OperatingError
from rucket.model.records import StreamPosition
from rucket.model.setting_requests import UnsentWrite, UnsentWrites
from rucket.ports.index import read_ahead
from rucket.service.geo.progress.pending import pending_versions
from rucket.service.geo.progress.stream_notes import FULL_SYNC, STREAM_PREFIX
from rucket.state.changes import VersionChange, changes_of, find_changed_versions
from rucket.state.commands import decode_command
from rucket.state.regions.causality import version_vector_of
from rucket.state.rows import applied_position, find_bucket, find_object
from rucket.state.rules.stream_rules import stream_position
from rucket.state.versions.object_versions import arrival_hlc

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable

    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogReader
    from rucket.service.context import ServiceContext

_WRITES_MAX: Final = 500
_KEY_LENGTHS_MAX: Final = 64 * 1024
"""The list must cross a saturated link before its region counts as unreachable."""

_READ_S_MAX: Final = 0.5
"""A region that responds late, or with an error, counts as unreachable, and no grant follows it."""

_RECORDS_MAX: Final = 5000
_READ_SIZE_BYTES_MAX: Final = 1024 * 1024
_UNKNOWN: Final = UnsentWrites(is_complete=False)


class _Scan(NamedTuple):
    """The changed versions of the log records after `after` up to `last`, by sequence number."""

    after: int
    last: StreamPosition
    versions: tuple[tuple[int, VersionChange], ...] = ()


_NO_SCAN: Final = _Scan(0, StreamPosition(0, 0))


class _ScanCache:
    """The last scan of a process. Behind a long transfer, all grants need the same records."""

    def __init__(self, _context: ServiceContext) -> None:
        self.scan = _NO_SCAN

    def reusable(self, after: int, last: int) -> _Scan:
        """Returns the last scan if it covers the start of a range, and otherwise an empty scan."""
        if self.scan.after <= after < self.scan.last.sequence_number <= last:
            return self.scan
        return _Scan(after, StreamPosition(after, 0))


async def list_unsent_writes(
    context: ServiceContext,
    open_log: Callable[[], LogReader] | None,
    scope: str,
    regions: Collection[str],
) -> UnsentWrites:
    """Returns the local writes in a bucket, or in all buckets, that one of `regions` may lack."""
    if context.cluster is not None:
        await context.cluster.read_barrier()
    changes: list[VersionChange] = []
    with context.index.snapshot() as snapshot:
        after = last = applied_position(snapshot)[0]
        for name in context.settings.other_regions:
            if name not in regions:
                continue
            position = stream_position(snapshot, stream := STREAM_PREFIX + name)
            pending = pending_versions(snapshot, stream, _WRITES_MAX + 1)
            if position is None or FULL_SYNC.exists(snapshot, stream) or len(pending) > _WRITES_MAX:
                return _UNKNOWN
            after = min(after, position.sequence_number)
            changes += [each.change for each in pending]
    if after < last:
        cache = context.singleton(_ScanCache)
        known = cache.reusable(after, last)
        if open_log is None or last - known.last.sequence_number > _RECORDS_MAX:
            return _UNKNOWN
        try:
            reading = context.tasks.run_blocking(_logged_versions, open_log, known, after, last)
            scan = await context.tasks.within(_READ_S_MAX, reading)
        except OperatingError, TimeoutError:
            return _UNKNOWN
        cache.scan = scan if len(scan.versions) <= _RECORDS_MAX else _NO_SCAN
        changes += [change for _, change in scan.versions]
    writes = dict.fromkeys(
        UnsentWrite(each.bucket_name, each.key, each.version)
        for each in changes
        if each.version is not None and not each.changed_hlc and scope in ("", each.bucket_name)
    )
    if len(writes) > _WRITES_MAX or sum(len(each.key) for each in writes) > _KEY_LENGTHS_MAX:
        return _UNKNOWN
    return UnsentWrites(tuple(writes))


def _logged_versions(
    open_log: Callable[[], LogReader], known: _Scan, after: int, last: int
) -> _Scan:
    """Scans the records after `after` up to `last`, but reads only those that `known` lacks."""
    found, end = [each for each in known.versions if each[0] > after], known.last
    with closing(open_log()) as log:
        if end.hlc and log.read(end.sequence_number - 1, end.sequence_number, 1)[0].hlc != end.hlc:
            found, end = [], StreamPosition(after, 0)  # The log has been replaced by an older one.
        while end.sequence_number < last:
            entries = log.read(end.sequence_number, last, _READ_SIZE_BYTES_MAX)
            for entry in entries:
                changes = changes_of(decode_command(entry.payload), entry.hlc)
                number = entry.sequence_number
                found += [(number, each) for each in changes if isinstance(each, VersionChange)]
            end = StreamPosition(entries[-1].sequence_number, entries[-1].hlc)
    return _Scan(after, end, tuple(found))


def combined(lists: Iterable[UnsentWrites]) -> UnsentWrites:
    """Returns the unsent writes of several regions."""
    lists = list(lists)
    writes = tuple(write for each in lists for write in each.writes)
    return UnsentWrites(writes, all(each.is_complete for each in lists))


def unnoticed_overwrites(
    snapshot: Snapshot, region: str, writes: tuple[UnsentWrite, ...]
) -> dict[str, int]:
    """Returns the timestamp of each bucket's last local overwrite of a version in transit."""

    def overwrite_hlc(rows: Snapshot, write: UnsentWrite) -> int:
        bucket = find_bucket(rows, write.bucket_name)
        current = None if bucket is None else find_object(rows, bucket.bucket_id, write.key)
        if bucket is None or current is None or current.home_region != region:
            return 0
        if current.hlc < write.version.hlc or region in version_vector_of(current):
            return 0  # The local write has lost, or is already a removal.
        # The arrival of the other version has made the local write a removal too.
        change = VersionChange(bucket.bucket_id, bucket.name, write.key, write.version)
        return 0 if find_changed_versions(rows, change) else arrival_hlc(current)

    found: dict[str, int] = {}
    for write in read_ahead(snapshot, writes, overwrite_hlc):
        if hlc := overwrite_hlc(snapshot, write):
            found[write.bucket_name] = max(hlc, found.get(write.bucket_name, 0))
    return found
