"""The `Index` port on PostgreSQL: metadata in a database that others develop and keep.

Groups share the server, and each has rows of its own. One process at a time writes a group: all
commands of a bucket change its counters, so they would wait for each other in any case.

Needs PostgreSQL (Debian's package `postgresql`) and psycopg (`pip install 'psycopg[binary]'`).
"""

from __future__ import annotations

import os
import pwd
import shutil
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from rucket.ports.index import FullRow, Index, KeyGrouping, Row, Table, Transaction
from rucket.state.rows import prefix_end

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    import psycopg

SERVER_USER = "postgres"
START_TIMEOUT_S = 30
LAST_KEY = b"\xff" * 4096  # behind all others
MILLION = 1_000_000

SCHEMA = """
CREATE TABLE rows (
    part int, kind smallint, key bytea, value bytea NOT NULL, attachment bytea NOT NULL,
    PRIMARY KEY (part, kind, key)
)
"""
GET = "SELECT value, attachment FROM rows WHERE part = %s AND kind = %s AND key = %s"
SCAN = """
SELECT key, value, attachment FROM rows
WHERE part = %s AND kind = %s AND key >= %s AND key < %s ORDER BY key LIMIT %s
"""
PUT = """
INSERT INTO rows VALUES (%s, %s, %s, %s, %s) ON CONFLICT (part, kind, key)
DO UPDATE SET value = excluded.value, attachment = excluded.attachment
"""
DELETE = "DELETE FROM rows WHERE part = %s AND kind = %s AND key >= %s AND key < %s"


def _connect(address: str, *, autocommit: bool) -> psycopg.Connection:
    import psycopg  # noqa: PLC0415 -- nothing else needs it

    return psycopg.connect(address, autocommit=autocommit)


class PostgresRows(Transaction):
    """The `Transaction` port on one transaction of PostgreSQL.

    Attributes:
        round_trip_count: how often it has waited for an answer of the server.
    """

    def __init__(self, connection: psycopg.Connection, part: int) -> None:
        self._connection = connection
        self._part = part
        self.round_trip_count = 0

    def get(self, table: Table, key: bytes) -> bytes | None:
        """See `Snapshot.get`."""
        row = self.get_with_attachment(table, key)
        return None if row is None else row[0]

    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        """See `Snapshot.get_with_attachment`."""
        self.round_trip_count += 1
        return self._connection.execute(GET, (self._part, table, key), binary=True).fetchone()

    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        """See `Snapshot.scan`."""
        return [(key, value) for key, value, _ in self._scan(table, start, stop, limit)]

    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        """See `Snapshot.scan_with_attachments`."""
        return self._scan(table, start, None, limit)

    def scan_groups(
        self, table: Table, start: bytes, stop: bytes, grouping: KeyGrouping, limit: int
    ) -> list[Row]:
        """See `ReadSnapshot.scan_groups`."""
        found: list[Row] = []
        while len(found) < limit and (rows := self.scan(table, start, stop, 1)):
            found += rows
            group = grouping.group(rows[0][0])
            start = (group and prefix_end(group)) or rows[0][0] + b"\0"
        return found

    def put(self, table: Table, key: bytes, value: bytes, attachment: bytes = b"") -> None:
        """See `Transaction.put`."""
        self.put_all(table, [(key, value, attachment)])

    def put_all(self, table: Table, rows: Sequence[FullRow]) -> None:
        """See `Transaction.put_all`."""
        self.round_trip_count += 1
        with self._connection.cursor() as cursor:
            cursor.executemany(PUT, [(self._part, table, *row) for row in rows])

    def delete(self, table: Table, key: bytes) -> None:
        """See `Transaction.delete`."""
        self.delete_range(table, key, key + b"\0")

    def delete_range(self, table: Table, start: bytes, stop: bytes) -> None:
        """See `Transaction.delete_range`."""
        self.round_trip_count += 1
        self._connection.execute(DELETE, (self._part, table, start, stop))

    def _scan(
        self, table: Table, start: bytes, stop: bytes | None, limit: int
    ) -> list[tuple[bytes, bytes, bytes]]:
        self.round_trip_count += 1
        place = (self._part, table, start, stop or LAST_KEY, min(limit, MILLION))
        return self._connection.execute(SCAN, place, binary=True).fetchall()


class PostgresIndex(Index):
    """The rows of one group.

    Args:
        address: of the server, as libpq takes it.
        part: the group's number.

    Attributes:
        round_trip_count: of all transactions, with their begin and commit.
    """

    def __init__(self, address: str, part: int) -> None:
        self._connection = _connect(address, autocommit=True)
        self._part = part
        self.round_trip_count = 0

    @contextmanager
    def snapshot(self) -> Iterator[PostgresRows]:
        """See `IndexReader.snapshot`."""
        with self._connection.transaction():
            self._connection.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY")
            yield PostgresRows(self._connection, self._part)

    @contextmanager
    def transaction(self) -> Iterator[PostgresRows]:
        """See `Index.transaction`. What it has written survives a power cut."""
        with self._connection.transaction():
            self._connection.execute("SELECT pg_advisory_xact_lock(%s)", (self._part,))
            rows = PostgresRows(self._connection, self._part)
            yield rows
        self.round_trip_count += rows.round_trip_count + 3

    def sync(self) -> None:
        """See `Index.sync`: each commit has done so."""

    def close(self) -> None:
        """See `Index.close`."""
        self._connection.close()


@dataclass(frozen=True, slots=True)
class Server:
    """One that runs.

    Attributes:
        address: as libpq takes it.
    """

    address: str
    process_id: int


def programs() -> Path | None:
    """Where PostgreSQL's programs are; None where it isn't installed."""
    installed = sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"))
    found = str(installed[-1]) if installed else shutil.which("postgres")
    return None if found is None else Path(found).parent


@contextmanager
def postgres(directory: Path) -> Iterator[Server]:
    """A server with its data in `directory`, which is reached by a socket there alone."""
    found = programs()
    if found is None:
        raise FileNotFoundError("PostgreSQL isn't installed (Debian's package: postgresql)")
    user = None
    if os.geteuid() == 0:  # which PostgreSQL refuses
        user = SERVER_USER
        shutil.chown(directory, user, pwd.getpwnam(user).pw_gid)
    data = directory / "postgres"

    def run(program: str, *arguments: str) -> None:
        command = [str(found / program), *arguments]
        subprocess.run(command, user=user, check=True, stdout=subprocess.DEVNULL, cwd="/")

    run("initdb", "--pgdata", str(data), "--auth", "trust", "--username", SERVER_USER)
    options = f"-c listen_addresses= -c unix_socket_directories={directory} -c shared_buffers=512MB"
    log = str(data / "server.log")
    run("pg_ctl", "start", "--wait", "--pgdata", str(data), "--log", log, "--options", options)
    address = f"host={directory} user={SERVER_USER} dbname=postgres"
    try:
        with _connect(address, autocommit=True) as connection:
            connection.execute(SCHEMA)
        yield Server(address, int((data / "postmaster.pid").read_text().split()[0]))
    finally:
        run("pg_ctl", "stop", "--wait", "--pgdata", str(data), "--mode", "fast")
