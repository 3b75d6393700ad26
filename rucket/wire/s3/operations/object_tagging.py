"""The S3 object tagging operations.

Source: S3 API Reference, "GetObjectTagging", "PutObjectTagging", "DeleteObjectTagging".
"""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlencode

from rucket.model.buckets.configurations import Tag, Tagging, TagSet
from rucket.model.errors import S3Error
from rucket.model.identifiers.version_ids import version_id_of
from rucket.service.s3.versions import change_object
from rucket.state.commands import ObjectChanges
from rucket.state.regions.causality import known_tags
from rucket.validation.configurations import OBJECT_TAGS_MAX, check_tags
from rucket.wire.s3.objects.object_request import (
    OBJECT_DOCUMENT_SIZE_BYTES_MAX,
    accessible_version,
    is_replica_request,
    key_of,
    requested_version,
    with_headers,
)
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.xml.configurations import read_configuration, write_configuration

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import ObjectMetadata
    from rucket.service.context import ServiceContext

_ROOT = "Tagging"
_NO_CONTENT = 204


async def get_object_tagging(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the tags of a version, sorted by key."""
    metadata, _ = await context.index.resolve(
        accessible_version, request, context, "GetObjectTagging"
    )
    tags = tuple(Tag(key=key, value=value) for key, value in sorted(known_tags(metadata).items()))
    document = write_configuration(Tagging(tag_set=TagSet(tag=tags)), _ROOT)
    return xml_response(document, _version_headers(metadata))


async def put_object_tagging(request: S3Request, context: ServiceContext) -> S3Response:
    """Replaces the tags of a version."""
    document = await read_small_body(request.body, OBJECT_DOCUMENT_SIZE_BYTES_MAX)
    tags = _read_tags(document)
    metadata, bucket = await context.index.resolve(
        accessible_version, _with_tags(request, tags), context, "PutObjectTagging"
    )
    if tags is None:
        tags = read_configuration(document, _ROOT, Tagging).tag_set.tag  # This raises the error.
    changes = ObjectChanges(tags=check_tags(tags, OBJECT_TAGS_MAX))
    key, version = key_of(request), requested_version(request)
    should_replicate = not is_replica_request(request.headers)
    await change_object(context, bucket, key, version, changes, is_replicated=should_replicate)
    return S3Response(headers=_version_headers(metadata))


async def delete_object_tagging(request: S3Request, context: ServiceContext) -> S3Response:
    """Removes all tags from a version."""
    metadata, bucket = await context.index.resolve(
        accessible_version, request, context, "DeleteObjectTagging"
    )
    changes = ObjectChanges(tags={})
    await change_object(context, bucket, key_of(request), requested_version(request), changes)
    return S3Response(_NO_CONTENT, _version_headers(metadata))


def _read_tags(document: bytes) -> Sequence[Tag] | None:
    """Returns None for an invalid document, because only an authorized requester may see why."""
    try:
        return read_configuration(document, _ROOT, Tagging).tag_set.tag
    except S3Error:
        return None


def _with_tags(request: S3Request, tags: Sequence[Tag] | None) -> S3Request:
    """Copies the tags from the body into a header, so that policy conditions can test them."""
    if tags is None:
        return request
    return with_headers(
        request, {"x-amz-tagging": urlencode([(tag.key, tag.value) for tag in tags])}
    )


def _version_headers(metadata: ObjectMetadata) -> list[tuple[str, str]]:
    return [] if metadata.is_null_version else [("x-amz-version-id", version_id_of(metadata))]
