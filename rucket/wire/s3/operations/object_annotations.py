"""Lists an object's annotations. Rucket stores none, but SDKs ask for them when they copy.

Source: S3 API Reference, "ListObjectAnnotations".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.identifiers.version_ids import version_id_of
from rucket.wire.s3.objects.object_request import accessible_version, key_of
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.xml.writer import write_empty_annotations

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext


async def list_object_annotations(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns an empty list if the version exists and the requester may list its annotations."""
    metadata, bucket = await context.index.resolve(
        accessible_version, request, context, "ListObjectAnnotations"
    )
    headers = [("x-amz-object-version-id", version_id_of(metadata))] if bucket.versioning else []
    return xml_response(write_empty_annotations(bucket.name, key_of(request)), headers)
