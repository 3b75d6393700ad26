"""The S3 Control API operations that infrastructure tools use to tag buckets.

These are the same tags that GetBucketTagging returns. Source: S3 API Reference, "Amazon S3
Control", ListTagsForResource, TagResource, UntagResource.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import (
    Configuration,
    Tag,
    TagSet,
    bucket_tagging,
)
from rucket.model.errors import S3Error
from rucket.service.s3 import buckets
from rucket.service.s3.setting_rules import retry_if_overtaken
from rucket.validation.configurations import BUCKET_TAGS_MAX, check_tags
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.objects.permissions import operation_access
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.s3.protocol.request_conditions import tag_values
from rucket.wire.xml.configurations import (
    CONFIGURATION_SIZE_BYTES_MAX,
    read_configuration,
    write_configuration,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext

NAMESPACE = "http://awss3control.amazonaws.com/doc/2018-08-20/"
_NO_CONTENT = 204


class _TaggedResource(Configuration, frozen=True):
    """The root element of requests and responses."""

    tags: TagSet = TagSet()


async def list_tags_for_resource(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the bucket's tags, which may be an empty list."""
    found = _tags(bucket_of(context, request, "ListTagsForResource"))
    resource = _TaggedResource(tags=TagSet(tag=_as_list(found)))
    document = write_configuration(resource, "ListTagsForResourceResult", NAMESPACE)
    return xml_response(document)


async def tag_resource(request: S3Request, context: ServiceContext) -> S3Response:
    """Adds tags or updates their values."""
    document = await read_small_body(request.body, CONFIGURATION_SIZE_BYTES_MAX)
    try:
        new_tags = read_configuration(document, "TagResourceRequest", _TaggedResource).tags.tag
    except S3Error:
        bucket_of(context, request, "TagResource")  # Authorization errors take precedence.
        raise
    access = operation_access(request, "TagResource").with_values(tag_values(new_tags))

    async def add() -> None:
        bucket = buckets.head_bucket(context, access, request.bucket or "")
        await _replace(context, bucket, {**_tags(bucket), **check_tags(new_tags, BUCKET_TAGS_MAX)})

    await retry_if_overtaken(add)
    return S3Response(_NO_CONTENT)


async def untag_resource(request: S3Request, context: ServiceContext) -> S3Response:
    """Removes the tags with the given keys, ignoring missing keys."""
    keys_to_remove = frozenset(request.query.get_all("tagKeys"))
    access = operation_access(request, "UntagResource").with_values(
        {"aws:TagKeys": sorted(keys_to_remove)}
    )

    async def remove() -> None:
        bucket = buckets.head_bucket(context, access, request.bucket or "")
        kept = {key: value for key, value in _tags(bucket).items() if key not in keys_to_remove}
        await _replace(context, bucket, kept)

    await retry_if_overtaken(remove)
    return S3Response(_NO_CONTENT)


async def _replace(context: ServiceContext, bucket: BucketInfo, tags: Mapping[str, str]) -> None:
    tag_list = _as_list(tags)
    check_tags(tag_list, BUCKET_TAGS_MAX)
    if tag_list != bucket_tagging(bucket).tag_set.tag:
        await buckets.put_tags(context, bucket, tag_list)


def _tags(bucket: BucketInfo) -> dict[str, str]:
    return {tag.key: tag.value for tag in bucket_tagging(bucket).tag_set.tag}


def _as_list(tags: Mapping[str, str]) -> tuple[Tag, ...]:
    return tuple(Tag(key=key, value=value) for key, value in tags.items())
