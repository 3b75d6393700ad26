"""Reports what the other regions support, according to their last handshakes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.feature_versions import GUARANTEES_VERSION
from rucket.state.cluster_version import cluster_version
from rucket.state.notes import RAW, Note, unsigned
from rucket.state.rules.bucket_merging import joined_region_name

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rucket.ports.index import Snapshot

REGION_STREAM_PREFIX: Final = "geo/"
"""The prefix that is added to a region's name to form its replication stream name."""

LACKS_IAM: Final = Note(REGION_STREAM_PREFIX + "*", b"lacks-iam", RAW, None)
"""Exists if the region's cluster version cannot store IAM records."""

PEER_VERSION: Final = Note(REGION_STREAM_PREFIX + "*", b"version", unsigned(2), 0)
"""The region's cluster version at the last handshake, or 0 before the first handshake."""


def regions_without_iam_records(snapshot: Snapshot, regions: Iterable[str]) -> list[str]:
    """Returns the regions that, at the last handshake, could not store IAM records."""
    return [name for name in regions if LACKS_IAM.read(snapshot, REGION_STREAM_PREFIX + name)]


def regions_without_guarantees(snapshot: Snapshot, regions: Iterable[str]) -> list[str]:
    """Returns the regions that have not reported `GUARANTEES_VERSION` or a later version."""
    return [
        name
        for name in regions
        if PEER_VERSION.read(snapshot, REGION_STREAM_PREFIX + name) < GUARANTEES_VERSION
    ]


def regions_behind(snapshot: Snapshot, regions: Iterable[str], version: int) -> list[str]:
    """Returns the regions that have reported a cluster version below `version`."""
    return [
        name
        for name in regions
        if 0 < PEER_VERSION.read(snapshot, REGION_STREAM_PREFIX + name) < version
    ]


def are_guarantees_in_force(snapshot: Snapshot, other_regions: Collection[str]) -> bool:
    """Returns whether there are other regions, and all regions follow the current rules.

    Until then, a region sends nothing that an earlier release would misinterpret.
    """
    return (
        bool(other_regions)
        and cluster_version(snapshot) >= GUARANTEES_VERSION
        and not regions_without_guarantees(snapshot, other_regions)
    )


def has_joined_peers(snapshot: Snapshot, other_regions: Collection[str]) -> bool:
    """Returns whether this region has peers and has joined them.

    Until it has joined, its buckets and identities are unrelated to those of the other regions.
    """
    return bool(other_regions) and bool(joined_region_name(snapshot))
