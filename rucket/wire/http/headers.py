"""Parses the headers that describe an object: content headers, lengths, digests and overrides.

The HTTP server provides lowercase names and latin-1 values, with one character per byte. Content
headers are stored and returned byte for byte. ``rucket.wire.s3.protocol.user_metadata`` handles
user metadata. Source: S3 API Reference, "PutObject" and "GetObject".
"""

from __future__ import annotations

import binascii
from typing import TYPE_CHECKING

from rucket.model.encoding.header_values import is_header_value
from rucket.model.errors import (
    InvalidArgument,
    InvalidDigest,
    InvalidRedirectLocation,
    InvalidRequest,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.wire.http.request_target import QueryParameters

DEFAULT_CONTENT_TYPE = "binary/octet-stream"
REDIRECT_LOCATION = "x-amz-website-redirect-location"
REDIRECT_LOCATION_SIZE_BYTES_MAX = 2 * 1024
_MD5_SIZE_BYTES = 16
_LENGTH_DIGITS_MAX = 19
_STORED_VERBATIM = frozenset(
    {
        "cache-control",
        "content-disposition",
        "content-language",
        "content-type",
        "expires",
        REDIRECT_LOCATION,
    }
)
_REDIRECT_PREFIXES = ("/", "http://", "https://")
_OVERRIDES = {
    "response-cache-control": b"cache-control",
    "response-content-disposition": b"content-disposition",
    "response-content-encoding": b"content-encoding",
    "response-content-language": b"content-language",
    "response-content-type": b"content-type",
    "response-expires": b"expires",
}


def collect_content_headers(headers: Mapping[str, str]) -> dict[str, str]:
    """Returns the headers that are stored with an object and returned by GET, by lowercase name.

    ``aws-chunked`` is removed from ``content-encoding``, because it describes the request's
    framing. A missing or empty ``content-type`` gets S3's default.

    Raises:
        InvalidRedirectLocation: the website redirect location is invalid.
    """
    present = sorted(headers.keys() & _STORED_VERBATIM)
    stored = {name: headers[name] for name in present if headers[name]}
    if REDIRECT_LOCATION in stored:
        _check_redirect_location(stored[REDIRECT_LOCATION])
    stored.setdefault("content-type", DEFAULT_CONTENT_TYPE)
    encoding = headers.get("content-encoding")
    if encoding:
        encoding = strip_aws_chunked(encoding)
        if encoding:
            stored["content-encoding"] = encoding
    return stored


def _check_redirect_location(location: str) -> None:
    if not location.startswith(_REDIRECT_PREFIXES) or not is_header_value(location):
        raise InvalidRedirectLocation
    if len(location) > REDIRECT_LOCATION_SIZE_BYTES_MAX:
        raise InvalidRedirectLocation("The website redirect location can't be longer than 2 KB.")


def strip_aws_chunked(content_encoding: str) -> str:
    """Removes every occurrence of ``aws-chunked`` from a list of content codings."""
    if "aws-chunked" not in content_encoding.lower():
        return content_encoding
    codings = [coding.strip(" \t") for coding in content_encoding.split(",")]
    return ", ".join(coding for coding in codings if coding and coding.lower() != "aws-chunked")


def is_aws_chunked(headers: Mapping[str, str]) -> bool:
    """Whether ``content-encoding`` includes ``aws-chunked``."""
    return "aws-chunked" in headers.get("content-encoding", "").lower()


def response_overrides(parameters: QueryParameters, *, is_anonymous: bool) -> dict[bytes, bytes]:
    """Returns the header overrides from a GET request's ``response-…`` query parameters.

    Raises:
        InvalidRequest: the request is anonymous.
        InvalidArgument: a value is not allowed in a header, for example because of a line break.
    """
    overrides: dict[bytes, bytes] = {}
    for name, value in parameters.pairs:
        header = _OVERRIDES.get(name)
        if header is None:
            continue
        if is_anonymous:
            raise InvalidRequest(
                "Anonymous requests cannot override response headers. Sign the request, or "
                "remove the response-* query parameters."
            )
        if not is_header_value(value):
            raise InvalidArgument(
                f"The value of {name} must not contain control characters.",
                ArgumentName=name,
                ArgumentValue=value,
            )
        overrides.setdefault(header, value.encode("utf-8"))
    return overrides


def parse_number(text: str, digits_max: int = 19) -> int | None:
    """Parses a decimal number, or returns None if `text` is not a number of up to `digits_max`
    digits.

    The limit is needed because Python refuses to convert very long digit strings.
    """
    is_number = text.isascii() and text.isdigit() and len(text) <= digits_max
    return int(text) if is_number else None


def parse_content_length(value: str | None, name: str = "Content-Length") -> int | None:
    """Parses a length in bytes. Returns None if the header is absent.

    Args:
        name: the header's name, such as ``x-amz-decoded-content-length``, for error messages.

    Raises:
        InvalidRequest: the value is empty or not a number.
    """
    if value is None:
        return None
    text = value.strip(" \t")
    if not (text.isascii() and text.isdigit()) or len(text) > _LENGTH_DIGITS_MAX:
        raise InvalidRequest(f"The {name} header must be a non-negative integer (a size in bytes).")
    return int(text)


def parse_content_md5(value: str | None) -> bytes | None:
    """Decodes ``Content-MD5`` into 16 bytes. Returns None if the header is absent.

    Raises:
        InvalidDigest: the value is empty or not a base64-encoded MD5 digest.
    """
    if value is None:
        return None
    text = value.strip(" \t")
    try:
        digest = binascii.a2b_base64(text.encode("ascii", "replace"), strict_mode=True)
    except binascii.Error:
        digest = b""
    if len(digest) != _MD5_SIZE_BYTES:
        raise InvalidDigest(**{"Content-MD5": value})
    return digest
