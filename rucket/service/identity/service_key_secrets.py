"""Encrypts the secrets of service keys at rest.

::

    key wrap of:   the first 16 bytes of SHA-256(access key ID) | the secret, padded with NUL

The digest binds a secret to its row, and the padding hides the length of the secret.
"""

from __future__ import annotations

import hashlib
from typing import Final

from rucket.model.errors import CorruptionError
from rucket.service.identity.key_wrapping import unwrap_key, wrap_key

_DIGEST_BYTES: Final = 16
_SECRET_BYTES_MAX: Final = 128


def seal_secret(secret: str, access_key_id: str, sealing_key: bytes) -> bytes:
    """Encrypts a secret of at most 128 ASCII characters."""
    padded = secret.encode().ljust(_SECRET_BYTES_MAX, b"\0")
    return wrap_key(_digest(access_key_id) + padded, sealing_key)


def open_secret(sealed: bytes, access_key_id: str, sealing_key: bytes) -> str:
    """Decrypts a secret.

    Raises:
        CorruptionError: The secret was modified, belongs to another key, or was sealed with a
            different sealing key.
    """
    subject = f"the secret of service key {access_key_id}"
    try:
        plaintext = unwrap_key(sealed, sealing_key)
    except CorruptionError as error:
        raise CorruptionError(
            subject, "the value cannot be decrypted with this node's sealing key"
        ) from error
    if not plaintext.startswith(_digest(access_key_id)):
        raise CorruptionError(subject, "the stored secret belongs to another access key")
    return plaintext[_DIGEST_BYTES:].rstrip(b"\0").decode()


def _digest(access_key_id: str) -> bytes:
    return hashlib.sha256(access_key_id.encode()).digest()[:_DIGEST_BYTES]
