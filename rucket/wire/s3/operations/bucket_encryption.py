"""GetBucketEncryption, PutBucketEncryption and DeleteBucketEncryption. Source: S3 API Reference."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import MalformedXML, ServerSideEncryptionConfigurationNotFoundError
from rucket.service.region_support import has_joined_peers
from rucket.service.s3.buckets import put_configuration
from rucket.service.s3.declared_buckets import check_configuration_removal
from rucket.service.s3.new_objects import CUSTOMER_KEYS_BLOCKED
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.s3.protocol.server_side_encryption import (
    BLOCKABLE_TYPES,
    BUCKET_CONFIGURATION,
    SSE_S3,
    check_bucket_method,
)
from rucket.wire.xml.reader import (
    BUCKET_ENCRYPTION_SIZE_BYTES_MAX,
    read_server_side_encryption_configuration,
)
from rucket.wire.xml.writer import write_server_side_encryption_configuration

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext


async def get_bucket_encryption(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the bucket's default encryption.

    A bucket without a configuration reports SSE-S3 if this server encrypts every object. Otherwise
    it reports no configuration, as S3 did before 2023.
    """
    bucket = bucket_of(context, request, "GetBucketEncryption")
    document = bucket.configurations.get(BUCKET_CONFIGURATION)
    if document is None:
        if not context.encryption.is_enabled:
            raise ServerSideEncryptionConfigurationNotFoundError(BucketName=bucket.name)
        document = write_server_side_encryption_configuration(SSE_S3, is_bucket_key_enabled=False)
    elif document == CUSTOMER_KEYS_BLOCKED and context.encryption.is_enabled:
        document = write_server_side_encryption_configuration(
            SSE_S3, is_bucket_key_enabled=False, blocked=("SSE-C",)
        )
    return xml_response(document)


async def put_bucket_encryption(request: S3Request, context: ServiceContext) -> S3Response:
    """Sets the default encryption for new objects in the bucket."""
    bucket = bucket_of(context, request, "PutBucketEncryption")
    configuration = read_server_side_encryption_configuration(
        await read_small_body(request.body, BUCKET_ENCRYPTION_SIZE_BYTES_MAX)
    )
    if not set(configuration.blocked) <= BLOCKABLE_TYPES:
        raise MalformedXML
    if configuration.algorithm:
        check_bucket_method(context, configuration.algorithm, configuration.kms_key_id)
    document = write_server_side_encryption_configuration(
        configuration.algorithm or (SSE_S3 if context.encryption.is_enabled else ""),
        kms_key_id=configuration.kms_key_id,
        is_bucket_key_enabled=configuration.is_bucket_key_enabled,
        blocked=configuration.blocked or _retained_blocked_types(context, bucket),
    )
    await put_configuration(context, bucket, BUCKET_CONFIGURATION, document)
    return S3Response()


async def delete_bucket_encryption(request: S3Request, context: ServiceContext) -> S3Response:
    """Removes the bucket's default encryption, so that the server's default applies."""
    bucket = bucket_of(context, request, "DeleteBucketEncryption")
    document = CUSTOMER_KEYS_BLOCKED if _retained_blocked_types(context, bucket) else None
    others = context.settings.other_regions  # They may have a default that has not arrived.
    if bucket.configurations.get(BUCKET_CONFIGURATION) != document or context.index.read(
        lambda snapshot: has_joined_peers(snapshot, others)
    ):
        check_configuration_removal(context.settings, bucket, BUCKET_CONFIGURATION)
        await put_configuration(context, bucket, BUCKET_CONFIGURATION, document)
    return S3Response(status=204)


def _retained_blocked_types(context: ServiceContext, bucket: BucketInfo) -> tuple[str, ...]:
    """Returns the encryption types that remain blocked if a request does not specify which types to
    block.

    If the server blocks SSE-C in new buckets, changing the default encryption must not unblock
    SSE-C by accident.
    """
    document = bucket.configurations.get(BUCKET_CONFIGURATION)
    if document is None or not context.settings.api.blocks_customer_keys:
        return ()
    blocked = read_server_side_encryption_configuration(document).blocked
    return ("SSE-C",) if "SSE-C" in blocked else ()
