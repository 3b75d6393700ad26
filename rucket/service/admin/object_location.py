"""Reports which nodes store an object's data, for the admin API."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import NoSuchBucket, NoSuchKey, NoSuchVersion
from rucket.model.names import BlobId
from rucket.service.admin.cluster_administration import cluster_of
from rucket.service.s3.version_lookup import look_up_version
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import find_version

if TYPE_CHECKING:
    from rucket.ports.cluster import LocatedBlob
    from rucket.ports.index import Snapshot
    from rucket.service.context import GatewayContext
    from rucket.state.versions.object_versions import Version

LOCATED_MAX: Final = 100
"""The maximum number of blobs to locate. Locating a blob requires a query to every node."""


class Location(msgspec.Struct, frozen=True):
    """The location of an object's data.

    Attributes:
        is_inline: Whether the data is stored with the metadata, on all nodes.
        blobs: The locations of the first `LOCATED_MAX` blobs.
    """

    bucket: str
    key: str
    size_bytes: int
    is_inline: bool
    blob_count: int
    blobs: list[LocatedBlob]


async def locate_object(
    context: GatewayContext, bucket_name: str, key: str, version_id: str | None
) -> Location:
    """Locates a version of an object, or the newest version if `version_id` is None.

    Raises:
        InvalidRequest: The server is not part of a cluster.
        NoSuchBucket, NoSuchKey, NoSuchVersion: The bucket, object or version does not exist.
        InvalidArgument: `version_id` is malformed.
    """
    _, repair_backlog = cluster_of(context)
    wanted = await look_up_version(context, bucket_name, key, version_id)

    def find(snapshot: Snapshot) -> Version | None:
        bucket = find_bucket(snapshot, bucket_name)
        if bucket is None:
            raise NoSuchBucket(BucketName=bucket_name)
        return find_version(snapshot, bucket.bucket_id, key, wanted)

    found = await context.index.look_up(find)
    if found is None or (wanted is None and found[0].is_delete_marker):
        raise NoSuchKey(Key=key) if wanted is None else NoSuchVersion(Key=key)
    metadata, content = found
    blob_ids = list(dict.fromkeys(BlobId(extent.blob_id) for extent in content.extents))
    blobs = await context.tasks.run_blocking(repair_backlog.locate, blob_ids[:LOCATED_MAX])
    return Location(bucket_name, key, metadata.size_bytes, not blob_ids, len(blob_ids), blobs)
