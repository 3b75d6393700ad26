"""The HTTP client for all outgoing requests.

It is used for peer nodes and regions, webhooks, the KMS, cloud APIs and other S3 servers.

The host is resolved for each new connection. The client never connects to a cloud metadata address,
even if a host name resolves to one, and it does not follow redirects. Every wait has a timeout, and
the caller limits the size of each response.
"""

from __future__ import annotations

import http.client
import select
import socket
import ssl
import threading
import time
from collections import deque
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any, Final, NamedTuple, override
from urllib.parse import urlsplit

from rucket.model.handled_errors import release_frames
from rucket.net.clients.client_tls import create_client_context
from rucket.net.clients.metadata_addresses import is_metadata_address
from rucket.net.clients.outbound_proxy import USER_AGENT, select_proxy
from rucket.net.clients.socket_deadline import shutdown_at_deadline
from rucket.ports.spans import begin_span

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from rucket.net.clients.outbound_proxy import Proxies, Proxy
    from rucket.ports.clock import Clock

REQUEST_ERRORS: Final = (OSError, http.client.HTTPException)
"""The exceptions that are raised when a request receives no response."""

IDLE_S_MAX: Final = 5.0
"""The maximum idle time of a pooled connection. Older connections are not reused, because servers
close idle connections.
"""

_IDLE_CONNECTIONS_MAX: Final = 96
_HEADERS_MAX: Final = 4096
_TLS_RECORD_BYTES: Final = 16 * 1024
_PORTS: Final = {"http": http.client.HTTP_PORT, "https": http.client.HTTPS_PORT}

# An object can have more metadata headers than the library's limit of 100.
http.client._MAXHEADERS = _HEADERS_MAX  # type: ignore[attr-defined]  # noqa: SLF001


class HttpResponse(NamedTuple):
    """An HTTP response.

    Attributes:
        is_complete: whether `body` is the complete body.
        headers: the response headers, with case-insensitive names.
    """

    status: int
    body: bytes
    is_complete: bool
    headers: http.client.HTTPMessage


class Forwarding(NamedTuple):
    """What a proxy needs in each plain HTTP request. `origin` precedes the request's target."""

    origin: str
    headers: Mapping[str, str]


class Connection(http.client.HTTPConnection):
    """An HTTP connection that wraps a connected socket and never reconnects."""

    auto_open = 0
    idle_since_s = 0.0
    forwarding: Forwarding | None = None

    @override
    def send(self, data: Any) -> None:
        """Sends data, and times out only if the upload makes no progress.

        The library calls `socket.sendall`, whose timeout limits the duration of the whole call.
        """
        if self.sock is None or not isinstance(data, bytes | bytearray | memoryview):
            super().send(data)
            return
        unsent = memoryview(data)
        while unsent:
            unsent = unsent[self.sock.send(unsent) :]

    def send_request(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: bytes,
        response_size_bytes_max: int,
    ) -> HttpResponse:
        """See `HttpClient.send_request`."""
        if "user-agent" not in map(str.lower, headers):
            headers = {**headers, "user-agent": USER_AGENT}
        if self.forwarding is not None:
            target, headers = (
                self.forwarding.origin + target,
                {**headers, **self.forwarding.headers},
            )
        with self.corked(len(body)):
            self.request(method, target, body or None, headers)
        response = self.getresponse()
        try:
            data = response.read(response_size_bytes_max)
        except ValueError as error:  # The library does not reject a negative chunk size.
            raise http.client.HTTPException("the response body is malformed") from error
        is_complete = len(data) < response_size_bytes_max or response.isclosed()
        if is_complete and response.length:
            raise http.client.IncompleteRead(data, response.length)
        return HttpResponse(response.status, data, is_complete, response.headers)

    @contextmanager
    def corked(self, size_bytes: int) -> Iterator[None]:
        """Corks the socket, so that data sent inside the context leaves in full packets.

        TLS writes each record separately, and each write would wake the receiver. Source: tcp(7),
        TCP_CORK.
        """
        if size_bytes <= _TLS_RECORD_BYTES or not hasattr(socket, "TCP_CORK"):
            yield
            return
        sock = self.sock
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
        yield  # no finally is needed, because a failed connection is closed
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)

    @contextmanager
    def total_timeout(self, timeout_s: float) -> Iterator[None]:
        """Makes the calls inside the context raise `TimeoutError` after a total of `timeout_s`."""
        deadline_s = time.perf_counter() + timeout_s
        try:
            with shutdown_at_deadline(deadline_s, self.sock):
                yield
        except REQUEST_ERRORS as error:
            if time.perf_counter() < deadline_s:
                raise
            raise TimeoutError(f"the request timed out after {timeout_s:g} s") from error

    def is_usable(self) -> bool:
        """Whether an idle connection is still open.

        An idle socket that has become readable is treated as closed.
        """
        poll = select.poll()
        poll.register(self.sock, select.POLLIN)
        return not poll.poll(0)

    def interrupt(self) -> None:
        """Interrupts a call that is blocked on this connection, whichever thread made the call.

        The call fails, and its thread then closes the connection.
        """
        sock = self.sock
        if sock is None:
            return  # the other thread has already closed it
        with suppress(OSError):
            # Bypass SSLSocket.shutdown, because another thread is using the TLS state.
            socket.socket.shutdown(sock, socket.SHUT_RDWR)


class PooledConnection:
    """A pooled connection that is checked out for a request.

    Only one thread uses it at a time, but any thread may release it.

    While a thread is using the connection, only that thread may close it. If another thread closed
    it, the file descriptor could be reused immediately, and the first thread could end up using an
    unrelated connection.
    """

    def __init__(self, client: HttpClient, connection: Connection) -> None:
        self._client = client
        self._connection = connection
        self._lock = threading.Lock()
        self._is_in_use = False
        self._is_released = False

    @contextmanager
    def use(self) -> Iterator[Connection]:
        """Yields the connection for use by this thread.

        Raises:
            ConnectionAbortedError: `release` has been called.
        """
        with self._lock:
            if self._is_released:
                raise ConnectionAbortedError("the request was aborted")
            self._is_in_use = True
        try:
            yield self._connection
        finally:
            self._end_use()

    def _end_use(self) -> None:
        with self._lock:
            self._is_in_use = False
            is_released = self._is_released
        if is_released:
            self._connection.close()

    def release(self, *, is_reusable: bool = False) -> None:
        """Releases the connection. Calling this twice is harmless.

        Set `is_reusable` if the last response was fully read, so that the connection is returned to
        the pool. If another thread is blocked on the connection, its call is interrupted and fails.
        """
        with self._lock:
            if self._is_released:
                return
            self._is_released = True
            if self._is_in_use:
                self._connection.interrupt()
                return
        self._client.release(self._connection, is_reusable=is_reusable)


class HttpClient:
    """A thread-safe HTTP client for a single server, with a connection pool.

    Args:
        url: the http or https URL of the server.
        timeout_s: the timeout for connecting and for each read or write.
        tls: the TLS context for https. None uses the system's CAs and no client certificate.
        server_name: the name that the certificate must match. Defaults to `host`.
        clock: used to expire idle connections. Callers that use `acquire` need a clock. Without a
            clock, connections never expire, which is safe for `send_request` because it retries if
            the connection was closed.
        request_s_max: the total time that `send_request` may take after connecting. Without a
            limit, a response that keeps arriving slowly never times out. The limit costs a timer
            thread per request.
        proxies: the proxies to use. None selects the defaults of the process.

    Attributes:
        host: the host name or address.
        path: the URL's path, including its query.
    """

    def __init__(
        self,
        url: str,
        timeout_s: float,
        tls: ssl.SSLContext | None = None,
        server_name: str = "",
        clock: Clock | None = None,
        *,
        request_s_max: float | None = None,
        proxies: Proxies | None = None,
    ) -> None:
        parts = urlsplit(url)
        self.host, self.port = parts.hostname or "", parts.port or _PORTS[parts.scheme]
        self.path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        self.timeout_s = timeout_s
        self.tls = (tls or create_client_context()) if parts.scheme == "https" else None
        self.server_name = server_name or self.host
        self._now_s = float if clock is None else clock.monotonic_s
        self._request_s_max = request_s_max
        self._proxies = proxies
        self._idle: deque[Connection] = deque()
        self._last_address = ""

    @property
    def host_header(self) -> str:
        """The value of the ``Host`` header."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        is_default_port = self.port == _PORTS["http" if self.tls is None else "https"]
        return host if is_default_port else f"{host}:{self.port}"

    @property
    def forwarding(self) -> Forwarding | None:
        """The additions to each request, if a proxy forwards the requests without a tunnel."""
        proxy = self._proxy() if self.tls is None else None
        if proxy is None or not proxy.forwards_http:
            return None
        return Forwarding(f"http://{self.host_header}", proxy.headers)

    def _proxy(self) -> Proxy | None:
        scheme = "http" if self.tls is None else "https"
        return select_proxy(self._proxies, scheme, self.host, self.port)

    def send_request(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: bytes = b"",
        *,
        response_size_bytes_max: int,
    ) -> HttpResponse:
        """Sends a request and reads the response. The request may be delivered twice.

        Raises:
            OSError, http.client.HTTPException: no response was received (`REQUEST_ERRORS`).
        """
        with begin_span("ask server", **{"server.address": self.host}):
            return self.exchange(method, target, headers, body, response_size_bytes_max)

    def exchange(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: bytes,
        response_size_bytes_max: int,
        timeout_s: float | None = None,
    ) -> HttpResponse:
        """Like `send_request`, for callers that create their own span.

        `timeout_s` applies to the response.
        """
        request = method, target, headers, body, response_size_bytes_max
        connection = self._pop_idle()
        if connection is not None:
            # The server may just have closed the pooled connection, so retry on a new connection.
            with suppress(ConnectionError, ssl.SSLError, http.client.HTTPException):
                return self._send_on(connection, request, timeout_s)
        return self._send_on(self.connect(), request, timeout_s)

    def _send_on(
        self,
        connection: Connection,
        request: tuple[str, str, Mapping[str, str], bytes, int],
        timeout_s: float | None,
    ) -> HttpResponse:
        try:
            connection.sock.settimeout(timeout_s or self.timeout_s)
            if self._request_s_max is None:
                response = connection.send_request(*request)
            else:
                with connection.total_timeout(self._request_s_max):
                    response = connection.send_request(*request)
        except BaseException:
            connection.close()
            raise
        self.release(connection, is_reusable=response.is_complete)
        return response

    def borrow(self, timeout_s: float | None = None) -> PooledConnection:
        """Checks out a connection for a request that cannot be sent with `send_request`.

        See `acquire`.
        """
        return PooledConnection(self, self.acquire(timeout_s))

    def acquire(self, timeout_s: float | None = None) -> Connection:
        """Returns a pooled or new connection. The caller must close it or pass it to `release`.

        Args:
            timeout_s: the timeout for each read or write after connecting.

        Raises:
            OSError: the connection failed.
        """
        connection = self._pop_idle() or self.connect()
        connection.sock.settimeout(timeout_s or self.timeout_s)
        return connection

    def release(self, connection: Connection, *, is_reusable: bool = True) -> None:
        """Returns a connection to the pool, or closes it.

        The connection is reused only if its last response was fully read (`is_reusable`).
        """
        if is_reusable and connection.sock is not None and len(self._idle) < _IDLE_CONNECTIONS_MAX:
            connection.idle_since_s = self._now_s()
            self._idle.append(connection)
        else:
            connection.close()

    def close(self, idle_s_min: float = 0.0) -> None:
        """Closes the pooled connections that have been idle for at least `idle_s_min`."""
        with suppress(IndexError):  # another thread may have emptied the pool
            while self._now_s() - self._idle[0].idle_since_s >= idle_s_min:
                self._idle.popleft().close()

    def _pop_idle(self) -> Connection | None:
        while self._idle:
            try:
                connection = self._idle.pop()
            except IndexError:  # another thread emptied the pool
                break
            idle_s = self._now_s() - connection.idle_since_s
            if idle_s < IDLE_S_MAX and connection.is_usable():
                return connection
            connection.close()
        return None

    def connect_patiently(self, timeout_s: float) -> Connection:
        """Like `connect`, but the handshake and each later read or write may take `timeout_s`."""
        sock = self.open_socket()
        sock.settimeout(timeout_s)
        return self._connection_over(sock)

    def connect(self) -> Connection:
        """Opens a new connection. Resolves the host again, and tries each of its addresses.

        Raises:
            OSError: the connection failed.
        """
        if self.tls is None or self._proxy() is not None:
            return self._connection_over(self.open_socket())
        addresses = _resolve(self.host, self.port)
        if addresses == [self.host]:
            return self._connection_over(self.open_socket())
        # A frozen server or a reassigned address accepts the connection, and fails the handshake.
        failure = OSError("the host name did not resolve to any address")
        for address in sorted(addresses, key=lambda each: each != self._last_address):
            try:
                sock = _connect_directly(address, self.port, self.timeout_s)
                connection = self._connection_over(sock)
            except OSError as error:
                release_frames(error)
                failure = failure if isinstance(failure, ssl.SSLError) else error
            else:
                self._last_address = address
                return connection
        try:
            raise failure
        finally:
            del failure  # The error refers to this frame, and through it to the caller's request.

    def _connection_over(self, sock: socket.socket) -> Connection:
        connection = Connection(self.host, self.port)
        if self.tls is not None:
            try:
                sock = self.tls.wrap_socket(sock, server_hostname=self.server_name)
            except BaseException:
                sock.close()
                raise
        connection.sock, connection.forwarding = sock, self.forwarding
        return connection

    def open_socket(self) -> socket.socket:
        """Opens a TCP connection without a TLS handshake. Raises the same errors as `connect`."""
        proxy = self._proxy()
        if proxy is None:
            return _connect_directly(self.host, self.port, self.timeout_s)
        *preferred, last = self._tunnel_hosts()
        for host in preferred:
            with suppress(OSError):
                return self._connect_through(proxy, host)
        return self._connect_through(proxy, last)

    def _tunnel_hosts(self) -> list[str]:
        """Returns the hosts to request from a proxy, which might resolve names differently.

        For plain HTTP, the proxy receives only addresses that were checked here. For HTTPS, it
        receives the name, because proxies filter by name and local DNS may lack public names. That
        is safe, because no request is sent before the server's certificate has been verified.
        A proxy that forwards a client command's requests also receives the name.
        """
        is_verified = self.tls is not None and self.tls.check_hostname
        sends_name = is_verified or self.forwarding is not None
        try:
            addresses = _resolve(self.host, self.port)
        except socket.gaierror:
            if not sends_name:
                raise
            addresses = []
        for address in (self.host, *addresses):
            if is_metadata_address(address):
                raise _metadata_error(address)
        return [self.host] if sends_name else addresses

    def _connect_through(self, proxy: Proxy, host: str) -> socket.socket:
        if proxy.needs_tls:
            raise OSError(
                f"TLS to the proxy {proxy.host} is not supported. Use its http:// URL, or add "
                f"{self.host} to NO_PROXY"
            )
        sock = None
        try:
            sock = _connect_directly(proxy.host, proxy.port, self.timeout_s)
            if self.forwarding is None:
                proxy.open_tunnel(sock, host, self.port, self.timeout_s)
        except OSError as error:
            if sock is not None:
                sock.close()
            raise OSError(
                f"cannot connect through the proxy {proxy.host}:{proxy.port}: {error}"
            ) from error
        return sock


def _resolve(host: str, port: int) -> list[str]:
    try:
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except UnicodeError as error:
        raise OSError(f"{host} is not a valid DNS name") from error
    return [str(address[0]) for *_, address in found]


def _connect_directly(host: str, port: int, timeout_s: float) -> socket.socket:
    failure: OSError | None = None
    for address in _resolve(host, port):
        if is_metadata_address(address):
            failure = failure or _metadata_error(address)
            continue
        try:
            sock = socket.create_connection((address, port), timeout_s)
        except OSError as error:
            release_frames(error)
            failure = error
        else:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return sock
    try:
        raise failure or OSError("the host name did not resolve to any address")
    finally:
        del failure  # The error refers to this frame, and through it to the caller's request.


def _metadata_error(address: str) -> OSError:
    return OSError(f"{address} is a cloud metadata service, which Rucket never contacts")
