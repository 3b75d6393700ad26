"""Keeps a null version that returns from bringing back an ACL that was withdrawn. No I/O.

A region can change an ACL and overwrite the version before it has sent the change. A lock or late
versioning in another region can then keep that version. The overwrite therefore carries the time of
the lost change, and later writes and deletions of the key inherit it. A kept version whose ACL is
older than that time becomes private.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from rucket.model.feature_versions import GUARANTEES_VERSION
from rucket.model.identifiers.imported_ids import written_hlc
from rucket.model.records import Tombstone, VersionHistory
from rucket.state.cluster_version import cluster_version
from rucket.state.regions.causality import (
    change_timestamps,
    version_vector_of,
    with_change_timestamps,
)
from rucket.state.versions.tombstone_merging import LOST_ACL

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Snapshot


def lost_acl_mark(snapshot: Snapshot, ended: ObjectMetadata) -> dict[str, int]:
    """Returns the entry in `seen` for a write or deletion that ends a version, if any."""
    hlc = change_timestamps(ended).get("acl", 0) if ended.is_null_version else 0
    return {LOST_ACL: hlc} if hlc and cluster_version(snapshot) >= GUARANTEES_VERSION else {}


def with_lost_acl(snapshot: Snapshot, new: ObjectMetadata, old: ObjectMetadata) -> ObjectMetadata:
    """Marks a region's new null version if the version that it replaces had a changed ACL."""
    mark = lost_acl_mark(snapshot, old) if new.home_region and new.is_null_version else {}
    if not mark:
        return new
    history = new.history or VersionHistory()
    return replace(new, history=replace(history, seen=history.seen | mark))


def lost_acl_hlc(change: ObjectMetadata | Tombstone) -> int:
    """Returns the time of the last ACL change that a write or deletion has discarded, or 0."""
    seen = change.seen if isinstance(change, Tombstone) else version_vector_of(change)
    return seen.get(LOST_ACL, 0)


def without_withdrawn_acl(
    snapshot: Snapshot, kept: ObjectMetadata, change: ObjectMetadata | Tombstone
) -> ObjectMetadata:
    """Returns a null version as it outlives a write or deletion.

    The lost ACL still replaces the private ACL if it arrives, because it wins the tie.
    """
    hlc = lost_acl_hlc(change)
    if not hlc or not kept.is_null_version or cluster_version(snapshot) < GUARANTEES_VERSION:
        return kept
    if hlc <= max(written_hlc(kept), change_timestamps(kept).get("acl", 0)):
        return kept
    return with_change_timestamps(replace(kept, acl=None), ["acl"], hlc)
