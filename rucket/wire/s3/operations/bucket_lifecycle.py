"""GetBucketLifecycleConfiguration and PutBucketLifecycleConfiguration.

Source: S3 API Reference.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.configurations import (
    LIFECYCLE,
    LifecycleConfiguration,
    StoredLifecycle,
    encode_configuration,
    find_configuration,
)
from rucket.model.encoding.decoders import convert_to_type
from rucket.model.errors import InvalidArgument, NoSuchLifecycleConfiguration
from rucket.service.s3 import buckets
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.s3.protocol.requested_configuration import requested_configuration
from rucket.wire.s3.validation.configuration_checks import check_lifecycle
from rucket.wire.xml.configurations import (
    write_configuration,
)

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

_ROOT = "LifecycleConfiguration"
_MINIMUM_SIZE = "x-amz-transition-default-minimum-object-size"
_DEFAULT_MINIMUM_SIZE = "all_storage_classes_128K"


async def get_bucket_lifecycle(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the lifecycle rules of a bucket."""
    bucket = bucket_of(context, request, "GetBucketLifecycleConfiguration")
    found = find_configuration(bucket, LIFECYCLE, StoredLifecycle)
    if found is None:
        raise NoSuchLifecycleConfiguration(BucketName=bucket.name)
    document = write_configuration(LifecycleConfiguration(rule=found.rule), _ROOT)
    return xml_response(document, _minimum_size_headers(found))


async def put_bucket_lifecycle(request: S3Request, context: ServiceContext) -> S3Response:
    """Replaces the lifecycle rules of a bucket.

    By default, small objects are not transitioned, but a request header can change the minimum
    size. That setting is stored with the rules, because Terraform and Pulumi wait until they can
    read it back.
    """
    bucket = bucket_of(context, request, "PutBucketLifecycleConfiguration")
    requested = await requested_configuration(request, context, _ROOT, LifecycleConfiguration)
    checked = check_lifecycle(requested, bucket, context)
    size = request.headers.get(_MINIMUM_SIZE) or _DEFAULT_MINIMUM_SIZE
    try:
        stored = convert_to_type(
            {"Rule": checked.rule, "TransitionDefaultMinimumObjectSize": size}, StoredLifecycle
        )
    except msgspec.ValidationError as error:
        raise InvalidArgument(ArgumentName=_MINIMUM_SIZE, ArgumentValue=size) from error
    await buckets.put_configuration(context, bucket, LIFECYCLE, encode_configuration(stored))
    return S3Response(headers=_minimum_size_headers(stored))


def _minimum_size_headers(stored: StoredLifecycle) -> list[tuple[str, str]]:
    size = stored.transition_default_minimum_object_size
    return [] if size is None else [(_MINIMUM_SIZE, size)]
