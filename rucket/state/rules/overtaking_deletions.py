"""Keeps the data of a deletion that has overtaken earlier writes of its region. No I/O.

A client may have renamed the object by downloading and uploading it, which Rucket cannot see. If
the deleting region is then lost, the kept data is all that remains.

The data is stored as a hidden version, so it is listed, restored and erased like the loser of a
conflict. It has a new version ID and no locks, so no merge rule confuses it with the deleted
version. `rucket.service.geo.progress.kept_data` releases it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from msgspec.structs import replace

from rucket.model.feature_versions import DELETION_ORDER_VERSION
from rucket.model.records import NULL_VERSION, Tombstone, VersionHistory
from rucket.state.cluster_version import cluster_version
from rucket.state.notes import Note, unsigned
from rucket.state.regions.causality import (
    change_timestamps,
    deletion_hlc,
    history_of_copy,
    newest_timestamp,
)
from rucket.state.regions.delivery_progress import PROGRESS
from rucket.state.rows import find_bucket
from rucket.state.rules.bucket_merging import joined_region_name
from rucket.state.versions.null_versions import keep_hidden
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.withdrawn_acls import without_withdrawn_acl

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.versions.null_versions import Location
    from rucket.state.versions.object_versions import Version

LAST_KEPT: Final = Note("kept-data", b"last/", unsigned(8), 0)
"""For each peer, the timestamp of the last log entry that kept the data of one of its deletions."""

_MARK: Final = "/overtaking/"
"""With a region's name, the key in `VersionHistory.changed` for the time of its deletion."""


class OvertakingDeletion(NamedTuple):
    """The region and the timestamp of a deletion."""

    region: str
    hlc: int

    def is_in_order(self, snapshot: Snapshot) -> bool:
        """Returns whether the region has reported that all of its earlier writes have arrived."""
        progress = PROGRESS[self.region].read(snapshot)
        return progress is not None and progress.complete_hlc() >= self.hlc


def overtaking_deletion(hidden: ObjectMetadata) -> OvertakingDeletion | None:
    """Returns the deletion whose data a hidden version keeps, or None for any other version."""
    for name, hlc in change_timestamps(hidden).items():
        if name.startswith(_MARK):
            return OvertakingDeletion(name.removeprefix(_MARK), hlc)
    return None


def keep_deleted_data(
    transaction: Transaction,
    location: Location,
    deleted: Version,
    change: ObjectMetadata | Tombstone,
    version_id: bytes,
    hlc: int,
) -> None:
    """Saves a version that a tombstone or a null delete marker is about to remove."""
    if isinstance(change, Tombstone):
        deletion = OvertakingDeletion(change.region, deletion_hlc(change))
    else:
        deletion = OvertakingDeletion(change.home_region, newest_timestamp(change))
    if (
        cluster_version(transaction) < DELETION_ORDER_VERSION
        or deleted[0].is_delete_marker
        or deletion.region in ("", joined_region_name(transaction))
        or deletion.is_in_order(transaction)
        or _has_moved(transaction, deleted[0], change)
    ):
        return
    metadata = without_withdrawn_acl(transaction, deleted[0], change)
    changed = (history_of_copy(metadata) or VersionHistory()).changed
    kept = replace(
        metadata,
        version_id=version_id,
        is_null_version=True,
        retention=None,
        legal_hold=False,
        had_legal_hold=False,
        history=VersionHistory(changed=changed | {_MARK + deletion.region: deletion.hlc}),
        move=None,
    )
    keep_hidden(transaction, location, (kept, deleted[1]), NULL_VERSION, hlc)
    LAST_KEPT[deletion.region].store(transaction, hlc)


def _has_moved(
    snapshot: Snapshot, deleted: ObjectMetadata, change: ObjectMetadata | Tombstone
) -> bool:
    """Returns whether this region has the same stored bytes under the object's new name."""
    move = change.move
    if move is None or not move.shares_data or move.source != name_of(deleted):
        return False
    bucket = find_bucket(snapshot, move.bucket_name)
    return bool(bucket and find_version(snapshot, bucket.bucket_id, move.key, move.version))
