"""Collects the permission changes that a lane has to send, and what each of them must follow."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.jobs.regions.changes import read_changes
from rucket.jobs.regions.restrictions.rescans import changed_settings, changed_versions
from rucket.model.errors import CorruptionError, LogPositionLostError
from rucket.model.records import StreamPosition
from rucket.service.geo.permissions.reported_positions import was_reported
from rucket.service.geo.progress.stream_notes import LaneProgress
from rucket.state.changes import BucketChange, RemovalChange, VersionChange
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.ports.index import IndexReader
    from rucket.ports.log import LogReader
    from rucket.state.changes import Change

QUEUED_MAX: Final = 10_000
LAG_RECORDS_MAX: Final = 20_000
"""If more log records are unread, the index shows a revocation sooner than the log does."""

_READ_SIZE_BYTES_MAX: Final = 1024 * 1024
_BUCKETS_MAX: Final = 1000


class Origin(NamedTuple):
    """The timestamp of a change, and of the last earlier object change in its scope."""

    hlc: int
    needs_hlc: int


class _Queue:
    """Changes to send, from the log or from a rescan. A rescan does not know their origins."""

    def __init__(self, scan: Callable[[int], Iterator[list[Change]]]) -> None:
        self.changes: dict[Change, Origin | None] = {}
        self._scan = scan
        self._pages: Iterator[list[Change]] | None = None
        self._running_since_hlc: int | None = None
        self._next_since_hlc: int | None = None

    @property
    def is_scanning(self) -> bool:
        return self._running_since_hlc is not None or self._next_since_hlc is not None

    def rescan(self, since_hlc: int) -> None:
        owed = self._next_since_hlc
        self._next_since_hlc = since_hlc if owed is None else min(since_hlc, owed)

    def read_page(self) -> bool:
        """Continues a rescan if the queue has space. Returns whether it did."""
        if not self.is_scanning or len(self.changes) >= QUEUED_MAX // 2:
            return False
        if self._running_since_hlc is None:
            self._running_since_hlc, self._next_since_hlc = self._next_since_hlc, None
        assert self._running_since_hlc is not None, "a rescan is owed"
        # A generator ends with its first error, so a failed read starts the rescan again.
        pages, self._pages = self._pages or self._scan(self._running_since_hlc), None
        if (page := next(pages, None)) is None:
            self._running_since_hlc = None
            return True
        self._pages = pages
        for change in page:
            self.changes.setdefault(change, None)
        return True


class Outbox:
    """Follows the log for one lane. Its methods are called from one thread at a time.

    Identities and bucket settings are sent before attributes of versions, so that a bulk change of
    tags or ACLs does not delay a revocation.

    Attributes:
        position: The position up to which the log has been read.
        has_moved: Whether the log has had more than progress records since this was last cleared.
        moved_hlc: The log has only progress records between this timestamp and `position`.
        announced_hlc: See `LaneProgress`.
        may_miss_acls: Whether the changed ACL of a deleted or overwritten version may have been
            left out since this was last cleared. A rescan cannot find such a change.
    """

    def __init__(self, index: IndexReader, log: LogReader, progress: LaneProgress) -> None:
        self._index = index
        self._log = log
        self.position = progress.position
        self.has_moved = self.may_miss_acls = False
        self.moved_hlc = progress.position.hlc
        self.announced_hlc = progress.announced_hlc
        self._floor_hlc = progress.floor_hlc
        self._last_changes = dict(progress.last_changes)
        self._last_hlc = max([self._floor_hlc, *self._last_changes.values()])
        self._settings = _Queue(lambda since_hlc: changed_settings(index, since_hlc))
        self._versions = _Queue(lambda since_hlc: changed_versions(index, since_hlc))
        self._scanned_number = self.position.sequence_number

    @property
    def has_settings(self) -> bool:
        """Whether changes to identities or bucket settings are waiting to be sent."""
        return bool(self._settings.changes) or self._settings.is_scanning

    @property
    def is_empty(self) -> bool:
        """Whether everything up to `position` has been sent."""
        return not any(
            each.changes or each.is_scanning for each in (self._settings, self._versions)
        )

    def rescan(self, since_hlc: int) -> None:
        """Arranges to send every permission that has changed after a timestamp."""
        self._settings.rescan(since_hlc)
        self._versions.rescan(since_hlc)

    def collect(self) -> bool:
        """Reads the next log records and index rows. Returns whether there were any. Blocks."""
        has_read = len(self._settings.changes) < QUEUED_MAX and self._read_log()
        self.may_miss_acls |= self._versions.is_scanning
        return self._settings.read_page() or self._versions.read_page() or has_read

    def peek(self, count: int) -> dict[Change, Origin | None]:
        """Returns the changes to send next."""
        return dict(islice((self._settings.changes or self._versions.changes).items(), count))

    def remove(self, changes: list[Change]) -> None:
        """Removes changes that the other region has stored."""
        for change in changes:
            queue = self._versions if isinstance(change, VersionChange) else self._settings
            del queue.changes[change]

    def progress(self, complete_hlc: int) -> LaneProgress:
        """Returns the state to store, without the object changes that have arrived."""
        self._forget_until(min(complete_hlc, self._last_hlc))
        return LaneProgress(
            self.position, self._floor_hlc, dict(self._last_changes), self.announced_hlc
        )

    def has_lost(self, announced: StreamPosition) -> bool:
        """Returns whether the log may lack a position that the other region has seen. Blocks.

        This happens if the region has returned with old state, and has reused the record's number.
        """
        if announced.hlc <= self.announced_hlc:
            return False
        if self._index.read(lambda snapshot: was_reported(snapshot, announced)):
            return False
        number = announced.sequence_number
        if self._index.read(applied_position)[0] < number:
            return True
        try:
            return self._log.read(number - 1, number, _READ_SIZE_BYTES_MAX)[0].hlc != announced.hlc
        except LogPositionLostError, CorruptionError:
            return True

    def _forget_until(self, hlc: int) -> None:
        self._floor_hlc = floor_hlc = max(self._floor_hlc, hlc)
        self._last_hlc = max(self._last_hlc, floor_hlc)
        self._last_changes = {k: v for k, v in self._last_changes.items() if v > floor_hlc}

    def _read_log(self) -> bool:
        try:
            found = read_changes(self._index, self._log, self.position, _READ_SIZE_BYTES_MAX)
        except LogPositionLostError:
            self.rescan(self.position.hlc)
            self.position = StreamPosition(*self._index.read(applied_position))
            self._forget_until(self.position.hlc)
            self.has_moved, self.moved_hlc = True, self.position.hlc
            return True
        read_number = max(self._scanned_number, self.position.sequence_number)
        if found.applied - read_number > LAG_RECORDS_MAX:
            self._settings.rescan(self.position.hlc)
            self._scanned_number = found.applied
        for hlc, changes in found.by_record:
            for change in changes:
                self._add(change, hlc)
        if len(self._last_changes) > _BUCKETS_MAX:
            self._forget_until(sorted(self._last_changes.values())[-_BUCKETS_MAX // 2])
        self.position = found.position
        if found.needs_commit:
            self.has_moved, self.moved_hlc = True, found.position.hlc
        return found.has_records

    def _add(self, change: Change, hlc: int) -> None:
        if isinstance(change, BucketChange):
            self._settings.changes[change] = self._origin_in(change.name, hlc)
        elif not isinstance(change, VersionChange | RemovalChange):
            self._settings.changes[change] = Origin(hlc, self._last_hlc)
        else:
            if isinstance(change, VersionChange) and change.changed_hlc:
                if len(self._versions.changes) < QUEUED_MAX:
                    self._versions.changes[change] = self._origin_in(change.bucket_name, hlc)
                else:
                    self._versions.rescan(hlc - 1)
            self._last_changes[change.bucket_name] = self._last_hlc = hlc

    def _origin_in(self, bucket: str, hlc: int) -> Origin:
        return Origin(hlc, self._last_changes.get(bucket, self._floor_hlc))
