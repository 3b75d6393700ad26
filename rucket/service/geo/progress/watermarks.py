"""Computes the time up to which every region has received the changes of every other region.

Older tombstones can be removed, because no region can still send an older version. Each region
reports its own progress in the handshake, and the calling region records the report::

    eu has sent   to ap up to 12:03, to us up to 12:07
    us has sent   to ap up to 12:05, to eu up to 12:01

Timestamps from different regions are compared in the same way as version timestamps.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.geo.progress.pending import pending_versions
from rucket.service.geo.progress.stream_notes import (
    FULL_SYNC,
    SENT,
    STREAM_PREFIX,
    TARGETS,
)
from rucket.state.rules.stream_rules import REMOTE_LOG_PREFIX, stream_position

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.messages.region_messages import RegionHandshake
    from rucket.model.records import StreamPosition
    from rucket.ports.index import Snapshot


def received_position(snapshot: Snapshot, region: str) -> StreamPosition | None:
    """Returns the position in a peer's log up to which this region has received all changes."""
    return stream_position(snapshot, REMOTE_LOG_PREFIX + region)


def has_reported_progress(
    received: StreamPosition | None, handshake: RegionHandshake, local_region: str
) -> bool:
    """Returns whether this region has everything that a peer believes it has delivered.

    The peer's report is too optimistic until the peer notices that this region has lost data. The
    peer then starts a full sync, during which it reports no progress.
    """
    told_hlc = handshake.told.get(local_region)
    if received is None or told_hlc is None:
        return False
    return received.hlc >= max(told_hlc, handshake.position_hlc)


def replicated_from_region(snapshot: Snapshot, other_regions: Sequence[str]) -> dict[str, int]:
    """Returns, per region, the timestamp up to which that region has received all local changes.

    Regions in a full sync are omitted. The timestamp stays below the oldest pending version.
    """
    found = {}
    for name in other_regions:
        position = stream_position(snapshot, STREAM_PREFIX + name)
        if position is not None and not FULL_SYNC.exists(snapshot, STREAM_PREFIX + name):
            oldest = pending_versions(snapshot, STREAM_PREFIX + name, 1)
            found[name] = min([position.hlc, *(max(0, each.version.hlc - 1) for each in oldest)])
    return found


def replicated_by_all(snapshot: Snapshot, other_regions: Sequence[str]) -> int:
    """Returns the timestamp up to which all regions have replicated everything, or 0 if unknown."""
    reported = [replicated_from_region(snapshot, other_regions)]
    reported += [SENT.read(snapshot, STREAM_PREFIX + name) or {} for name in other_regions]
    if any(len(timestamps) < len(other_regions) for timestamps in reported):
        return 0
    return min((min(timestamps.values()) for timestamps in reported if timestamps), default=0)


def replicated_to_targets(snapshot: Snapshot, region: str) -> dict[str, int] | None:
    """Returns another region's bucket replication watermarks, or None if its release has none."""
    return TARGETS.read(snapshot, STREAM_PREFIX + region)
