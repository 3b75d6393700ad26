"""Builds the client-facing URLs that appear in responses.

The signature covers the Host header, so a proxy cannot change it. The request therefore has the
same host and path that the client used. Only the scheme is uncertain, because a proxy that is not
in `server.proxy_networks` may terminate TLS.
"""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import unquote_to_bytes, urlsplit

from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.wire.http.percent_encoding import uri_encode

if TYPE_CHECKING:
    from rucket.service.context import ServiceSettings
    from rucket.wire.s3.protocol.operation import S3Request


def arn_header(bucket: str) -> tuple[str, str]:
    """Returns the response header with a bucket's ARN."""
    return "x-amz-bucket-arn", f"{BUCKET_ARN_PREFIX}{bucket}"


def address_of(request: S3Request, settings: ServiceSettings) -> str:
    """Returns the URL of the request's bucket or object."""
    path = uri_encode(unquote_to_bytes(request.raw_path.encode("latin-1")), keep_slash=True)
    return f"{scheme_of(request, settings)}://{request.host}{path}"


def scheme_of(request: S3Request, settings: ServiceSettings) -> str:
    """Returns the scheme that the client used, even if it connected through a proxy."""
    if settings.public_url:
        public = urlsplit(settings.public_url)
        if f".{request.host.lower()}".endswith(f".{public.netloc}"):
            return public.scheme
    return request.scheme
