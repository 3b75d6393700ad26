"""Lets a narrowed ACL overtake object data although its version has been deleted or overwritten.

The other region serves the version until the deletion arrives, which may be long after the change
of the ACL. The sender no longer has the row, so the lane sends only the name and the ACL.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.messages.key_messages import ObjectRef
from rucket.model.records import NULL_VERSION, ObjectMetadata, VersionHistory
from rucket.service.geo.key_state import tombstones_of
from rucket.state.regions.causality import change_timestamps, deletion_hlc, with_change_timestamps
from rucket.state.versions.object_versions import find_version

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.state.changes import VersionChange


def ended_acls(snapshot: Snapshot, change: VersionChange) -> list[ObjectMetadata]:
    """Returns a placeholder for each version that may have had the ACL, and has ended since."""
    if change.acl is None:
        return []
    hlc, ref = change.changed_hlc, ObjectRef(change.key, change.version)
    tombstones = tombstones_of(snapshot, change.bucket_name, ref)
    names = {name for name, each in tombstones.items() if name.hlc < hlc < deletion_hlc(each)}
    null = find_version(snapshot, change.bucket_id, change.key, NULL_VERSION)
    if null is not None and null[0].hlc > hlc:
        names.add(NULL_VERSION)
    history = VersionHistory({}, {"acl": hlc})
    return [
        ObjectMetadata(name.version_id, name.hlc, 0, "", "", acl=change.acl, history=history)
        for name in sorted(names, key=lambda each: (each.hlc, each.version_id))
        if change.version in (None, name)
    ]


def with_acl_of(placeholder: ObjectMetadata, stored: ObjectMetadata) -> ObjectMetadata | None:
    """Returns a stored version with a placeholder's ACL, or None if the version is newer."""
    hlc = change_timestamps(placeholder).get("acl", 0)
    if hlc <= max(stored.hlc, change_timestamps(stored).get("acl", 0)):
        return None
    return with_change_timestamps(
        msgspec.structs.replace(stored, acl=placeholder.acl), ["acl"], hlc
    )
