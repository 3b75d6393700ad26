"""The response headers for an object's expiration, replication and restore status, and for an
upload's abort date.

Source: S3 API Reference, GetObject, HeadObject, CreateMultipartUpload and ListParts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import LIFECYCLE
from rucket.model.buckets.replication import REPLICATION
from rucket.model.encoding.dates import LATEST_MS
from rucket.model.records import REPLICA
from rucket.service.bucket_replication.status import WORST_FIRST, replication_status
from rucket.service.geo.progress.arrival import arrival_status
from rucket.service.s3.lifecycle_rules import abort_of, expiration_of
from rucket.state.rows import find_object
from rucket.state.versions.archives import restoration_at
from rucket.state.versions.object_versions import name_of
from rucket.wire.http.percent_encoding import uri_encode
from rucket.wire.http.timestamps import format_http_date
from rucket.wire.s3.objects.object_request import (
    ORIGINAL_VERSION_HEADER,
    REPLICATION_STATUS,
    is_replica_request,
)

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

Headers = list[tuple[str, str]]


def pending_action_headers(
    snapshot: Snapshot,
    request: S3Request,
    context: ServiceContext,
    bucket: BucketInfo,
    metadata: ObjectMetadata,
) -> Headers:
    """Returns the status headers for a version. Most versions have none."""
    key = request.key or ""
    headers: Headers = []
    if LIFECYCLE in bucket.configurations and (
        "versionId" not in request.query or _is_newest(snapshot, bucket, key, metadata)
    ):
        headers += expiration_headers(bucket, key, metadata)
    status = _replication_status(snapshot, context, bucket, key, metadata)
    if status is not None:
        headers.append((REPLICATION_STATUS, status))
    origin = metadata.replication_status
    if origin.state == REPLICA and not origin.hlc and is_replica_request(request.headers):
        headers += [(ORIGINAL_VERSION_HEADER, original) for original in origin.regions]
    if metadata.restoration is not None:
        headers += _restore_headers(context, metadata)
    return headers


def _replication_status(
    snapshot: Snapshot,
    context: ServiceContext,
    bucket: BucketInfo,
    key: str,
    metadata: ObjectMetadata,
) -> str | None:
    """Returns the worst replication status across all target buckets and regions."""
    settings, statuses = context.settings, set()
    if REPLICATION in bucket.configurations or metadata.replication_status.state == REPLICA:
        statuses.add(replication_status(snapshot, bucket, key, metadata, settings.region))
    if settings.other_regions:
        statuses.add(arrival_status(snapshot, settings, bucket, key, metadata))
    return (
        next((status for status in WORST_FIRST if status in statuses), None) if statuses else None
    )


def _is_newest(snapshot: Snapshot, bucket: BucketInfo, key: str, metadata: ObjectMetadata) -> bool:
    """Whether a version is the current version of its key."""
    current = find_object(snapshot, bucket.bucket_id, key)
    return current is not None and name_of(current) == name_of(metadata)


def expiration_headers(bucket: BucketInfo, key: str, metadata: ObjectMetadata | None) -> Headers:
    """Returns the expiration header for a current version that a lifecycle rule will expire."""
    found = None if metadata is None else expiration_of(bucket, key, metadata)
    if found is None or found[0] > LATEST_MS:
        return []
    date, rule_id = format_http_date(found[0]), uri_encode(found[1].encode())
    return [("x-amz-expiration", f'expiry-date="{date}", rule-id="{rule_id}"')]


def abort_headers(bucket: BucketInfo, key: str, initiated_ms: int) -> Headers:
    """Returns the abort date and rule ID headers if a lifecycle rule will abort the upload."""
    found = None
    if LIFECYCLE in bucket.configurations:
        found = abort_of(bucket, key, initiated_ms)
    if found is None or found[0] > LATEST_MS:
        return []
    return [
        ("x-amz-abort-date", format_http_date(found[0])),
        ("x-amz-abort-rule-id", uri_encode(found[1].encode())),
    ]


def _restore_headers(context: ServiceContext, metadata: ObjectMetadata) -> Headers:
    """Returns the header that shows an archived object's restore progress or expiry."""
    now_ms = context.clock.wall_ms()
    found = restoration_at(metadata, now_ms)
    if found is None:
        return []
    if found.available_ms > now_ms:
        return [("x-amz-restore", 'ongoing-request="true"')]
    date = format_http_date(found.expires_ms)
    return [("x-amz-restore", f'ongoing-request="false", expiry-date="{date}"')]
