"""Computes whether a version has been replicated to all other regions.

The status is not stored. A version has reached a region once the replication stream to that region
has advanced beyond the version, unless the version is pending or a full sync has yet to reach it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.replication import REPLICATION
from rucket.model.identifiers.imported_ids import written_hlc
from rucket.model.records import REPLICA
from rucket.service.bucket_replication.status import COMPLETED, PENDING, awaits_tag_replication
from rucket.service.geo.comparison.notes import awaits_comparison
from rucket.service.geo.progress.pending import is_pending
from rucket.service.geo.progress.stream_notes import (
    FULL_SYNC,
    STREAM_PREFIX,
)
from rucket.service.geo.progress.watermarks import replicated_to_targets
from rucket.state.regions.causality import newest_timestamp
from rucket.state.rules.bucket_merging import joined_region_name
from rucket.state.rules.stream_rules import stream_position
from rucket.state.versions.object_versions import name_of

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceSettings


def arrival_status(
    snapshot: Snapshot,
    settings: ServiceSettings,
    bucket: BucketInfo,
    key: str,
    metadata: ObjectMetadata,
) -> str | None:
    """Returns the multi-region replication status of a version.

    The status is ``PENDING`` until all other regions have the version's current state, and then
    ``COMPLETED``. A version written in another region has the status ``REPLICA``. The result is
    None without multi-region replication.
    """
    if not settings.other_regions:
        return None
    if metadata.home_region not in ("", settings.region):
        # The local streams prove nothing about this version, even if its region has been removed.
        return REPLICA.upper()
    if not joined_region_name(snapshot):
        return PENDING
    if REPLICATION in bucket.configurations and metadata.history and metadata.history.changed:
        reports = [replicated_to_targets(snapshot, region) for region in settings.other_regions]
        if awaits_tag_replication(snapshot, bucket, key, metadata, reports):
            return PENDING
    if awaits_comparison(snapshot, settings.other_regions, written_hlc(metadata)):
        return PENDING
    has_arrived = all(
        has_passed(snapshot, STREAM_PREFIX + region, bucket, key, metadata)
        for region in settings.other_regions
    )
    return COMPLETED if has_arrived else PENDING


def has_passed(
    snapshot: Snapshot, stream: str, bucket: BucketInfo, key: str, metadata: ObjectMetadata
) -> bool:
    """Return whether a stream has delivered a version, including its last change."""
    position = stream_position(snapshot, stream)
    if position is None or position.hlc < newest_timestamp(metadata):
        return False
    if is_pending(snapshot, stream, bucket.bucket_id, key, name_of(metadata)):
        return False
    full_sync = FULL_SYNC.read(snapshot, stream)
    return full_sync is None or full_sync.has_passed(bucket.name, key, written_hlc(metadata))
