"""The CORS preflight request. Source: S3 API Reference, "OPTIONS object"."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import AccessForbidden, BadRequest
from rucket.wire.s3.protocol.cors import cors_headers, find_cors
from rucket.wire.s3.protocol.operation import S3Request, S3Response

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext


async def cors_preflight(request: S3Request, context: ServiceContext) -> S3Response:
    """Checks whether a cross-origin request is allowed. The application adds the CORS headers."""
    if "origin" not in request.headers or "access-control-request-method" not in request.headers:
        raise BadRequest(
            "Insufficient information. Origin and Access-Control-Request-Method request headers "
            "are needed."
        )
    headers = cors_headers(context, request.bucket, request.method, request.headers)
    if "access-control-allow-origin" not in dict(headers):
        raise AccessForbidden(
            "CORSResponse: This CORS request is not allowed.",
            Method=request.headers["access-control-request-method"],
            ResourceType="BUCKET" if request.key is None else "OBJECT",
        )
    # S3 responds with 200 for a bucket's rules, and MinIO with 204 for its server-wide default.
    return S3Response(204 if find_cors(context, request.bucket) is None else 200)
