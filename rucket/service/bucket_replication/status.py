"""The replication status of a version, as S3 defines it.

The status is computed and not stored. A version that is older than the position of the replication
stream has reached the target, unless a stream note says otherwise.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.records import REPLICA
from rucket.service.bucket_replication.notes import (
    DEFERRED,
    FAILURES,
    STREAM_PREFIX,
    FailureKey,
    comparisons_of,
    deferred_keys_of,
    failures_of,
    scope,
    stream_name,
)
from rucket.service.bucket_replication.rules import rules_of
from rucket.state.rules.stream_rules import (
    stream_position,
    stream_positions,
)
from rucket.state.versions.object_versions import name_of

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.buckets.replication import DestinationBucket, ReplicationRule
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.index import Snapshot

_NOTES_MAX: Final = 1000
PENDING, COMPLETED, FAILED = "PENDING", "COMPLETED", "FAILED"
WORST_FIRST: Final = (REPLICA.upper(), FAILED, PENDING, COMPLETED)
"""The replication statuses in order of precedence.

A version with several destinations reports the worst of their statuses. A replica always reports
REPLICA.
"""


def replication_status(
    snapshot: Snapshot, bucket: BucketInfo, key: str, metadata: ObjectMetadata, region: str
) -> str | None:
    """Returns ``PENDING``, ``COMPLETED``, ``FAILED`` or ``REPLICA`` for a version.

    With several destinations, the worst status wins. The result is None if no rule applies, or if
    the version was written in another region, because only that region knows the status.
    """
    if metadata.replication_status.state == REPLICA:
        return REPLICA.upper()
    rules = rules_of(bucket)
    if rules is None or metadata.home_region not in ("", region):
        return None
    place, created_hlc = (snapshot, bucket, key, metadata), rules.created_hlc(metadata)
    found = {
        _status_at(*place, destination, max(created_hlc, _selected_hlc(rule, metadata)))
        for destination, rule in rules.for_version(key, metadata).items()
    }
    return next((status for status in WORST_FIRST if status in found), None)


def awaits_replication(
    snapshot: Snapshot, bucket: BucketInfo, key: str, metadata: ObjectMetadata, region: str
) -> bool:
    """Returns whether a version or delete marker still has to be replicated.

    Lifecycle rules must not remove or transition such a version.
    """
    return replication_status(snapshot, bucket, key, metadata, region) in (PENDING, FAILED)


def replication_watermarks(snapshot: Snapshot) -> dict[str, int]:
    """Returns the replication watermark of each target.

    All versions that this region wrote up to that timestamp have been replicated to the target.
    """
    found = {}
    for stream, position in stream_positions(snapshot).items():
        if not stream.startswith(STREAM_PREFIX):
            continue
        target = stream.removeprefix(STREAM_PREFIX)
        failures = failures_of(snapshot, target, b"", b"", _NOTES_MAX)
        deferred = deferred_keys_of(snapshot, target, b"", _NOTES_MAX)
        comparisons = comparisons_of(snapshot, target)
        timestamps = [position.hlc, *(name.version.hlc - 1 for name, _ in failures)]
        timestamps += [comparison.sent_until_hlc for _, _, comparison in (*deferred, *comparisons)]
        is_known = max(len(failures), len(deferred), len(comparisons)) < _NOTES_MAX
        found[target] = min(timestamps) if is_known else 0
    return found


def awaits_replication_elsewhere(
    bucket: BucketInfo, key: str, metadata: ObjectMetadata, replicated: Mapping[str, int] | None
) -> bool:
    """Returns whether another region still has to replicate a version that was written there.

    `replicated` is that region's progress report (`RegionHandshake`), if there is one.
    """
    rules = rules_of(bucket)
    if rules is None or replicated is None:
        return False
    destinations, hlc = rules.for_version(key, metadata), rules.created_hlc(metadata)
    return any(replicated.get(destination.target, 0) < hlc for destination in destinations)


def awaits_tag_replication(
    snapshot: Snapshot,
    bucket: BucketInfo,
    key: str,
    metadata: ObjectMetadata,
    reports: Sequence[Mapping[str, int] | None],
) -> bool:
    """Returns whether any region may still have to send a version that a later tag has selected.

    The region that set the tag sends the version, but the version does not identify that region.
    `reports` holds the progress reports of all other regions.
    """
    rules = rules_of(bucket)
    for destination, rule in () if rules is None else rules.for_version(key, metadata).items():
        hlc = _selected_hlc(rule, metadata)
        if hlc > metadata.hlc and (
            _status_at(snapshot, bucket, key, metadata, destination, hlc) != COMPLETED
            or any(each is not None and each.get(destination.target, 0) < hlc for each in reports)
        ):
            return True
    return False


def _selected_hlc(rule: ReplicationRule, metadata: ObjectMetadata) -> int:
    """Returns the latest time at which a rule may have begun to match a version."""
    if metadata.history is None or not rule.required_tags:
        return metadata.hlc
    return max(metadata.hlc, metadata.history.changed.get("tags", 0))


def _status_at(
    snapshot: Snapshot,
    bucket: BucketInfo,
    key: str,
    metadata: ObjectMetadata,
    destination: DestinationBucket,
    selected_hlc: int,
) -> str:
    stream = stream_name(destination.target)
    failure = FailureKey(bucket.bucket_id, key, name_of(metadata), destination.bucket)
    if FAILURES[failure.encode()].exists(snapshot, stream):
        return FAILED
    position = stream_position(snapshot, stream)
    if position is None or position.hlc < selected_hlc:
        return PENDING
    if DEFERRED[scope(bucket.bucket_id, key)].names(snapshot, 1, stream=stream):
        return PENDING
    awaits_comparison = any(
        metadata.hlc <= comparison.until_hlc
        and key > comparison.after
        and not comparison.is_of_failures
        for _, _, comparison in comparisons_of(snapshot, destination.target, bucket.bucket_id)
    )
    return PENDING if awaits_comparison else COMPLETED
