"""An independent signer for `aws-chunked` request bodies."""

from __future__ import annotations

import hashlib
import hmac
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from tests.support.server import Credentials


class ChunkSigner:
    """Signs the chunks of a body as SDKs do over plain HTTP.

    Source: S3 API Reference, "Transferring Payload in Multiple Chunks".
    """

    def __init__(self, headers: dict[str, str], credentials: Credentials) -> None:
        authorization = headers["Authorization"]
        self._timestamp = headers["X-Amz-Date"]
        self._previous = authorization.rpartition("Signature=")[2]
        scope = authorization.partition("Credential=")[2].partition(",")[0]
        self._scope = scope.partition("/")[2]
        key = f"AWS4{credentials.secret_key}".encode()
        for step in self._scope.split("/"):
            key = hmac.digest(key, step.encode(), "sha256")
        self._key = key

    def chunk(self, data: bytes) -> bytes:
        """One framed chunk; an empty one is the last."""
        text = "\n".join(
            [
                "AWS4-HMAC-SHA256-PAYLOAD",
                self._timestamp,
                self._scope,
                self._previous,
                hashlib.sha256(b"").hexdigest(),
                hashlib.sha256(data).hexdigest(),
            ]
        )
        self._previous = hmac.digest(self._key, text.encode(), "sha256").hex()
        return f"{len(data):x};chunk-signature={self._previous}\r\n".encode() + data + b"\r\n"
