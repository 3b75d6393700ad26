"""The HTTP client of all that calls out: other nodes and regions, webhooks, key services, clouds,
other S3 servers.

Addresses are looked up for each connection, and none at which a cloud tells a machine its secrets
is connected to, wherever DNS leads. Redirects aren't followed. Every wait has an end, and so much
of an answer is read as its asker says.
"""

from __future__ import annotations

import http.client
import select
import socket
import ssl
import threading
from collections import deque
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import urlsplit

from rucket.net.metadata_addresses import is_metadata_address
from rucket.ports.spans import begin_span

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from rucket.ports.clock import Clock

FAILURES: Final = (OSError, http.client.HTTPException)
"""The errors of a request that gets no answer."""

IDLE_S_MAX: Final = 5.0
"""Others close connections that nobody has used for a while: one that is about to be isn't used."""

_IDLE_CONNECTIONS_MAX: Final = 32
_HEADERS_MAX: Final = 4096
_TLS_RECORD_BYTES: Final = 16 * 1024
_PORTS: Final = {"http": http.client.HTTP_PORT, "https": http.client.HTTPS_PORT}

# An object may have more metadata than the 100 headers that the library takes.
http.client._MAXHEADERS = _HEADERS_MAX  # type: ignore[attr-defined]  # noqa: SLF001


class HttpAnswer(NamedTuple):
    """An answer.

    Attributes:
        is_whole: whether no bytes come after those that were read.
        headers: whatever the case of their names.
    """

    status: int
    body: bytes
    is_whole: bool
    headers: http.client.HTTPMessage


class Connection(http.client.HTTPConnection):
    """A connection that is open from the start, and is never opened again."""

    auto_open = 0
    idle_since_s = 0.0

    def ask(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: bytes,
        answer_size_bytes_max: int,
    ) -> HttpAnswer:
        """See `HttpClient.ask`."""
        with self.corked(len(body)):
            self.request(method, target, body or None, headers)
        answer = self.getresponse()
        data = answer.read(answer_size_bytes_max)
        is_whole = len(data) < answer_size_bytes_max or answer.isclosed()
        if is_whole and answer.length:
            raise http.client.IncompleteRead(data, answer.length)
        return HttpAnswer(answer.status, data, is_whole, answer.headers)

    @contextmanager
    def corked(self, size_bytes: int) -> Iterator[None]:
        """Has the bytes that are sent meanwhile leave in full packets. TLS writes each record by
        itself, and each write would wake the receiver. Source: tcp(7), TCP_CORK.
        """
        if size_bytes <= _TLS_RECORD_BYTES:
            yield
            return
        connected = self.sock
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
        yield  # a connection that has failed is closed
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)

    def is_usable(self) -> bool:
        """Whether the other side hasn't closed it: nothing is to come while nothing is asked."""
        poll = select.poll()
        poll.register(self.sock, select.POLLIN)
        return not poll.poll(0)

    def cut_off(self) -> None:
        """Has whoever waits for it fail, in whatever thread; that one closes it."""
        connected = self.sock
        if connected is None:
            return  # that thread has closed it
        with suppress(OSError):
            # Not that of the TLS socket, which another thread is using.
            socket.socket.shutdown(connected, socket.SHUT_RDWR)


class Loan:
    """A connection for one request, which one thread after the other uses, and any may end.

    A descriptor is given out again as soon as it is closed: a thread that was still waiting there
    would go on with somebody else's connection. So who uses a connection closes it.
    """

    def __init__(self, client: HttpClient, connection: Connection) -> None:
        self._client = client
        self._connection = connection
        self._lock = threading.Lock()
        self._is_used = False
        self._is_over = False

    @contextmanager
    def use(self) -> Iterator[Connection]:
        """The connection, for this thread.

        Raises:
            ConnectionAbortedError: the loan has ended.
        """
        with self._lock:
            if self._is_over:
                raise ConnectionAbortedError("it was broken off")
            self._is_used = True
        try:
            yield self._connection
        finally:
            self._leave()

    def _leave(self) -> None:
        with self._lock:
            self._is_used = False
            is_over = self._is_over
        if is_over:
            self._connection.close()

    def end(self, *, is_free: bool = False) -> None:
        """Gives the connection back, which is kept if its last answer was read to the end
        (`is_free`). Who waits there in another thread fails. Harmless a second time.
        """
        with self._lock:
            if self._is_over:
                return
            self._is_over = True
            if self._is_used:
                self._connection.cut_off()
                return
        self._client.keep(self._connection, is_free=is_free)


class HttpClient:
    """Asks one server, from any thread; connections are kept for the next question.

    Args:
        url: http or https; its path is that of `path`.
        timeout_s: how long connecting may take, and each wait for the other side.
        tls: which certificates are believed under https, and what is shown; None: those that the
            system believes, and nothing.
        server_name: whom the certificate has to vouch for; empty: `host`.
        clock: says how long a connection has been idle, for all who use `take`; None: they are kept
            however long, since `ask` makes up for one that was closed.

    Attributes:
        host: a name or an address.
        path: of the URL, with its query.
    """

    def __init__(
        self,
        url: str,
        timeout_s: float,
        tls: ssl.SSLContext | None = None,
        server_name: str = "",
        clock: Clock | None = None,
    ) -> None:
        parts = urlsplit(url)
        self.host, self.port = parts.hostname or "", parts.port or _PORTS[parts.scheme]
        self.path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        self._timeout_s = timeout_s
        self._tls = (tls or ssl.create_default_context()) if parts.scheme == "https" else None
        self._server_name = server_name or self.host
        self._now_s = float if clock is None else clock.monotonic_s
        self._idle: deque[Connection] = deque()

    @property
    def host_header(self) -> str:
        """As the ``Host`` header has it."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        is_usual = self.port == _PORTS["http" if self._tls is None else "https"]
        return host if is_usual else f"{host}:{self.port}"

    def ask(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: bytes = b"",
        *,
        answer_size_bytes_max: int,
    ) -> HttpAnswer:
        """Sends a request, which may arrive twice, and reads the answer.

        Raises:
            OSError, http.client.HTTPException: there is none (`FAILURES`).
        """
        with begin_span("ask server", **{"server.address": self.host}):
            return self.exchange(method, target, headers, body, answer_size_bytes_max)

    def exchange(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: bytes,
        answer_size_bytes_max: int,
        timeout_s: float | None = None,
    ) -> HttpAnswer:
        """As `ask`, for one who has a span of its own. `timeout_s` is for the answer."""
        request = method, target, headers, body, answer_size_bytes_max
        connection = self._take_kept()
        if connection is not None:
            # The other side may have closed it at that moment, which is no failure yet.
            with suppress(ConnectionError, ssl.SSLError, http.client.HTTPException):
                return self._ask_over(connection, request, timeout_s)
        return self._ask_over(self.connect(), request, timeout_s)

    def _ask_over(
        self,
        connection: Connection,
        request: tuple[str, str, Mapping[str, str], bytes, int],
        timeout_s: float | None,
    ) -> HttpAnswer:
        try:
            connection.sock.settimeout(timeout_s or self._timeout_s)
            answer = connection.ask(*request)
        except BaseException:
            connection.close()
            raise
        self.keep(connection, is_free=answer.is_whole)
        return answer

    def borrow(self, timeout_s: float | None = None) -> Loan:
        """A connection for one request that needs more than `ask`. As `take`."""
        return Loan(self, self.take(timeout_s))

    def take(self, timeout_s: float | None = None) -> Connection:
        """A connection, to be closed or kept in the end.

        Args:
            timeout_s: for each wait for the other side, once it is connected.

        Raises:
            OSError: there is none.
        """
        connection = self._take_kept() or self.connect()
        connection.sock.settimeout(timeout_s or self._timeout_s)
        return connection

    def keep(self, connection: Connection, *, is_free: bool = True) -> None:
        """Keeps a connection for the next who needs one, if its last answer was read to the end
        (`is_free`).
        """
        if is_free and connection.sock is not None and len(self._idle) < _IDLE_CONNECTIONS_MAX:
            connection.idle_since_s = self._now_s()
            self._idle.append(connection)
        else:
            connection.close()

    def close(self, idle_s_min: float = 0.0) -> None:
        """Ends the connections that nobody has used for so long."""
        with suppress(IndexError):  # any thread may have taken the last one
            while self._now_s() - self._idle[0].idle_since_s >= idle_s_min:
                self._idle.popleft().close()

    def _take_kept(self) -> Connection | None:
        while self._idle:
            try:
                connection = self._idle.pop()
            except IndexError:  # another thread has taken the last one
                break
            idle_s = self._now_s() - connection.idle_since_s
            if idle_s < IDLE_S_MAX and connection.is_usable():
                return connection
            connection.close()
        return None

    def connect(self) -> Connection:
        """A new connection.

        Raises:
            OSError: there is none.
        """
        connection = Connection(self.host, self.port)
        connected = self._open_socket()
        if self._tls is not None:
            try:
                connected = self._tls.wrap_socket(connected, server_hostname=self._server_name)
            except BaseException:
                connected.close()
                raise
        connection.sock = connected
        return connection

    def _open_socket(self) -> socket.socket:
        try:
            found = socket.getaddrinfo(self.host, self.port, type=socket.SOCK_STREAM)
        except UnicodeError as error:
            raise OSError(f"DNS can't have the name {self.host}") from error
        failure: OSError | None = None
        for *_, address in found:
            host = str(address[0])
            if is_metadata_address(host):
                failure = failure or OSError(f"{host} is a cloud's metadata service")
                continue
            try:
                connected = socket.create_connection((host, self.port), self._timeout_s)
            except OSError as error:
                failure = error
            else:
                connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                return connected
        raise failure or OSError("it has no address")
