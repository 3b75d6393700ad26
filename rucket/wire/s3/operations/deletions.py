"""DeleteObject and DeleteObjects. Source: S3 API Reference."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.configurations import LOGGING
from rucket.model.errors import AccessDenied, InvalidArgument, S3Error
from rucket.model.names import check_object_key
from rucket.service.authorization.decision import authorize
from rucket.service.authorization.required_actions import action_of
from rucket.service.index_prefetch import for_each_lookup, read_index
from rucket.service.s3 import objects
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.guarded_deletion import check_keeps_null_version
from rucket.service.s3.objects import Deletion
from rucket.service.s3.resource_account import resolve_owner_account
from rucket.service.s3.version_lookup import look_up_version
from rucket.state.commands import DeleteCondition
from rucket.wire.http.headers import parse_number
from rucket.wire.http.timestamps import parse_http_date
from rucket.wire.s3.objects.leading_slashes import resolve_deletions
from rucket.wire.s3.objects.object_request import (
    bucket_of,
    bypasses_governance,
    is_replica_request,
    key_of,
    requested_version,
)
from rucket.wire.s3.objects.permissions import authorize_headers, may_bypass, operation_access
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.common_headers import COMMON_HEADERS
from rucket.wire.s3.protocol.error_document import message_of, status_of
from rucket.wire.s3.protocol.operation import S3Response, xml_response
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.s3.protocol.request_observer import DeletedKey
from rucket.wire.xml.reader import DELETE_SIZE_BYTES_MAX, ObjectToDelete, read_delete
from rucket.wire.xml.writer import write_delete

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

_NO_CONTENT = 204
_ETAG = "if-match"
_SIZE = "x-amz-if-match-size"
_LAST_MODIFIED = "x-amz-if-match-last-modified-time"
_KEYS_PER_SLICE = 20


async def delete_object(request: S3Request, context: ServiceContext) -> S3Response:
    """Deletes an object or a specific version, if it exists."""
    version = requested_version(request)
    bucket = await context.index.resolve(bucket_of, context, request, "DeleteObject")
    deletion = Deletion(
        key_of(request), version=version, requester_id=request.requester.canonical_id
    )
    if not request.headers.keys() <= COMMON_HEADERS:
        deletion = msgspec.structs.replace(
            deletion,
            condition=_condition(request.headers),
            bypasses_governance=bypasses_governance(request, bucket, "DeleteObject"),
            is_replicated=not is_replica_request(request.headers),
        )
        if version is None and request.headers.get("x-rucket-keep-versions") == "true":
            await read_index(context, lambda it: check_keeps_null_version(it, bucket, deletion.key))
    is_replicated_delete_marker = (
        not deletion.is_replicated and version is None and bucket.versioning
    )
    delete = (
        objects.replicate_delete_marker if is_replicated_delete_marker else objects.delete_object
    )
    deleted = await delete(context, bucket, deletion)
    headers = []
    if deleted.version_id is not None:
        headers.append(("x-amz-version-id", deleted.version_id))
    if deleted.is_delete_marker:
        headers.append(("x-amz-delete-marker", "true"))
    return S3Response(_NO_CONTENT, headers)


def _condition(headers: Mapping[str, str]) -> DeleteCondition:
    etag, size, date = headers.get(_ETAG), headers.get(_SIZE), headers.get(_LAST_MODIFIED)
    return DeleteCondition(
        if_match=None if etag is None else etag.strip().strip('"'),
        if_match_size_bytes=None if size is None else _size(size),
        if_match_last_modified_s=None if date is None else _seconds(date),
    )


def _size(text: str) -> int:
    size_bytes = parse_number(text)
    if size_bytes is None:
        raise InvalidArgument(ArgumentName=_SIZE, ArgumentValue=text)
    return size_bytes


def _seconds(text: str) -> int:
    timestamp_ms = parse_http_date(text)
    if timestamp_ms is None:
        raise InvalidArgument(ArgumentName=_LAST_MODIFIED, ArgumentValue=text)
    return timestamp_ms // 1000


async def delete_objects(request: S3Request, context: ServiceContext) -> S3Response:
    """Deletes up to 1,000 objects independently. Missing objects count as deleted."""

    def find(snapshot: Snapshot) -> BucketInfo:
        found = existing_bucket(snapshot, request.bucket or "")
        resolve_owner_account(snapshot, operation_access(request, "DeleteObjects"), found)
        return found

    bucket = context.index.read(find)
    if request.requester.is_anonymous and not bucket.configurations:
        raise AccessDenied
    requested = read_delete(await read_small_body(request.body, DELETE_SIZE_BYTES_MAX))
    items = await resolve_deletions(context, bucket.name, requested.objects)
    outcomes: dict[int, objects.DeletedObject | S3Error] = {}
    deletions: dict[int, Deletion] = {}

    async def authorize_item(position: int) -> None:
        try:
            deletions[position] = await _deletion(request, context, bucket, items[position])
        except S3Error as error:
            outcomes[position] = error
        if position % _KEYS_PER_SLICE == _KEYS_PER_SLICE - 1:
            # Yield to other tasks, because evaluating a policy for each key can be slow.
            await context.tasks.sleep(0)

    await for_each_lookup(context, range(len(items)), authorize_item)
    positions = sorted(deletions)
    deleted = await objects.delete_objects(context, bucket, [deletions[at] for at in positions])
    outcomes.update(zip(positions, deleted, strict=True))
    results = [(item, outcomes[position]) for position, item in enumerate(items)]
    response = xml_response(write_delete(results, message_of, is_quiet=requested.is_quiet))
    if LOGGING in bucket.configurations or request.trail is not None:
        response.deleted = [
            DeletedKey(item.key, item.version_id or "", status_of(outcome), outcome.code)
            if isinstance(outcome, S3Error)
            else DeletedKey(item.key, item.version_id or "")
            for item, outcome in results
        ]
    return response


async def _deletion(
    request: S3Request, context: ServiceContext, bucket: BucketInfo, item: ObjectToDelete
) -> Deletion:
    """Authorizes one entry of a DeleteObjects request and converts it to a `Deletion`."""
    check_object_key(item.key)
    version = await look_up_version(context, bucket.name, item.key, item.version_id)
    action = action_of("DeleteObjects", has_version=version is not None)
    access = access_of(request, action, key=item.key, version_id=item.version_id, etag=item.etag)
    authorize(access, bucket)
    elements = {_ETAG: item.etag, _SIZE: item.size_bytes, _LAST_MODIFIED: item.last_modified_ms}
    if conditions := {name: str(value) for name, value in elements.items() if value is not None}:
        await context.index.look_up(
            authorize_headers, access, bucket, "DeleteObjects", conditions, version
        )
    return Deletion(
        item.key,
        _condition_of(item),
        version,
        bypasses_governance=may_bypass(access, bucket, "DeleteObjects", request.headers),
        requester_id=request.requester.canonical_id,
    )


def _condition_of(item: ObjectToDelete) -> DeleteCondition:
    return DeleteCondition(
        if_match=item.etag,
        if_match_size_bytes=item.size_bytes,
        if_match_last_modified_s=(
            None if item.last_modified_ms is None else item.last_modified_ms // 1000
        ),
    )
