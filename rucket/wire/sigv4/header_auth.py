"""Authentication with the ``Authorization`` header.

::

    Authorization: AWS4-HMAC-SHA256 Credential=AKID/20130524/us-east-1/s3/aws4_request,
                   SignedHeaders=host;x-amz-content-sha256;x-amz-date, Signature=<64 hex digits>

This code runs on every request, so it avoids regular expressions and unnecessary dictionaries.
Source: S3 API Reference, "Authenticating Requests: Using the Authorization Header".
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import (
    AccessDenied,
    AuthorizationHeaderMalformed,
    InvalidArgument,
    InvalidRequest,
    RequestTimeTooSkewed,
    S3Error,
)
from rucket.wire.http.timestamps import format_basic, format_iso8601, parse_basic, parse_http_date
from rucket.wire.sigv4.payload_hash import parse_payload_hash
from rucket.wire.sigv4.signature import (
    ALGORITHM,
    S3_ONLY,
    SKEW_MS_MAX,
    UNSUPPORTED_MECHANISM,
    CredentialScope,
    MalformedAuthFieldError,
    ParsedSignature,
    SigningContext,
    check_headers_are_signed,
    parse_credential,
    split_signed_headers,
    verify_signature,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.wire.sigv4.canonical_request import SignedRequest


_CACHE_ENTRIES_MAX = 1024
_CACHE_KEY_LENGTH_MAX = 512


class _AuthFields(msgspec.Struct, frozen=True):
    """The header's fields except the signature. They rarely change within a day, so they are
    cached.
    """

    scope: CredentialScope
    signed_headers: tuple[str, ...]
    signed: frozenset[str]


def parse(
    request: SignedRequest,
    region: str,
    services: frozenset[str] = S3_ONLY,
    body_sha256: str | None = None,
) -> ParsedSignature:
    """Parses the ``Authorization`` header.

    Args:
        request: a request that has an ``authorization`` header.
        services: the service names that the request may be signed for.
        body_sha256: the hash of the body, if known. Only S3 requests carry it in a header.

    Raises:
        AuthorizationHeaderMalformed: a component is missing or wrong. For a wrong region, the error
            names the correct region.
        InvalidRequest: the request uses Signature Version 2 or lacks ``x-amz-content-sha256``.
        InvalidArgument: the scheme is unknown, or ``x-amz-content-sha256`` is invalid.
        MissingSecurityHeader: the ``host`` header is missing.
        AccessDenied: the date is missing, or a required header is not signed.
    """
    headers = request.headers
    text, signature = _split_signature(headers["authorization"])
    # Clients control the cache keys, so long values are not cached.
    is_long = len(text) > _CACHE_KEY_LENGTH_MAX
    read = _parse_fields if is_long else _cached_fields
    fields = read(text, region, services)
    if not signature:
        raise _incomplete()
    scope = fields.scope
    timestamp, timestamp_ms = _timestamp(headers)
    if not timestamp.startswith(scope.day):
        raise _malformed(
            f'Invalid credential date "{scope.day}". This date is not the same as X-Amz-Date: '
            f'"{timestamp[:8]}".'
        )
    declared = body_sha256 or headers.get("x-amz-content-sha256")
    if declared is None:
        raise InvalidRequest("Missing required header for this request: x-amz-content-sha256")
    check_headers_are_signed(headers, fields.signed)
    return ParsedSignature(
        access_key_id=scope.access_key_id,
        scope=scope,
        signed_headers=fields.signed_headers,
        signature=signature,
        timestamp=timestamp,
        timestamp_ms=timestamp_ms,
        payload=parse_payload_hash(declared),
        security_token=headers.get("x-amz-security-token"),
    )


def verify(
    request: SignedRequest, parsed: ParsedSignature, secret_access_key: str, now_ms: int
) -> SigningContext:
    """Verifies the signature and checks that the clock skew is at most 15 minutes.

    Raises:
        RequestTimeTooSkewed: the client's clock differs too much from the server's.
        SignatureDoesNotMatch: the secret or the request differs from what was signed.
    """
    if abs(now_ms - parsed.timestamp_ms) > SKEW_MS_MAX:
        raise RequestTimeTooSkewed(
            RequestTime=parsed.timestamp,
            ServerTime=format_iso8601(now_ms),
            MaxAllowedSkewMilliseconds=str(SKEW_MS_MAX),
        )
    return verify_signature(request, parsed, secret_access_key)


def _split_signature(value: str) -> tuple[str, str]:
    """Separates the signature from the rest of the header.

    If the header has no signature, an empty string is returned in its place.
    """
    text, _, signature = value.rpartition("Signature=")
    # bytes.isalnum is several times faster than str.isalnum, which consults Unicode tables.
    if signature.encode().isalnum() and text.endswith((" ", ",")):  # SDKs put the signature last
        return text, signature
    scheme, _, rest = value.partition(" ")
    components = rest.split(",")
    for index, component in enumerate(components):
        name, _, text = component.strip().partition("=")
        if name == "Signature":
            return f"{scheme} {','.join(components[:index] + components[index + 1 :])}", text
    return value, ""


def _parse_fields(text: str, region: str, services: frozenset[str]) -> _AuthFields:
    """Parses all header fields except the signature. Raises the same errors as `parse`."""
    scheme, _, rest = text.partition(" ")
    if scheme != ALGORITHM:
        raise _unsupported(scheme, text)
    components = dict(component.strip().partition("=")[::2] for component in rest.split(","))
    credential, signed_headers = components.get("Credential"), components.get("SignedHeaders")
    if not (credential and signed_headers):
        raise _incomplete()
    try:
        scope = parse_credential(credential, region, services)
        names, signed = split_signed_headers(signed_headers)
    except MalformedAuthFieldError as malformed:
        raise _malformed(malformed.reason, malformed.region) from malformed
    return _AuthFields(scope=scope, signed_headers=names, signed=signed)


_cached_fields = lru_cache(maxsize=_CACHE_ENTRIES_MAX)(_parse_fields)


def _unsupported(scheme: str, value: str) -> S3Error:
    if scheme == "AWS" or scheme.startswith("AWS4-"):
        return InvalidRequest(UNSUPPORTED_MECHANISM)
    return InvalidArgument(
        "Unsupported Authorization Type", ArgumentName="Authorization", ArgumentValue=value
    )


def _incomplete() -> AuthorizationHeaderMalformed:
    return _malformed(
        "the authorization header requires three components: Credential, SignedHeaders, "
        "and Signature."
    )


def _malformed(reason: str, region: str = "") -> AuthorizationHeaderMalformed:
    message = f"The authorization header is malformed; {reason}"
    if region:
        return AuthorizationHeaderMalformed(message, Region=region)
    return AuthorizationHeaderMalformed(message)


def _timestamp(headers: Mapping[str, str]) -> tuple[str, int]:
    """Returns the request time from ``x-amz-date`` or ``date``, in the format of ``x-amz-date``."""
    text = headers.get("x-amz-date")
    if text is not None:
        timestamp_ms = parse_basic(text)
        if timestamp_ms is not None:
            return text, timestamp_ms
    else:
        text = headers.get("date", "")
        timestamp_ms = parse_basic(text)
        if timestamp_ms is None:
            timestamp_ms = parse_http_date(text)
        if timestamp_ms is not None:
            return format_basic(timestamp_ms), timestamp_ms
    raise AccessDenied("AWS authentication requires a valid Date or x-amz-date header")
