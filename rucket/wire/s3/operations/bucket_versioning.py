"""GetBucketVersioning and PutBucketVersioning. Source: S3 API Reference."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

from rucket.model.buckets.configurations import Configuration
from rucket.model.buckets.replication import REPLICATION
from rucket.model.encoding.decoders import convert_to_type
from rucket.model.errors import (
    IllegalVersioningConfigurationException,
    InvalidBucketState,
    OperationNotImplemented,
)
from rucket.service.s3 import buckets
from rucket.state.versions.object_versions import VERSIONING_ENABLED
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.s3.protocol.requested_configuration import requested_configuration
from rucket.wire.xml.configurations import (
    write_configuration,
)

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

_ROOT = "VersioningConfiguration"


class _VersioningConfiguration(Configuration, frozen=True):
    mfa_delete: Literal["Enabled", "Disabled"] | None = None
    status: Literal["Enabled", "Suspended"] | None = None


async def get_bucket_versioning(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the versioning state, which is empty if versioning was never enabled."""
    bucket = bucket_of(context, request, "GetBucketVersioning")
    configuration = convert_to_type(
        {"Status": bucket.versioning} if bucket.versioning else {}, _VersioningConfiguration
    )
    return xml_response(write_configuration(configuration, _ROOT))


async def put_bucket_versioning(request: S3Request, context: ServiceContext) -> S3Response:
    """Enables or suspends versioning."""
    bucket = bucket_of(context, request, "PutBucketVersioning")
    requested = await requested_configuration(request, context, _ROOT, _VersioningConfiguration)
    if requested.mfa_delete == "Enabled" or "x-amz-mfa" in request.headers:
        raise OperationNotImplemented("MFA Delete isn't implemented.")
    if requested.status is None:
        raise IllegalVersioningConfigurationException
    if REPLICATION in bucket.configurations and requested.status != VERSIONING_ENABLED:
        raise InvalidBucketState(
            "A replication configuration is present on this bucket, so you cannot change the "
            "versioning state. To change the versioning state, first delete the replication "
            "configuration."
        )
    await buckets.put_versioning(context, bucket, requested.status)
    return S3Response()
