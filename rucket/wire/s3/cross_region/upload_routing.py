"""Routes a request for a multipart upload to the region that created the upload.

The upload ID identifies that region (`rucket.model.identifiers.upload_ids`). For an ID without a
region tag, the other regions are tried in turn.
"""

from __future__ import annotations

import re
from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket.model.errors import (
    MissingContentLength,
    OperatingError,
    S3Error,
    ServiceUnavailable,
)
from rucket.model.identifiers.upload_ids import region_of_upload
from rucket.model.identifiers.version_ids import parse_version_id
from rucket.model.messages.key_messages import ObjectRef
from rucket.service.geo.key_state import may_lack_changes
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.geo.requests.placement import home_of, placement_of
from rucket.service.s3.multipart import parse_upload_id
from rucket.service.s3.version_lookup import look_up_version
from rucket.state.rows import find_bucket, find_completed_upload, find_upload
from rucket.wire.s3.cross_region.forwarding import (
    buffer_body,
    buffer_response,
    forward,
    forward_stream,
    region_unreachable_error,
)
from rucket.wire.s3.protocol.copy_source import parse_copy_source
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.xml.reader import COMPLETE_SIZE_BYTES_MAX

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.s3.protocol.operation import Route, S3Request

_COMPLETE: Final = "CompleteMultipartUpload"
UPLOAD_OPERATIONS: Final = frozenset(
    {"UploadPart", "UploadPartCopy", "ListParts", "AbortMultipartUpload", _COMPLETE}
)

_UPLOAD_MISSING_STATUSES: Final = frozenset({HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND})
"""The status codes that a region may return if it does not have the upload.

403 is included because a user may have access only as the upload's initiator, and a region without
the upload cannot confirm who started it.
"""

_KEEPALIVE: Final = re.compile(rb"\A(<\?xml[^>]*>\n?) +")


def regions_of_upload(request: S3Request, context: ServiceContext, route: Route) -> list[str]:
    """Returns the other regions that may have the upload. The list is empty if this region must
    handle the request.
    """
    try:
        upload_id = parse_upload_id(request.query.single("uploadId") or "")
    except S3Error:
        return []
    local_region = context.settings.region
    creator = region_of_upload(upload_id, [local_region, *context.peer_regions])
    with context.index.snapshot() as snapshot:
        if find_completed_upload(snapshot, upload_id) is not None:
            return []
        bucket = find_bucket(snapshot, request.bucket or "")
        may_be_local = creator in (local_region, None)
        key = request.key or ""
        if may_be_local and bucket and find_upload(snapshot, bucket.bucket_id, key, upload_id):
            return []
    regions = list(context.peer_regions) if creator is None else [creator]
    is_conditional = "if-match" in request.headers or "if-none-match" in request.headers
    is_at_home = bucket is not None and placement_of(bucket).conditional_writes == "Home"
    if route.name == _COMPLETE and bucket and is_conditional and is_at_home:
        # The home region records a conditional completion, and responds if it is repeated.
        regions.append(home_of(context.settings, bucket))
    return [name for name in dict.fromkeys(regions) if name != local_region]


async def copy_source_of(
    request: S3Request, context: ServiceContext
) -> tuple[str, ObjectRef] | None:
    """Returns the source bucket name and object of a copy request, if the source is valid."""
    with suppress(S3Error):
        source = parse_copy_source(request.headers.get("x-amz-copy-source", ""))
        version = await look_up_version(context, source.bucket, source.key, source.version_id)
        return source.bucket, ObjectRef(source.key, version)
    return None


async def respond_from_upload_region(
    exchange: Exchange,
    request: S3Request,
    context: ServiceContext,
    route: Route,
    regions: list[str],
) -> S3Response:
    """Returns the response from the first region in `regions` that has the upload.

    Raises:
        ServiceUnavailable: a region that may have the upload is unreachable.
    """
    body = None
    if route.name != "UploadPart":
        body = (await buffer_body(exchange, request, COMPLETE_SIZE_BYTES_MAX)).raw
    elif "content-length" not in request.headers and "transfer-encoding" not in request.headers:
        raise MissingContentLength
    elif exchange.incoming.has_ended:
        body = b""
    refusals: list[S3Response] = []
    failed_region = ""
    # A region that lacks the upload may also report success, so every region must get the abort.
    asks_all = route.name == "AbortMultipartUpload" and context.settings.api.idempotent_aborts
    for region in regions:
        try:
            response = await _send_request(exchange, request, context, route, region, body)
            if response.status not in _UPLOAD_MISSING_STATUSES and not asks_all:
                return response
            refusals.append(response)
        except OperatingError, ServiceUnavailable:
            failed_region = region
        if body is None and exchange.incoming.received_bytes:
            break  # That region had the upload, and a streamed body cannot be sent twice.
    if failed_region:
        raise region_unreachable_error(failed_region)
    if asks_all:
        return _result_of_idempotent_abort(refusals)
    # Any other error comes from the region that has the upload.
    return min(refusals, key=_is_no_such_upload)


def _result_of_idempotent_abort(responses: list[S3Response]) -> S3Response:
    """Combines the responses of regions that may or may not have ``server.idempotent_aborts``."""
    decisive = [each for each in responses if each.status not in _UPLOAD_MISSING_STATUSES]
    if decisive:  # A failure outranks a success, which may come from a region without the upload.
        return max(decisive, key=lambda each: each.status)
    refusal = min(responses, key=_is_no_such_upload)
    return S3Response(HTTPStatus.NO_CONTENT.value) if _is_no_such_upload(refusal) else refusal


async def _send_request(
    exchange: Exchange,
    request: S3Request,
    context: ServiceContext,
    route: Route,
    region: str,
    body: bytes | None,
) -> S3Response:
    """Forwards the request to one region. The affected objects are synchronized with that region,
    so that the client can still read its own writes in this region.
    """
    bucket_name, target = request.bucket or "", ObjectRef(request.key or "")
    if route.name == _COMPLETE:
        await _push_if_needed(context, region, bucket_name, target)
    elif route.name == "UploadPartCopy" and (source := await copy_source_of(request, context)):
        await _push_if_needed(context, region, *source)
        if exchange.meter is not None:
            await exchange.meter.start_forwarded_copy(source[0])
    if body is None:
        return await buffer_response(await forward_stream(exchange, context, region))
    response = await buffer_response(await forward(exchange, context, region, body))
    if route.is_long_running:
        # This region sends keepalive whitespace of its own (`rucket.wire.s3.slow_responses`).
        assert isinstance(response.body, bytes), "the response is buffered"
        response.body = _KEEPALIVE.sub(rb"\1", response.body).rstrip(b" ")
    coordinator = coordinator_of(context)
    if route.name == _COMPLETE and response.status == HTTPStatus.OK and coordinator is not None:
        keys = coordinator.keys
        version_id = dict(response.headers).get("x-amz-version-id")
        created = ObjectRef(target.key, parse_version_id(version_id) if version_id else None)
        await keys.pull(keys.peers[region], bucket_name, [target, created], waits_for_large=True)
    return response


async def _push_if_needed(
    context: ServiceContext, region: str, bucket_name: str, ref: ObjectRef
) -> None:
    def is_behind(snapshot: Snapshot) -> bool:
        bucket = find_bucket(snapshot, bucket_name)
        return bucket is not None and may_lack_changes(snapshot, region, bucket, ref)

    is_needed = await context.index.look_up(is_behind)
    coordinator = coordinator_of(context)
    if is_needed and coordinator is not None:
        keys = coordinator.keys
        await keys.push(keys.peers[region], bucket_name, [ref])


def _is_no_such_upload(response: S3Response) -> bool:
    return isinstance(response.body, bytes) and b"<Code>NoSuchUpload</Code>" in response.body
