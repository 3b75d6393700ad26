"""Replication status of a version: whether all other regions have it.

It isn't written into the version: a version that the stream to another region has passed is there,
unless a full sync of that region is still going on.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.records import REPLICA
from rucket.service.bucket_replication.status import COMPLETED, PENDING
from rucket.service.geo.full_sync import FullSync
from rucket.service.geo.stream_notes import FILLING_KEY, STREAM_PREFIX
from rucket.state.causality import newest_stamp
from rucket.state.rules.bucket_merging import joined_as
from rucket.state.rules.stream_rules import stream_note, stream_position

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.gateway import ServiceSettings


def arrival_status(
    snapshot: Snapshot,
    settings: ServiceSettings,
    bucket: BucketInfo,
    key: str,
    metadata: ObjectMetadata,
) -> str | None:
    """``PENDING`` until all other regions have a version as it is now, then ``COMPLETED``;
    ``REPLICA`` for one that was written in another region; None where no regions replicate.
    """
    if not settings.other_regions or not joined_as(snapshot):
        return None
    if metadata.home_region in settings.other_regions:
        return REPLICA.upper()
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
    if position is None or position.hlc < newest_stamp(metadata):
        return False
    filling = stream_note(snapshot, stream, FILLING_KEY)
    return filling is None or FullSync.decode(filling).has_passed(bucket.name, key, metadata.hlc)
