"""The SQL statements for index rows, and the `Transaction` port on a SQLite connection.

Each table of `rucket.ports.index` is a SQLite table of key, value and attachment without a rowid,
so a row is a single B-tree entry. Inline object content can be many times larger than the metadata.
If that content were in the same B-tree, scans would read more pages and inserts would cause more
page splits. An attachment longer than `ATTACHMENT_IN_ROW_BYTES_MAX` is therefore stored in the
separate table ``attachments``, which is not ordered by key and grows at the end. The row then holds
the attachment's rowid.

Overwriting or deleting a row frees its attachment in the same transaction. An attachment with a
checksum mismatch is never freed, because it may belong to another row.
`SqliteIndexReader.structure_problems` detects attachments that are left without a row.
"""

from __future__ import annotations

from itertools import islice
from operator import lt
from typing import TYPE_CHECKING, Final, override

from rucket.model.errors import CorruptionError, CorruptRowError
from rucket.ports.index import FullRow, KeyGrouping, ReadSnapshot, Row, Table, Transaction
from rucket.state.inspection.row_contents import TABLES_WITH_ATTACHMENT
from rucket.state.rows import prefix_end
from rucket.store.index.row_checksum import (
    CHECKSUM_SIZE_BYTES,
    attachment_with_checksum,
    missing_attachment,
    value_with_checksum,
    verified_attachment,
    verified_value,
    verified_values,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    import apsw

ATTACHMENT_IN_ROW_BYTES_MAX: Final = 400
"""The maximum size of an attachment that is stored in its row. Larger attachments are stored
separately. Most attachments are blob lists, which fit within this limit.
"""

_SELECT_OVERFLOW: Final = {
    table: f"(SELECT content FROM attachments WHERE id = t{table}.attachment)"  # noqa: S608
    for table in Table
}
_STORED_IN_ROW_BYTES_MAX: Final = ATTACHMENT_IN_ROW_BYTES_MAX + CHECKSUM_SIZE_BYTES

_GET = {table: f"SELECT value FROM t{table} WHERE key = ?" for table in Table}  # noqa: S608
_GET_WITH_ATTACHMENT = {
    table: f"SELECT value, attachment, {_SELECT_OVERFLOW[table]} FROM t{table} WHERE key = ?"  # noqa: S608
    for table in Table
}
# If a limit is a bare parameter, SQLite compiles the statement again for each execution, so that it
# can plan with the value. That takes longer than a short scan.
_IN_ORDER: Final = "ORDER BY key LIMIT ? + 0"
_SCAN = {
    table: f"SELECT key, value FROM t{table} WHERE key >= ? AND key < ? {_IN_ORDER}"  # noqa: S608
    for table in Table
}
_SCAN_TO_END = {
    table: f"SELECT key, value FROM t{table} WHERE key >= ? {_IN_ORDER}"  # noqa: S608
    for table in Table
}
_SCAN_WITH_ATTACHMENTS = {
    table: f"""
        SELECT key, value, attachment, {_SELECT_OVERFLOW[table]} FROM t{table}
        WHERE key >= ? {_IN_ORDER}"""  # noqa: S608
    for table in Table
}
# Performs one seek per group, entirely within SQLite. The next seek key is the current key up to
# its delimiter, with the last byte incremented (`behind`). That key sorts after the current group
# and before the next. The || operator returns text, but preserves the bytes.
_TAIL: Final = "substr(found.key, :offset + 1)"
_LENGTH_TO_TERMINATOR: Final = (
    f"coalesce(nullif(instr({_TAIL}, :terminator), 0) - 1, length(found.key))"
)
_SCAN_GROUPS = {
    (table, has_terminator): f"""
        WITH RECURSIVE found(key) AS (
            SELECT (SELECT key FROM t{table} WHERE key >= :start AND key < :stop
                    ORDER BY key LIMIT 1)
            UNION ALL
            SELECT (SELECT key FROM t{table}
                    WHERE key < :stop AND key >= CASE instr({searched}, :mark)
                        WHEN 0 THEN CAST(found.key || x'00' AS BLOB)
                        ELSE CAST(substr(found.key, 1, :offset - 1
                            + instr(substr(found.key, :offset + 1), :mark)) || :behind AS BLOB)
                        END
                    ORDER BY key LIMIT 1)
            FROM found WHERE found.key IS NOT NULL LIMIT :limit + 0
        )
        SELECT found.key, t{table}.value FROM found
        CROSS JOIN t{table} ON t{table}.key = found.key"""  # noqa: S608
    for table in Table
    for has_terminator, searched in (
        (False, _TAIL),
        (
            True,
            f"substr(found.key, :offset + 1, {_LENGTH_TO_TERMINATOR})",
        ),
    )
}
_PUT = {table: f"INSERT OR REPLACE INTO t{table} VALUES (?, ?, ?)" for table in Table}  # noqa: S608
_DELETE = {table: f"DELETE FROM t{table} WHERE key = ?" for table in Table}  # noqa: S608
_PUT_OVERFLOW: Final = "INSERT OR REPLACE INTO attachments VALUES (?, ?)"
_DELETE_OVERFLOW: Final = "DELETE FROM attachments WHERE id = ?"
_FIND_OVERFLOW = {
    table: f"""
        SELECT value, attachment, {_SELECT_OVERFLOW[table]} FROM t{table}
        WHERE key = ? AND typeof(attachment) = 'integer'"""  # noqa: S608
    for table in Table
}
_KEYS_WITH_OVERFLOW = {
    table: f"""
        SELECT key FROM t{table}
        WHERE key >= ? AND key < ? AND typeof(attachment) = 'integer'"""  # noqa: S608
    for table in Table
}
_DELETE_RANGE = {
    table: f"DELETE FROM t{table} WHERE key >= ? AND key < ?"  # noqa: S608
    for table in Table
}


def _check_order(table: Table, start: bytes, keys: list[bytes]) -> None:
    # Damaged pages can duplicate or omit rows even though every row has a valid checksum.
    if keys and (keys[0] < start or not all(map(lt, keys, islice(keys, 1, None), strict=False))):
        raise CorruptionError(
            f"the table {table.name}", f"the rows after key {start!r} are out of order"
        )


class SqliteRows(ReadSnapshot, Transaction):
    """Implements the `Transaction` and `Snapshot` ports on a single connection."""

    def __init__(self, connection: apsw.Connection) -> None:
        self._execute = connection.execute
        self._execute_many = connection.executemany
        self._last_rowid = connection.last_insert_rowid

    @override
    def get(self, table: Table, key: bytes) -> bytes | None:
        for (stored,) in self._execute(_GET[table], (key,)):
            return verified_value(table, key, stored)
        return None

    @override
    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        for stored, attachment, overflow in self._execute(_GET_WITH_ATTACHMENT[table], (key,)):
            value = verified_value(table, key, stored)
            return value, _resolve_attachment(table, key, stored, attachment, overflow)
        return None

    @override
    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        if stop is None:
            rows = self._execute(_SCAN_TO_END[table], (start, limit))
        else:
            rows = self._execute(_SCAN[table], (start, stop, limit))
        found = verified_values(table, list(rows))
        _check_order(table, start, [key for key, _ in found])
        return found

    @override
    def scan_groups(
        self, table: Table, start: bytes, stop: bytes, grouping: KeyGrouping, limit: int
    ) -> list[Row]:
        behind = prefix_end(grouping.delimiter)
        assert behind is not None, "a prefix that consists only of 0xFF bytes has no upper bound"
        values: dict[str, bytes | int] = {
            "start": start,
            "stop": stop,
            "mark": grouping.delimiter,
            "behind": behind,
            "offset": grouping.offset,
            "terminator": grouping.terminator,
            "limit": limit,
        }
        statement = _SCAN_GROUPS[table, bool(grouping.terminator)]
        found = verified_values(table, list(self._execute(statement, values)))
        _check_order(table, start, [key for key, _ in found])
        return found

    @override
    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        found = [
            (
                key,
                verified_value(table, key, stored),
                _resolve_attachment(table, key, stored, attachment, overflow),
            )
            for key, stored, attachment, overflow in self._execute(
                _SCAN_WITH_ATTACHMENTS[table], (start, limit)
            )
        ]
        _check_order(table, start, [key for key, _, _ in found])
        return found

    @override
    def put(self, table: Table, key: bytes, value: bytes, attachment: bytes = b"") -> None:
        self.put_all(table, [(key, value, attachment)])

    @override
    def put_all(self, table: Table, rows: Sequence[FullRow]) -> None:
        encoded_rows = [
            (
                key,
                stored := value_with_checksum(table, key, value),
                attachment_with_checksum(table, key, stored, attachment) if attachment else None,
            )
            for key, value, attachment in rows
        ]
        if table not in TABLES_WITH_ATTACHMENT:
            self._execute_many(_PUT[table], encoded_rows)
            return
        placed_rows = [
            (key, value, self._put_overflow(self._find_overflow(table, key), attachment))
            for key, value, attachment in encoded_rows
        ]
        self._execute_many(_PUT[table], placed_rows)

    @override
    def delete(self, table: Table, key: bytes) -> None:
        if table in TABLES_WITH_ATTACHMENT:
            self._put_overflow(self._find_overflow(table, key), None)
        self._execute(_DELETE[table], (key,))

    @override
    def delete_range(self, table: Table, start: bytes, stop: bytes) -> None:
        if table in TABLES_WITH_ATTACHMENT:
            for (key,) in list(self._execute(_KEYS_WITH_OVERFLOW[table], (start, stop))):
                self._put_overflow(self._find_overflow(table, key), None)
        self._execute(_DELETE_RANGE[table], (start, stop))

    def _put_overflow(self, rowid: int | None, stored: bytes | None) -> bytes | int | None:
        """Stores an attachment in the `attachments` table if it is too large for its row.

        Args:
            rowid: The rowid of the old attachment, if that was stored separately. The old
                attachment is overwritten or deleted.
            stored: The new attachment with its checksum, if any.

        Returns:
            The value for the row's attachment column.
        """
        if stored is not None and len(stored) > _STORED_IN_ROW_BYTES_MAX:
            self._execute(_PUT_OVERFLOW, (rowid, stored))
            return self._last_rowid() if rowid is None else rowid
        if rowid is not None:
            self._execute(_DELETE_OVERFLOW, (rowid,))
        return stored

    def _find_overflow(self, table: Table, key: bytes) -> int | None:
        """Returns the rowid of a row's separately stored attachment.

        Returns None if there is no such attachment, or if its checksum does not match the row.
        """
        try:
            for stored, rowid, attachment in self._execute(_FIND_OVERFLOW[table], (key,)):
                verified_attachment(table, key, stored, attachment)
                return int(rowid)
        except CorruptRowError, UnicodeDecodeError:
            pass
        return None


def _resolve_attachment(
    table: Table, key: bytes, stored: bytes, attachment: bytes | int | None, overflow: bytes | None
) -> bytes:
    """Returns the verified attachment of a row.

    Args:
        attachment: The row's attachment column.
        overflow: The separately stored attachment that the column refers to, if any.

    Raises:
        CorruptRowError: The attachment is corrupt or missing.
    """
    if attachment is None:
        return b""
    if not isinstance(attachment, int):
        return verified_attachment(table, key, stored, attachment)
    if overflow is None:
        raise missing_attachment(table, key)
    return verified_attachment(table, key, stored, overflow)
