"""An `EventSink` that posts S3 event notification JSON to a URL.

A message counts as delivered when the webhook responds with a 2xx status. Redirects are not
followed. If a secret is configured, the ``x-rucket-signature`` header contains ``sha256=`` followed
by the hexadecimal HMAC-SHA256 of the body.
"""

from __future__ import annotations

import hashlib
import hmac
from dataclasses import dataclass, field
from http.client import BadStatusLine
from typing import TYPE_CHECKING

from rucket.model.errors import DeliveryFailedError, MessageRejectedError
from rucket.net.clients.http_client import REQUEST_ERRORS, HttpClient
from rucket.net.notifications.s3_notification import encode_notification

if TYPE_CHECKING:
    import ssl
    from collections.abc import Sequence

    from rucket.state.delivery.events import Event

SIGNATURE_HEADER = "x-rucket-signature"
_RESPONSE_SIZE_BYTES_MAX = 64 * 1024
_REJECTIONS = frozenset({400, 413, 415, 422})
"""The statuses that blame the content of a request."""


@dataclass(frozen=True, slots=True)
class WebhookTarget:
    """The destination of events and the identity of their sender.

    Attributes:
        url: the http or https URL of the webhook.
        secret: the signing key. If empty, messages are not signed.
        timeout_s: the timeout for connecting and for each read or write. A whole request may take
            twice as long.
        authorization: the value of the ``Authorization`` header. If empty, the header is omitted.
        tls: the TLS context for https. None uses the system's CAs.
    """

    url: str = field(repr=False)  # may contain a token
    secret: str = field(repr=False)
    timeout_s: float
    region: str
    node_id: str
    authorization: str = field(default="", repr=False)
    tls: ssl.SSLContext | None = None


class Webhook:
    """Posts events over a persistent connection."""

    def __init__(self, target: WebhookTarget) -> None:
        self._target = target
        self._client = HttpClient(
            target.url, target.timeout_s, target.tls, request_s_max=2 * target.timeout_s
        )

    def deliver(self, events: Sequence[Event]) -> None:
        """See `EventSink.deliver`."""
        body = encode_notification(events, self._target.region, self._target.node_id)
        self.post(body, "application/json", "events")

    def post(self, body: bytes, content_type: str, description: str) -> None:
        """Posts a signed message.

        The `description` argument is used in error reports. This call blocks.

        Raises:
            DeliveryFailedError: the delivery failed or its outcome is unknown.
        """
        client = self._client
        headers = {"content-type": content_type}
        if self._target.authorization:
            headers["authorization"] = self._target.authorization
        if self._target.secret:
            digest = hmac.new(self._target.secret.encode(), body, hashlib.sha256).hexdigest()
            headers[SIGNATURE_HEADER] = f"sha256={digest}"
        try:
            status, *_ = client.send_request(
                "POST", client.path, headers, body, response_size_bytes_max=_RESPONSE_SIZE_BYTES_MAX
            )
        except REQUEST_ERRORS as error:
            raise DeliveryFailedError(
                f"cannot deliver {description} to {client.host}: {_reason_of(error)}"
            ) from error
        if status // 100 != 2:  # noqa: PLR2004 - 2xx
            raise (MessageRejectedError if status in _REJECTIONS else DeliveryFailedError)(
                f"the webhook at {client.host} responded with status {status}"
            )

    def close(self) -> None:
        """Closes the connection."""
        self._client.close()


def _reason_of(error: Exception) -> str:
    """Describes a failure without quoting the response, which may be binary or repeat the URL."""
    if isinstance(error, BadStatusLine) and not isinstance(error, ConnectionError):
        return "the response is not HTTP. Check the scheme and the port of the URL"
    return f"{type(error).__name__} {error}"
