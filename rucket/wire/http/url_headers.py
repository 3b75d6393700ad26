"""Reads headers from query parameters, so that a presigned URL works without extra headers.

::

    PUT /bucket/key?x-amz-meta-owner=anna&x-amz-storage-class=STANDARD_IA&X-Amz-Signature=…

Every parameter whose name starts with ``x-amz-`` (ignoring case) is treated as the header of that
name. The same applies to the four conditional headers, so ``If-None-Match=*`` prevents users of the
URL from overwriting an object. Signature Version 2 URLs can also carry ``content-type`` and
``content-md5``.

A real header takes precedence over its parameter and must be signed as usual. As in S3, parameters
that describe the body are ignored, because the JavaScript SDK signs the checksum of an empty body.
Source: S3 API Reference, "Authenticating Requests: Using Query Parameters".
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rucket.model.encoding.header_values import is_header_value
from rucket.model.errors import InvalidArgument, InvalidRequest
from rucket.wire.http.percent_encoding import decoded_parameters

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.wire.http.request_target import QueryParameters

_PREFIX = "x-amz-"
_VERSION_2 = "awsaccesskeyid"
_VERSION_2_NAMES = frozenset({"content-md5", "content-type"})
_CONDITIONS = frozenset({"if-match", "if-modified-since", "if-none-match", "if-unmodified-since"})
_COPY_SOURCE = "x-amz-copy-source"
_NAME = re.compile(r"[a-z0-9!#$%&'*+.^_`|~-]+")  # RFC 9110 §5.1, in lower case
_SIGNATURE_PARAMETERS = frozenset(
    {
        "x-amz-algorithm",
        "x-amz-content-sha256",
        "x-amz-credential",
        "x-amz-date",
        "x-amz-expires",
        "x-amz-security-token",
        "x-amz-signature",
        "x-amz-signedheaders",
    }
)
_BODY_PARAMETERS = frozenset(
    {"x-amz-decoded-content-length", "x-amz-sdk-checksum-algorithm", "x-amz-trailer"}
)
_CHECKSUM_PREFIX = "x-amz-checksum-"
_NON_HEADER_PARAMETERS = frozenset(
    {
        "X-Amz-Algorithm",
        "X-Amz-Content-Sha256",
        "X-Amz-Credential",
        "X-Amz-Date",
        "X-Amz-Expires",
        "X-Amz-Signature",
        "X-Amz-SignedHeaders",
        "continuation-token",
        "delimiter",
        "encoding-type",
        "fetch-owner",
        "list-type",
        "marker",
        "max-keys",
        "partNumber",
        "prefix",
        "start-after",
        "uploadId",
        "versionId",
        "x-id",
    }
)
"""Common query parameters that never represent a header."""


def headers_from_query(raw_query: bytes) -> dict[str, str]:
    """Returns the parameters that represent headers, including the signature parameters.

    Returns:
        The values by lowercase name, as latin-1 strings with one character per byte.

    Raises:
        InvalidArgument: a name or value is not valid in a header. A line break could inject another
            header into the signed string.
    """
    parameters = [(name.lower(), value or "") for name, value in decoded_parameters(raw_query)]
    is_version_2 = any(name == _VERSION_2 for name, _ in parameters)
    headers: dict[str, str] = {}
    for name, value in parameters:
        if not (
            name.startswith(_PREFIX)
            or name in _CONDITIONS
            or (is_version_2 and name in _VERSION_2_NAMES)
        ):
            continue
        if not _NAME.fullmatch(name) or not is_header_value(value):
            raise InvalidArgument(
                "An HTTP header that was passed as a query parameter has an invalid name or value.",
                ArgumentName=name,
                ArgumentValue=value,
            )
        stripped = value.strip(" \t")
        headers[name] = f"{headers[name]},{stripped}" if name in headers else stripped
    return headers


def with_query_headers(
    headers: Mapping[str, str], query: QueryParameters, raw_query: bytes
) -> Mapping[str, str]:
    """Returns the effective headers: the real headers plus the headers carried in the query.

    Args:
        headers: the real headers, with lowercase names and latin-1 values.
        query: the parsed query of a request whose signature has been verified.
        raw_query: the unparsed query.

    Raises:
        InvalidRequest: the query contains a copy source, which S3 accepts only as a header.
        InvalidArgument: see `headers_from_query`.
    """
    if query.keys() <= _NON_HEADER_PARAMETERS:
        return headers
    query_headers = {
        name: value
        for name, value in headers_from_query(raw_query).items()
        if name not in headers
        and name not in _SIGNATURE_PARAMETERS
        and name not in _BODY_PARAMETERS
        and not name.startswith(_CHECKSUM_PREFIX)
    }
    if _COPY_SOURCE in query_headers:
        raise InvalidRequest(f"{_COPY_SOURCE} must be sent as a header, not in the URL.")
    return {**query_headers, **headers}
