"""An HTTP client for long or slow links, which limits the bytes that it has in the network.

TCP fills every buffer on its path. On a slow link, those buffers hold many seconds of data, which
delays all other connections and hides whether a request is making progress. A paced connection
therefore writes only what the peer can acknowledge within `QUEUE_DELAY_S` and two round trips. On a
fast link, that is more than TCP's own window, so the limit has no effect.

A request times out only if the peer acknowledges nothing, or sends nothing, for the whole timeout.

Source: tcp(7), SIOCOUTQ, and ``struct tcp_info`` in linux/tcp.h.
"""

from __future__ import annotations

import fcntl
import math
import select
import socket
import struct
import termios
import time
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, NamedTuple, override

from rucket.net.clients.http_client import Connection, HttpClient
from rucket.net.sockets.duplex_protocol import TCP_NOTSENT_LOWAT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from http.client import HTTPResponse

QUEUE_DELAY_S: Final = 0.5

_WRITE_BYTES_MIN: Final = 16 * 1024
_WRITE_BYTES_MAX: Final = 1024 * 1024
_UNSENT_BYTES_MAX: Final = 256 * 1024
"""Limits the data that waits in the socket if the peer, and not the network, is slow."""

_WRITE_POLL_MS: Final = 10
_RESPONSE_POLL_MS: Final = 100
_ROUND_TRIP_LIFETIME_S: Final = 600.0
_US_PER_S: Final = 1_000_000
_INT: Final = struct.Struct("i")
_TCP_INFO: Final = struct.Struct("=16xI128xI8xQ")
"""The fields ``tcpi_snd_mss``, ``tcpi_min_rtt`` and ``tcpi_delivery_rate``."""


class _SocketState(NamedTuple):
    unacknowledged_bytes: int
    segment_bytes: int
    round_trip_us: int
    bytes_per_s: int


def _state_of(sock: socket.socket) -> _SocketState | None:
    """Returns None if the kernel does not measure connections, as in some sandboxes."""
    try:
        info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        (queued,) = _INT.unpack(fcntl.ioctl(sock, termios.TIOCOUTQ, bytes(_INT.size)))
        state = _SocketState(queued, *_TCP_INFO.unpack(info))
    except AttributeError, OSError, struct.error:
        return None
    return state if state.round_trip_us else None


class _ShortestRoundTrip:
    """The round trip of the empty link.

    All connections share it, because a connection that opens under load measures the queue too.
    """

    def __init__(self) -> None:
        self._seconds, self._expires_s = math.inf, 0.0

    def update(self, measured_s: float) -> float:
        now_s = time.perf_counter()
        if measured_s <= self._seconds or now_s > self._expires_s:
            self._seconds, self._expires_s = measured_s, now_s + _ROUND_TRIP_LIFETIME_S
        return self._seconds


class _PacedConnection(Connection):
    def __init__(self, host: str, port: int, round_trip: _ShortestRoundTrip) -> None:
        super().__init__(host, port)
        self._round_trip = round_trip

    @override
    def send(self, data: Any) -> None:
        if self.sock is None or not isinstance(data, bytes | bytearray | memoryview):
            super().send(data)
            return
        unsent = memoryview(data)
        while unsent:
            size_bytes = self._wait_for_allowance()
            allowed, unsent = unsent[:size_bytes], unsent[size_bytes:]
            while allowed:  # The timeout of `sendall` would limit the duration of the whole call.
                allowed = allowed[self.sock.send(allowed) :]

    @override
    def getresponse(self) -> HTTPResponse:
        # The timeout for the response starts once the whole request has left the socket's buffer.
        for state in self._watch(select.POLLIN, _RESPONSE_POLL_MS):
            if not state.unacknowledged_bytes:
                break
        return super().getresponse()

    def _wait_for_allowance(self) -> int:
        """Waits until more data may be written, and returns how much."""
        for state in self._watch(0, _WRITE_POLL_MS):
            round_trip_s = self._round_trip.update(state.round_trip_us / _US_PER_S)
            allowed_bytes = max(
                int(state.bytes_per_s * (QUEUE_DELAY_S + 2 * round_trip_s)),
                2 * state.segment_bytes,  # A corked socket holds back an incomplete segment.
                _WRITE_BYTES_MIN,
            )
            if (free_bytes := allowed_bytes - state.unacknowledged_bytes) > 0:
                return min(max(free_bytes, _WRITE_BYTES_MIN), _WRITE_BYTES_MAX)
        return _WRITE_BYTES_MAX

    def _watch(self, events: int, interval_ms: int) -> Iterator[_SocketState]:
        """Yields the socket's state repeatedly, until one of `events`, an error or a hang-up.

        Raises:
            TimeoutError: the peer has acknowledged nothing for the socket's timeout.
        """
        previous_bytes, progress_at_s = math.inf, 0.0
        while self.sock is not None and (state := _state_of(self.sock)) is not None:
            yield state
            now_s, timeout_s = time.perf_counter(), self.sock.gettimeout() or math.inf
            if state.unacknowledged_bytes < previous_bytes:
                previous_bytes, progress_at_s = state.unacknowledged_bytes, now_s
            elif now_s - progress_at_s > timeout_s:
                raise TimeoutError(f"no data was acknowledged for {timeout_s:g} s")
            poll = select.poll()
            poll.register(self.sock, events)
            if poll.poll(interval_ms):
                return


class PacedHttpClient(HttpClient):
    """An `HttpClient` whose connections are paced."""

    _round_trip: _ShortestRoundTrip | None = None

    @override
    def connect(self) -> Connection:
        self._round_trip = self._round_trip or _ShortestRoundTrip()
        connection = _PacedConnection(self.host, self.port, self._round_trip)
        connection.sock = sock = super().connect().sock
        with suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, _UNSENT_BYTES_MAX)
        return connection
