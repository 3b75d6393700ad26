"""Refuses a new connection's first request before the connection gets a transport and a task.

A client that was refused before it sent its body must reconnect, so most of a flood arrives on new
connections. Refusing those through the event loop would cost about three times as much CPU time.
"""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.ports.asgi import EarlyRefusals

_HEAD_BYTES_MAX: Final = 8 * 1024
_DEFER_S: Final = 1

# These flags save the system call that makes a socket non-blocking.
_DO_NOT_WAIT: Final = int(socket.MSG_DONTWAIT)
_PEEK: Final = _DO_NOT_WAIT | int(socket.MSG_PEEK)
_SEND_WITH_END: Final = _DO_NOT_WAIT | int(getattr(socket, "MSG_MORE", 0))
"""The response shares a packet with the end of the stream. Only Linux has the flag for that."""


class EarlyRefusal:
    """Applies an application's refusals to the plain HTTP connections of a listening socket."""

    def __init__(self, refusals: EarlyRefusals, listener: socket.socket) -> None:
        self._refusals = refusals
        self._listener = listener
        self._is_active = False

    def has_refused(self, client: socket.socket, address: tuple[str, int]) -> bool:
        """Responds and closes the connection if its request is refused. Otherwise reads nothing."""
        if self._refusals.is_shedding != self._is_active:
            # While this option is set, the kernel reports a connection only once it has data.
            self._is_active = not self._is_active
            defer_s = _DEFER_S if self._is_active else 0
            self._listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, defer_s)
        if not self._is_active:
            return False
        try:
            head = client.recv(_HEAD_BYTES_MAX, _PEEK)
            response = self._refusals.response_to(head, f"{address[0]}:{address[1]}")
            if response is None:
                return False
            client.recv(len(head), _DO_NOT_WAIT)  # Unread data would reset the connection.
            client.send(response, _SEND_WITH_END)
        except BlockingIOError:
            return False
        except OSError:
            pass  # The client has disconnected.
        client.close()
        return True
