"""Sends and receives the records of a bulk connection on the event loop.

The socket is used directly, because a transport would copy every byte. The system calls and the
cipher release the GIL.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
import socket
from contextlib import suppress
from typing import TYPE_CHECKING, Final, override

from rucket.model.messages.bulk_handshake import READY, SECRET_SIZE_BYTES, BulkOffer
from rucket.model.messages.replica_messages import MalformedMessageError
from rucket.net.cluster.bulk_records import create_record_layer
from rucket.net.sockets.duplex_protocol import limit_send_delay
from rucket.ports.duplex import Duplex

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.disk import Buffer
    from rucket.ports.duplex import BulkHandler

LINGER_S: Final = 2.0
"""How long a closing connection waits for its peer, so that a reset cannot discard sent replies."""

_READS_PER_EVENT_MAX: Final = 4
_BUFFERS_PER_SEND_MAX: Final = 512

_logger = logging.getLogger(__name__)


def create_offer(trusted_network: bytes) -> BulkOffer:
    """Returns an offer with a new secret. Use it for a single connection."""
    return BulkOffer(secrets.token_bytes(SECRET_SIZE_BYTES), trusted_network)


class BulkConnection(Duplex):
    """Owns a socket, and passes its events to `handler` after `start`.

    Args:
        own, other: the offers that the two sides have exchanged over TLS on this socket.
        on_lost: called after the handler has been notified that the connection is closed.
    """

    def __init__(
        self,
        sock: socket.socket,
        own: BulkOffer,
        other: BulkOffer,
        handler: BulkHandler,
        on_lost: Callable[[], None] = lambda: None,
        *,
        is_client: bool,
    ) -> None:
        client, server = (own, other) if is_client else (other, own)
        is_encrypted = own.needs_encryption(other)
        self._writer, self._reader = create_record_layer(
            client.secret, server.secret, is_client=is_client, is_encrypted=is_encrypted
        )
        self._loop = asyncio.get_running_loop()
        self._socket, self._descriptor = sock, sock.fileno()
        self._handler = handler
        self._on_lost = on_lost
        self._unsent: list[Buffer] = [] if is_client else [READY]
        self._is_started = self._is_closing = self._is_closed = False
        self._is_reading = self._awaits_space = False
        self._wants_to_read = True
        self._linger: asyncio.TimerHandle | None = None
        sock.settimeout(0)
        limit_send_delay(sock)
        handler.opened_bulk(self, is_encrypted=is_encrypted)

    def start(self) -> None:
        """Starts using the socket. Call this once, after TLS has released it."""
        self._is_started = True
        self._update_reading()
        self._on_writable()

    # --- sending

    @property
    @override
    def is_writable(self) -> bool:
        return self._is_started and not (self._unsent or self._is_closing or self._is_closed)

    @override
    def write(self, buffers: Sequence[Buffer]) -> None:
        assert self.is_writable, "only one record is buffered"
        try:
            self._unsent = self._writer.seal(buffers[0], buffers[1:])
        except BaseException:
            self.abort()  # A nonce may have been consumed.
            raise
        self._flush()

    def _on_writable(self) -> None:
        if not self._is_closed:
            self._flush()
        if self.is_writable:
            self._handler.writable()

    def _flush(self) -> None:
        unsent = self._unsent
        try:
            sent_bytes = self._socket.sendmsg(unsent[:_BUFFERS_PER_SEND_MAX]) if unsent else 0
        except BlockingIOError:
            sent_bytes = 0
        except OSError:
            self.abort()
            return
        while unsent and sent_bytes >= len(unsent[0]):
            sent_bytes -= len(unsent.pop(0))
        if sent_bytes:
            unsent[0] = memoryview(unsent[0])[sent_bytes:]
        if unsent and not self._awaits_space:
            self._loop.add_writer(self._descriptor, self._on_writable)
        elif self._awaits_space and not unsent:
            self._loop.remove_writer(self._descriptor)
        self._awaits_space = bool(unsent)
        if self._is_closing and not unsent:
            self._end_sending()

    # --- receiving

    @override
    def set_reading(self, *, enabled: bool) -> None:
        self._wants_to_read = enabled
        self._update_reading()

    def _update_reading(self) -> None:
        is_wanted = self._wants_to_read or self._is_closing
        should_read = is_wanted and self._is_started and not self._is_closed
        if should_read and not self._is_reading:
            self._loop.add_reader(self._descriptor, self._on_readable)
        elif self._is_reading and not should_read:
            self._loop.remove_reader(self._descriptor)
        self._is_reading = should_read

    def _on_readable(self) -> None:
        # After a reset, uvloop calls the reader only once, and unread data would hide the error.
        if self._is_reading and self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            self.abort()
            return
        try:
            for _ in range(_READS_PER_EVENT_MAX):
                if not (self._is_reading and self._read()):
                    break
        except MalformedMessageError as error:
            _logger.warning("closing a blob transfer connection after a protocol error: %s", error)
            self.abort()
        except BaseException:
            self.abort()
            raise

    def _read(self) -> bool:
        """Returns whether the socket may have more data."""
        spaces = self._reader.spaces()
        try:
            size_bytes = self._socket.recvmsg_into(spaces)[0]
        except BlockingIOError:
            return False
        except OSError:
            size_bytes = 0
        if not size_bytes:
            self.abort()
            return False
        messages = self._reader.advance(size_bytes)
        if not self._is_closing:
            self._handler.received_messages(messages)
        return size_bytes == sum(map(len, spaces))

    # --- closing

    @override
    def close(self) -> None:
        if self._is_closing or self._is_closed:
            return
        self._is_closing = True
        self._update_reading()
        if self._is_started and not self._unsent:
            self._end_sending()

    def _end_sending(self) -> None:
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)
        self._linger = self._loop.call_later(LINGER_S, self.abort)

    @override
    def abort(self) -> None:
        if self._is_closed:
            return
        self._is_closed, self._unsent = True, []
        self._update_reading()
        if self._awaits_space:
            self._loop.remove_writer(self._descriptor)
        if self._linger is not None:
            self._linger.cancel()
        self._socket.close()
        self._loop.call_soon(self._notify_closed)  # The handler may be the caller.

    def _notify_closed(self) -> None:
        handler, on_lost = self._handler, self._on_lost
        del self._handler, self._on_lost  # Both refer back to this object.
        try:
            handler.closed()
        finally:
            on_lost()
