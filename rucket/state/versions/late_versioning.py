"""Merges the changes of a region that did not know that versioning was enabled. No I/O.

Such a region replaces or deletes null versions. Two rules give its changes the effect that they
would have had with versioning:

- The region that enabled versioning or Object Lock *preserves* the null versions that it held at
  that time. It keeps such a version as a hidden conflict, marks it, and sends it to all regions.
  Only that region knows what it held, so data that had already been deleted there does not return.
  Unlike other conflicts, a preserved version never expires.
- The deletion of a key becomes a null delete marker if the key has an older version with an ID.
  Every region derives the same marker from the tombstone, and sends it to all regions.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rucket.model.identifiers.imported_ids import written_hlc
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.records import (
    NULL_VERSION,
    Content,
    ObjectMetadata,
    Register,
    Tombstone,
    VersionHistory,
    VersionName,
)
from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.regions.causality import (
    change_timestamps,
    version_vector_of,
    with_change_timestamps,
)
from rucket.state.regions.registers import RegisterKind, find_register, put_register
from rucket.state.replay_versions import GUARANTEES_VERSION
from rucket.state.rows import (
    CONFLICT,
    OBJECT,
    find_object,
    prefix_end,
    version_row_key,
    versions_prefix,
)
from rucket.state.versions.object_versions import arrival_hlc, find_version, insert_version, name_of
from rucket.state.versions.tombstone_merging import UNVERSIONED, regions_seen_by
from rucket.state.versions.tombstones import find_tombstone, history_key

if TYPE_CHECKING:
    from rucket.model.records import Conflict
    from rucket.ports.index import Snapshot, Transaction

PRESERVED: Final = "/preserved"
"""The key in `VersionHistory.changed` for the time at which a region preserved the version."""

DERIVED_MARKER_ID: Final = b"\xff" * ID_SIZE_BYTES
"""This ID loses against every other version with the same timestamp."""

_SUSPENDED: Final = "/suspended"
"""The key in `VersionHistory.seen` for the suspension of versioning that the writer had seen."""

_CONFLICTS_SCANNED_MAX: Final = 1000


def protect_held_versions(
    transaction: Transaction, region: str, bucket_name: str, hlc: int
) -> None:
    """Records that a client of this region has enabled versioning or Object Lock."""
    if region and cluster_version(transaction) >= GUARANTEES_VERSION:
        put_register(transaction, RegisterKind.PROTECTION, bucket_name, Register(hlc))


def with_known_suspension(
    snapshot: Snapshot, bucket_name: str, null_version: ObjectMetadata
) -> ObjectMetadata:
    """Marks a new null version, whose writer knows that versioning is suspended."""
    register = find_register(snapshot, RegisterKind.VERSIONING, bucket_name)
    if register is None or cluster_version(snapshot) < GUARANTEES_VERSION:
        return null_version
    history = null_version.history or VersionHistory()
    seen = {**history.seen, _SUSPENDED: register.hlc}
    return replace(null_version, history=replace(history, seen=seen))


def preserved_from(
    snapshot: Snapshot,
    bucket_name: str,
    old: ObjectMetadata,
    change: ObjectMetadata | Tombstone,
    hlc: int,
) -> ObjectMetadata | None:
    """Returns the null version to keep if another region's change must not destroy it."""
    if PRESERVED in change_timestamps(old) and cluster_version(snapshot) >= GUARANTEES_VERSION:
        return old  # Another region has preserved the version, and will not send it again.
    protection = find_register(snapshot, RegisterKind.PROTECTION, bucket_name)
    if protection is None or arrival_hlc(old) > protection.hlc:
        return None
    if isinstance(change, Tombstone):
        is_unaware = change.seen.get(UNVERSIONED, 0) >= old.hlc
    else:
        is_unaware = version_vector_of(change).get(_SUSPENDED, 0) < protection.hlc
    return with_change_timestamps(old, [PRESERVED], hlc) if is_unaware else None


def is_preserved(conflict: Conflict) -> bool:
    """Returns whether a conflict holds a preserved version, which only an operator can erase."""
    return conflict.is_hidden and PRESERVED in change_timestamps(conflict.metadata)


def preserved_here(
    snapshot: Snapshot, bucket_name: str, key: str, winner: VersionName
) -> list[VersionName]:
    """Returns the versions that this region has preserved from `winner`, and must send."""
    if find_register(snapshot, RegisterKind.PROTECTION, bucket_name) is None:
        return []
    start = history_key(bucket_name, key)
    rows = snapshot.scan(Table.CONFLICTS, start, prefix_end(start), _CONFLICTS_SCANNED_MAX)
    conflicts = (CONFLICT.decode(value) for _, value in rows)
    return [
        name_of(each.metadata)
        for each in conflicts
        if each.winner == winner
        and change_timestamps(each.metadata).get(PRESERVED) == each.noted_hlc
    ]


def derived_marker(snapshot: Snapshot, bucket_name: str, key: str) -> ObjectMetadata | None:
    """Returns the delete marker that stands for an unversioned deletion of a key, if any."""
    if cluster_version(snapshot) < GUARANTEES_VERSION:
        return None
    tombstone = find_tombstone(snapshot, bucket_name, key)
    if tombstone is None or tombstone.seen.get(UNVERSIONED) != tombstone.hlc:
        return None
    seen = regions_seen_by(tombstone)
    return ObjectMetadata(
        DERIVED_MARKER_ID,
        tombstone.hlc + 1,  # The tombstone deletes every null version up to its own timestamp.
        0,
        "",
        tombstone.owner_id,
        home_region=tombstone.region,
        is_delete_marker=True,
        is_null_version=True,
        history=VersionHistory(seen) if seen else None,
    )


def add_derived_marker(transaction: Transaction, location: tuple[int, str, str], hlc: int) -> None:
    """Hides the versions of a key that an unversioned deletion has followed.

    `location` is the bucket ID, the bucket name and the key.
    """
    bucket_id, bucket_name, key = location
    marker = derived_marker(transaction, bucket_name, key)
    if (
        marker is not None
        and find_version(transaction, bucket_id, key, NULL_VERSION) is None
        and _has_older_version(transaction, bucket_id, key, marker)
    ):
        insert_version(transaction, bucket_id, key, (marker, Content()), hlc)


def _has_older_version(
    snapshot: Snapshot, bucket_id: int, key: str, marker: ObjectMetadata
) -> bool:
    start = version_row_key(bucket_id, key, name_of(marker))
    stop = prefix_end(versions_prefix(bucket_id, key))
    rows = snapshot.scan(Table.OBJECT_VERSIONS, start, stop, 1)
    versions = [find_object(snapshot, bucket_id, key), *(OBJECT.decode(row) for _, row in rows)]
    return any(each is not None and written_hlc(each) < marker.hlc for each in versions)
