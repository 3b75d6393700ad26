"""Predicts the response headers for a slow copy or multipart completion, to send them early.

A version ID and an expiration date depend on the timestamp of the commit. If a response may contain
either value, its headers cannot be predicted. In that case, `rucket.wire.s3.slow_responses` sends
filler bytes until the headers are known.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import LIFECYCLE
from rucket.model.errors import OperatingError, S3Error
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.multipart import pending_upload
from rucket.wire.s3.objects.object_request import bucket_for_upload_write, requested_upload
from rucket.wire.s3.protocol.copy_source import parse_copy_source
from rucket.wire.s3.protocol.server_side_encryption import encryption_headers, encryption_of_write

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

_KMS_TIMEOUT_S: Final = 2.0
_COPY_SOURCE: Final = "x-amz-copy-source"


async def early_headers(
    request: S3Request, context: ServiceContext, operation: str
) -> list[tuple[str, str]] | None:
    """Returns the headers of a successful response, or None if they are not known yet."""
    try:
        return await _predict(request, context, operation)
    except S3Error, OperatingError, TimeoutError:
        return None  # The operation reports its own errors.


async def _predict(
    request: S3Request, context: ServiceContext, operation: str
) -> list[tuple[str, str]] | None:
    def find(snapshot: Snapshot) -> tuple[BucketInfo, bytes | None] | None:
        record = None
        bucket = bucket_for_upload_write(snapshot, request, operation)
        creates_object = operation != "UploadPartCopy"
        if creates_object and (bucket.versioning or LIFECYCLE in bucket.configurations):
            return None
        if operation != "CompleteMultipartUpload":
            source = parse_copy_source(request.headers.get(_COPY_SOURCE, ""))
            if existing_bucket(snapshot, source.bucket).versioning:
                return None
        if operation != "CopyObject":
            record = pending_upload(snapshot, requested_upload(request, bucket)).template.encryption
        return bucket, record

    if (found := await context.index.look_up(find)) is None:
        return None
    bucket, record = found
    if operation == "CopyObject":
        pending_encryption = encryption_of_write(request, context, bucket)
        encryption = await context.tasks.within(_KMS_TIMEOUT_S, pending_encryption)
        record, _ = encryption.new_object(context.random)
    return encryption_headers(record, request, context.settings)
