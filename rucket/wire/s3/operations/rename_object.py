"""RenameObject. S3 limits it to directory buckets, but Rucket allows any unversioned bucket.

A rename reads, deletes and writes an object, so it needs all three permissions. Source: S3 API
Reference, "RenameObject".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import InvalidArgument, InvalidRequest, PreconditionFailed
from rucket.service.authorization.decision import authorize
from rucket.service.authorization.required_actions import action_of
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.s3.objects import modified_ms
from rucket.service.s3.renaming import RenameTargets
from rucket.service.s3.renaming import rename_object as rename
from rucket.service.s3.versions import accessible_metadata
from rucket.state.rows import find_object
from rucket.wire.s3.objects.object_request import authorize_copied_tags, bucket_in, key_of
from rucket.wire.s3.protocol.copy_source import parse_copy_source
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.s3.protocol.preconditions import (
    RENAME_SOURCE,
    Preconditions,
    Verdict,
    parse_preconditions,
)
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.s3.protocol.request_contents import check_contents

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

_SOURCE = "x-amz-rename-source"
_TOKEN = "x-amz-client-token"  # noqa: S105 - an idempotency token, not a secret
_TOKEN_LENGTH_MAX = 64
_UNCONDITIONAL = Preconditions(), Preconditions()


async def rename_object(request: S3Request, context: ServiceContext) -> S3Response:
    """Moves an object and all its metadata to a new key."""
    await check_contents(request, "RenameObject")
    source_key, key = _source_key(request), key_of(request)
    token = request.headers.get(_TOKEN, "")
    if len(token) > _TOKEN_LENGTH_MAX:
        raise InvalidArgument(ArgumentName=_TOKEN, ArgumentValue=token)
    source_conditions = parse_preconditions(request.headers, request.received_ms, RENAME_SOURCE)
    target_conditions = parse_preconditions(request.headers, request.received_ms)
    read_access = access_of(request, action_of("GetObject"), key=source_key, prefix=source_key)
    delete_access = access_of(request, action_of("DeleteObject"), key=source_key)

    def plan_rename(snapshot: Snapshot, may_be_done: bool) -> RenameTargets:  # noqa: FBT001 - see `RenameLookup`
        bucket = bucket_in(snapshot, request, "RenameObject")
        authorize(delete_access, bucket)
        if source_key == key:
            raise InvalidRequest("The new key is the same as the object's current key.")
        target = find_object(snapshot, bucket.bucket_id, key)
        if may_be_done and target and not find_object(snapshot, bucket.bucket_id, source_key):
            return RenameTargets(bucket, None, target)
        source = accessible_metadata(snapshot, read_access, bucket, None)
        authorize_copied_tags(request, bucket, "RenameObject", source.tags)
        _check(source_conditions, source, RENAME_SOURCE)
        _check(target_conditions, target)
        return RenameTargets(bucket, source, target)

    coordinator, commit = coordinator_of(context), None
    if coordinator is not None and (source_conditions, target_conditions) != _UNCONDITIONAL:
        commit = coordinator.commit_conditional
    await rename(context, plan_rename, source_key, key, token, commit)
    return S3Response()


def _source_key(request: S3Request) -> str:
    header = request.headers.get(_SOURCE, "")
    try:
        source = parse_copy_source(header)
    except InvalidArgument as error:
        message = "The rename source is invalid. It must have the form bucket/key"
        raise InvalidArgument(message, ArgumentName=_SOURCE, ArgumentValue=header) from error
    if source.bucket != request.bucket or source.version_id is not None:
        message = "The rename source must be in the same bucket and must not have a version ID."
        raise InvalidArgument(message, ArgumentName=_SOURCE, ArgumentValue=header)
    return source.key


def _check(
    conditions: Preconditions, found: ObjectMetadata | None, header_prefix: str = ""
) -> None:
    """Checks the preconditions. If the object does not exist, If-Match and If-Modified-Since
    conditions fail.
    """
    failed = None
    if found is not None:
        if conditions.evaluate_copy(found.etag, modified_ms(found)) is not Verdict.PROCEED:
            failed = conditions.failed_condition(found.etag, modified_ms(found))
    elif conditions.if_match is not None:
        failed = "If-Match"
    elif conditions.if_modified_since_ms is not None:
        failed = "If-Modified-Since"
    if failed is not None:
        raise PreconditionFailed(Condition=header_prefix + failed)
