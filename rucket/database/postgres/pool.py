"""A bounded pool of connections to the primary server of a PostgreSQL URL."""

from __future__ import annotations

import math
import re
import threading
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

import psycopg

from rucket.database.postgres import statements
from rucket.database.postgres.connection import (
    Connection,
    DisconnectedError,
    NoResponseError,
    one_line,
)
from rucket.model.errors import ConfigurationError
from rucket.net.metadata_addresses import is_metadata_address
from rucket.ports.database import DatabaseUnavailableError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.ports.clock import Clock

_SAFE_SETTINGS: Final = {
    "fsync": ("on",),
    "full_page_writes": ("on",),
    "synchronous_commit": ("on", "remote_apply"),
}
_LOOPBACK: Final = re.compile(r"localhost|::1|127(\.\d+){3}")
_HOST_LISTS: Final = ("host", "hostaddr", "port")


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
        "target_session_attrs": "read-write",
    }


class Pool:
    """Lends connections to threads.

    While the server is unreachable, only one thread tries to connect. The other threads fail
    immediately.

    Args:
        read_password: Called for each new connection, so that the password can be rotated.
    """

    def __init__(
        self,
        url: str,
        read_password: Callable[[], str],
        clock: Clock,
        timeout_s: float,
        connections_max: int,
    ) -> None:
        self._parameters = connection_parameters(url, timeout_s)
        self._read_password = read_password
        self._clock, self._timeout_s = clock, timeout_s
        self._slots = threading.BoundedSemaphore(connections_max)
        self._lock, self._probe = threading.Lock(), threading.Lock()
        self._idle: list[Connection] = []
        self._generation = 0
        self._outage = ""

    @contextmanager
    def connection(self) -> Iterator[Connection]:
        """Lends a connection, which is closed if the context raises an exception."""
        if not self._slots.acquire(timeout=self._timeout_s):
            raise DatabaseUnavailableError(
                "all connections to the metadata database are busy (database.connections_max)"
            )
        connection = None
        try:
            with self._lock:
                generation = self._generation
                connection = self._idle.pop() if self._idle else None
            connection = connection or self._connect()
            yield connection
            with self._lock:
                if generation == self._generation:
                    self._idle.append(connection)
                    connection = None
        except (DisconnectedError, NoResponseError) as error:
            if isinstance(error, NoResponseError):
                self._outage = str(error)
            self.close()  # The other connections lead to the same server.
            raise
        finally:
            if connection is not None:
                connection.close()
            self._slots.release()

    def close(self) -> None:
        """Closes the idle connections now, and the lent connections when they are returned."""
        with self._lock:
            idle, self._idle = self._idle, []
            self._generation += 1
        for connection in idle:
            connection.close()

    def _connect(self) -> Connection:
        outage = self._outage
        if outage and not self._probe.acquire(blocking=False):
            raise DatabaseUnavailableError(outage)
        try:
            connection = self._open()
        except (DatabaseUnavailableError, ConfigurationError) as error:
            self._outage = str(error)
            raise DatabaseUnavailableError(str(error)) from error
        finally:
            if outage:
                self._probe.release()
        self._outage = ""
        return connection

    def _open(self) -> Connection:
        password = self._read_password()
        parameters = self._parameters | ({"password": password} if password else {})
        connection = Connection(parameters, self._clock, self._timeout_s)
        try:
            _check_durability(connection)  # A failover may lead to a server with other settings.
            connection.execute(statements.CONFIGURE_SESSION % round(self._timeout_s * 500))
        except BaseException:
            connection.close()
            raise
        self._prefer(*connection.address)
        return connection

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


def _check_durability(connection: Connection) -> None:
    for name, safe in _SAFE_SETTINGS.items():
        value = (connection.execute(b"SHOW " + name.encode()).get_value(0, 0) or b"").decode()
        if value not in safe:
            raise ConfigurationError(
                f"the metadata database has {name} = {value}, so a crash or a failover could lose "
                f"acknowledged writes. Set {name} = on"
            )
