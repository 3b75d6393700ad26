"""The client side of a single blob link connection. Performs no I/O of its own.

All methods run on the thread of the `Dialer`.
"""

from __future__ import annotations

import logging
import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, override

from rucket.model.messages.link_frames import FrameReader, FrameWriter, Lane
from rucket.model.messages.link_messages import (
    FROM_SERVER,
    Closing,
    KeepAlive,
    Reply,
    decode_message,
    encode_header,
)
from rucket.model.messages.replica_messages import MalformedMessageError
from rucket.ports.duplex import BulkHandler

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.messages.link_messages import ClientMessage, ServerMessage
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Buffer
    from rucket.ports.duplex import Duplex

STALL_S_MAX: Final = 10.0
"""A connection is closed if requests are waiting and nothing arrives for this long. This does not
affect a busy server, which continues to send keep-alives.
"""

CALL_S_MAX: Final = 120.0
"""A connection is closed if a request takes this long. The server's own timeouts are shorter."""

IDLE_S_MAX: Final = 60.0
"""An unused connection is closed after this time, before a firewall can silently drop it."""

KEEP_ALIVE_S: Final = 20.0
"""The interval between keep-alives while an upload is waiting for its S3 client."""

_logger = logging.getLogger(__name__)


@dataclass(slots=True, eq=False)
class Call:
    """A request that has not been answered yet.

    Attributes:
        on_done: called exactly once, with the reply and its body, or with None if there is no
            reply.
        may_retry: whether the request may be sent again if its connection breaks.
    """

    number: int
    lane: Lane
    header: bytes
    body: Sequence[Buffer]
    on_done: Callable[[Reply | None, memoryview], None]
    may_retry: bool = False
    sent_s: float = 0.0

    def fail(self) -> None:
        """Ends the call without a reply."""
        self.on_done(None, memoryview(b""))


class LinkSession(BulkHandler):
    """Sends requests on a connection and matches each reply to its request.

    Requests may be sent while the connection is still being opened.

    Args:
        on_lost: called once when the session ends, with the calls that are still unanswered.

    Attributes:
        uploads: for each unfinished upload, a function that is called if the session ends.
        heard_s: when the server last sent anything.
    """

    def __init__(self, clock: Clock, on_lost: Callable[[LinkSession, list[Call]], None]) -> None:
        self.uploads: dict[int, Callable[[], None]] = {}
        self.is_closed = False
        self.heard_s = -math.inf
        self._clock = clock
        self._on_lost = on_lost
        self._stream: Duplex | None = None
        self._reader = FrameReader()
        self._writer = FrameWriter()
        self._calls: dict[int, Call] = {}
        self._is_draining = self._is_bulk = False
        self._created_s = self._received_s = self._sent_s = clock.monotonic_s()

    @property
    def accepts_calls(self) -> bool:
        """Whether new requests and uploads may use this session."""
        return not (self.is_closed or self._is_draining)

    @property
    def stalled_s(self) -> float:
        """How long requests have been waiting without receiving any data from the server.

        Time spent connecting does not count, because `connecting_s` reports it.
        """
        is_waiting = self._calls and self._stream is not None
        return self._clock.monotonic_s() - self._received_s if is_waiting else 0.0

    @property
    def connecting_s(self) -> float:
        """How long the handshake has been waiting for the server."""
        return self._clock.monotonic_s() - self._created_s if self._stream is None else 0.0

    def call(self, call: Call) -> None:
        """Sends a request. Call this only if the session has not been closed."""
        call.sent_s = self._sent_s = self._clock.monotonic_s()
        if not self._calls:
            self._received_s = call.sent_s
        self._calls[call.number] = call
        self._writer.add(call.lane, (call.header, *call.body))
        self.writable()

    def notify(self, lane: Lane, message: ClientMessage) -> None:
        """Sends a message that has no reply."""
        self._sent_s = self._clock.monotonic_s()
        self._writer.add(lane, (encode_header(message),))
        self.writable()

    def check(self) -> None:
        """Enforces the timeouts."""
        now_s = self._clock.monotonic_s()
        if self._calls:
            oldest = next(iter(self._calls.values()))
            if self.stalled_s > STALL_S_MAX or now_s - oldest.sent_s > CALL_S_MAX:
                self.abort(may_retry=False)
        elif self.uploads:
            if now_s - self._sent_s > KEEP_ALIVE_S:
                self.notify(Lane.CONTROL, KeepAlive())
        elif self._is_draining or now_s - self._sent_s > IDLE_S_MAX:
            self.abort(may_retry=False)

    def abort(self, *, may_retry: bool) -> None:
        """Ends the session. Its calls fail, unless they can be retried on another connection."""
        if self.is_closed:
            return
        self.is_closed = True
        calls, uploads = list(self._calls.values()), list(self.uploads.values())
        self._calls, self.uploads = {}, {}
        self._reader, self._writer = FrameReader(), FrameWriter()
        if self._stream is not None:
            self._stream.abort()
        for call in calls:
            call.may_retry = call.may_retry and may_retry
        for fail in uploads:
            fail()
        self._on_lost(self, calls)

    @override
    def opened(self, stream: Duplex) -> None:
        if self.is_closed:
            stream.abort()
            return
        self._stream = stream
        self.heard_s = self._received_s = self._clock.monotonic_s()
        self.writable()

    @override
    def opened_bulk(self, stream: Duplex, *, is_encrypted: bool) -> None:
        self._is_bulk = True
        self.opened(stream)

    @override
    def received(self, data: memoryview) -> None:
        self._receive(lambda: self._reader.feed(data))

    @override
    def received_messages(self, messages: Sequence[memoryview]) -> None:
        self._receive(lambda: messages)

    def _receive(self, read_messages: Callable[[], Sequence[Buffer]]) -> None:
        if self.is_closed:
            return
        self.heard_s = self._received_s = self._clock.monotonic_s()
        try:
            for message in read_messages():
                self._handle(*decode_message(FROM_SERVER, message))
        except MalformedMessageError as error:
            _logger.warning("closing a blob transfer connection after a protocol error: %s", error)
            self.abort(may_retry=True)

    def _handle(self, header: ServerMessage, body: memoryview) -> None:
        if isinstance(header, Closing):
            self._is_draining = True
        elif isinstance(header, Reply):
            call = self._calls.pop(header.call, None)
            if call is None:
                raise MalformedMessageError(
                    f"received an unexpected reply: request {header.call} is not pending"
                )
            call.on_done(header, body)

    @override
    def writable(self) -> None:
        stream = self._stream
        while stream is not None and self._writer.queued_bytes and stream.is_writable:
            stream.write(self._writer.take_message() if self._is_bulk else self._writer.take())

    @override
    def closed(self) -> None:
        self.abort(may_retry=True)
