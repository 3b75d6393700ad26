"""A bounded pool of connections to the primary server of a PostgreSQL URL."""

from __future__ import annotations

import logging
import math
import re
import threading
import time
from collections import deque
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Protocol

import psycopg

from rucket.database.postgres.budget import ADVICE, Admission
from rucket.database.postgres.connection import (
    Connection,
    DisconnectedError,
    NoResponseError,
    StatementError,
    one_line,
)
from rucket.database.postgres.session import prepare_session
from rucket.model.errors import ConfigurationError
from rucket.net.clients.metadata_addresses import is_metadata_address
from rucket.ports.database import DatabaseUnavailableError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.database.postgres.budget import Budget
    from rucket.database.postgres.session import ServerLimit
    from rucket.ports.clock import Clock

IDLE_S_MAX: Final = 15.0
BORROWED_S_MAX: Final = 2.0
"""The lifetime of a connection that another process may need. It is less than the usual timeout."""

_EXHAUSTED: Final = "exhausted"
_UNREACHABLE: Final = "unreachable"
_TIMEOUT: Final = "timeout"
_REJECTED: Final = "rejected"
CAUSES: Final = (_EXHAUSTED, _UNREACHABLE, _TIMEOUT, _REJECTED)

_BORROW_AFTER_S: Final = 0.05
_RETRY_FIRST_S: Final = 0.2
_RETRY_FURTHER_S: Final = 1.0
_EXPIRY_INTERVAL_S: Final = 0.5
_LOG_INTERVAL_S: Final = 60.0
_SERVER_IS_FULL: Final = re.compile(
    "too many clients|too many connections|remaining connection slots"
    # PgBouncer's max_client_conn, then max_db_client_connections and max_user_client_connections
    "|no more connections allowed|client connections exceeded"
)
"""libpq reports no SQLSTATE for a refused connection."""

_LOOPBACK: Final = re.compile(r"localhost|::1|127(\.\d+){3}")
_HOST_LISTS: Final = ("host", "hostaddr", "port")

_logger = logging.getLogger(__name__)


def connection_parameters(url: str, timeout_s: float) -> dict[str, str]:
    """Returns the libpq parameters for a URL. Remote servers need verified TLS by default.

    Raises:
        ConfigurationError: The URL is invalid.
    """
    try:
        given = {key: str(value) for key, value in psycopg.conninfo.conninfo_to_dict(url).items()}
    except (psycopg.Error, UnicodeError) as error:
        raise ConfigurationError(f"database.url is invalid: {one_line(error)}") from error
    listed = f"{given.get('host', '')},{given.get('hostaddr', '')}".split(",")
    hosts = [host for host in listed if host and not host.startswith("/")]
    if any(map(is_metadata_address, hosts)):
        raise ConfigurationError(
            "database.url names a cloud metadata service, which Rucket never contacts"
        )
    is_local = all(map(_LOOPBACK.fullmatch, hosts))
    return {
        "sslmode": "prefer" if is_local else "verify-full",
        "connect_timeout": str(math.ceil(timeout_s)),
        **given,
        "application_name": "rucket",
        "client_encoding": "UTF8",
    }


class PoolObserver(Protocol):
    """Receives the measurements of a pool."""

    def counted(self, open_count: int) -> None:
        """Records the number of open connections."""
        ...

    def limited(self, allowed: int | None) -> None:
        """Records the server's limit, which is None behind a pooler."""
        ...

    def failed(self, cause: str) -> None:
        """Records a failed operation. The cause is one of `CAUSES`."""
        ...


@dataclass(frozen=True, slots=True)
class PoolRole:
    """The place of a server process in the cluster's budget.

    Attributes:
        is_reader: Whether the process gives way to the node processes, which keep their
            connections and report a budget that exceeds the server's limit.
    """

    read_budget: Callable[[], Budget]
    observer: PoolObserver
    is_reader: bool


@dataclass(slots=True, eq=False)
class _Pooled:
    connection: Connection
    generation: int
    expires_s: float = math.inf
    returned_s: float = 0.0


class _ServerFullError(Exception):
    """The server cannot spare another connection at the moment."""


class Pool:
    """Lends connections to threads, in the order of their requests.

    While the server is unreachable, only one thread tries to connect. The other threads fail
    immediately. While the server is full, threads wait for the pool's own connections.

    Args:
        read_password: Called for each new connection, so that the password can be rotated.
        role: None for a command that ends soon.
    """

    def __init__(
        self,
        url: str,
        read_password: Callable[[], str],
        clock: Clock,
        timeout_s: float,
        connections_max: int,
        role: PoolRole | None = None,
    ) -> None:
        self._parameters = connection_parameters(url, timeout_s)
        self._read_password, self._role = read_password, role
        self._clock, self._timeout_s, self._connections_max = clock, timeout_s, connections_max
        self._is_reader = role is not None and role.is_reader
        self._share = 1 if self._is_reader else connections_max
        self._changed, self._probe = threading.Condition(), threading.Lock()
        self._waiting: deque[object] = deque()
        self._idle: list[_Pooled] = []
        self._count = self._generation = 0
        self._retry_s = self._next_log_s = -math.inf
        self._outage = self._shortage = self._excess = ""
        self._is_expiring = False

    @contextmanager
    def connection(self) -> Iterator[Connection]:
        """Lends a connection, which is closed if the context raises an exception."""
        pooled, is_reusable = self._acquire(), False
        try:
            yield pooled.connection
            is_reusable = True
        except (DisconnectedError, NoResponseError) as error:
            if isinstance(error, NoResponseError):
                self._outage = str(error)
                self._report(_TIMEOUT, error)
            self.close()  # The other connections lead to the same server.
            raise
        except StatementError as error:
            self._report(_REJECTED, error)
            raise
        finally:
            self._release(pooled, is_reusable=is_reusable)

    def close(self) -> None:
        """Closes the idle connections now, and the lent connections when they are returned."""
        with self._changed:
            self._generation += 1
            self._close_idle(lambda _: True)

    def close_expired(self) -> None:
        """Closes the connections that have been idle or borrowed for too long."""
        now_s = self._clock.monotonic_s()
        with self._changed:
            self._close_idle(lambda it: now_s >= min(it.expires_s, it.returned_s + IDLE_S_MAX))

    # --- Lending
    def _acquire(self) -> _Pooled:
        started_s = self._clock.monotonic_s()
        while (pooled := self._wait_for_turn(started_s)) is None:
            try:
                return self._connect()
            except _ServerFullError as error:
                with self._changed:
                    self._add_to_count(-1)
                    pause_s = _RETRY_FURTHER_S if self._count else _RETRY_FIRST_S
                    self._retry_s, self._shortage = self._clock.monotonic_s() + pause_s, str(error)
            except BaseException:
                with self._changed:
                    self._add_to_count(-1)
                raise
        return pooled

    def _wait_for_turn(self, started_s: float) -> _Pooled | None:
        """Returns an idle connection, or None after counting a connection that must be opened."""
        ticket, deadline_s = object(), started_s + self._timeout_s
        with self._changed:
            self._waiting.append(ticket)
            try:
                while True:
                    is_first = self._waiting[0] is ticket
                    if is_first and self._idle:
                        return self._idle.pop()
                    now_s = self._clock.monotonic_s()
                    if now_s >= deadline_s:
                        raise self._exhausted()
                    opens_s = self._earliest_opening_s(started_s) if is_first else math.inf
                    if now_s >= opens_s:
                        self._add_to_count(1)
                        return None
                    self._changed.wait(min(opens_s, deadline_s) - now_s)
            finally:
                self._waiting.remove(ticket)
                if self._waiting:
                    self._changed.notify_all()

    def _earliest_opening_s(self, started_s: float) -> float:
        if self._count >= self._connections_max:
            return math.inf
        is_borrowing = self._count >= max(1, self._share)
        return max(self._retry_s, started_s + (_BORROW_AFTER_S if is_borrowing else 0))

    def _exhausted(self) -> DatabaseUnavailableError:
        error = DatabaseUnavailableError(
            f"the metadata database has no free connection: {self._shortage}. {ADVICE}"
            if self._shortage and self._count < self._connections_max
            else "all connections to the metadata database are busy (database.connections_max)"
        )
        self._report(_EXHAUSTED, error)
        return error

    def _release(self, pooled: _Pooled, *, is_reusable: bool) -> None:
        now_s = pooled.returned_s = self._clock.monotonic_s()
        with self._changed:
            if not is_reusable or pooled.generation != self._generation or now_s > pooled.expires_s:
                pooled.connection.close()
                self._add_to_count(-1)
                return
            self._idle.append(pooled)
            if self._waiting:
                self._changed.notify_all()
            if self._is_reader and not self._is_expiring:
                threading.Thread(target=self._expire, name="database pool", daemon=True).start()
                self._is_expiring = True

    def _expire(self) -> None:
        while True:
            time.sleep(_EXPIRY_INTERVAL_S)
            self.close_expired()
            with self._changed:
                if not self._count:
                    self._is_expiring = False
                    return

    def _close_idle(self, is_due: Callable[[_Pooled], bool]) -> None:
        for pooled in [each for each in self._idle if is_due(each)]:
            self._idle.remove(pooled)
            pooled.connection.close()
            self._add_to_count(-1)

    def _add_to_count(self, change: int) -> None:
        self._count += change
        self._changed.notify_all()
        if self._role is not None:
            self._role.observer.counted(self._count)

    def _report(self, cause: str, error: Exception) -> None:
        if self._role is not None:
            self._role.observer.failed(cause)
        # The node process logs its errors together with their effects.
        if self._is_reader and (now_s := self._clock.monotonic_s()) >= self._next_log_s:
            self._next_log_s = now_s + _LOG_INTERVAL_S
            _logger.warning("a read from the metadata database failed: %s", error)

    # --- Connecting
    def _connect(self) -> _Pooled:
        outage = self._outage
        if outage and not self._probe.acquire(blocking=False):
            raise DatabaseUnavailableError(outage)
        try:
            pooled = self._open()
        except _ServerFullError:
            self._outage = ""
            raise
        except (DatabaseUnavailableError, ConfigurationError) as error:
            self._outage = str(error)
            self._report(_UNREACHABLE, error)
            raise DatabaseUnavailableError(str(error)) from error
        finally:
            if outage:
                self._probe.release()
        self._outage = self._shortage = ""
        return pooled

    def _open(self) -> _Pooled:
        generation, connection = self._generation, self._dial()
        try:
            # A failover may lead to a server with other settings.
            lifetime_s = self._admit(prepare_session(connection, self._timeout_s))
        except BaseException:
            connection.close()
            raise
        self._prefer(*connection.address)
        return _Pooled(connection, generation, self._clock.monotonic_s() + lifetime_s)

    def _dial(self) -> Connection:
        """Connects to a server that accepts writes, or else to a primary that is read-only."""
        password = self._read_password()
        parameters = self._parameters | ({"password": password} if password else {})
        for target in ("read-write", "primary"):
            parameters["target_session_attrs"] = target
            try:
                return Connection(parameters, self._clock, self._timeout_s)
            except DisconnectedError as error:
                if _SERVER_IS_FULL.search(str(error)):
                    raise _ServerFullError(one_line(error.__cause__)) from error
                if target == "primary" or "read-only" not in str(error):
                    raise
        raise AssertionError("the last attempt returns or raises")

    def _admit(self, limit: ServerLimit | None) -> float:
        """Applies the budget to a new connection, and returns the connection's lifetime."""
        role = self._role
        if role is not None:
            role.observer.limited(None if limit is None else limit.allowed)
        if role is None or limit is None:
            self._share = self._connections_max
            return math.inf
        budget = role.read_budget()
        if not role.is_reader:
            if (excess := budget.excess(limit)) and excess != self._excess:
                _logger.warning("%s", excess)
            self._excess = excess
            return math.inf
        self._share = budget.share(limit)
        admission = budget.admit(limit, self._count)
        if admission is Admission.CLOSE:
            raise _ServerFullError(
                f"{limit.allowed - limit.free - 1} of the {limit.allowed} connections that "
                f"{limit.name} allows are in use, and the rest is reserved"
            )
        return BORROWED_S_MAX if admission is Admission.RETURN_SOON else math.inf

    def _prefer(self, host: str, port: str) -> None:
        """Moves a server to the front, so that an unresponsive host delays only one connection."""
        parameters = self._parameters
        lists = {key: parameters[key].split(",") for key in _HOST_LISTS if key in parameters}
        ports = lists.get("port", [""])
        for place, name in enumerate(lists.get("host", ())):
            if name == host and ports[place % len(ports)] in (port, ""):
                self._parameters = parameters | {
                    key: ",".join(items[place:] + items[:place]) for key, items in lists.items()
                }
                return
