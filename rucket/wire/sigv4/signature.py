"""Code shared by header and query authentication: scopes, signing keys and signature comparison.

Verification has two steps, so that the caller can look up the secret in between::

    parse(request)  ->  ParsedSignature  ->  (secret)  ->  verify(...)  ->  SigningContext

Do not trust a ``ParsedSignature`` until ``verify`` has returned. A signing key is valid for a day,
so recent keys are cached. The cache key includes the secret, so a replaced secret never yields an
old key. Per-request objects are Structs, which are ten times faster to create than dataclasses.
Source: S3 API Reference, "Authenticating Requests (AWS Signature Version 4)".
"""

from __future__ import annotations

import hashlib
import hmac
from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import AccessDenied, MissingSecurityHeader, SignatureDoesNotMatch
from rucket.wire.sigv4.canonical_request import SignedRequest, canonical_request, string_to_sign

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from hashlib import _Hash as Hash

    from rucket.wire.sigv4.payload_hash import DeclaredPayload

ALGORITHM = "AWS4-HMAC-SHA256"
SERVICE = "s3"
S3_ONLY = frozenset({SERVICE})
SKEW_MS_MAX = 15 * 60 * 1000
_DEFAULT_REGION = "us-east-1"
_CREDENTIAL_LENGTH_MAX = 256
_SCOPE_SEPARATORS = 4
_DAY_LENGTH = 8
_CACHED_KEYS_MAX = 1024
_BLOCK_SIZE_BYTES = 64
_INNER = bytes(byte ^ 0x36 for byte in range(256))
_OUTER = bytes(byte ^ 0x5C for byte in range(256))


UNSUPPORTED_MECHANISM = (
    "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256."
)


class MalformedAuthFieldError(ValueError):
    """A credential or a list of signed headers is malformed. The caller converts this to the S3
    error for the header or query that contained the value.

    Args:
        region: the expected region, if the region was wrong.
    """

    def __init__(self, reason: str, region: str = "") -> None:
        super().__init__(reason)
        self.reason = reason
        self.region = region


@dataclass(frozen=True)
class CredentialScope:
    """A credential, which consists of the access key, day, region and service."""

    access_key_id: str
    day: str
    region: str
    service: str

    @cached_property
    def text(self) -> str:
        """The scope as it is signed: ``day/region/service/aws4_request``."""
        return f"{self.day}/{self.region}/{self.service}/aws4_request"


class ParsedSignature(msgspec.Struct, frozen=True):
    """A parsed but unverified signature.

    Args:
        signed_headers: the lowercase header names, in the client's order.
        timestamp: the signing time as ``YYYYMMDDTHHMMSSZ``.
        expires_s: the lifetime of a presigned URL, or None for header authentication.
        canonical_query: the signed part of the query, if it has already been computed.
    """

    access_key_id: str
    scope: CredentialScope
    signed_headers: tuple[str, ...]
    signature: str
    timestamp: str
    timestamp_ms: int
    payload: DeclaredPayload
    expires_s: int | None = None
    security_token: str | None = None
    canonical_query: str | None = None


class SigningContext(msgspec.Struct, frozen=True):
    """The values from a verified request that are needed to verify its chunk signatures.

    Args:
        signing_key: 32 bytes derived from the secret. Never log this value.
        scope: ``day/region/service/aws4_request``.
        timestamp: ``YYYYMMDDTHHMMSSZ``.
        seed_signature: the request's signature, which starts the chain of chunk signatures.
    """

    signing_key: bytes
    scope: str
    timestamp: str
    seed_signature: str
    payload: DeclaredPayload


def parse_credential(
    credential: str, region: str, services: frozenset[str] = S3_ONLY
) -> CredentialScope:
    """Parses ``access key/day/region/service/aws4_request``.

    An empty region and ``us-east-1`` are accepted, because clients without a region use them.

    Args:
        credential: the value as sent. The access key may contain slashes.
        region: the server's region, followed by the peer regions, separated by spaces. A
            final ``*`` accepts any region.
        services: the service names that the request may be signed for.

    Raises:
        MalformedAuthFieldError: the credential is invalid.
    """
    if len(credential) > _CREDENTIAL_LENGTH_MAX:
        raise MalformedAuthFieldError("the Credential is too long.")
    parts = credential.rsplit("/", _SCOPE_SEPARATORS)
    if len(parts) <= _SCOPE_SEPARATORS or not parts[0]:
        raise MalformedAuthFieldError(
            'the Credential is malformed; expecting "<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/'
            'aws4_request".'
        )
    access_key_id, day, scope_region, service, terminator = parts
    if len(day) != _DAY_LENGTH or not (day.isascii() and day.isdigit()):
        raise MalformedAuthFieldError(f'incorrect date format "{day}". Use the form "yyyyMMdd".')
    if (
        scope_region not in (region, "", _DEFAULT_REGION)
        and scope_region not in region.split(" ")
        and not region.endswith(" *")
    ):
        region = region.partition(" ")[0]
        raise MalformedAuthFieldError(
            f"the region '{scope_region}' is wrong; expecting '{region}'", region
        )
    if service not in services:
        raise MalformedAuthFieldError(
            f'incorrect service "{service}". This endpoint belongs to "{min(services)}".'
        )
    if terminator != "aws4_request":
        raise MalformedAuthFieldError(
            f'the credential scope must end with "aws4_request", not "{terminator}".'
        )
    return CredentialScope(access_key_id, day, scope_region, service)


def split_signed_headers(text: str) -> tuple[tuple[str, ...], frozenset[str]]:
    """Splits ``a;b;c`` and returns the names both in order and as a set.

    Raises:
        MalformedAuthFieldError: a name is repeated. Each repetition would add the header's value to
            the canonical request again, so a few KiB of input could expand to gigabytes.
    """
    names = tuple(text.split(";"))
    distinct = frozenset(names)
    if len(distinct) != len(names):
        raise MalformedAuthFieldError("SignedHeaders lists the same header twice.")
    return names, distinct


def check_headers_are_signed(headers: Mapping[str, str], signed: frozenset[str]) -> None:
    """Checks that ``host`` and every ``x-amz-`` header are signed, because they affect the request.

    Raises:
        MissingSecurityHeader: the ``host`` header is missing.
        AccessDenied: a header is not signed. ``HeadersNotSigned`` lists the headers.
    """
    if "host" not in headers:
        raise MissingSecurityHeader(MissingHeaderName="host")
    unsigned = [name for name in headers if name not in signed and name.startswith("x-amz-")]
    if "host" not in signed:
        unsigned.append("host")
    if unsigned:
        raise headers_not_signed(unsigned)


def headers_not_signed(names: Iterable[str]) -> AccessDenied:
    """Builds the error for unsigned headers, which could have been added in transit."""
    return AccessDenied(
        "There were headers present in the request which were not signed",
        HeadersNotSigned=", ".join(names),
    )


@lru_cache(maxsize=_CACHED_KEYS_MAX)
def signing_key(secret_access_key: str, day: str, region: str, service: str) -> bytes:
    """Derives the 32-byte signing key."""
    key = f"AWS4{secret_access_key}".encode()
    for step in (day, region, service, "aws4_request"):
        key = hmac.digest(key, step.encode(), "sha256")
    return key


def sign(key: bytes, text: str) -> str:
    """Signs a string and returns 64 lowercase hexadecimal digits.

    This is HMAC-SHA256 (RFC 2104 §2). The initial hash states are cached for each key, which makes
    this function twice as fast as `hmac.digest`.
    """
    keyed_inner, keyed_outer = _keyed_hashes(key)
    inner = keyed_inner.copy()
    inner.update(text.encode("latin-1", "replace"))
    outer = keyed_outer.copy()
    outer.update(inner.digest())
    return outer.hexdigest()


@lru_cache(maxsize=_CACHED_KEYS_MAX)
def _keyed_hashes(key: bytes) -> tuple[Hash, Hash]:
    block = key.ljust(_BLOCK_SIZE_BYTES, b"\0")
    return hashlib.sha256(block.translate(_INNER)), hashlib.sha256(block.translate(_OUTER))


def verify_signature(
    request: SignedRequest, parsed: ParsedSignature, secret_access_key: str
) -> SigningContext:
    """Computes the signature and compares it in constant time.

    Raises:
        SignatureDoesNotMatch: the signatures differ. The error includes details that help to debug
            the client.
    """
    scope = parsed.scope
    canonical = canonical_request(
        request, parsed.signed_headers, parsed.payload.declared, parsed.canonical_query
    )
    scope_text = scope.text
    text = string_to_sign(canonical, parsed.timestamp, scope_text)
    key = signing_key(secret_access_key, scope.day, scope.region, scope.service)
    expected = sign(key, text)
    if not (parsed.signature.isascii() and hmac.compare_digest(expected, parsed.signature)):
        raise SignatureDoesNotMatch(
            AWSAccessKeyId=parsed.access_key_id,
            StringToSign=text,
            SignatureProvided=parsed.signature,
            CanonicalRequest=_without_cookies(request, parsed),
        )
    return SigningContext(key, scope_text, parsed.timestamp, expected, parsed.payload)


def _without_cookies(request: SignedRequest, parsed: ParsedSignature) -> str:
    """Builds the canonical request for an error response, with the Cookie header redacted.

    Browsers send the console's cookie to every port on the same host. Without redaction, a script
    in an uploaded page could list Cookie as a signed header and then read the viewer's session from
    the error.
    """
    if "cookie" in request.headers:
        headers = {**request.headers, "cookie": "REDACTED"}
        request = msgspec.structs.replace(request, headers=headers)
    return canonical_request(
        request, parsed.signed_headers, parsed.payload.declared, parsed.canonical_query
    )
