"""PutObject. Source: S3 API Reference, PutObject."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.quotas import QUOTA
from rucket.service.s3 import objects
from rucket.service.s3.new_objects import new_metadata
from rucket.service.s3.quota_checks import EARLY_CHECK_BYTES_MIN, check_object_fits
from rucket.service.s3.reauthorization import AuthorizedState, WritePlan
from rucket.wire.s3.objects.object_reading import write_response_headers
from rucket.wire.s3.objects.object_request import (
    LEGAL_HOLD,
    bucket_of,
    describe_object,
    key_of,
    write_condition,
)
from rucket.wire.s3.objects.pending_actions import expiration_headers
from rucket.wire.s3.protocol.body import ChecksummedBody
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.s3.protocol.request_contents import check_contents
from rucket.wire.s3.protocol.server_side_encryption import BUCKET_CONFIGURATION, encryption_of_write

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request


async def put_object(request: S3Request, context: ServiceContext) -> S3Response:
    """Stores the request body as the new current version of an object."""
    bucket, metadata = await check_put(request, context)
    body = ChecksummedBody(request.body)
    encryption = await encryption_of_write(request, context, bucket)
    key, condition = key_of(request), write_condition(request.headers)
    guard, authorized = request.put_guard, None
    # Replicas skip this early quota check. A duplicate replica uses no additional space, but it is
    # detected only after its body has been read.
    is_large = (body.size_bytes or 0) >= EARLY_CHECK_BYTES_MIN
    if (is_large or QUOTA in bucket.configurations) and not metadata.replication_status.regions:
        await context.index.resolve(
            check_object_fits, context, bucket, key, condition, body.size_bytes or 0
        )

    async def renew() -> WritePlan:
        nonlocal bucket
        assert guard is not None, "only a request with a guard can be renewed"
        reauthenticated = msgspec.structs.replace(request, requester=guard.authenticate())
        default = bucket.configurations.get(BUCKET_CONFIGURATION)
        bucket, renewed_metadata = await check_put(reauthenticated, context)
        if bucket.configurations.get(BUCKET_CONFIGURATION) == default:
            return WritePlan(bucket, renewed_metadata, encryption)
        return WritePlan(
            bucket, renewed_metadata, await encryption_of_write(reauthenticated, context, bucket)
        )

    if guard is not None:
        guard.is_accepted = True
        # A conditional write may be committed in another region, which has its own epoch.
        if not (context.peer_regions and (condition.if_match or condition.if_none_match)):
            authorized = AuthorizedState(guard.epoch, guard.is_provisional, renew)
    stored = await objects.put_object(
        context, bucket, key, metadata, body, condition, encryption, authorized
    )
    headers = write_response_headers(stored, request, context.settings)
    headers += expiration_headers(bucket, key, stored.metadata)
    return S3Response(headers=headers)


async def check_put(
    request: S3Request, context: ServiceContext
) -> tuple[BucketInfo, ObjectMetadata]:
    """Authorizes and validates the request, without reading its body."""
    bucket = await context.index.resolve(bucket_of, context, request, "PutObject")
    metadata = new_metadata(context, bucket, request.requester, describe_object(request, context))
    is_locked = metadata.retention is not None or LEGAL_HOLD in request.headers
    await check_contents(
        request, "PutObject", is_locked=is_locked and context.settings.api.require_lock_checksums
    )
    return bucket, metadata
