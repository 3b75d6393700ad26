"""ListObjectVersions. Source: S3 API Reference, "ListObjectVersions"."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rucket.model.errors import InvalidArgument
from rucket.model.objects.imports import IMPORT
from rucket.model.records import NULL_VERSION
from rucket.service.index_prefetch import read_index
from rucket.service.s3.version_listing import BEFORE_ALL, ListedVersion, VersionQuery, list_versions
from rucket.state.rows import applied_position
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.version_aliases import resolve_version_id
from rucket.wire.s3.objects.listed_metadata import version_elements, wants_metadata
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.protocol.listings import (
    owners_of,
    parse_limit,
    parse_url_encoding,
    restore_element,
    wants_restore_status,
)
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.xml.writer import write_list_versions

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, VersionName
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext


async def list_object_versions(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns a page of the versions and delete markers in a bucket."""
    bucket = bucket_of(context, request, "ListObjectVersions")
    parameters = request.query
    key_marker = parameters.single("key-marker") or ""
    version_id_marker = parameters.single("version-id-marker")
    if version_id_marker is not None and not key_marker:
        raise InvalidArgument(
            "A version-id marker cannot be specified without a key marker.",
            ArgumentName="version-id-marker",
            ArgumentValue=version_id_marker,
        )
    query = VersionQuery(
        bucket_id=bucket.bucket_id,
        prefix=parameters.single("prefix") or "",
        delimiter=parameters.single("delimiter") or "",
        key_marker=key_marker,
        version_marker=await _marker(context, bucket, key_marker, version_id_marker),
        limit=parse_limit(parameters),
        latest_only=parameters.single("x-rucket-latest") == "true",
    )
    url_encoded = parse_url_encoding(parameters)
    page = await list_versions(context, query)
    versions = [entry for entry in page.entries if isinstance(entry, ListedVersion)]
    owners = owners_of(context, request.requester, {each.metadata.owner_id for each in versions})
    restores = partial(restore_element, now_ms=request.received_ms)
    described = versions if wants_metadata(request) else []
    return xml_response(
        write_list_versions(
            bucket.name,
            query,
            page,
            owners,
            version_id_marker or "",
            restores if wants_restore_status(request) else None,
            url_encoded=url_encoded,
            metadata_elements=await version_elements(request, context, bucket, described),
        )
    )


async def _marker(
    context: ServiceContext, bucket: BucketInfo, key: str, version_id: str | None
) -> VersionName | None:
    """Returns the version after which a page starts.

    The null version must be looked up, because its ID does not encode its position. If it has been
    deleted, the page starts at the key's newest version, which may repeat entries but never skips
    any. The same applies to an imported version.
    """
    if not version_id:
        return None

    def find(snapshot: Snapshot) -> VersionName:
        marker = resolve_version_id(snapshot, bucket, key, version_id)
        # The ID of a deleted imported version may decode to an arbitrary timestamp.
        if marker != NULL_VERSION and (
            IMPORT not in bucket.configurations
            or bucket.created_hlc <= marker.hlc <= applied_position(snapshot)[1]
        ):
            return marker
        found = find_version(snapshot, bucket.bucket_id, key, marker)
        return BEFORE_ALL if found is None else name_of(found[0])

    return await read_index(context, find)
