"""GetObject and HeadObject. Source: S3 API Reference."""

from __future__ import annotations

from functools import partial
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
    from collections.abc import Awaitable, Callable

    from rucket.model.records import BucketInfo, Content, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.data.reading import ByteSpan
    from rucket.service.limits.request_meter import RequestMeter
    from rucket.service.s3.objects import OpenObject, Selection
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
    if request.meter is None:
        opened = await open_object(context, find, selection, encryption)
    else:
        open_with = partial(open_object, context, find, encryption=encryption)
        opened = await _open_in_turn(request.meter, open_with, selection)
    response = selection.respond(opened.metadata, opened.span, bucket)
    response.headers += pending_actions
    if isinstance(opened.body, ContentStream):
        assert opened.span is not None, "an empty object is not streamed"
        response.headers.append(("content-length", str(opened.span.size_bytes)))
    response.body = opened.body
    return response


class _MustWaitError(Exception):
    """Abandons a lookup whose download must wait for a rate limit."""

    def __init__(self, size_bytes: int) -> None:
        self.size_bytes = size_bytes


async def _open_in_turn(
    meter: RequestMeter, open_with: Callable[[Selection], Awaitable[OpenObject]], select: Selection
) -> OpenObject:
    """Opens an object only after its wait, so that it holds no buffer and no blob until then."""

    def select_or_wait(metadata: ObjectMetadata) -> ByteSpan | None:
        span = select(metadata)
        if span is not None and not meter.try_start_download(span.size_bytes):
            raise _MustWaitError(span.size_bytes)
        return span

    try:
        return await open_with(select_or_wait)
    except _MustWaitError as error:
        size_bytes = error.size_bytes
    await meter.start_download(size_bytes)
    return await open_with(select)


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
