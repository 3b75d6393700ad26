"""GetBucketReplication and PutBucketReplication. Source: S3 API Reference."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import find_configuration
from rucket.model.buckets.replication import (
    REPLICATION,
    ReplicationConfiguration,
    StoredReplication,
)
from rucket.model.errors import ReplicationConfigurationNotFoundError
from rucket.service.bucket_replication.configuring import put_rules
from rucket.service.bucket_replication.permissions import (
    authorize_delegation,
    authorize_rules,
    delegation_to_store,
)
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.s3.validation.replication_checks import check_replication
from rucket.wire.xml.configurations import (
    CONFIGURATION_SIZE_BYTES_MAX,
    read_configuration,
    write_configuration,
)

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

_ROOT = "ReplicationConfiguration"


async def get_bucket_replication(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the replication rules of a bucket."""
    bucket = bucket_of(context, request, "GetBucketReplication")
    found = find_configuration(bucket, REPLICATION, StoredReplication)
    if found is None:
        raise ReplicationConfigurationNotFoundError(BucketName=bucket.name)
    return xml_response(write_configuration(found.configuration, _ROOT))


async def put_bucket_replication(request: S3Request, context: ServiceContext) -> S3Response:
    """Replaces the replication rules of a bucket."""
    bucket = bucket_of(context, request, "PutBucketReplication")
    document = await read_small_body(request.body, CONFIGURATION_SIZE_BYTES_MAX)
    requested = read_configuration(document, _ROOT, ReplicationConfiguration)
    passing = access_of(request, "iam:PassRole")
    delegation = authorize_delegation(context, passing, bucket, requested.role)
    checked = check_replication(requested, bucket, context)
    if delegation is not None:
        await authorize_rules(context, passing, delegation, bucket, checked)
        delegation = await delegation_to_store(context, delegation, bucket, checked)
    await put_rules(context, bucket, checked, delegation)
    return S3Response()
