"""Recognizes S3 Control API requests, which arrive at the same address as S3 requests.

::

    GET /v20180820/tags/arn%3Aaws%3As3%3A%3A%3Aphotos
    Host: 123456789012.s3.example.com       the account; path style takes any host
    x-amz-account-id: 123456789012

The account ID in the host name is not a bucket. Only the bucket tagging operations are supported.
Source: S3 API Reference, "Amazon S3 Control".
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rucket.model.errors import InvalidRequest, OperationNotImplemented
from rucket.wire.http.percent_encoding import percent_decode
from rucket.wire.http.request_target import RequestTarget
from rucket.wire.s3.protocol.error_document import message_of, status_of
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.xml.escaping import escape

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.errors import S3Error

ACCOUNT_ID: Final = "x-amz-account-id"
"""The header that identifies the resource's account.

It is present in every S3 Control request, but never in a regular S3 request.
"""

_PREFIX: Final = b"/v20180820/"
_TAGS: Final = _PREFIX + b"tags/"
_BUCKET_ARN: Final = re.compile("arn:[a-z-]+:s3:::([^/*]+)")
_ANY_ARN: Final = re.compile("arn:[a-z-]+:[a-z0-9-]+:.+")


def is_s3_control(raw_path: bytes, headers: Mapping[str, str]) -> bool:
    """Whether a request is for the S3 Control API instead of a bucket or key with the same path."""
    return raw_path.startswith(_PREFIX) and (
        ACCOUNT_ID in headers or raw_path[len(_TAGS) :].startswith((b"arn:", b"arn%3A", b"arn%3a"))
    )


def resource_of(raw_path: bytes) -> RequestTarget:
    """Extracts the bucket from the ARN in a tagging request's path.

    Raises:
        InvalidRequest: the path does not contain an ARN.
        OperationNotImplemented: the request is not for a bucket's tags.
    """
    if not raw_path.startswith(_TAGS):
        raise OperationNotImplemented(
            "Only the bucket tagging operations of the S3 Control API are supported."
        )
    arn = percent_decode(raw_path[len(_TAGS) :])
    found = _BUCKET_ARN.fullmatch(arn)
    if found is not None:
        return RequestTarget(found[1], None, is_control=True)
    if _ANY_ARN.fullmatch(arn):
        raise OperationNotImplemented(
            "Only buckets can be tagged through this API.", ResourceArn=arn
        )
    raise InvalidRequest("The resource must be specified as an ARN.", ResourceArn=arn)


def error_response(error: S3Error, request_id: str) -> S3Response:
    """Formats an error in the S3 Control format, which differs from S3's."""
    document = (
        f"<ErrorResponse><Error><Code>{error.code}</Code><Message>{escape(message_of(error))}"
        f"</Message></Error><RequestId>{escape(request_id)}</RequestId></ErrorResponse>"
    )
    headers = [("content-type", "application/xml")]
    return S3Response(status=status_of(error), headers=headers, body=document.encode())
