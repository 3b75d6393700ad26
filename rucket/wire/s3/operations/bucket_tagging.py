"""The S3 operations for a bucket's tags, and for the switch that lets policies use them.

Source: S3 API Reference, "PutBucketTagging" and "PutBucketAbac".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import (
    ABAC,
    AbacStatus,
    Tag,
    Tagging,
    abac_status,
    bucket_tagging,
    encode_configuration,
)
from rucket.model.errors import BadRequest, NoSuchTagSet
from rucket.service.s3 import buckets
from rucket.service.s3.setting_rules import retry_if_overtaken
from rucket.validation.configurations import BUCKET_TAGS_MAX, check_tags
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.xml.configurations import (
    CONFIGURATION_SIZE_BYTES_MAX,
    read_configuration,
    write_configuration,
)

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

_TAGGING_ROOT: Final = "Tagging"
_ABAC_ROOT: Final = "AbacStatus"
_NO_CONTENT: Final = 204


async def get_bucket_tagging(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the bucket's tags."""
    bucket = bucket_of(context, request, "GetBucketTagging")
    if not (tag_set := bucket_tagging(bucket).tag_set).tag:
        raise NoSuchTagSet(BucketName=bucket.name)
    return xml_response(write_configuration(Tagging(tag_set=tag_set), _TAGGING_ROOT))


async def put_bucket_tagging(request: S3Request, context: ServiceContext) -> S3Response:
    """Replaces the bucket's tags."""
    bucket_of(context, request, "PutBucketTagging")
    body = await read_small_body(request.body, CONFIGURATION_SIZE_BYTES_MAX)
    tags = read_configuration(body, _TAGGING_ROOT, Tagging).tag_set.tag
    check_tags(tags, BUCKET_TAGS_MAX)
    await retry_if_overtaken(lambda: _replace_tags(request, context, "PutBucketTagging", tags))
    return S3Response() if context.settings.api.minio_tagging_status else S3Response(_NO_CONTENT)


async def delete_bucket_tagging(request: S3Request, context: ServiceContext) -> S3Response:
    """Removes the bucket's tags."""
    await retry_if_overtaken(lambda: _replace_tags(request, context, "DeleteBucketTagging", ()))
    return S3Response(_NO_CONTENT)


async def _replace_tags(
    request: S3Request, context: ServiceContext, operation: str, tags: tuple[Tag, ...]
) -> None:
    bucket = bucket_of(context, request, operation)
    if abac_status(bucket) == "Enabled":
        raise BadRequest(
            "This bucket has attribute-based access control (ABAC) enabled. Change its tags with "
            "TagResource and UntagResource."
        )
    await buckets.put_tags(context, bucket, tags)


async def get_bucket_abac(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns whether policies see the bucket's tags."""
    status = abac_status(bucket_of(context, request, "GetBucketAbac")) or "Enabled"
    return xml_response(write_configuration(AbacStatus(status=status), _ABAC_ROOT))


async def put_bucket_abac(request: S3Request, context: ServiceContext) -> S3Response:
    """Decides whether policies see the bucket's tags."""
    bucket_of(context, request, "PutBucketAbac")
    body = await read_small_body(request.body, CONFIGURATION_SIZE_BYTES_MAX)
    status = read_configuration(body, _ABAC_ROOT, AbacStatus)
    bucket = bucket_of(context, request, "PutBucketAbac")  # The policy may have changed meanwhile.
    await buckets.put_configuration(context, bucket, ABAC, encode_configuration(status))
    return S3Response()
