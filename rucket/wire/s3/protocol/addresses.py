"""The addresses that answers name, as clients reach them.

A client's signature covers its Host header, so that no proxy can change it: host and path are the
client's own, in either style. Only whether it spoke TLS to a proxy has to be found out.
"""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import unquote_to_bytes, urlsplit

from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.wire.http.percent_encoding import uri_encode

if TYPE_CHECKING:
    from rucket.service.gateway import ServiceSettings
    from rucket.wire.s3.protocol.operation import S3Request

_SCHEMES = frozenset({"http", "https"})


def arn_header(bucket: str) -> tuple[str, str]:
    """The name by which policies call a bucket, as an answer says it."""
    return "x-amz-bucket-arn", f"{BUCKET_ARN_PREFIX}{bucket}"


def address_of(request: S3Request, settings: ServiceSettings) -> str:
    """The URL of the bucket or object that a request is about."""
    path = uri_encode(unquote_to_bytes(request.raw_path.encode("latin-1")), keep_slash=True)
    return f"{scheme_of(request, settings)}://{request.host}{path}"


def scheme_of(request: S3Request, settings: ServiceSettings) -> str:
    """``http`` or ``https``, as the client speaks it, maybe to a proxy."""
    if settings.public_url:
        public = urlsplit(settings.public_url)
        if f".{request.host.lower()}".endswith(f".{public.netloc}"):
            return public.scheme
    # A false header misleads only its own client.
    forwarded = request.headers.get("x-forwarded-proto", "").partition(",")[0].strip().lower()
    return forwarded if forwarded in _SCHEMES else request.scheme
