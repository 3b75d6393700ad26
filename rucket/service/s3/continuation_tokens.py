"""Continuation tokens, which are opaque strings that encode where a listing resumes.

::

    base64url( format_version u8 | checksum, 6 bytes | resume position, UTF-8 )

The checksum distinguishes tokens from arbitrary strings. It needs no secret, because a token grants
nothing beyond `start-after`.
"""

from __future__ import annotations

import base64
import binascii
import hashlib

from rucket.model.errors import InvalidArgument

_FORMAT_VERSION = 1
_CHECKSUM_SIZE_BYTES = 6
_HEADER_SIZE_BYTES = 1 + _CHECKSUM_SIZE_BYTES


def make_token(after: str) -> str:
    """Creates the token for the page that follows `after`."""
    payload = after.encode()
    token = bytes([_FORMAT_VERSION]) + _checksum(payload) + payload
    return base64.urlsafe_b64encode(token).decode().rstrip("=")


def read_token(token: str) -> str:
    """Decodes the position from a token that `make_token` created.

    Raises:
        InvalidArgument: The token is malformed or was not created by Rucket.
    """
    padded = token + "=" * (-len(token) % 4)
    try:
        decoded = base64.b64decode(padded.encode("ascii"), altchars=b"-_", ignorechars=b"")
        payload = decoded[_HEADER_SIZE_BYTES:]
        after = payload.decode()
    except (UnicodeError, binascii.Error) as error:
        raise _invalid(token) from error
    if decoded[:1] != bytes([_FORMAT_VERSION]) or decoded[1:_HEADER_SIZE_BYTES] != _checksum(
        payload
    ):
        raise _invalid(token)
    return after


def _checksum(payload: bytes) -> bytes:
    return hashlib.blake2b(
        payload, digest_size=_CHECKSUM_SIZE_BYTES, person=b"rucket listing"
    ).digest()


def _invalid(token: str) -> InvalidArgument:
    return InvalidArgument(
        "The continuation token provided is incorrect",
        ArgumentName="continuation-token",
        ArgumentValue=token,
    )
