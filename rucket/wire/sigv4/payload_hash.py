"""Parses ``x-amz-content-sha256``, which declares how a request body is framed and verified.

::

    64 hex digits                               the body's SHA-256, checked as it is read
    UNSIGNED-PAYLOAD                            no hash
    STREAMING-AWS4-HMAC-SHA256-PAYLOAD          aws-chunked, with signed chunks
    STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER  aws-chunked, with signed chunks and trailers
    STREAMING-UNSIGNED-PAYLOAD-TRAILER          aws-chunked, with unsigned chunks and trailers

Source: S3 API Reference, "Common Request Headers".
"""

from __future__ import annotations

import hashlib
from enum import Enum

import msgspec

from rucket.model.errors import InvalidArgument

_SHA256_HEX_LENGTH = 64
_HEX_DIGITS = "0123456789abcdefABCDEF"


class PayloadKind(Enum):
    """How a body is framed and verified."""

    UNSIGNED = "UNSIGNED-PAYLOAD"
    SHA256 = "SHA256"
    STREAMING_SIGNED = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
    STREAMING_SIGNED_TRAILER = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"
    STREAMING_UNSIGNED_TRAILER = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"

    @property
    def is_chunked(self) -> bool:
        """Whether the body is aws-chunked and must go through a ``ChunkedPayloadDecoder``."""
        return self not in _PLAIN_KINDS

    @property
    def has_trailer(self) -> bool:
        """Whether headers may follow the last chunk."""
        return self in _TRAILER_KINDS

    @property
    def has_chunk_signatures(self) -> bool:
        """Whether every chunk carries a signature."""
        return self in _SIGNED_KINDS


_PLAIN_KINDS = frozenset({PayloadKind.UNSIGNED, PayloadKind.SHA256})
_SIGNED_KINDS = frozenset({PayloadKind.STREAMING_SIGNED, PayloadKind.STREAMING_SIGNED_TRAILER})
_TRAILER_KINDS = frozenset(
    {PayloadKind.STREAMING_SIGNED_TRAILER, PayloadKind.STREAMING_UNSIGNED_TRAILER}
)


class DeclaredPayload(msgspec.Struct, frozen=True):
    """A parsed ``x-amz-content-sha256``. This class is a `msgspec.Struct` for speed, because every
    request creates an instance.

    Args:
        declared: the header's value as signed. For ``PayloadKind.SHA256``, this is the hex digest.
    """

    kind: PayloadKind
    declared: str

    @property
    def sha256(self) -> bytes | None:
        """The body's declared SHA-256 as 32 bytes, or None if no hash is declared."""
        return bytes.fromhex(self.declared) if self.kind is PayloadKind.SHA256 else None


UNSIGNED_PAYLOAD = DeclaredPayload(PayloadKind.UNSIGNED, PayloadKind.UNSIGNED.value)
_EMPTY_SHA256 = hashlib.sha256().hexdigest()  # sent with most requests that have no body
_KNOWN = {
    kind.value: DeclaredPayload(kind, kind.value)
    for kind in PayloadKind
    if kind is not PayloadKind.SHA256
} | {_EMPTY_SHA256: DeclaredPayload(PayloadKind.SHA256, _EMPTY_SHA256)}


def parse_payload_hash(value: str) -> DeclaredPayload:
    """Parses ``x-amz-content-sha256``.

    Raises:
        InvalidArgument: the value is neither a SHA-256 nor a known keyword.
    """
    known = _KNOWN.get(value)
    if known is not None:
        return known
    if len(value) == _SHA256_HEX_LENGTH and not value.strip(_HEX_DIGITS):
        return DeclaredPayload(PayloadKind.SHA256, value)
    raise InvalidArgument(
        "x-amz-content-sha256 must be UNSIGNED-PAYLOAD, STREAMING-UNSIGNED-PAYLOAD-TRAILER, "
        "STREAMING-AWS4-HMAC-SHA256-PAYLOAD, STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER "
        "or a valid sha256 value.",
        ArgumentName="x-amz-content-sha256",
        ArgumentValue=value,
    )
