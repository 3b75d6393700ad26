"""The entry point for Signature Version 4, which dispatches to header or query authentication.

Call ``parse`` and then ``verify`` for either kind. A request with neither kind is anonymous.
Source: S3 API Reference, "Authenticating Requests (AWS Signature Version 4)".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import InvalidArgument, InvalidRequest
from rucket.wire.sigv4 import header_auth, presigned_url
from rucket.wire.sigv4.signature import UNSUPPORTED_MECHANISM, ParsedSignature, SigningContext

if TYPE_CHECKING:
    from rucket.wire.sigv4.canonical_request import SignedRequest


def parse(request: SignedRequest, region: str) -> ParsedSignature | None:
    """Parses the request's signature.

    Args:
        region: the server's region. An empty region and ``us-east-1`` are also accepted.

    Returns:
        The parsed signature, or None for an anonymous request.

    Raises:
        InvalidArgument: the request is signed in two ways.
        InvalidRequest: the request uses version 2, which `rucket.wire.sigv2` handles.
        S3Error: any error from the header or query parser.
    """
    query = request.raw_query
    if "authorization" in request.headers:
        if is_presigned(query):
            raise multiple_mechanisms_error(request.headers["authorization"])
        return header_auth.parse(request, region)
    if is_presigned(query):
        return presigned_url.parse(request, region)
    if b"AWSAccessKeyId" in query and _has_parameter(query, b"AWSAccessKeyId"):
        raise InvalidRequest(UNSUPPORTED_MECHANISM)
    return None


def is_presigned(raw_query: bytes) -> bool:
    """Whether the query has a version 4 signature, even if the signature is malformed."""
    return b"X-Amz-" in raw_query and (
        _has_parameter(raw_query, b"X-Amz-Algorithm")
        or _has_parameter(raw_query, b"X-Amz-Signature")
    )


def multiple_mechanisms_error(authorization: str) -> InvalidArgument:
    """Builds the error for a request that is signed in two ways and so has an ambiguous
    requester.
    """
    return InvalidArgument(
        "Only one auth mechanism allowed. Use the X-Amz-Algorithm query parameter, the "
        "Signature query parameter or the Authorization header.",
        ArgumentName="Authorization",
        ArgumentValue=authorization,
    )


def verify(
    request: SignedRequest, parsed: ParsedSignature, secret_access_key: str, now_ms: int
) -> SigningContext:
    """Verifies the signature with the secret of ``parsed.access_key_id``.

    Raises:
        SignatureDoesNotMatch: the secret or the request differs from what was signed.
        RequestTimeTooSkewed: with header authentication, the clocks differ by over 15 minutes.
        AccessDenied: the presigned URL has expired or is not valid yet.
    """
    if parsed.expires_s is None:
        return header_auth.verify(request, parsed, secret_access_key, now_ms)
    return presigned_url.verify(request, parsed, secret_access_key, now_ms)


def _has_parameter(raw_query: bytes, name: bytes) -> bool:
    parameters = b"&" + raw_query + b"&"
    return b"&" + name + b"=" in parameters or b"&" + name + b"&" in parameters
