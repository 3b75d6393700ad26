"""GetObject and HeadObject. Source: S3 API Reference."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.data.reading import ContentStream
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.objects import open_object
from rucket.service.s3.versions import accessible_metadata, accessible_object
from rucket.wire.s3.objects.object_reading import select_object
from rucket.wire.s3.objects.object_request import existing_object_access, requested_version
from rucket.wire.s3.objects.pending_actions import pending_action_headers
from rucket.wire.s3.protocol.server_side_encryption import encryption_of_read

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, Content, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request, S3Response


async def get_object(request: S3Request, context: ServiceContext) -> S3Response:
    """Sends a whole object, a byte range, or one part of a multipart object."""
    selection = select_object(request, context, "GetObject")

    access, version = existing_object_access(request, "GetObject"), requested_version(request)

    bucket: BucketInfo | None = None
    pending_actions: list[tuple[str, str]] = []

    def find(snapshot: Snapshot) -> tuple[ObjectMetadata, Content]:
        nonlocal bucket, pending_actions
        bucket = existing_bucket(snapshot, request.bucket or "")
        found = accessible_object(snapshot, access, bucket, version)
        pending_actions = pending_action_headers(snapshot, request, context, bucket, found[0])
        return found

    encryption = encryption_of_read(request, context)
    opened = await open_object(context, find, selection, encryption)
    response = selection.respond(opened.metadata, opened.span, bucket)
    response.headers += pending_actions
    if isinstance(opened.body, ContentStream):
        assert opened.span is not None, "an empty object is not streamed"
        response.headers.append(("content-length", str(opened.span.size_bytes)))
    response.body = opened.body
    return response


async def head_object(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the same headers as GetObject, without the body."""
    selection = select_object(request, context, "HeadObject")

    access, version = existing_object_access(request, "HeadObject"), requested_version(request)

    bucket: BucketInfo | None = None
    pending_actions: list[tuple[str, str]] = []

    def find(snapshot: Snapshot) -> ObjectMetadata:
        nonlocal bucket, pending_actions
        bucket = existing_bucket(snapshot, request.bucket or "")
        metadata = accessible_metadata(snapshot, access, bucket, version)
        pending_actions = pending_action_headers(snapshot, request, context, bucket, metadata)
        return metadata

    metadata = await context.index.look_up(find)
    span = selection(metadata)
    response = selection.respond(metadata, span, bucket)
    response.headers += pending_actions
    if span is not None:
        response.headers.append(("content-length", str(span.size_bytes)))
    return response
