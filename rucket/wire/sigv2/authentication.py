"""Signature Version 2 authentication, through a header or a presigned URL.

::

    Authorization: AWS AKID:base64(HMAC-SHA1(secret, string to sign))
    ?AWSAccessKeyId=AKID&Expires=1175139620&Signature=NpgCjnDzrM%2BWFzoENXmpNDUsSn8%3D

``Expires`` is the Unix time at which the URL expires. A signed header must be sent either as a
header or in the query (`rucket.wire.http.url_headers`). Version 2 covers less of the request than
version 4, but is still the default for presigned URLs in boto3, the AWS CLI and s3cmd. Source: S3
User Guide, "Signing and authenticating REST requests" (RESTAuthentication).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import AccessDenied, InvalidArgument, RequestTimeTooSkewed
from rucket.wire.http.headers import parse_number
from rucket.wire.http.percent_encoding import decoded_parameters
from rucket.wire.http.timestamps import format_iso8601, parse_basic, parse_http_date
from rucket.wire.http.url_headers import headers_from_query
from rucket.wire.sigv2.signature import ParsedSignature, verify_signature
from rucket.wire.sigv2.string_to_sign import WHITESPACE
from rucket.wire.sigv4.authentication import is_presigned, multiple_mechanisms_error
from rucket.wire.sigv4.signature import SKEW_MS_MAX

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.wire.sigv4.canonical_request import SignedRequest

_SCHEME = "AWS"
_SCHEME_PREFIXES = (f"{_SCHEME} ", _SCHEME)
_SCHEME_PREFIX_LENGTH = len(_SCHEME_PREFIXES[0])
_ACCESS_KEY_ID = b"AWSAccessKeyId="
_REQUIRED = ("AWSAccessKeyId", "Signature", "Expires")
_SECURITY_TOKEN = "x-amz-security-token"  # noqa: S105 -- a header name, not a secret
_EXPIRES_DIGITS_MAX = 12


def is_used_by(request: SignedRequest) -> bool:
    """Whether the request uses Signature Version 2, even if the signature is malformed.

    An ``Authorization`` header takes precedence over the query. This runs on every request.
    """
    authorization = request.headers.get("authorization")
    if authorization is None:
        return bool(request.raw_query) and _is_signed_url(request.raw_query)
    return authorization[:_SCHEME_PREFIX_LENGTH] in _SCHEME_PREFIXES


def parse(request: SignedRequest) -> ParsedSignature:
    """Parses the signature of a version 2 request.

    Raises:
        InvalidArgument: the request is signed in two ways, or the header is malformed.
        AccessDenied: a parameter or the date is missing, repeated or invalid.
    """
    authorization = request.headers.get("authorization")
    is_url = _is_signed_url(request.raw_query)
    if is_presigned(request.raw_query) or (is_url and authorization is not None):
        raise multiple_mechanisms_error(authorization or "")
    return _parse_url(request) if is_url else _parse_header(request.headers)


def verify(
    request: SignedRequest,
    parsed: ParsedSignature,
    secret_access_key: str,
    bucket_of_host: str,
    now_ms: int,
) -> None:
    """Verifies the signature with the secret of ``parsed.access_key_id``.

    Args:
        bucket_of_host: the bucket of a virtual-hosted request, or an empty string.

    Raises:
        SignatureDoesNotMatch: the secret or the request differs from what was signed.
        RequestTimeTooSkewed: with header authentication, the clocks differ by over 15 minutes.
        AccessDenied: the presigned URL has expired.
    """
    if parsed.is_url:
        if now_ms > parsed.timestamp_ms:
            raise AccessDenied(
                "Request has expired",
                Expires=format_iso8601(parsed.timestamp_ms),
                ServerTime=format_iso8601(now_ms),
            )
        query_headers = headers_from_query(request.raw_query)
        request = msgspec.structs.replace(request, headers={**query_headers, **request.headers})
    elif abs(now_ms - parsed.timestamp_ms) > SKEW_MS_MAX:
        raise RequestTimeTooSkewed(
            RequestTime=request.headers.get("x-amz-date", parsed.date),
            ServerTime=format_iso8601(now_ms),
            MaxAllowedSkewMilliseconds=str(SKEW_MS_MAX),
        )
    verify_signature(request, parsed, secret_access_key, bucket_of_host)


def _is_signed_url(raw_query: bytes) -> bool:
    return _ACCESS_KEY_ID in raw_query and b"&" + _ACCESS_KEY_ID in b"&" + raw_query


def _parse_header(headers: Mapping[str, str]) -> ParsedSignature:
    value = headers["authorization"]
    access_key_id, _, signature = value.removeprefix(_SCHEME).strip(WHITESPACE).rpartition(":")
    if not (access_key_id and signature):
        raise InvalidArgument(
            "AWS authorization header is invalid.  Expected AwsAccessKeyId:signature",
            ArgumentName="Authorization",
            ArgumentValue=value,
        )
    date, timestamp_ms = _date(headers)
    return ParsedSignature(
        access_key_id=access_key_id,
        signature=signature,
        date=date,
        timestamp_ms=timestamp_ms,
        is_url=False,
        security_token=headers.get(_SECURITY_TOKEN),
    )


def _date(headers: Mapping[str, str]) -> tuple[str, int]:
    """Returns the date line of the string to sign, and the request time.

    ``x-amz-date`` takes precedence over ``date``. It is signed as a header, so the date line is
    empty.
    """
    text = headers.get("x-amz-date")
    line = ""
    if text is None:
        line = text = headers.get("date", "").strip(WHITESPACE)
    text = text.strip(WHITESPACE)
    timestamp_ms = parse_http_date(text)
    if timestamp_ms is None:
        timestamp_ms = parse_basic(text)
    if timestamp_ms is None or timestamp_ms < 0:
        raise AccessDenied("AWS authentication requires a valid Date or x-amz-date header")
    return line, timestamp_ms


def _parse_url(request: SignedRequest) -> ParsedSignature:
    values: dict[str, str] = {}
    security_token = request.headers.get(_SECURITY_TOKEN)
    for name, value in decoded_parameters(request.raw_query):
        if name.lower() == _SECURITY_TOKEN:
            security_token = value or ""
        elif name in _REQUIRED:
            if name in values:
                raise AccessDenied(f"The query parameter {name} must be given only once")
            values[name] = value or ""
    if not all(values.get(name) for name in _REQUIRED):
        raise AccessDenied(
            "Query-string authentication requires the Signature, Expires and AWSAccessKeyId "
            "parameters"
        )
    expires = values["Expires"]
    expires_s = parse_number(expires, _EXPIRES_DIGITS_MAX)
    if expires_s is None:
        raise AccessDenied(f"Invalid date (should be seconds since epoch): {expires}")
    return ParsedSignature(
        access_key_id=values["AWSAccessKeyId"],
        signature=values["Signature"].replace(" ", "+"),  # clients may leave + unescaped
        date=expires,
        timestamp_ms=expires_s * 1000,
        is_url=True,
        security_token=security_token,
    )
