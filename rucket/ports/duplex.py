"""The ports for a two-way byte stream that is driven by callbacks.

A stream and its handler belong to a single thread, and none of their methods block.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.disk import Buffer

UPGRADE: Final = "http.upgrade"
"""The type of the ASGI message that switches an HTTP connection to another protocol.

The message has a ``protocol`` name and a ``handler``, which is a `ServingHandler`. The send call
does not return until the connection has closed.
"""

UPGRADE_TO_BULK: Final = "http.upgrade_to_bulk"
"""Like `UPGRADE`, but switches to a bulk connection (`rucket.model.messages.bulk_handshake`).

The message has the client's ``offer``, the server's ``trusted_network``, and a ``handler``, which
is both a `ServingHandler` and a `BulkHandler`.
"""


class Duplex(Protocol):
    """An open, authenticated connection."""

    @property
    def is_writable(self) -> bool:
        """Whether the connection is open and its send buffer has space."""
        ...

    def write(self, buffers: Sequence[Buffer]) -> None:
        """Sends the buffers, which must not be modified afterwards."""
        ...

    def set_reading(self, *, enabled: bool) -> None:
        """Pauses or resumes the delivery of incoming bytes."""
        ...

    def close(self) -> None:
        """Closes the connection after the written bytes have been sent."""
        ...

    def abort(self) -> None:
        """Closes the connection immediately."""
        ...


class DuplexHandler(Protocol):
    """Handles the events on a connection."""

    def opened(self, stream: Duplex) -> None:
        """Handles the start of the connection. This is the first event."""
        ...

    def received(self, data: memoryview) -> None:
        """Handles incoming bytes, which are valid only during the call."""
        ...

    def writable(self) -> None:
        """Called when a send buffer that was full has free space again."""
        ...

    def closed(self) -> None:
        """Handles the end of the connection. This is the last event."""
        ...


class BulkHandler(DuplexHandler, Protocol):
    """A handler that also supports a bulk connection, which transfers whole messages."""

    def opened_bulk(self, stream: Duplex, *, is_encrypted: bool) -> None:
        """Replaces `opened`.

        Each write to the stream must be one message, whose first buffer is the header. Write only
        while the stream is writable.

        Args:
            is_encrypted: whether bodies are encrypted and authenticated, as headers always are.
        """
        ...

    def received_messages(self, messages: Sequence[memoryview]) -> None:
        """Replaces `received`. The handler may keep the messages.

        The sequence is empty if only a part of a message has arrived.
        """
        ...


class ServingHandler(DuplexHandler, Protocol):
    """The handler for the server side of a connection."""

    def check(self, now_s: float) -> None:
        """Enforces timeouts. The server calls this several times per second."""
        ...

    def stop(self) -> None:
        """Closes the connection once the requests in progress have finished."""
        ...


class Dialer(Protocol):
    """Opens connections to a single peer, and owns the thread on which their events arrive."""

    def post(self, work: Callable[[], None]) -> None:
        """Runs `work` on the connection thread, in call order. Thread-safe."""
        ...

    def dial(self, handler: DuplexHandler, on_failure: Callable[[Exception], None]) -> None:
        """Starts connecting. Calls either `handler.opened` or `on_failure` within a bounded time.

        The error is a DeviceError if the peer responded but refused the connection.
        """
        ...
