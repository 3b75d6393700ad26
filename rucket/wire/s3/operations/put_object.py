"""PutObject. Source: S3 API Reference, PutObject."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.quotas import QUOTA
from rucket.service.s3 import objects
from rucket.service.s3.admission import Admission, WritePlan
from rucket.service.s3.new_objects import new_metadata
from rucket.service.s3.quota_checks import check_object_fits
from rucket.wire.s3.objects.object_reading import written_headers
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
    from rucket.service.gateway import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request


async def put_object(request: S3Request, gateway: ServiceContext) -> S3Response:
    """Stores the request body as the new current version of an object."""
    bucket, metadata = await _check(request, gateway)
    body = ChecksummedBody(request.body)
    encryption = await encryption_of_write(request, gateway, bucket)
    key, condition = key_of(request), write_condition(request.headers)
    guard, admission = request.put_guard, None
    # Replicas skip this early quota check. A duplicate replica uses no additional space, but it is
    # detected only after its body has been read.
    if QUOTA in bucket.configurations and not metadata.replication_status.regions:
        check_object_fits(gateway, bucket, key, condition, body.size_bytes or 0)

    async def renew() -> WritePlan:
        nonlocal bucket
        assert guard is not None, "only a guarded request is renewed"
        again = msgspec.structs.replace(request, requester=guard.authenticate())
        default = bucket.configurations.get(BUCKET_CONFIGURATION)
        bucket, new = await _check(again, gateway)
        if bucket.configurations.get(BUCKET_CONFIGURATION) == default:
            return WritePlan(bucket, new, encryption)
        return WritePlan(bucket, new, await encryption_of_write(again, gateway, bucket))

    if guard is not None:
        guard.is_accepted = True
        # A conditional write may be committed in another region, which has its own epoch.
        if not (gateway.distant and (condition.if_match or condition.if_none_match)):
            admission = Admission(guard.epoch, guard.is_provisional, renew)
    stored = await objects.put_object(
        gateway, bucket, key, metadata, body, condition, encryption, admission
    )
    headers = written_headers(stored, request, gateway.settings)
    headers += expiration_headers(bucket, key, stored.metadata)
    return S3Response(headers=headers)


async def _check(request: S3Request, gateway: ServiceContext) -> tuple[BucketInfo, ObjectMetadata]:
    """Authorizes and validates the request, without reading its body."""
    bucket = bucket_of(gateway, request, "PutObject")
    metadata = new_metadata(gateway, bucket, request.requester, describe_object(request, gateway))
    is_locked = metadata.retention is not None or LEGAL_HOLD in request.headers
    await check_contents(request, "PutObject", is_locked=is_locked)
    return bucket, metadata
