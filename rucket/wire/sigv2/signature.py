"""Code shared by Signature Version 2 header and query authentication.

Verification has two steps, so that the caller can look up the secret in between::

    parse(request)  ->  ParsedSignature  ->  (secret)  ->  verify(...)

Do not trust a ``ParsedSignature`` until ``verify`` has returned. Source: S3 User Guide, "Signing
and authenticating REST requests" (RESTAuthentication).
"""

from __future__ import annotations

import base64
import hmac
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.model.errors import SignatureDoesNotMatch
from rucket.wire.sigv2.string_to_sign import (
    SIGNED_PARAMETERS,
    URL_SIGNED_PARAMETERS,
    strings_to_sign,
)

if TYPE_CHECKING:
    from rucket.wire.sigv4.canonical_request import SignedRequest


@dataclass(frozen=True, slots=True)
class ParsedSignature:
    """A parsed but unverified signature.

    Args:
        signature: the base64 signature from the request.
        date: the date line as signed. Empty if the date is signed as a header.
        timestamp_ms: the signing time, or the expiry time of a presigned URL.
    """

    access_key_id: str
    signature: str
    date: str
    timestamp_ms: int
    is_url: bool
    security_token: str | None


def sign(secret_access_key: str, text: str) -> str:
    """Signs a string and returns 28 characters of base64."""
    digest = hmac.digest(secret_access_key.encode(), text.encode("latin-1", "replace"), "sha1")
    return base64.b64encode(digest).decode("ascii")


def verify_signature(
    request: SignedRequest, parsed: ParsedSignature, secret_access_key: str, bucket_of_host: str
) -> None:
    """Computes the signature and compares it in constant time.

    Raises:
        SignatureDoesNotMatch: the signatures differ. The error includes details that help to debug
            the client.
    """
    names = URL_SIGNED_PARAMETERS if parsed.is_url else SIGNED_PARAMETERS
    texts = strings_to_sign(request, parsed.date, bucket_of_host, names)
    if parsed.signature.isascii():
        for text in texts:
            if hmac.compare_digest(sign(secret_access_key, text), parsed.signature):
                return
    raise SignatureDoesNotMatch(
        AWSAccessKeyId=parsed.access_key_id,
        StringToSign=texts[0],
        SignatureProvided=parsed.signature,
    )
