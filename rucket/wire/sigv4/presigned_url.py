"""Query string authentication for presigned URLs.

The six required parameters are ``X-Amz-Algorithm``, ``-Credential``, ``-Date``, ``-Expires``,
``-SignedHeaders`` and ``-Signature``. ``X-Amz-Security-Token`` and ``X-Amz-Content-Sha256`` are
optional. Every parameter except the signature is signed. Source: S3 API Reference, "Authenticating
Requests: Using Query Parameters".
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING
from urllib.parse import unquote_to_bytes

import msgspec

from rucket.model.errors import AccessDenied, AuthorizationQueryParametersError
from rucket.wire.http.timestamps import format_iso8601, parse_basic
from rucket.wire.http.url_headers import headers_from_query
from rucket.wire.sigv4.canonical_request import canonical_query
from rucket.wire.sigv4.payload_hash import UNSIGNED_PAYLOAD, parse_payload_hash
from rucket.wire.sigv4.signature import (
    ALGORITHM,
    SKEW_MS_MAX,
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
    from rucket.wire.sigv4.canonical_request import SignedRequest

EXPIRES_S_MAX = 7 * 24 * 3600
_EXPIRES_DIGITS_MAX = 10
_SIGNATURE = "X-Amz-Signature"
_REQUIRED = (
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-SignedHeaders",
    "X-Amz-Expires",
)
_PAYLOAD_HASH = "x-amz-content-sha256"
_OPTIONALLY_SIGNED = frozenset({_PAYLOAD_HASH})
_CACHE_ENTRIES_MAX = 1024
_CACHE_KEY_LENGTH_MAX = 512


class _AuthFields(msgspec.Struct, frozen=True):
    """The query's fields except the signature. They are cached, because they are the same for every
    use of a URL and for URLs created in the same second.
    """

    scope: CredentialScope
    signed_headers: tuple[str, ...]
    signed: frozenset[str]
    timestamp: str
    timestamp_ms: int
    expires_s: int
    security_token: str | None
    declared_payload: str | None
    canonical_query: str


def parse(request: SignedRequest, region: str) -> ParsedSignature:
    """Parses the signature in the query.

    Args:
        request: a request whose query has ``X-Amz-Algorithm``.

    Raises:
        AuthorizationQueryParametersError: a parameter is missing, repeated or invalid.
        MissingSecurityHeader: the ``host`` header is missing.
        AccessDenied: a required header is not signed.
        InvalidArgument: the declared payload hash is invalid.
    """
    raw_fields, signature = _split_signature(request.raw_query)
    if not signature:
        raise _incomplete()
    # Clients control the cache keys, so long queries are not cached.
    is_long = len(raw_fields) > _CACHE_KEY_LENGTH_MAX
    fields = _parse_fields(raw_fields, region) if is_long else _cached_fields(raw_fields, region)
    headers = request.headers
    check_headers_are_signed(headers, fields.signed | _OPTIONALLY_SIGNED)
    token = fields.security_token
    # The payload is unsigned unless the URL declares a hash. Some clients add their own
    # x-amz-content-sha256 header, which is ignored unless the URL signs it.
    declared = fields.declared_payload
    if _PAYLOAD_HASH in fields.signed:
        declared = headers.get(_PAYLOAD_HASH, declared)
    return ParsedSignature(
        access_key_id=fields.scope.access_key_id,
        scope=fields.scope,
        signed_headers=fields.signed_headers,
        signature=signature,
        timestamp=fields.timestamp,
        timestamp_ms=fields.timestamp_ms,
        payload=UNSIGNED_PAYLOAD if declared is None else parse_payload_hash(declared),
        expires_s=fields.expires_s,
        security_token=headers.get("x-amz-security-token") if token is None else token,
        canonical_query=fields.canonical_query,
    )


def verify(
    request: SignedRequest, parsed: ParsedSignature, secret_access_key: str, now_ms: int
) -> SigningContext:
    """Verifies the signature and checks that the URL is currently valid.

    Raises:
        AccessDenied: the URL has expired or is dated more than 15 minutes in the future.
        SignatureDoesNotMatch: the secret or the request differs from what was signed.
    """
    expires_s = parsed.expires_s or 0
    expires_ms = parsed.timestamp_ms + expires_s * 1000
    if now_ms > expires_ms or not expires_s:
        raise AccessDenied(
            "Request has expired",
            **{
                "X-Amz-Expires": str(expires_s),
                "Expires": format_iso8601(expires_ms),
                "ServerTime": format_iso8601(now_ms),
            },
        )
    if parsed.timestamp_ms - now_ms > SKEW_MS_MAX:
        raise AccessDenied("Request is not valid yet", ServerTime=format_iso8601(now_ms))
    if not request.headers.keys() >= set(parsed.signed_headers):
        # Some clients sign a header and put its value in the URL for the recipient.
        query_headers = headers_from_query(request.raw_query)
        request = msgspec.structs.replace(request, headers={**query_headers, **request.headers})
    return verify_signature(request, parsed, secret_access_key)


def _split_signature(raw_query: bytes) -> tuple[bytes, str]:
    """Separates the signature from the rest of the query.

    If the query has no signature, an empty string is returned in its place.
    """
    raw_fields, _, signature = raw_query.rpartition(b"&X-Amz-Signature=")
    if signature.isalnum() and raw_fields:  # SDKs put the signature last
        return raw_fields, signature.decode()
    parameters = raw_query.split(b"&")
    for index, parameter in enumerate(parameters):
        name, value = _parameter(parameter)
        if name == _SIGNATURE:
            return b"&".join(parameters[:index] + parameters[index + 1 :]), value
    return raw_query, ""


def _parse_fields(raw_fields: bytes, region: str) -> _AuthFields:
    """Parses all authentication parameters except the signature.

    Raises AuthorizationQueryParametersError if a parameter is missing or invalid.
    """
    parameters = _parameters(raw_fields)
    if not all(parameters.get(name) for name in _REQUIRED):
        raise _incomplete()
    if parameters["X-Amz-Algorithm"] != ALGORITHM:
        raise AuthorizationQueryParametersError(f'X-Amz-Algorithm only supports "{ALGORITHM}"')
    expires_s = _expires(parameters["X-Amz-Expires"])
    timestamp = parameters["X-Amz-Date"]
    timestamp_ms = parse_basic(timestamp)
    if timestamp_ms is None:
        raise AuthorizationQueryParametersError(
            "X-Amz-Date must be in the ISO8601 Long Format \"yyyyMMdd'T'HHmmss'Z'\""
        )
    try:
        scope = parse_credential(parameters["X-Amz-Credential"], region)
        names, signed = split_signed_headers(parameters["X-Amz-SignedHeaders"])
    except MalformedAuthFieldError as malformed:
        raise _malformed_query_error(malformed) from malformed
    if not timestamp.startswith(scope.day):
        raise AuthorizationQueryParametersError(
            f'Invalid credential date "{scope.day}". This date is not the same as X-Amz-Date: '
            f'"{timestamp[:8]}".'
        )
    return _AuthFields(
        scope=scope,
        signed_headers=names,
        signed=signed,
        timestamp=timestamp,
        timestamp_ms=timestamp_ms,
        expires_s=expires_s,
        security_token=parameters.get("X-Amz-Security-Token"),
        declared_payload=parameters.get("X-Amz-Content-Sha256"),
        canonical_query=canonical_query(raw_fields),
    )


_cached_fields = lru_cache(maxsize=_CACHE_ENTRIES_MAX)(_parse_fields)


def _parameters(raw_fields: bytes) -> dict[str, str]:
    """Returns the ``X-Amz-`` parameters and rejects duplicates."""
    parameters: dict[str, str] = {}
    for parameter in raw_fields.split(b"&"):
        name, value = _parameter(parameter)
        if not name.startswith("X-Amz-"):
            continue
        if name in parameters or name == _SIGNATURE:
            raise AuthorizationQueryParametersError(
                f"The query parameter {name} must be given only once"
            )
        parameters[name] = value
    return parameters


def _parameter(raw: bytes) -> tuple[str, str]:
    name, _, value = raw.replace(b"+", b" ").partition(b"=")
    if b"%" in raw:
        name, value = unquote_to_bytes(name), unquote_to_bytes(value)
    return name.decode("latin-1"), value.decode("latin-1")


def _expires(text: str) -> int:
    """Parses the lifetime in seconds.

    As in S3, a lifetime of 0 is accepted here, and the URL is later rejected as expired.
    """
    digits = text.removeprefix("-")
    if not (digits.isascii() and digits.isdigit()):
        raise AuthorizationQueryParametersError("X-Amz-Expires should be a number")
    if text != digits:
        raise AuthorizationQueryParametersError("X-Amz-Expires must be non-negative")
    if len(digits) > _EXPIRES_DIGITS_MAX or int(digits) > EXPIRES_S_MAX:
        raise AuthorizationQueryParametersError(
            "X-Amz-Expires must be less than a week (in seconds); that is, the given "
            f"X-Amz-Expires must be less than {EXPIRES_S_MAX} seconds"
        )
    return int(digits)


def _malformed_query_error(malformed: MalformedAuthFieldError) -> AuthorizationQueryParametersError:
    message = f"The authorization query parameters are malformed; {malformed.reason}"
    if malformed.region:
        return AuthorizationQueryParametersError(message, Region=malformed.region)
    return AuthorizationQueryParametersError(message)


def _incomplete() -> AuthorizationQueryParametersError:
    return AuthorizationQueryParametersError(
        "Query-string authentication version 4 requires the X-Amz-Algorithm, "
        "X-Amz-Credential, X-Amz-Signature, X-Amz-Date, X-Amz-SignedHeaders, and "
        "X-Amz-Expires parameters."
    )
