"""An `AuditSink` that posts JSON lines to a URL, signed like event notifications."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.net.notifications.webhook import Webhook


class AuditWebhook:
    """Posts each batch of lines as one request."""

    def __init__(self, webhook: Webhook) -> None:
        self._webhook = webhook

    def write(self, lines: Sequence[bytes], *, are_changes: bool) -> None:
        """See `AuditSink.write`."""
        del are_changes
        self._webhook.post(b"".join(lines), "application/x-ndjson", "audit records")
