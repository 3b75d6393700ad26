"""Finds out which rows a function reads, without waiting for the database."""

from __future__ import annotations

from typing import TYPE_CHECKING

from typing_extensions import override

from rucket.ports.database import KeyRange, stored_key
from rucket.ports.index import Snapshot

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.database.scanned_ranges import ScannedRanges
    from rucket.ports.database import StoredRow
    from rucket.ports.index import FullRow, Row, Table


class Rehearsal(Snapshot):
    """Shows the cached rows, treats all other rows as absent, and records which rows those were.

    The results are therefore wrong, and must be discarded.
    """

    def __init__(self, rows: Mapping[bytes, StoredRow | None], scans: ScannedRanges) -> None:
        self._rows, self._scans = rows, scans
        self.missing_keys: dict[bytes, None] = {}
        self.missing_ranges: list[KeyRange] = []

    @property
    def missing_count(self) -> int:
        """The number of keys and ranges that have been recorded."""
        return len(self.missing_keys) + len(self.missing_ranges)

    @override
    def get_with_attachment(self, table: Table, key: bytes) -> StoredRow | None:
        stored = stored_key(table, key)
        if stored not in self._rows:
            self.missing_keys[stored] = None
        return self._rows.get(stored)

    @override
    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        keys = KeyRange.of(table, start, stop, limit)
        rows, is_known = self._scans.find(keys)
        if not (is_known or rows):  # A range that was too long to fetch ahead is not tried again.
            self.missing_ranges.append(keys)
        return rows if is_known else []

    @override
    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        return []
