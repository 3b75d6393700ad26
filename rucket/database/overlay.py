"""A transaction that buffers its writes, and reads the large tables in few round trips."""

from __future__ import annotations

import sys
from collections import defaultdict
from typing import TYPE_CHECKING, Final

from typing_extensions import override

from rucket.database.completeness import fetch_if_complete
from rucket.model.errors import CorruptionError, CorruptRowError
from rucket.ports.database import DatabaseUnavailableError, KeyRange, stored_key
from rucket.ports.index import SMALL_TABLES, Table, Transaction

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.database.batches import Changes
    from rucket.ports.database import Head, Mark, RowSource, StoredRow
    from rucket.ports.index import FullRow, Row, Snapshot

ROWS_PER_SCAN: Final = 5000


class FencedError(DatabaseUnavailableError):
    """The database is not in the state that the writer expects, so the writer's term is over."""

    def __init__(self) -> None:
        super().__init__("another node has become the writer of the metadata database")


class RemoteRows:
    """Caches what one batch has read from the database. Every read must see exactly `mark`."""

    def __init__(self, source: RowSource, mark: Mark) -> None:
        self._source, self._mark = source, mark
        self._is_complete = False
        self.rows: Changes = {}
        self.ranges: dict[KeyRange, list[Row]] = {}

    def load(self, keys: Collection[bytes], ranges: Collection[KeyRange]) -> bool:
        """Reads rows and ranges, and returns whether any row exists. This call blocks.

        Raises:
            FencedError: The database has changed.
            CorruptionError: A row is damaged. `CorruptRowError` is reserved for the local copy.
        """
        try:
            return self._load(keys, ranges)
        except CorruptRowError as error:
            raise CorruptionError(error.subject, error.detail) from error

    def _load(self, keys: Collection[bytes], ranges: Collection[KeyRange]) -> bool:
        has_rows = False
        if keys or not self._is_complete:  # A commit would hide that rows are missing.
            head, rows = fetch_if_complete(self._source, keys)
            self._check(head)
            self._is_complete = True
            self.rows.update({key: rows.get(key) for key in keys})
            has_rows = bool(rows)
        if ranges:
            head, pages = self._source.scan(list(ranges))
            self._check(head)
            for wanted, page in zip(ranges, pages, strict=True):
                self.ranges[wanted] = [(key[1:], value) for key, value, _ in page]
            has_rows |= any(pages)
        return has_rows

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
    def get(self, table: Table, key: bytes) -> bytes | None:
        row = self.get_with_attachment(table, key)
        return None if row is None else row[0]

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
        if keys not in self._remote.ranges:
            if self.is_guessing:
                self.guessed_ranges[keys] = None
                return []
            self._remote.load((), [keys])
        return self._remote.ranges[keys]

    @override
    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        keys = [key for key, _ in self.scan(table, start, None, limit)]
        if table not in SMALL_TABLES:
            self._remote.load([stored_key(table, key) for key in keys], ())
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
