"""A PostgreSQL connection whose statements have a deadline, even if the server is frozen.

The connection uses psycopg's libpq interface, because psycopg's cursors have no client-side
timeout. A statement is never cancelled. A cancelled commit would stop waiting for the synchronous
standby, and would become visible before it is replicated.
"""

from __future__ import annotations

import select
import struct
from typing import TYPE_CHECKING, Final

import psycopg
from psycopg import pq

from rucket.ports.database import DatabaseUnavailableError

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from psycopg.pq.abc import PGresult

    from rucket.ports.clock import Clock

_BYTEA_OID: Final = 17
_BIGINT_OID: Final = 20
_ARRAY_HEADER: Final = struct.Struct(">iiiii")
_SUCCESS: Final = (pq.ExecStatus.COMMAND_OK, pq.ExecStatus.TUPLES_OK)
_SERVER_GONE_STATES: Final = ("08", "57P", "25006")
"""The SQLSTATE prefixes of a lost connection, a shutdown, and a server that is now a standby."""


class StatementError(DatabaseUnavailableError):
    """The server rejected a statement, which had no effect."""

    def __init__(self, message: str, sqlstate: str) -> None:
        super().__init__(f"the metadata database rejected a statement: {message}")
        self.sqlstate = sqlstate


class DisconnectedError(DatabaseUnavailableError):
    """The connection broke or could not be opened."""


class NoResponseError(DatabaseUnavailableError):
    """The server did not respond in time."""


def bigint(number: int) -> bytes:
    """Encodes a ``bigint`` parameter."""
    return number.to_bytes(8)


def bytea_array(items: Collection[bytes], element_type: int = _BYTEA_OID) -> bytes:
    """Encodes a ``bytea[]`` parameter."""
    parts = [_ARRAY_HEADER.pack(1, 0, element_type, len(items), 1)]
    for item in items:
        parts += (len(item).to_bytes(4), item)
    return b"".join(parts)


def bigint_array(numbers: Sequence[int]) -> bytes:
    """Encodes a ``bigint[]`` parameter."""
    return bytea_array([bigint(number) for number in numbers], _BIGINT_OID)


def one_line(error: object) -> str:
    """Returns a message from libpq without its line breaks."""
    return " ".join(str(error).split())


class Connection:
    """A connection for one thread at a time. After an error, the connection must be closed."""

    def __init__(self, parameters: Mapping[str, str], clock: Clock, timeout_s: float) -> None:
        try:
            conninfo = psycopg.conninfo.make_conninfo("", **parameters)
            self._connection = psycopg.connect(conninfo, autocommit=True)
        except (psycopg.Error, UnicodeError) as error:
            raise DisconnectedError(
                f"cannot connect to the metadata database: {one_line(error)}"
            ) from error
        self._link = self._connection.pgconn
        self._clock, self._timeout_s = clock, timeout_s
        self._names: dict[bytes, bytes] = {}
        self._warning = ""
        self._connection.add_notice_handler(self._record_notice)
        self.address = self._link.host.decode(), self._link.port.decode()

    def _record_notice(self, notice: psycopg.errors.Diagnostic) -> None:
        if notice.source_function == "SyncRepWaitForLSN":
            self._warning = notice.message_primary or "the commit may not be replicated"

    def close(self) -> None:
        """Closes the connection without waiting for the server."""
        self._connection.close()

    def execute(
        self, statement: bytes, parameters: Sequence[bytes] | None = None, extra_s: float = 0.0
    ) -> PGresult:
        """Runs a prepared statement with binary values, or a script if `parameters` is None.

        Raises:
            StatementError, DisconnectedError, NoResponseError: The statement failed.
        """
        link, deadline_s = self._link, self._clock.monotonic_s() + self._timeout_s + extra_s
        try:
            if parameters is None:
                link.send_query(statement)
                return self._result(deadline_s)
            name = self._names.get(statement)
            if name is None:
                name = b"rucket_%d" % len(self._names)
                link.send_prepare(name, statement)
                self._result(deadline_s)
                self._names[statement] = name
            binary = pq.Format.BINARY
            link.send_query_prepared(name, parameters, [binary] * len(parameters), binary)
            return self._result(deadline_s)
        except psycopg.Error as error:
            raise _disconnected(error) from error

    def _result(self, deadline_s: float) -> PGresult:
        """Waits until the server is ready again, which is after the commit."""
        link, last = self._link, None
        while link.flush():
            self._wait(select.POLLIN | select.POLLOUT, deadline_s)
        while True:
            while link.is_busy():
                self._wait(select.POLLIN, deadline_s)
            result = link.get_result()
            if result is None:
                break
            if result.status not in _SUCCESS:
                raise _failure(result)
            last = result
        if self._warning or last is None:
            raise _disconnected(self._warning or "the response is empty")
        return last

    def _wait(self, events: int, deadline_s: float) -> None:
        poller = select.poll()
        poller.register(self._link.socket, events)
        if not poller.poll(max(0.0, deadline_s - self._clock.monotonic_s()) * 1000):
            raise NoResponseError(
                f"the metadata database at {':'.join(self.address)} did not respond within "
                f"{self._timeout_s:g} s (database.timeout_s)"
            )
        self._link.consume_input()


def _disconnected(reason: object) -> DisconnectedError:
    return DisconnectedError(f"lost the connection to the metadata database: {one_line(reason)}")


def _failure(result: PGresult) -> DatabaseUnavailableError:
    sqlstate = (result.error_field(pq.DiagnosticField.SQLSTATE) or b"08").decode()
    primary = result.error_field(pq.DiagnosticField.MESSAGE_PRIMARY) or result.error_message
    message = one_line(primary.decode(errors="replace"))
    if sqlstate.startswith(_SERVER_GONE_STATES):
        return _disconnected(message)
    return StatementError(message, sqlstate)
