"""A transaction that buffers its writes, and reads the large tables in few round trips."""

from __future__ import annotations

import sys
from collections import defaultdict
from typing import TYPE_CHECKING, Final, override

from rucket.database.completeness import fetch_if_complete
from rucket.database.scanned_ranges import ScannedRanges, merge_ranges
from rucket.model.errors import CorruptionError, CorruptRowError
from rucket.ports.database import DatabaseUnavailableError, KeyRange, stored_key
from rucket.ports.index import SMALL_TABLES, Table, Transaction

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.database.batches import Changes
    from rucket.ports.database import Head, Mark, RowSource, StoredRow
    from rucket.ports.index import FullRow, Row, Snapshot

ROWS_PER_SCAN: Final = 5000
_ROWS_AHEAD_MIN: Final = 64


class FencedError(DatabaseUnavailableError):
    """The database is not in the state that the writer expects, so the writer's term is over."""

    def __init__(self) -> None:
        super().__init__("another node has become the writer of the metadata database")


class RemoteRows:
    """Caches what one batch has read from the database. Every read must see exactly `mark`.

    Args:
        command_count: The size of the batch. Each command may consume a row of the same range.
    """

    def __init__(self, source: RowSource, mark: Mark, command_count: int = 1) -> None:
        self._source, self._mark = source, mark
        self._rows_ahead_min = max(_ROWS_AHEAD_MIN, 2 * command_count)
        self._is_complete = False
        self.rows: Changes = {}
        self.ranges = ScannedRanges()

    def load(self, keys: Collection[bytes], ranges: Collection[KeyRange]) -> bool:
        """Reads rows and ranges, and returns whether any row exists. This call blocks.

        Raises:
            FencedError: The database has changed.
            CorruptionError: A row is damaged. `CorruptRowError` is reserved for the local copy.
        """
        try:
            return self._load_keys(keys) | self._load_ranges(ranges)
        except CorruptRowError as error:
            raise CorruptionError(error.subject, error.detail) from error

    def _load_keys(self, keys: Collection[bytes]) -> bool:
        if not keys and self._is_complete:  # A commit would hide that rows are missing.
            return False
        head, rows = fetch_if_complete(self._source, keys)
        self._check(head)
        self._is_complete = True
        self.rows.update({key: rows.get(key) for key in keys})
        return bool(rows)

    def _load_ranges(self, ranges: Collection[KeyRange]) -> bool:
        if not ranges:
            return False
        needed = merge_ranges(ranges)
        extended = list(map(self._extend, needed))
        try:
            return self._scan(extended)
        except CorruptionError:
            if extended == needed:
                raise
            return self._scan(needed)  # A damaged row must fail only the commands that need it.

    def _extend(self, keys: KeyRange) -> KeyRange:
        """Reads further if the batch is walking through a range, as deletions of versions do."""
        known_count = self.ranges.count_before(keys)
        ahead_count = min(max(self._rows_ahead_min, 4 * known_count), ROWS_PER_SCAN)
        return keys._replace(limit=max(keys.limit, ahead_count)) if known_count else keys

    def _scan(self, ranges: Sequence[KeyRange]) -> bool:
        head, pages = self._source.scan(ranges)
        self._check(head)
        for wanted, page in zip(ranges, pages, strict=True):
            self.ranges.add(wanted, page)
        return any(pages)

    def _check(self, head: Head) -> None:
        if head.mark != self._mark:
            raise FencedError


class Overlay(Transaction):
    """The rows of the local copy and of the database, with uncommitted changes on top.

    Attributes:
        is_guessing: Whether rows that are not cached are treated as absent instead of being read.
        guessed_keys, guessed_ranges: The reads that were treated in this way, in order.
        expired: For each range of OUTCOMES that was deleted, its end by its start. New outcomes
            always have greater keys, so the next deletion can skip the database's dead rows.
    """

    def __init__(self, local: Snapshot, remote: RemoteRows, *, is_guessing: bool = False) -> None:
        self._local, self._remote = local, remote
        self._changes: defaultdict[Table, Changes] = defaultdict(dict)
        self.is_guessing = is_guessing
        self.guessed_keys: dict[bytes, None] = {}
        self.guessed_ranges: dict[KeyRange, None] = {}
        self.expired: dict[bytes, bytes] = {}

    def changes(self) -> Changes:
        """Returns all changes by stored key."""
        return {
            stored_key(table, key): row
            for table, rows in self._changes.items()
            for key, row in rows.items()
        }

    @override
    def get_with_attachment(self, table: Table, key: bytes) -> StoredRow | None:
        changes = self._changes[table]
        if key in changes:
            return changes[key]
        if table in SMALL_TABLES:
            return self._local.get_with_attachment(table, key)
        key = stored_key(table, key)
        if key not in self._remote.rows:
            if self.is_guessing:
                self.guessed_keys[key] = None
                return None
            self._remote.load([key], ())
        return self._remote.rows[key]

    @override
    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        changed = {
            key: row
            for key, row in self._changes[table].items()
            if start <= key and (stop is None or key < stop)
        }
        stored = self._scan_stored(table, start, stop, min(limit + len(changed), sys.maxsize))
        rows = [row for row in stored if row[0] not in changed]
        rows += [(key, row[0]) for key, row in changed.items() if row is not None]
        return sorted(rows)[:limit]

    def _scan_stored(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        if table in SMALL_TABLES:
            return self._local.scan(table, start, stop, limit)
        keys = KeyRange.of(table, start, stop, limit)
        rows, is_known = self._remote.ranges.find(keys)
        if is_known:
            return rows
        if self.is_guessing:
            self.guessed_ranges[keys] = None
            return rows
        self._remote.load((), [keys])
        return self._remote.ranges.find(keys)[0]

    @override
    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        keys = [key for key, _ in self.scan(table, start, None, limit)]
        if table not in SMALL_TABLES and (len(keys) > _ROWS_AHEAD_MIN or not self.is_guessing):
            stored = (stored_key(table, key) for key in keys)
            self._remote.load([key for key in stored if key not in self._remote.rows], ())
        return [(key, *row) for key in keys if (row := self.get_with_attachment(table, key))]

    @override
    def put(self, table: Table, key: bytes, value: bytes, attachment: bytes = b"") -> None:
        self._changes[table][key] = value, attachment

    @override
    def delete(self, table: Table, key: bytes) -> None:
        self._changes[table][key] = None

    @override
    def delete_range(self, table: Table, start: bytes, stop: bytes) -> None:
        changes = self._changes[table]
        changes.update({key: None for key in changes if start <= key < stop})
        if table is Table.OUTCOMES:
            self.expired[start], start = stop, self.expired.get(start, start)
        while True:
            rows = self._scan_stored(table, start, stop, ROWS_PER_SCAN)
            changes.update({key: None for key, _ in rows})
            if len(rows) < ROWS_PER_SCAN:
                return
            start = rows[-1][0] + b"\0"
