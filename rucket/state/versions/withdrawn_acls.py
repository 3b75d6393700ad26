"""Keeps a null version that returns from bringing back a withdrawn ACL or withdrawn tags. No I/O.

A region can change an ACL and overwrite the version before it has sent the change. A lock or late
versioning in another region can then keep that version. The overwrite therefore carries the time of
the lost change, and later writes and deletions of the key inherit it. A kept version whose ACL is
older than that time becomes private.

Tags are handled in the same way, but no set of tags is safe for both Allow and Deny statements. The
kept version therefore keeps its tags, and is marked with `UNKNOWN_TAGS`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from rucket.model.identifiers.imported_ids import written_hlc
from rucket.model.records import Tombstone, VersionHistory
from rucket.state.cluster_version import cluster_version
from rucket.state.regions.causality import (
    UNKNOWN_TAGS,
    change_timestamps,
    version_vector_of,
    with_change_timestamps,
)
from rucket.state.replay_versions import GUARANTEES_VERSION
from rucket.state.versions.tombstone_merging import LOST_ACL, LOST_TAGS

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Snapshot


def lost_acl_mark(snapshot: Snapshot, ended: ObjectMetadata) -> dict[str, int]:
    """Returns the entries in `seen` for a write or deletion that ends a version."""
    changed = change_timestamps(ended) if ended.is_null_version else {}
    names = (LOST_ACL, "acl"), (LOST_TAGS, "tags")
    marks = {mark: changed[name] for mark, name in names if name in changed}
    return marks if marks and cluster_version(snapshot) >= GUARANTEES_VERSION else {}


def with_lost_acl(snapshot: Snapshot, new: ObjectMetadata, old: ObjectMetadata) -> ObjectMetadata:
    """Marks a region's new null version if it replaces a version with changed ACL or tags."""
    mark = lost_acl_mark(snapshot, old) if new.home_region and new.is_null_version else {}
    if not mark:
        return new
    history = new.history or VersionHistory()
    return replace(new, history=replace(history, seen=history.seen | mark))


def lost_change_hlc(change: ObjectMetadata | Tombstone, mark: str) -> int:
    """Returns the time of the last such change that a write or deletion has discarded, or 0."""
    seen = change.seen if isinstance(change, Tombstone) else version_vector_of(change)
    return seen.get(mark, 0)


def has_lost_changes(change: ObjectMetadata | Tombstone) -> bool:
    """Returns whether a write or deletion has discarded a change to an ACL or to tags."""
    return bool(lost_change_hlc(change, LOST_ACL) or lost_change_hlc(change, LOST_TAGS))


def without_withdrawn_acl(
    snapshot: Snapshot, kept: ObjectMetadata, change: ObjectMetadata | Tombstone
) -> ObjectMetadata:
    """Returns a null version as it outlives a write or deletion.

    A lost ACL or lost tags still take effect if they arrive, because they win the tie.
    """
    if not has_lost_changes(change) or not kept.is_null_version:
        return kept
    if cluster_version(snapshot) < GUARANTEES_VERSION:
        return kept
    changed = change_timestamps(kept)
    hlc = lost_change_hlc(change, LOST_TAGS)
    if hlc > max(written_hlc(kept), changed.get("tags", 0), changed.get(UNKNOWN_TAGS, 0)):
        kept = with_change_timestamps(kept, [UNKNOWN_TAGS], hlc)
    hlc = lost_change_hlc(change, LOST_ACL)
    if hlc > max(written_hlc(kept), changed.get("acl", 0)):
        kept = with_change_timestamps(replace(kept, acl=None), ["acl"], hlc)
    return kept
