"""Implements the `Database` port with the statements in `rucket.database.postgres.statements`."""

from __future__ import annotations

import logging
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, override

from rucket.database.postgres import schema, statements
from rucket.database.postgres.connection import (
    DisconnectedError,
    StatementError,
    bigint,
    bigint_array,
    bytea_array,
)
from rucket.database.postgres.row_count import count_rows, read_row_count
from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import ConfigurationError, CorruptRowError
from rucket.model.formats import unknown_format
from rucket.ports.database import (
    DATABASE_FORMAT_VERSION,
    DATABASE_FORMATS,
    STORED_KEY_SIZE_BYTES_MAX,
    Batch,
    Database,
    DatabaseUnavailableError,
    Head,
    Mark,
    RowSource,
    Status,
)
from rucket.state.rows import prefix_end

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

    from psycopg.pq.abc import PGresult

    from rucket.database.postgres.pool import Pool
    from rucket.ports.database import KeyRange, StoredRow
    from rucket.ports.index import FullRow, KeyGrouping, Row

_BATCHES_PER_READ_MAX: Final = 512
_WRITE_S_PER_ROW: Final = 0.0005
_CHECKSUMS_SIZE_BYTES: Final = 8
_ALREADY_CREATED: Final = ("42P07", "42710", "23505")
_LOCK_TIMEOUT: Final = "55P03"
_NOT_PERMITTED: Final = "42501"

_logger = logging.getLogger(__name__)
_number = int.from_bytes


class _Rows(RowSource):
    """Reads rows through a function that runs a statement."""

    def __init__(self, execute: Callable[[bytes, Sequence[bytes]], PGresult]) -> None:
        self._execute = execute

    def _read(self, statement: bytes, *parameters: bytes) -> tuple[Head, list[tuple[bytes, ...]]]:
        """Returns the head and the other columns, sorted."""
        result = self._execute(statement, parameters)
        value, first, rows = result.get_value, statements.HEAD_COLUMN_COUNT, range(result.ntuples)
        head_row = next((row for row in rows if value(row, 0) is not None), None)
        if head_row is None:
            raise DatabaseUnavailableError(
                "the table rucket_head in the metadata database is empty"
            )
        head = _decode_head([value(head_row, column) or b"" for column in range(first)])
        return head, _sorted_rows(result, [row for row in rows if row != head_row], first)

    @override
    def fetch(self, keys: Collection[bytes]) -> tuple[Head, dict[bytes, StoredRow]]:
        head, rows = self._read(statements.FETCH, bytea_array(keys))
        return head, {key: (_verified(key, value, rest), rest) for key, value, rest in rows}

    @override
    def scan(
        self, ranges: Sequence[KeyRange], *, with_attachments: bool = False
    ) -> tuple[Head, list[list[FullRow]]]:
        head, rows = self._read(
            statements.SCAN_WITH_ATTACHMENTS if with_attachments else statements.SCAN,
            bytea_array([each.start for each in ranges]),
            bytea_array([each.stop for each in ranges]),
            bigint_array([each.limit for each in ranges]),
        )
        found: list[list[FullRow]] = [[] for _ in ranges]
        for place, key, stored, attachment in rows:
            value = _verified(key, stored, attachment if with_attachments else None)
            found[_number(place) - 1].append((key, value, attachment))
        return head, found

    @override
    def scan_groups(self, keys: KeyRange, grouping: KeyGrouping) -> tuple[Head, list[Row]]:
        head, rows = self._read(
            statements.SCAN_GROUPS,
            keys.start,
            keys.stop,
            bigint(keys.limit),
            grouping.delimiter,
            prefix_end(grouping.delimiter) or b"\xff" * STORED_KEY_SIZE_BYTES_MAX,
            grouping.offset.to_bytes(4),
            grouping.terminator,
        )
        return head, [(key, _verified(key, value, None)) for key, value in rows]

    @override
    def end_of_term(self, term: int) -> tuple[Head, Mark | None]:
        head, rows = self._read(statements.END_OF_TERM, bigint(term))
        ends = (Mark(head.mark.cluster_id, term, term_id, _number(at)) for at, term_id in rows)
        return head, next(ends, None)


class _SnapshotRows(_Rows):
    """Reads within one transaction, whose head cannot change.

    Only the first read fetches the head. It would cost a later read a visit to every version of the
    head row that has been written since.
    """

    _head: Head | None = None

    @override
    def _read(self, statement: bytes, *parameters: bytes) -> tuple[Head, list[tuple[bytes, ...]]]:
        if self._head is None:
            self._head, rows = super()._read(statement, *parameters)
            return self._head, rows
        result = self._execute(statements.without_head(statement), parameters)
        return self._head, _sorted_rows(result, range(result.ntuples), 0)


class PostgresDatabase(_Rows, Database):
    """The tables of one cluster, in the first schema of the user's search path."""

    def __init__(self, pool: Pool) -> None:
        super().__init__(self._query)
        self._pool = pool
        self._is_counting = False

    def _run(
        self, statement: bytes, parameters: Sequence[bytes] | None, extra_s: float = 0.0
    ) -> PGresult:
        with self._pool.connection() as connection:
            return connection.execute(statement, parameters, extra_s)

    def _query(self, statement: bytes, parameters: Sequence[bytes] = ()) -> PGresult:
        try:
            return self._run(statement, parameters)
        except DisconnectedError:  # The server may have closed an idle connection.
            return self._run(statement, parameters)

    def _update(self, statement: bytes, *parameters: bytes) -> bool:
        return self._run(statement, parameters).ntuples > 0

    @override
    @contextmanager
    def snapshot(self) -> Iterator[RowSource]:
        for is_retry in (False, True):
            has_begun = False
            try:
                with self._pool.connection() as connection:
                    connection.execute(statements.BEGIN_SNAPSHOT)
                    has_begun = True
                    yield _SnapshotRows(connection.execute)
                    connection.execute(statements.END_SNAPSHOT)
                    return
            except DisconnectedError:
                if has_begun or is_retry:
                    raise

    @override
    def read_log(
        self, after: int, size_bytes_max: int, *, outlines: bool = False
    ) -> tuple[Head, list[Batch]]:
        statement = statements.READ_OUTLINES if outlines else statements.READ_LOG
        limits = bigint(_BATCHES_PER_READ_MAX), bigint(size_bytes_max)
        head, rows = self._read(statement, bigint(after), *limits)
        return head, [Batch(_number(first), _number(last), data, b"") for first, last, data in rows]

    @override
    def read_changes(self, after: int, limit: int) -> tuple[Head, list[Batch]]:
        head, rows = self._read(statements.READ_CHANGES, bigint(after), bigint(limit))
        return head, [Batch(_number(first), _number(last), b"", data) for first, last, data in rows]

    @override
    def log_sizes(self, after: int, limit: int) -> tuple[Head, list[tuple[int, int, int]]]:
        head, rows = self._read(statements.LOG_SIZES, bigint(after), bigint(limit))
        return head, [(_number(first), _number(last), _number(at)) for first, last, at in rows]

    @override
    def close(self) -> None:
        self._pool.close()

    @override
    def check(self) -> Head | None:
        if self._query(statements.ASYNCHRONOUS_STANDBYS).ntuples:
            _logger.warning(
                "the metadata database has no synchronous standby, so a failover can lose "
                "acknowledged writes and stop the cluster. Set synchronous_standby_names"
            )
        if not self._has_table(statements.TABLES[0]):
            if not self._query(statements.MAY_CREATE).ntuples:
                raise ConfigurationError(
                    "the user in database.url may not create tables. Make the user the owner of "
                    "the database, or grant the CREATE right on a schema in the user's search path"
                )
            return None
        versions = self._query(statements.FORMAT_VERSION)
        if versions.ntuples:
            _check_format(_number(versions.get_value(0, 0) or b""))
        if missing := [name for name in statements.TABLES if not self._has_table(name)]:
            raise ConfigurationError(
                f"the metadata database lacks the table {missing[0]}. Restore the whole database"
            )
        return self.fetch(())[0]

    def _has_table(self, name: str) -> bool:
        result = self._query(statements.DESCRIBE_TABLE, [name.encode()])
        if not result.ntuples:
            return False
        if result.get_value(0, 0) != b"\1":
            raise ConfigurationError(
                f"the table {name} in the metadata database is unlogged, so a crash would empty "
                f"it. Run ALTER TABLE {name} SET LOGGED"
            )
        if result.get_value(0, 1) != b"\1":
            raise ConfigurationError(
                f"the user in database.url lacks rights on the table {name}. Grant SELECT, "
                "INSERT, UPDATE and DELETE"
            )
        return True

    @override
    def create(self, cluster_id: bytes, owner: bytes, status: Status) -> Head:
        values = cluster_id.hex().encode(), owner.hex().encode(), status.encode()
        tables = statements.CREATE % (DATABASE_FORMAT_VERSION, *values)
        try:
            self._run(b";".join([tables, *(each.script for each in schema.ADDITIONS)]), None)
        except StatementError as error:
            if error.sqlstate not in _ALREADY_CREATED:
                raise
        return self.fetch(())[0]

    @override
    def migrate(self) -> None:
        for addition in schema.ADDITIONS:
            if self._query(addition.find).ntuples:
                continue
            self.confirm()  # Without its standby, the change would keep its lock and block reads.
            try:
                self._run(schema.WAIT_BRIEFLY + addition.script, None)
            except StatementError as error:
                if error.sqlstate == _NOT_PERMITTED:
                    _logger.warning(
                        "the user in database.url may not update the metadata tables. As their "
                        "owner, run: %s",
                        addition.script.decode(),
                    )
                elif not self._query(addition.find).ntuples:  # Another node may have been faster.
                    raise

    @override
    def raise_format(self, version: int) -> None:
        self._run(schema.RAISE_FORMAT, [bigint(version)])

    def _has_row_count(self) -> bool:
        self._is_counting = self._query(schema.ROW_COUNT.find).ntuples > 0
        return self._is_counting

    @override
    def start_row_count(self, is_cancelled: Callable[[], bool]) -> bool:
        stored = read_row_count(self._query) if self._has_row_count() else None
        return stored is not None and bool(stored.counted_xid or self._recount(is_cancelled)[1])

    @override
    def count_missing_rows(self) -> int:
        stored = read_row_count(self._query) if self._has_row_count() else None
        return self._recount(lambda: False)[0] if stored and stored.needs_check else 0

    def _recount(self, is_cancelled: Callable[[], bool]) -> tuple[int, bool]:
        """Returns the number of missing rows, and whether a complete count was stored."""
        with self._pool.connection() as connection:
            connection.execute(statements.BEGIN_SNAPSHOT)
            stored = read_row_count(connection.execute)
            count = None if stored is None else count_rows(connection.execute, is_cancelled)
            connection.execute(statements.END_SNAPSHOT)
        if stored is None or count is None:
            return 0, False
        if count < stored.row_count:
            return stored.row_count - count, False
        numbers = bigint(stored.counted_xid), bigint(count - stored.row_count)
        return 0, self._update(statements.CORRECT_ROW_COUNT, stored.term_id, *numbers)

    @override
    def forget_row_count(self) -> None:
        if self._has_row_count():
            self._update(statements.FORGET_ROW_COUNT)

    @override
    def replace_owner(self, seen: bytes, owner: bytes) -> None:
        self._update(statements.REPLACE_OWNER, seen, owner)

    @override
    def begin_term(self, seen: Mark, term_id: bytes, writer: str) -> bool:
        self._has_row_count()  # A restore may have brought back tables without the columns.
        parameters = *_fence(seen), term_id, writer.encode()
        return self._take_head(statements.BEGIN_TERM, parameters).ntuples > 0

    @override
    def confirm(self) -> Mark:
        result = self._take_head(statements.CONFIRM, ())
        if not result.ntuples:
            raise DatabaseUnavailableError("the metadata database has no row in rucket_head")
        cluster_id, term, term_id, position = (result.get_value(0, at) or b"" for at in range(4))
        return Mark(cluster_id, _number(term), term_id, _number(position))

    def _take_head(self, statement: bytes, parameters: Sequence[bytes]) -> PGresult:
        """Runs a statement that must succeed even if a frozen writer has locked the head."""
        try:
            return self._run(statement, parameters)
        except StatementError as error:
            if error.sqlstate == _LOCK_TIMEOUT:
                self._update(statements.END_FROZEN_SESSIONS)
            raise

    @override
    def renew(self, term_id: bytes, writer: str, *, is_yielding: bool) -> bool:
        return self._update(statements.RENEW, term_id, writer.encode(), is_yielding.to_bytes())

    @override
    def append(
        self,
        fence: Mark,
        batch: Batch,
        rows: Mapping[bytes, StoredRow | None],
        status: Status = Status.ACTIVE,
    ) -> bool:
        size = bigint(len(batch.entries) + len(batch.changes))
        logged = bigint(batch.first), bigint(batch.last), batch.entries, batch.changes, size
        is_counting = self._is_counting or self._has_row_count()
        statement = statements.COUNTING_APPEND if is_counting else statements.APPEND
        return self._write_rows(statement, rows, *_fence(fence), *logged, status.encode())

    @override
    def load(self, cluster_id: bytes, rows: Mapping[bytes, StoredRow | None]) -> bool:
        return self._write_rows(statements.LOAD, rows, cluster_id)

    def _write_rows(
        self, statement: bytes, rows: Mapping[bytes, StoredRow | None], *parameters: bytes
    ) -> bool:
        written = {key: row for key, row in rows.items() if row is not None}
        arrays = (
            bytea_array([key for key, row in rows.items() if row is None]),
            bytea_array(written),
            bytea_array([_with_checksums(key, *row) for key, row in written.items()]),
            bytea_array([attachment for _, attachment in written.values()]),
        )
        return self._run(statement, arrays + parameters, len(rows) * _WRITE_S_PER_ROW).ntuples > 0

    @override
    def trim_log(self, term_id: bytes, first: int, last: int) -> None:
        self._update(statements.TRIM_LOG, term_id, bigint(first), bigint(last))

    @override
    def report_rollback(self, below: Mark) -> bool:
        return self._update(statements.REPORT_ROLLBACK, *_fence(below))

    @override
    def replace_head(self, seen: Head, mark: Mark, status: Status) -> bool:
        old = *_fence(seen.mark), seen.status.encode()
        new = *_fence(mark), bigint(mark.term), status.encode()
        return self._update(statements.REPLACE_HEAD, *old, *new)

    @override
    def drop(self) -> None:
        self._is_counting = False
        self._run(statements.DROP, None)


def _fence(mark: Mark) -> tuple[bytes, bytes, bytes]:
    return mark.cluster_id, mark.term_id, bigint(mark.position)


def _check_format(version: int) -> None:
    if version not in DATABASE_FORMATS:
        raise unknown_format("the metadata database", version, DATABASE_FORMATS)


def _decode_head(columns: Sequence[bytes]) -> Head:
    cluster_id, term, term_id, position, status, owner, writer, *numbers = columns
    renewals, is_yielding, log_bytes, version = map(_number, numbers)
    _check_format(version)
    mark = Mark(cluster_id, _number(term), term_id, _number(position))
    lease = writer.decode(), renewals, bool(is_yielding)
    return Head(mark, Status(status.decode()), owner, *lease, log_bytes, version)


def _sorted_rows(result: PGresult, rows: Sequence[int], first: int) -> list[tuple[bytes, ...]]:
    value = result.get_value
    columns = [[value(row, at) or b"" for row in rows] for at in range(first, result.nfields)]
    return sorted(zip(*columns, strict=True))


def _with_checksums(key: bytes, value: bytes, attachment: bytes) -> bytes:
    return value + crc32c(key + value).to_bytes(4) + crc32c(attachment).to_bytes(4)


def _verified(key: bytes, stored: bytes, attachment: bytes | None) -> bytes:
    """Returns a value without its checksums. An attachment of None was not read."""
    value, checksums = stored[:-_CHECKSUMS_SIZE_BYTES], stored[-_CHECKSUMS_SIZE_BYTES:]
    if crc32c(key + value) != _number(checksums[:4]) or (
        attachment is not None and crc32c(attachment) != _number(checksums[4:])
    ):
        table = f"table {_number(key[:1])} in the metadata database"
        raise CorruptRowError(table, key[1:], "checksum mismatch")
    return value
