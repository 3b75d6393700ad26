"""Snapshots for the event loop, which raise `RowsNeededError` instead of waiting for a row."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, override

from rucket.ports.database import KeyRange, stored_key
from rucket.ports.index import SMALL_TABLES, PreloadingSnapshot, ReadSnapshot, Table
from rucket.state.access.authorization_epoch import is_covered_by_epoch
from rucket.state.entity_kinds import KINDS
from rucket.state.rows import APPLIED

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rucket.database.reads.batching import Fetched, Need
    from rucket.ports.database import StoredRow
    from rucket.ports.index import FullRow, KeyGrouping, Row, Snapshot


BATCHED_SCAN_ROWS_MAX: Final = 64
"""Longer scans need their own transaction, because a batch also fetches the attachments."""


class RowsNeededError(AssertionError):
    """A read needs rows from the database. Outside a lookup, this is a programming error.

    Attributes:
        needs: The rows to fetch. Empty if the read cannot be batched.
    """

    def __init__(self, table: Table, needs: Sequence[Need] = ()) -> None:
        super().__init__(table)
        self.needs = needs

    @override
    def __str__(self) -> str:
        return (
            f"the table {self.args[0].name} was read on the event loop. "
            "Use IndexReader.look_up, resolve, query or offload"
        )


class _PartialSnapshot(PreloadingSnapshot, ReadSnapshot):
    @override
    def rehearse[T](self, items: Sequence[T], read: Callable[[Snapshot, T], object]) -> None:
        errors: list[RowsNeededError] = []
        for item in items:
            try:
                read(self, item)
            except RowsNeededError as error:
                if not error.needs:
                    raise
                errors.append(error)
            except Exception:  # noqa: BLE001, S112 -- the caller's own read meets the error again
                continue
        if errors:
            needs = dict.fromkeys(need for each in errors for need in each.needs)
            raise RowsNeededError(errors[0].args[0], list(needs))

    @override
    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        raise RowsNeededError(table)

    @override
    def scan_groups(
        self, table: Table, start: bytes, stop: bytes, grouping: KeyGrouping, limit: int
    ) -> list[Row]:
        raise RowsNeededError(table)


class LocalSnapshot(_PartialSnapshot):
    """Reads the local copy, whose empty large tables must never make a row appear absent."""

    def __init__(self, local: Snapshot) -> None:
        self._local = local

    @override
    def get(self, table: Table, key: bytes) -> bytes | None:
        if table in SMALL_TABLES:
            return self._local.get(table, key)
        raise RowsNeededError(table, (stored_key(table, key),))

    @override
    def get_with_attachment(self, table: Table, key: bytes) -> StoredRow | None:
        if table in SMALL_TABLES:
            return self._local.get_with_attachment(table, key)
        raise RowsNeededError(table, (stored_key(table, key),))

    @override
    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        if table in SMALL_TABLES:
            return self._local.scan(table, start, stop, limit)
        if table is Table.OUTCOMES and self._local.get(Table.META, APPLIED) is None:
            return []  # `applied_position` confirms that nothing has been applied.
        raise _scan_needed(table, KeyRange.of(table, start, stop, limit))

    @override
    def preload(self, tables: Sequence[Table], keys: Iterable[bytes]) -> None:
        if stored := [stored_key(table, key) for key in keys for table in tables]:
            raise RowsNeededError(tables[0], stored)


class FetchedSnapshot(_PartialSnapshot):
    """Shows the database snapshot that `fetched` came from.

    The local snapshot must have the same authorization epoch. It supplies only the rows that cannot
    change within an epoch.
    """

    def __init__(self, local: Snapshot, fetched: Fetched) -> None:
        self._local = local
        self._fetched = fetched

    @override
    def get(self, table: Table, key: bytes) -> bytes | None:
        if is_covered_by_epoch(table, key, KINDS):
            return self._local.get(table, key)
        row = self.get_with_attachment(table, key)
        return None if row is None else row[0]

    @override
    def get_with_attachment(self, table: Table, key: bytes) -> StoredRow | None:
        stored = stored_key(table, key)
        if stored not in self._fetched.rows:
            raise RowsNeededError(table, (stored,))
        return self._fetched.rows[stored]

    @override
    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        keys = KeyRange.of(table, start, stop, limit)
        if keys not in self._fetched.scans:
            raise _scan_needed(table, keys)
        return list(self._fetched.scans[keys])

    @override
    def preload(self, tables: Sequence[Table], keys: Iterable[bytes]) -> None:
        stored = [stored_key(table, key) for key in keys for table in tables]
        if any(each not in self._fetched.rows for each in stored):
            raise RowsNeededError(tables[0], stored)


def _scan_needed(table: Table, keys: KeyRange) -> RowsNeededError:
    return RowsNeededError(table, (keys,) if keys.limit <= BATCHED_SCAN_ROWS_MAX else ())
