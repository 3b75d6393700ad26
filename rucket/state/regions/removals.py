"""Records when this region last took data or access away. No I/O.

A grant must not take effect before the earlier *removals* in its scope have arrived. These local
changes are removals:

- a deletion or expiration of a key, a version or a bucket, and a delete marker,
- an overwrite, or a new version above an existing version,
- a rename or a move,
- a change of a version's ACL or tags, and
- the arrival of another region's version that a local write has already replaced.

A write of a new key is not a removal, so a backlog of uploads delays no grant.

::

    STREAMS   ordered("removals"), "bucket/", name     the timestamp of the last removal (u64)
              ordered("removals"), "latest"            the same for all buckets
              ordered("removals"), "floor"             a timestamp after all unrecorded removals
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.records import VersionHistory
from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import (
    ChangeImportedVersion,
    ChangeObject,
    DeleteBucket,
    DeleteObject,
    JoinRegions,
    MergeBucket,
    MergeVersion,
    PutObject,
    RaiseClusterVersion,
    RenameObject,
)
from rucket.state.notes import Note, unsigned
from rucket.state.regions.causality import is_newer
from rucket.state.regions.registers import RegisterKind, find_register
from rucket.state.replay_versions import GUARANTEES_VERSION
from rucket.state.rows import (
    JOINED_REGION_NAME,
    NEXT_BUCKET_ID,
    find_object,
    prefix_end,
    versions_prefix,
)

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import Command

LAST_REMOVAL: Final = Note("removals", b"bucket/", unsigned(8), 0)
"""One note for each bucket name, which outlives the deletion of the bucket."""

LATEST_REMOVAL: Final = Note("removals", b"latest", unsigned(8), 0)

REMOVALS_FLOOR: Final = Note("removals", b"floor", unsigned(8), 0)
"""Any change up to this timestamp may be a removal, in any bucket."""


def last_removal_hlc(snapshot: Snapshot, bucket_name: str) -> int:
    """Returns the timestamp of this region's last removal, or 0 if there was none.

    An empty name stands for all buckets. The result may be later than the last removal, but is
    always the timestamp of a local log record. It requires cluster version 9.

    Only a small table is read, so `index.read` is enough in every mode. A cluster node needs a read
    barrier first.
    """
    note = LAST_REMOVAL[bucket_name] if bucket_name else LATEST_REMOVAL
    return max(REMOVALS_FLOOR.read(snapshot), note.read(snapshot))


def as_replacement(
    snapshot: Snapshot, metadata: ObjectMetadata, replaced: ObjectMetadata
) -> ObjectMetadata:
    """Marks a new version as a removal, with an entry for its own region in `seen`."""
    if not metadata.home_region or cluster_version(snapshot) < GUARANTEES_VERSION:
        return metadata
    history = metadata.history or VersionHistory()
    seen = {**history.seen, metadata.home_region: replaced.hlc}
    return msgspec.structs.replace(metadata, history=VersionHistory(seen, history.changed))


def record_replacement(
    transaction: Transaction, bucket_name: str, metadata: ObjectMetadata
) -> None:
    """Stores the timestamp of a client's new version, if `as_replacement` has marked it."""
    if metadata.history is not None and metadata.home_region in metadata.history.seen:
        _store(transaction, bucket_name, metadata.hlc)


def _store(transaction: Transaction, bucket_name: str, hlc: int) -> None:
    if cluster_version(transaction) >= GUARANTEES_VERSION:
        LAST_REMOVAL[bucket_name].store(transaction, hlc)
        LATEST_REMOVAL.store(transaction, hlc)


def record_removal(command: Command, hlc: int, transaction: Transaction) -> None:
    """Stores the timestamp of a command that has taken effect, if the command is a removal."""
    if isinstance(command, PutObject):
        return  # Writes call `record_replacement`, which need not read their row again.
    if bucket_name := _bucket_of_removal(command, transaction):
        _store(transaction, bucket_name, hlc)
    elif (
        _follows_unrecorded_removals(command, hlc, transaction)
        and cluster_version(transaction) >= GUARANTEES_VERSION
    ):
        REMOVALS_FLOOR.store(transaction, hlc)


def _bucket_of_removal(command: Command, snapshot: Snapshot) -> str:
    """Returns the name of the bucket, or an empty string if the command is not a removal."""
    match command:
        case DeleteObject() | RenameObject():
            is_removal = bool(command.region)
        case ChangeObject() if command.region:
            is_removal = command.changes.acl is not None or command.changes.tags is not None
        case DeleteBucket() if command.region:
            return command.name
        case ChangeImportedVersion():
            is_removal = bool(_local_region(snapshot))
        case MergeVersion(imported=terms) if terms is not None:
            is_removal = bool(_local_region(snapshot)) and (
                terms.replaced is not None
                or _has_noncurrent_versions(snapshot, command.bucket_id, command.key)
            )
        case MergeVersion():
            current = find_object(snapshot, command.bucket_id, command.key)
            is_removal = (
                current is not None
                and is_newer(current, command.metadata)
                and current.home_region == _local_region(snapshot) != ""
            )
        case _:
            return ""
    return command.bucket_name if is_removal else ""


def _follows_unrecorded_removals(command: Command, hlc: int, snapshot: Snapshot) -> bool:
    """Returns whether earlier removals may be missing from the notes of their buckets."""
    match command:
        case RaiseClusterVersion() | JoinRegions():
            has_had_buckets = bool(snapshot.get(Table.META, NEXT_BUCKET_ID))
            return has_had_buckets and bool(_local_region(snapshot))
        case MergeBucket():
            name = command.state.name
        case MergeVersion() if command.bucket is not None:
            name = command.bucket_name
        case _:
            return False
    renaming = find_register(snapshot, RegisterKind.CLASH, name)
    return renaming is not None and renaming.hlc == hlc


def _local_region(snapshot: Snapshot) -> str:
    return (snapshot.get(Table.META, JOINED_REGION_NAME) or b"").decode()


def _has_noncurrent_versions(snapshot: Snapshot, bucket_id: int, key: str) -> bool:
    prefix = versions_prefix(bucket_id, key)
    return bool(snapshot.scan(Table.OBJECT_VERSIONS, prefix, prefix_end(prefix), 1))
