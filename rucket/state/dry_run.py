"""Runs a command without changing anything, to read the rows that the command will need."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, override

from rucket.ports.index import Transaction
from rucket.state.apply import apply_command
from rucket.state.batched_rows import BatchedRows
from rucket.state.commands import decode_command
from rucket.state.versions.deferred_deletions import REMOVAL_LIMITS, Removal

if TYPE_CHECKING:
    from rucket.ports.index import FullRow, Row, Snapshot, Table
    from rucket.ports.log import LogEntry

    KnownRows = dict[tuple[Table, bytes], tuple[bytes, bytes] | None]


def dry_run(entry: LogEntry, snapshot: Snapshot, known: KnownRows) -> None:
    """Reads the rows that a command would read or write.

    The run ends early if the command scans a table that it has changed.

    Args:
        known: Rows that were read from the same state of the index. New rows are added.

    Raises:
        CorruptionError, UnknownFormatError: See `apply_entries`.
    """
    rows = BatchedRows(_ReadingTransaction(snapshot, known))
    command = decode_command(entry.payload)
    removal = Removal(entry.hlc, rows, REMOVAL_LIMITS[entry.payload[0]])
    with suppress(_DiscardedWriteError):
        apply_command(command, entry.hlc, rows, removal)
    rows.flush()


class _DiscardedWriteError(Exception):
    """The result of a read could depend on a write that the dry run has discarded."""


class _ReadingTransaction(Transaction):
    """A transaction that reads each row instead of writing the row."""

    def __init__(self, snapshot: Snapshot, known: KnownRows) -> None:
        self._snapshot = snapshot
        self._known = known
        self._changed: set[Table] = set()

    @override
    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        self._stop_if_changed(table)
        return self._load(table, key)

    @override
    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        rows = self._snapshot.scan(table, start, stop, limit)
        self._stop_if_changed(table)
        return rows

    @override
    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        rows = self._snapshot.scan_with_attachments(table, start, limit)
        self._stop_if_changed(table)
        return rows

    @override
    def put(self, table: Table, key: bytes, value: bytes, attachment: bytes = b"") -> None:
        self._touch(table, key)

    @override
    def delete(self, table: Table, key: bytes) -> None:
        self._touch(table, key)

    @override
    def delete_range(self, table: Table, start: bytes, stop: bytes) -> None:
        self._touch(table, start)

    def _touch(self, table: Table, key: bytes) -> None:
        self._changed.add(table)
        self._load(table, key)

    def _load(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        if (table, key) not in self._known:
            self._known[table, key] = self._snapshot.get_with_attachment(table, key)
        return self._known[table, key]

    def _stop_if_changed(self, table: Table) -> None:
        if table in self._changed:
            raise _DiscardedWriteError
