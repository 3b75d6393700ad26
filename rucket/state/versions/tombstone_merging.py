"""Combines the tombstones of one version, so that each version needs only one row. No I/O.

The later tombstone wins. From cluster version 9, it keeps whatever the earlier deletion knew and
a region may still need. The marks are stored in `Tombstone.seen`, because earlier releases preserve
that map.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rucket.model.hlc import physical_ms_of
from rucket.model.records import LastChanges, Tombstone, VersionHistory
from rucket.state.cluster_version import cluster_version
from rucket.state.regions.causality import change_timestamps
from rucket.state.replay_versions import GUARANTEES_VERSION
from rucket.state.versions.lock_history import LockHistory, merged_tombstones, with_terms
from rucket.state.versions.object_versions import name_of

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Snapshot

BLIND: Final = "/blind"
"""Marks a deletion that found nothing to delete in its own region."""

UNVERSIONED: Final = "/unversioned"
"""The timestamp of the last deletion of the key by a region in which the bucket was unversioned."""

LOST_ACL: Final = "/lost-acl"
LOST_TAGS: Final = "/lost-tags"
"""See `rucket.state.versions.withdrawn_acls`. Null versions can have these entries too."""

_FORMER_OWNER: Final = "/owner/"
"""With an owner's ID, the timestamp of the key's deletion in that owner's bucket of this name."""

_CARRIED_ATTRIBUTES: Final[tuple[str, ...]] = ("acl", "tags")


def combined(snapshot: Snapshot, known: Tombstone | None, new: Tombstone) -> Tombstone:
    """Returns the tombstone that replaces two tombstones of a version, in either order.

    If the owners differ, the caller must add the earlier deletion with `with_deletions_of`.
    """
    merged = merged_tombstones(known, new)
    if known is None or cluster_version(snapshot) < GUARANTEES_VERSION:
        return merged
    if known.owner_id and new.owner_id and known.owner_id != new.owner_id:
        # A bypass or a release in one owner's bucket must not lift a lock in the other bucket.
        return max(known, new, key=lambda each: (each.hlc, each.owner_id))
    seen = dict(merged.seen)
    owners = sorted(_former_owners(known) | _former_owners(new))
    for name in (UNVERSIONED, LOST_ACL, LOST_TAGS, *owners):
        if hlc := max(each.seen.get(name, 0) for each in (known, new)):
            seen[name] = hlc
    return replace(merged, seen=seen, last_changes=_latest(known.last_changes, new.last_changes))


def with_former_owners(tombstone: Tombstone, stored: Tombstone | None) -> Tombstone:
    """Returns a local tombstone that also has the deletions in other owners' buckets of this name.

    A key has one row for its null version. Without these deletions, a region that still has such a
    bucket would bring back the deleted object, together with the bucket and its grants.
    """
    if stored is None:
        return tombstone
    owners = _former_owners(stored)
    if stored.owner_id not in ("", tombstone.owner_id):
        owners[_FORMER_OWNER + stored.owner_id] = stored.hlc
    return replace(tombstone, seen=tombstone.seen | owners) if owners else tombstone


def with_deletions_of(snapshot: Snapshot, tombstone: Tombstone, other: Tombstone) -> Tombstone:
    """Returns a tombstone that also has the last deletion of each owner that `other` has.

    See `with_former_owners`. Either tombstone may have the later deletions.
    """
    owners = _former_owners(other)
    if other.owner_id:
        owners[_FORMER_OWNER + other.owner_id] = other.hlc
    own_hlc = owners.pop(_FORMER_OWNER + tombstone.owner_id, 0)
    if own_hlc > tombstone.hlc:
        own = _former_deletion(tombstone.owner_id, own_hlc, tombstone.noted_hlc)
        tombstone = combined(snapshot, tombstone, own)
    later = {name: hlc for name, hlc in owners.items() if hlc > tombstone.seen.get(name, 0)}
    return replace(tombstone, seen=tombstone.seen | later)


def deletion_in_bucket_of(
    snapshot: Snapshot, tombstone: Tombstone, owner_id: str
) -> Tombstone | None:
    """Returns the deletion that a tombstone stands for in an owner's bucket, if any."""
    if tombstone.owner_id in ("", owner_id):
        return tombstone
    hlc = tombstone.seen.get(_FORMER_OWNER + owner_id)
    if hlc is None or cluster_version(snapshot) < GUARANTEES_VERSION:
        return None
    return _former_deletion(owner_id, hlc, tombstone.noted_hlc)


def other_owners_hlc(tombstone: Tombstone) -> int:
    """Returns the timestamp of a tombstone's last deletion in another owner's bucket, or 0.

    That deletion can be later than the tombstone's own deletion.
    """
    return max(_former_owners(tombstone).values(), default=0)


def _former_deletion(owner_id: str, hlc: int, noted_hlc: int) -> Tombstone:
    # What the deletion had seen is unknown. It therefore only hides a version, yields to every lock
    # and to late versioning, and derives no delete marker.
    former = Tombstone(hlc, "", {UNVERSIONED: hlc - 1}, noted_hlc, owner_id)
    return with_terms(former, LockHistory(), physical_ms_of(hlc))


def _former_owners(tombstone: Tombstone) -> dict[str, int]:
    return {name: hlc for name, hlc in tombstone.seen.items() if name.startswith(_FORMER_OWNER)}


def with_earlier_knowledge(tombstone: Tombstone, known: Tombstone | None) -> Tombstone:
    """Returns a local tombstone that has also seen the versions that an earlier deletion had seen.

    Otherwise, repeating a deletion would turn the deleted version into a conflict in other regions.
    """
    if known is None:
        return tombstone
    seen = dict(tombstone.seen)
    for name, hlc in {**regions_seen_by(known), known.region: known.hlc}.items():
        if name and name != tombstone.region:
            seen[name] = max(hlc, seen.get(name, 0))
    return replace(tombstone, seen=seen)


def regions_seen_by(tombstone: Tombstone) -> dict[str, int]:
    """Returns the version vector of a deletion, without the other entries of `seen`."""
    names = (name for name in sorted(tombstone.seen) if not name.startswith("/"))
    return {name: tombstone.seen[name] for name in names if name != tombstone.region}


def last_changes_of(removed: ObjectMetadata) -> LastChanges | None:
    """Returns the changed tags and ACL of a version, which may not have been replicated yet."""
    timestamps = change_timestamps(removed)
    changed = {name: timestamps[name] for name in _CARRIED_ATTRIBUTES if name in timestamps}
    if not changed:
        return None
    tags = removed.tags if "tags" in changed else {}
    return LastChanges(name_of(removed), changed, tags, removed.acl if "acl" in changed else None)


def as_last_changed(version: ObjectMetadata, tombstone: Tombstone) -> ObjectMetadata | None:
    """Returns a version with the attributes that it had when it was deleted, if they are known."""
    last = tombstone.last_changes
    if last is None or last.version != name_of(version):
        return None
    changed = {name: last.changed[name] for name in _CARRIED_ATTRIBUTES if name in last.changed}
    values = {name: getattr(last, name) for name in changed}
    history = version.history or VersionHistory()
    return replace(version, **values, history=replace(history, changed=history.changed | changed))


def _latest(one: LastChanges | None, other: LastChanges | None) -> LastChanges | None:
    if one is None or other is None:
        return one or other
    if one.version != other.version:
        return max(one, other, key=lambda each: (each.version.hlc, each.version.version_id))
    tagged = max(one, other, key=lambda each: each.changed.get("tags", 0))
    granted = max(one, other, key=lambda each: each.changed.get("acl", 0))
    names = sorted({*one.changed, *other.changed})
    changed = {name: max(one.changed.get(name, 0), other.changed.get(name, 0)) for name in names}
    return LastChanges(one.version, changed, tagged.tags, granted.acl)
