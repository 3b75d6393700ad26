"""A loopback relay that delays and counts the traffic of a PostgreSQL server.

The relay reads the server's messages, so it declines TLS. It runs in its own process, so that the
load generator cannot add to the delay.
"""

import multiprocessing
import socket
import threading
import time
from collections.abc import MutableSequence
from contextlib import suppress
from dataclasses import astuple, dataclass
from typing import Self

from loadtests.bench.servers.deployment import LOOPBACK

_ROUND_TRIPS, _STATEMENTS, _ROWS, _SENT, _RECEIVED, _OPENED, _CLOSED = range(7)
_COUNTER_BY_MESSAGE = {ord("Z"): _ROUND_TRIPS, ord("C"): _STATEMENTS, ord("D"): _ROWS}
_ENCRYPTION_REQUESTS = (bytes.fromhex("0000000804d2162f"), bytes.fromhex("0000000804d21630"))
_HEADER_SIZE_BYTES = 5
_READ_SIZE_BYTES = 1 << 20


@dataclass(frozen=True)
class Traffic:
    """The work of a database server. Subtract two readings to get the work between them.

    Attributes:
        statements: The completed commands, including `BEGIN` and `SET`.
        rows: The rows that the server has returned.
        sent_bytes, received_bytes: The bytes that the server has sent and received.
        connections: The connections that clients have opened.
    """

    round_trips: int
    statements: int
    rows: int
    sent_bytes: int
    received_bytes: int
    connections: int

    def __sub__(self, earlier: Traffic) -> Traffic:
        return Traffic(*(a - b for a, b in zip(astuple(self), astuple(earlier), strict=True)))


class PostgresRelay:
    """Relays a port to a server within a `with` block, and adds `delay_s` to each round trip."""

    def __init__(self, port: int, target_port: int, delay_s: float = 0.0) -> None:
        self._port, self._target_port, self._delay_s = port, target_port, delay_s
        self._processes = multiprocessing.get_context("spawn")
        self._counters = self._processes.RawArray("q", _CLOSED + 1)

    def __enter__(self) -> Self:
        with socket.create_server((LOOPBACK, self._port), backlog=1024) as listener:
            arguments = listener, self._target_port, self._delay_s, self._counters
            self._process = self._processes.Process(target=_serve, args=arguments, daemon=True)
            self._process.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.join()

    def traffic(self) -> Traffic:
        """Return the totals since the start."""
        return Traffic(*self._counters[:_CLOSED])

    def open_connections(self) -> int:
        """Return the number of connections that are open now."""
        return int(self._counters[_OPENED] - self._counters[_CLOSED])


class MessageCounter:
    """Counts the messages of one server connection, however its bytes are split."""

    def __init__(self) -> None:
        self._header, self._unread_bytes = b"", 0

    def count(self, received: bytes) -> dict[int, int]:
        """Return the increments of the counters."""
        counts = dict.fromkeys(_COUNTER_BY_MESSAGE.values(), 0)
        data, start = self._header + received, self._unread_bytes
        while start + _HEADER_SIZE_BYTES <= len(data):
            if (counter := _COUNTER_BY_MESSAGE.get(data[start])) is not None:
                counts[counter] += 1
            start += 1 + int.from_bytes(data[start + 1 : start + _HEADER_SIZE_BYTES])
        self._header, self._unread_bytes = data[start:], max(0, start - len(data))
        return counts | {_SENT: len(received)}


class _Relay:
    def __init__(self, target_port: int, delay_s: float, counters: MutableSequence[int]) -> None:
        self._target_port, self._delay_s, self._counters = target_port, delay_s, counters
        self._lock = threading.Lock()

    def _add(self, increments: dict[int, int]) -> None:
        with self._lock:
            for counter, increment in increments.items():
                self._counters[counter] += increment

    def serve(self, client: socket.socket) -> None:
        self._add({_OPENED: 1})
        target = LOOPBACK, self._target_port
        with suppress(OSError), client, socket.create_connection(target) as server:
            for each in (client, server):
                each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            responses = threading.Thread(target=self._respond, args=(server, client), daemon=True)
            responses.start()
            with suppress(OSError):
                self._forward(client, server)
            server.shutdown(socket.SHUT_RDWR)
            responses.join()
        self._add({_CLOSED: 1})

    def _forward(self, client: socket.socket, server: socket.socket) -> None:
        while data := client.recv(_READ_SIZE_BYTES):
            if data in _ENCRYPTION_REQUESTS:
                client.sendall(b"N")
                continue
            self._add({_RECEIVED: len(data)})
            if self._delay_s:
                time.sleep(self._delay_s)
            server.sendall(data)

    def _respond(self, server: socket.socket, client: socket.socket) -> None:
        messages = MessageCounter()
        with suppress(OSError):
            while data := server.recv(_READ_SIZE_BYTES):
                self._add(messages.count(data))
                client.sendall(data)
        with suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)


def _serve(
    listener: socket.socket, target_port: int, delay_s: float, counters: MutableSequence[int]
) -> None:
    relay = _Relay(target_port, delay_s, counters)
    while True:
        threading.Thread(target=relay.serve, args=(listener.accept()[0],), daemon=True).start()
