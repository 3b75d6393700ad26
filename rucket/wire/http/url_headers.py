"""Headers that a URL carries in its query: clients that follow a signed URL send none of their own.

::

    PUT /bucket/key?x-amz-meta-owner=anna&x-amz-storage-class=STANDARD_IA&X-Amz-Signature=…

Every parameter whose name begins with ``x-amz-``, in upper or lower case, counts as the header of
that name, and so do the four conditions: ``If-None-Match=*`` keeps followers of the URL from
replacing an object. In URLs of Signature Version 2 ``content-type`` and ``content-md5`` count, too.
A header that is sent goes before its parameter, and has to be signed like any other. Parameters
that describe a body are ignored, as in S3: the SDK for JavaScript signs the checksum of an empty
one, since it doesn't know the upload. Source: S3 API Reference, "Authenticating Requests: Using
Query Parameters".
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rucket.model.errors import InvalidArgument, InvalidRequest
from rucket.wire.http.headers import is_header_value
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
_OF_THE_SIGNATURE = frozenset(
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
_OF_A_BODY = frozenset(
    {"x-amz-decoded-content-length", "x-amz-sdk-checksum-algorithm", "x-amz-trailer"}
)
_OF_A_BODY_PREFIX = "x-amz-checksum-"
_ORDINARY = frozenset(
    {
        "X-Amz-Algorithm",
        "X-Amz-Content-Sha256",
        "X-Amz-Credential",
        "X-Amz-Date",
        "X-Amz-Expires",
        "X-Amz-Signature",
        "X-Amz-SignedHeaders",
        "delimiter",
        "encoding-type",
        "list-type",
        "max-keys",
        "partNumber",
        "prefix",
        "uploadId",
        "x-id",
    }
)
"""Parameters of nearly every query, which stand for no header."""


def carried_headers(raw_query: bytes) -> dict[str, str]:
    """The parameters that stand for headers, by lower-case name; those of the signature included.

    Returns:
        Values as those of headers: latin-1 text, one character for one byte.

    Raises:
        InvalidArgument: no header can have such a name or value; a line break in it could pass for
            another header where they are signed.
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
                "This parameter stands for a header that can't be sent.",
                ArgumentName=name,
                ArgumentValue=value,
            )
        stripped = value.strip(" \t")
        headers[name] = f"{headers[name]},{stripped}" if name in headers else stripped
    return headers


def with_carried_headers(
    headers: Mapping[str, str], query: QueryParameters, raw_query: bytes
) -> Mapping[str, str]:
    """The headers as they count: those that were sent, and those that the query carries.

    Args:
        headers: lower-case names; values are latin-1 text, one character for one byte.
        query: of a request whose signature has been verified.
        raw_query: the same as it came.

    Raises:
        InvalidRequest: a copy would begin like this; S3 wants its source in a header.
        InvalidArgument: as `carried_headers`.
    """
    if query.keys() <= _ORDINARY:
        return headers
    carried = {
        name: value
        for name, value in carried_headers(raw_query).items()
        if name not in headers
        and name not in _OF_THE_SIGNATURE
        and name not in _OF_A_BODY
        and not name.startswith(_OF_A_BODY_PREFIX)
    }
    if _COPY_SOURCE in carried:
        raise InvalidRequest(f"{_COPY_SOURCE} has to be sent as a header, not in the URL.")
    return {**carried, **headers}
