"""Reports what the other regions support, according to their last handshakes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.state.notes import Note, unsigned
from rucket.state.rules.bucket_merging import joined_region_name

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rucket.ports.index import Snapshot

REGION_STREAM_PREFIX: Final = "geo/"
"""The prefix that is added to a region's name to form its replication stream name."""


PEER_VERSION: Final = Note(REGION_STREAM_PREFIX + "*", b"version", unsigned(2), 0)
"""The region's cluster version at the last handshake, or 0 before the first handshake."""


def regions_behind(snapshot: Snapshot, regions: Iterable[str], version: int) -> list[str]:
    """Returns the regions that have reported a cluster version below `version`."""
    return [
        name
        for name in regions
        if 0 < PEER_VERSION.read(snapshot, REGION_STREAM_PREFIX + name) < version
    ]


def has_joined_peers(snapshot: Snapshot, other_regions: Collection[str]) -> bool:
    """Returns whether this region has peers and has joined them.

    Until it has joined, its buckets and identities are unrelated to those of the other regions.
    """
    return bool(other_regions) and bool(joined_region_name(snapshot))
