"""Releases before 0.3.0 derived each access key from the root secret and the key's number.

Such a key is adopted as long as the server has it.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
from typing import TYPE_CHECKING

from rucket_platform.clients.admin import AccessKeyPair

if TYPE_CHECKING:
    from rucket_platform.clients.connection import Connection

_ID_LENGTH = 20
_SECRET_LENGTH = 40


def derive_key(connection: Connection, user: str, number: int) -> AccessKeyPair:
    """Derive a key pair, skipping secrets that start with `-` and would be parsed as options.

    When a secret is skipped, its key ID is skipped too, because an earlier release may already have
    created a key with that ID and secret.
    """

    def digest(purpose: str, attempt: int) -> bytes:
        version = "1" if attempt == 1 else f"1, attempt {attempt}"
        message = f"rucket access key, format {version}\0{purpose}\0{number}\0{user}"
        return hmac.digest(connection.secret_access_key.encode(), message.encode(), hashlib.sha256)

    attempt = 1
    while base64.urlsafe_b64encode(digest("secret", attempt)).startswith(b"-"):
        attempt += 1
    secret = base64.urlsafe_b64encode(digest("secret", attempt)).decode()
    return AccessKeyPair(
        access_key_id=base64.b32encode(digest("id", attempt)).decode()[:_ID_LENGTH],
        secret_access_key=secret[:_SECRET_LENGTH],
    )
