"""Limits the total duration of a blocking exchange on a socket."""

from __future__ import annotations

import socket
import threading
import time
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator


@contextmanager
def shutdown_at_deadline(deadline_s: float, sock: socket.socket) -> Iterator[None]:
    """Shuts down a connection when a deadline is reached.

    A socket timeout is not enough, because it never expires while a response keeps arriving slowly.

    The descriptor is duplicated, because `http.client` may close its socket at any time.

    Args:
        deadline_s: The deadline, as a `time.perf_counter` value.
    """
    with socket.socket(fileno=socket.dup(sock.fileno())) as duplicate:

        def shut_down() -> None:
            with suppress(OSError):
                duplicate.shutdown(socket.SHUT_RDWR)

        timer = threading.Timer(deadline_s - time.perf_counter(), shut_down)
        timer.daemon = True
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            timer.join()
