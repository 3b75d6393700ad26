"""A `MessageSink` that connects on demand and reconnects after each failure."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

from rucket.model.errors import ConfigurationError, DeliveryFailedError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.notifications import Message, MessageSink


class ReopeningSink:
    """Wraps a sink, and replaces it with a new one after a failure.

    Args:
        create: Builds a sink without connecting it. It reads the secret and certificate files, so a
            rotated credential is used as soon as the old credential is refused.
    """

    def __init__(self, create: Callable[[], MessageSink]) -> None:
        self._create = create
        self._sink: MessageSink | None = None
        self._in_use = threading.Lock()

    def send(self, messages: Sequence[Message]) -> None:
        """See `MessageSink.send`."""
        with self._in_use:
            try:
                if self._sink is None:
                    self._sink = self._create()
                self._sink.send(messages)
            except ConfigurationError as error:
                raise DeliveryFailedError(str(error)) from error
            except DeliveryFailedError:
                self._discard()
                raise

    def keep_alive(self) -> None:
        """See `MessageSink.keep_alive`."""
        with self._in_use:
            if self._sink is not None:
                self._sink.keep_alive()

    def close(self) -> None:
        """Closes an idle connection.

        If another thread is using the connection, this method returns without waiting, and the
        connection is closed when the process exits.
        """
        if self._in_use.acquire(blocking=False):
            try:
                self._discard()
            finally:
                self._in_use.release()

    def _discard(self) -> None:
        sink, self._sink = self._sink, None
        if sink is not None:
            sink.close()
