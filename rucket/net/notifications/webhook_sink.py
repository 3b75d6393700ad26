"""A `MessageSink` that posts each message to a URL."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.net.notifications.webhook import Webhook
    from rucket.ports.notifications import Message


class WebhookSink:
    """Posts messages to a webhook, and treats a 2xx response as an acknowledgement."""

    def __init__(self, webhook: Webhook) -> None:
        self._webhook = webhook

    def send(self, messages: Sequence[Message]) -> None:
        """See `MessageSink.send`."""
        for message in messages:
            self._webhook.post(message.body, "application/json", "a notification")

    def keep_alive(self) -> None:
        """Does nothing, because the HTTP client replaces a closed connection."""

    def close(self) -> None:
        """See `MessageSink.close`."""
        self._webhook.close()
