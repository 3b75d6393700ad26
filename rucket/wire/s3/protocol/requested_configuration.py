"""Reads the XML document of a request that sets a bucket configuration."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.xml.configurations import CONFIGURATION_SIZE_BYTES_MAX, read_configuration
from rucket.wire.xml.minio_documents import normalize_document

if TYPE_CHECKING:
    from rucket.model.buckets.configurations import Configuration
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request


async def requested_configuration[T: Configuration](
    request: S3Request, context: ServiceContext, root: str, kind: type[T]
) -> T:
    """Reads the bucket configuration in a request's body, which may be in MinIO's dialect."""
    body = await read_small_body(request.body, CONFIGURATION_SIZE_BYTES_MAX)
    if context.settings.api.minio_documents:
        body = normalize_document(body, root)
    return read_configuration(body, root, kind)
