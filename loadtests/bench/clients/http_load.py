"""A single-threaded HTTP load generator with one in-flight request per connection.

The generator uses little CPU, because it shares a machine with the server. Requests are signed
before timing starts. Responses are read into a reusable buffer, and their bodies are discarded
unless the request sets `keep_body`.

Each connection follows a `Script`, a generator that yields requests and receives their responses.
The module implements the subset of RFC 9112 that S3 stores use: persistent connections with
Content-Length or chunked responses.
"""

import select
import socket
import ssl
import time
from collections.abc import Generator, Sequence
from dataclasses import dataclass

from loadtests.bench.clients.endpoints import Endpoint

RECEIVE_BYTES = 256 * 1024
HEAD_BYTES_MAX = 64 * 1024
STALL_TIMEOUT_S = 30.0
ERROR_EXCERPT_BYTES = 600
UNAVAILABLE = 503
TLS_RECORD_BYTES = 16 * 1024

_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class LoadError(Exception):
    """A request failed or received an unexpected response, which invalidates the run."""


class UnavailableError(LoadError):
    """The server was unreachable, stalled or returned a 5xx status. Another node may succeed."""


@dataclass(frozen=True, slots=True)
class Request:
    """A signed request.

    Latency is measured per unit. A unit is a sequence of requests in which only the last request
    has `ends_unit` set.

    Attributes:
        alternative_status: An alternative acceptable status, for which the body size is not
            checked.
        body_suffix: The end of the body. Requests that differ only there can share `body`.
        retries_max: The maximum number of retries after a 503. The request's latency includes all
            attempts.
    """

    label: str
    head: bytes
    body: bytes | memoryview = b""
    expected_status: int = 200
    expected_size: int | None = None
    keep_body: bool = False
    is_head: bool = False
    ends_unit: bool = True
    alternative_status: int | None = None
    body_suffix: bytes = b""
    retries_max: int = 0


@dataclass(frozen=True, slots=True)
class Response:
    """A response's status, headers and body size. The body is kept only if `keep_body` was set."""

    status: int
    headers: dict[str, str]
    size: int
    body: bytes


Script = Generator[Request, Response]


@dataclass(frozen=True, slots=True)
class RunMeasurement:
    """The result of a run: the latencies by label, the bytes transferred and the elapsed time."""

    latencies_s: dict[str, list[float]]
    bytes_moved: int
    elapsed_s: float

    @property
    def unit_count(self) -> int:
        """The total number of units. A unit is a sequence of requests that are timed together."""
        return sum(len(times) for times in self.latencies_s.values())


def run_scripts(
    endpoint: Endpoint,
    scripts: Sequence[Script],
    seconds: float,
    timeout_s: float = STALL_TIMEOUT_S,
) -> RunMeasurement:
    """Run each script on a separate connection until it ends or `seconds` have passed.

    Requests that are in flight at the deadline are completed and counted.

    Raises:
        LoadError: The endpoint is unreachable, stalls or sends an unexpected response.
    """
    poller = select.epoll()
    connections: dict[int, _Connection] = {}
    try:
        for number, script in enumerate(scripts):
            connection = _Connection(endpoint, script, number)
            connections[connection.fileno] = connection
        return _loop(poller, connections, seconds, timeout_s)
    except OSError as error:
        raise UnavailableError(f"{endpoint.name} at {endpoint.authority}: {error}") from error
    finally:
        poller.close()
        for connection in connections.values():
            connection.close()


def _loop(
    poller: select.epoll, connections: dict[int, _Connection], seconds: float, timeout_s: float
) -> RunMeasurement:
    latencies: dict[str, list[float]] = {}
    clock = time.perf_counter
    started = clock()
    deadline = started + seconds
    running = 0
    for fileno, connection in connections.items():
        if connection.begin():
            poller.register(fileno, select.EPOLLIN | select.EPOLLOUT)
            running += 1
    while running:
        events = poller.poll(timeout_s)
        if not events:
            raise UnavailableError(
                f"the server did not respond to {running} pending requests within {timeout_s} s"
            )
        for fileno, event in events:
            connection = connections[fileno]
            if event & select.EPOLLOUT:
                connection.send_rest(poller)
            if not event & ~select.EPOLLOUT or not connection.receive():
                continue
            if connection.retry(poller):
                continue
            request = connection.request
            if request.ends_unit:
                times = latencies.setdefault(request.label, [])
                times.append(clock() - connection.unit_started)
            may_start = clock() < deadline or not request.ends_unit
            if not connection.proceed(poller, may_start_unit=may_start):
                poller.unregister(fileno)
                running -= 1
    elapsed = clock() - started
    moved = sum(connection.bytes_moved for connection in connections.values())
    return RunMeasurement(latencies, moved, elapsed)


class _Connection:
    """A connection, its script and the parser state of the current response."""

    def __init__(self, endpoint: Endpoint, script: Script, number: int) -> None:
        self._endpoint = endpoint
        self._script = script
        self._socket = socket.create_connection(endpoint.address(number), timeout=STALL_TIMEOUT_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._tls = endpoint.tls_context()
        if self._tls:
            self._socket = self._tls.wrap_socket(self._socket, server_hostname=endpoint.host)
        self._socket.settimeout(0)
        self._buffer = bytearray(RECEIVE_BYTES)
        self._view = memoryview(self._buffer)
        self._unsent: list[memoryview] = []
        self.fileno = self._socket.fileno()
        self.bytes_moved = 0
        self.unit_started = 0.0
        self._retry_count = 0
        self.request = Request("none", b"")
        self._reset()

    def _reset(self) -> None:
        self._head = b""
        self._status = 0
        self._headers: dict[str, str] = {}
        self._size_left: int | None = None
        self._size = 0
        self._body_chunks: list[bytes] = []
        self._chunks: bytes | None = None

    def close(self) -> None:
        self._script.close()
        self._socket.close()

    def begin(self) -> bool:
        """Send the script's first request. Returns False if the script is empty."""
        request = next(self._script, None)
        if request is None:
            return False
        self.unit_started = time.perf_counter()
        self._send(request)
        return True

    def retry(self, poller: select.epoll) -> bool:
        """Resend the request if its response requires a retry, and return whether it was resent."""
        if not self._must_retry:
            self._retry_count = 0
            return False
        self._retry_count += 1
        self._reset()
        self.bytes_moved -= len(self.request.body) + len(self.request.body_suffix)
        self._send(self.request)
        if self._unsent:
            poller.modify(self.fileno, select.EPOLLIN | select.EPOLLOUT)
        return True

    @property
    def _must_retry(self) -> bool:
        return (
            self._status == UNAVAILABLE
            and self._retry_count < self.request.retries_max
            and not self._unsent
        )

    def proceed(self, poller: select.epoll, *, may_start_unit: bool) -> bool:
        """Pass the response to the script and send its next request. Returns False when done."""
        response = Response(self._status, self._headers, self._size, b"".join(self._body_chunks))
        ended = self.request.ends_unit
        self._reset()
        try:
            request = self._script.send(response)
        except StopIteration:
            return False
        if not may_start_unit:
            return False
        if ended:
            self.unit_started = time.perf_counter()
        self._send(request)
        if self._unsent:
            poller.modify(self.fileno, select.EPOLLIN | select.EPOLLOUT)
        return True

    def send_rest(self, poller: select.epoll) -> None:
        """Send as much of the current request as the socket accepts."""
        self._flush()
        if not self._unsent:
            poller.modify(self.fileno, select.EPOLLIN)

    def receive(self) -> bool:
        """Read from the socket. Returns True once the response is complete and valid."""
        count = 0
        try:
            count = last = self._socket.recv_into(self._buffer)
            # A TLS read returns one record. Read only whole records, because epoll cannot see
            # the rest of a record that has already been decrypted.
            while self._tls and last and count + TLS_RECORD_BYTES <= RECEIVE_BYTES:
                last = self._socket.recv_into(self._view[count:])
                count += last
        except _WOULD_BLOCK:
            if count == 0:
                return False
        if count == 0:
            raise UnavailableError(
                f"{self._name}: the connection closed before the response was complete"
            )
        data = self._view[:count]
        if self._status == 0:
            rest = self._read_head(data)
            if rest is None:
                return False
            data = rest
        return self._read_body(data)

    @property
    def _name(self) -> str:
        return f"{self._endpoint.name}: {self.request.label}"

    def _send(self, request: Request) -> None:
        self.request = request
        self.bytes_moved += len(request.body) + len(request.body_suffix)
        buffers = (request.head, request.body, request.body_suffix)
        self._unsent = [memoryview(buffer) for buffer in buffers if buffer]
        self._flush()

    def _flush(self) -> None:
        while self._unsent:
            try:
                if self._tls:
                    sent = self._socket.send(self._unsent[0])
                else:
                    sent = self._socket.sendmsg(self._unsent)
            except _WOULD_BLOCK:
                return
            while self._unsent and sent >= len(self._unsent[0]):
                sent -= len(self._unsent.pop(0))
            if sent:
                self._unsent[0] = self._unsent[0][sent:]

    def _read_head(self, data: memoryview) -> memoryview | None:
        """Parse the response headers once they are complete, and return the remaining bytes."""
        self._head += data
        end = self._head.find(b"\r\n\r\n")
        if end < 0:
            if len(self._head) > HEAD_BYTES_MAX:
                raise LoadError(f"{self._name}: the response headers are too long")
            return None
        rest = memoryview(self._head)[end + 4 :]
        lines = self._head[:end].decode("latin-1").split("\r\n")
        status = int(lines[0].split(" ", 2)[1])
        if status == 100:
            self._head = b""
            return self._read_head(rest)
        self._status = status
        for line in lines[1:]:
            name, _, value = line.partition(":")
            self._headers[name.lower()] = value.strip()
        if self.request.is_head or status in (204, 304):
            self._size_left = 0
        elif "content-length" in self._headers:
            self._size_left = int(self._headers["content-length"])
        elif self._headers.get("transfer-encoding") == "chunked":
            self._chunks = b""
        else:
            raise LoadError(
                f"{self._name}: the response has neither a Content-Length nor chunked encoding"
            )
        return rest

    def _read_body(self, data: memoryview) -> bool:
        if self._chunks is not None:
            self._chunks += data
            body = decode_chunks(self._chunks)
            if body is None:
                return False
            self._size = len(body)
            self._body_chunks = [body]
            return self._complete()
        assert self._size_left is not None
        self._size_left -= len(data)
        self._size += len(data)
        if len(data) and (self.request.keep_body or self._status >= 300):
            self._body_chunks.append(bytes(data))
        return self._size_left <= 0 and self._complete()

    def _complete(self) -> bool:
        if self._must_retry:
            return True
        request = self.request
        is_alternative = self._status == request.alternative_status
        if self._status != request.expected_status and not is_alternative:
            excerpt = b"".join(self._body_chunks)[:ERROR_EXCERPT_BYTES].decode(errors="replace")
            kind = UnavailableError if self._status >= 500 else LoadError
            raise kind(f"{self._name}: status {self._status}: {excerpt}")
        if not is_alternative and request.expected_size not in (None, self._size):
            raise LoadError(
                f"{self._name}: received {self._size} bytes, expected {request.expected_size}"
            )
        if self._unsent:
            raise LoadError(
                f"{self._name}: the server responded before the request had been sent completely"
            )
        self.bytes_moved += self._size
        return True


def decode_chunks(data: bytes) -> bytes | None:
    """Decode a chunked message body. Returns None if the body is incomplete."""
    if not data.endswith(b"\r\n\r\n"):
        return None
    body = bytearray()
    position = 0
    while True:
        line_end = data.find(b"\r\n", position)
        if line_end < 0:
            return None
        size = int(data[position:line_end].split(b";")[0], 16)
        position = line_end + 2
        if size == 0:
            return bytes(body)
        if len(data) < position + size + 2:
            return None
        body += data[position : position + size]
        position += size + 2
