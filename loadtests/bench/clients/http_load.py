"""Sends requests that were signed in advance, over plain HTTP with one request per connection.

This costs a fraction of the load kit's CPU time per request. It fills stores with many objects,
measures small reads, and sends exactly the requests that a cost gate counts.
"""

import select
import socket
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

import httptools

from loadtests.bench.clients.endpoints import Endpoint

STALL_TIMEOUT_S = 30.0
_RECEIVE_BYTES = 256 * 1024
_EXCERPT_BYTES = 600


class LoadError(Exception):
    """A request failed or received an unexpected response, which invalidates the run."""


@dataclass(frozen=True, slots=True)
class Request:
    """A signed request, and the response that it must receive. `label` names it in errors."""

    label: str
    head: bytes
    body: bytes = b""
    expected_status: int = 200
    expected_body: bytes | None = None


type Script = Iterable[Request]
"""The requests of a connection. The next request is taken when the previous one has succeeded."""


@dataclass(frozen=True, slots=True)
class Measurement:
    """The latency of each request, and the duration of the run."""

    latencies_s: list[float]
    elapsed_s: float


def run_scripts(
    endpoint: Endpoint,
    scripts: Sequence[Script],
    seconds: float,
    timeout_s: float = STALL_TIMEOUT_S,
) -> Measurement:
    """Run each script on a separate connection until it ends or `seconds` have passed.

    Requests that are in flight at the deadline are completed and counted.

    Raises:
        LoadError: The endpoint is unreachable, stalls or sends an unexpected response.
    """
    try:
        with ExitStack() as stack:
            connections = []
            for number, script in enumerate(scripts):
                link = socket.create_connection(endpoint.address(number), timeout_s)
                connections.append(_Connection(stack.enter_context(link), script))
            return _run(connections, seconds, timeout_s)
    except (LoadError, OSError, httptools.HttpParserError) as error:
        raise LoadError(f"{endpoint.name} at {endpoint.authority}: {error}") from None


def _run(connections: Sequence[_Connection], seconds: float, timeout_s: float) -> Measurement:
    latencies_s, buffer = [], memoryview(bytearray(_RECEIVE_BYTES))
    started_s = time.perf_counter()
    waiting = {each.link.fileno(): each for each in connections if each.send_next()}
    with select.epoll() as poller:
        for fileno in waiting:
            poller.register(fileno, select.EPOLLIN)
        while waiting:
            if not (events := poller.poll(timeout_s)):
                raise LoadError(f"{len(waiting)} requests got no response within {timeout_s:g} s")
            for fileno, _ in events:
                if (connection := waiting[fileno]).receive(buffer):
                    now_s = time.perf_counter()
                    latencies_s.append(now_s - connection.sent_s)
                    if now_s - started_s >= seconds or not connection.send_next():
                        poller.unregister(fileno)
                        del waiting[fileno]
    return Measurement(latencies_s, time.perf_counter() - started_s)


class _Connection:
    """A connection and its script. The parser calls the `on_` methods."""

    def __init__(self, link: socket.socket, script: Script) -> None:
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.link, self.sent_s = link, 0.0
        self._script, self._pieces = iter(script), list[bytes]()
        self._is_complete = False
        self.on_body = self._pieces.append
        self._parser = httptools.HttpResponseParser(self)  # type: ignore[arg-type, unused-ignore]

    def on_message_complete(self) -> None:
        self._is_complete = self._parser.get_status_code() >= 200

    def send_next(self) -> bool:
        """Send the next request. Returns False if the script has ended."""
        if (request := next(self._script, None)) is None:
            return False
        self._request, self._is_complete, self.sent_s = request, False, time.perf_counter()
        self._pieces.clear()
        self.link.sendall(request.head + request.body)
        return True

    def receive(self, buffer: memoryview) -> bool:
        """Read from the socket. Returns True once the response is complete and valid."""
        request = self._request
        if not (count := self.link.recv_into(buffer)):
            raise LoadError(f"{request.label}: the connection closed before the response had ended")
        self._parser.feed_data(buffer[:count])
        if not self._is_complete:
            return False
        status, body = self._parser.get_status_code(), b"".join(self._pieces)
        if status != request.expected_status:
            excerpt = body[:_EXCERPT_BYTES].decode(errors="replace")
            raise LoadError(f"{request.label}: status {status}: {excerpt}")
        if request.expected_body not in (None, body):
            raise LoadError(f"{request.label}: the {len(body):,} bytes differ from the upload")
        return True
