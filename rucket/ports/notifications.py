"""The destination of bucket notifications."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Protocol

if TYPE_CHECKING:
    from collections.abc import Sequence


class Message(NamedTuple):
    """An encoded notification.

    Attributes:
        key: The bucket name and the object key, separated by a slash.
        body: A JSON document.
        headers: The names and values of the AMQP headers.
    """

    key: str
    body: bytes
    headers: tuple[tuple[str, str], ...] = ()


class MessageSink(Protocol):
    """A webhook or a message broker. All calls block, and must not be made concurrently."""

    def send(self, messages: Sequence[Message]) -> None:
        """Sends messages with distinct keys, and waits until all of them are acknowledged.

        Raises:
            DeliveryFailedError: The delivery failed, but some or all messages may have arrived.
            MessageRejectedError: Likewise, because of the content of a message.
        """
        ...

    def keep_alive(self) -> None:
        """Keeps an idle connection alive."""
        ...

    def close(self) -> None:
        """Closes the connection."""
        ...
