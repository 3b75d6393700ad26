"""PutObject. Source: S3 API Reference, PutObject."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.s3 import objects
from rucket.service.s3.new_objects import new_metadata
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
from rucket.wire.s3.protocol.server_side_encryption import encryption_of_write

if TYPE_CHECKING:
    from rucket.service.gateway import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request


async def put_object(request: S3Request, gateway: ServiceContext) -> S3Response:
    """Stores the request body as the new current version of an object."""
    bucket = bucket_of(gateway, request, "s3:PutObject")
    metadata = new_metadata(
        gateway, bucket, request.requester, describe_object(request, gateway, bucket)
    )
    is_locked = metadata.retention is not None or LEGAL_HOLD in request.headers
    await check_contents(request, "PutObject", is_locked=is_locked)
    body = ChecksummedBody(request.body)
    encryption = await encryption_of_write(request, gateway, bucket)
    key, condition = key_of(request), write_condition(request.headers)
    stored = await objects.put_object(gateway, bucket, key, metadata, body, condition, encryption)
    headers = written_headers(stored, request, gateway.settings)
    headers += expiration_headers(bucket, key, stored.metadata)
    return S3Response(headers=headers)
