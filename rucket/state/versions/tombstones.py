"""Tombstones for deleted versions, and records of versions that lost to a concurrent write.

::

    TOMBSTONES   ordered(bucket name), ordered(key)                      the null version
                 ordered(bucket name), ordered(key), ~hlc, version id    any other version
    CONFLICTS    same keys, always with a version

Rows are keyed by bucket name, so they still apply to a bucket that is deleted and then restored.
They do not apply to another owner's bucket of the same name.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

import msgspec

from rucket.model.hlc import physical_ms_of
from rucket.model.records import NULL_VERSION, Conflict, Content, VersionName
from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.outcomes import Committed, Outcome
from rucket.state.replay_versions import (
    FOREIGN_TOMBSTONES_VERSION,
    GUARANTEES_VERSION,
    MOVES_VERSION,
)
from rucket.state.rows import (
    CONFLICT,
    TOMBSTONE,
    decode_ordered,
    find_bucket,
    find_object,
    ordered,
    prefix_end,
)
from rucket.state.versions.lock_history import may_have_locks, with_terms
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.tombstone_merging import (
    combined,
    deletion_in_bucket_of,
    last_changes_of,
    with_deletions_of,
    with_earlier_knowledge,
    with_former_owners,
)
from rucket.state.versions.version_removal import (
    Overwrite,
    checks_removals,
    lifted_locks,
    lock_refusal,
)
from rucket.state.versions.withdrawn_acls import lost_acl_mark

if TYPE_CHECKING:
    from rucket.model.records import Move, ObjectMetadata, Tombstone
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import ForgetHistory
    from rucket.state.versions.deferred_deletions import Removal
    from rucket.state.versions.version_removal import Mirror, Request

_U64 = struct.Struct(">Q")
_U64_MAX = 2**64 - 1

EARLIER_MOVES_MAX = 7


def history_key(bucket_name: str, key: str, version: VersionName = NULL_VERSION) -> bytes:
    """The key of a TOMBSTONES or CONFLICTS row."""
    start = ordered(bucket_name) + ordered(key)
    if version == NULL_VERSION:
        return start
    return start + _U64.pack(_U64_MAX - version.hlc) + version.version_id


def decode_history_key(row_key: bytes) -> tuple[str, str, VersionName]:
    """Decodes a `history_key` into the bucket name, object key and version."""
    bucket_name, offset = decode_ordered(row_key, 0)
    key, offset = decode_ordered(row_key, offset)
    if offset == len(row_key):
        return bucket_name, key, NULL_VERSION
    (inverse_hlc,) = _U64.unpack_from(row_key, offset)
    return bucket_name, key, VersionName(_U64_MAX - inverse_hlc, row_key[offset + _U64.size :])


def find_any_tombstone(
    snapshot: Snapshot, bucket_name: str, key: str, version: VersionName
) -> Tombstone | None:
    """Like `find_tombstone`, but even if another owner has taken the bucket's name since."""
    value = snapshot.get(Table.TOMBSTONES, history_key(bucket_name, key, version))
    return None if value is None else TOMBSTONE.decode(value)


def find_tombstone(
    snapshot: Snapshot, bucket_name: str, key: str, version: VersionName = NULL_VERSION
) -> Tombstone | None:
    """Returns the tombstone of a version, or None if the version was not deleted."""
    tombstone = find_any_tombstone(snapshot, bucket_name, key, version)
    return None if tombstone is None else deletion_in_bucket(snapshot, bucket_name, tombstone)


def deletion_in_bucket(
    snapshot: Snapshot, bucket_name: str, tombstone: Tombstone
) -> Tombstone | None:
    """Returns the deletion that a tombstone stands for in the bucket that now has this name."""
    bucket = find_bucket(snapshot, bucket_name)
    if bucket is None:
        return tombstone
    return deletion_in_bucket_of(snapshot, tombstone, bucket.owner_id)


def is_deleted_by(snapshot: Snapshot, version: ObjectMetadata, tombstone: Tombstone | None) -> bool:
    """Returns whether the tombstone for a version's name covers the version, and no lock wins."""
    if tombstone is None or (version.is_null_version and tombstone.hlc < version.hlc):
        return False
    return lock_refusal(snapshot, version, None, tombstone) is None


def defeats_deletion(
    snapshot: Snapshot, bucket_name: str, key: str, version: ObjectMetadata
) -> bool:
    """Returns whether a version has a tombstone, but stays because of a lock."""
    if not may_have_locks(version):
        return False
    name = NULL_VERSION if version.is_null_version else name_of(version)
    tombstone = find_tombstone(snapshot, bucket_name, key, name)
    if tombstone is None or (version.is_null_version and tombstone.hlc < version.hlc):
        return False
    return not is_deleted_by(snapshot, version, tombstone)


def is_known(snapshot: Snapshot, known: Tombstone | None, tombstone: Tombstone) -> bool:
    """Returns whether merging `tombstone` would leave the stored tombstone unchanged."""
    if known is None or known.hlc < tombstone.hlc:
        return False
    return not checks_removals(snapshot) or combined(snapshot, known, tombstone) == known


def record_deletion(
    transaction: Transaction,
    location: tuple[str, str],
    removed: ObjectMetadata,
    tombstone: Tombstone,
    grounds: Request | Mirror | Overwrite,
) -> None:
    """Writes the tombstone of a local deletion, with the locks that it saw and its bypass."""
    name = NULL_VERSION if removed.is_null_version else name_of(removed)
    if not checks_removals(transaction):
        put_tombstone(transaction, *location, name, tombstone)
        return
    checked = with_terms(tombstone, lifted_locks(removed, grounds), grounds.now_ms)
    if (last_changes := last_changes_of(removed)) is not None:
        seen = checked.seen | lost_acl_mark(transaction, removed)
        checked = msgspec.structs.replace(checked, seen=seen, last_changes=last_changes)
    put_local_tombstone(transaction, location, name, checked)


def put_local_tombstone(
    transaction: Transaction, location: tuple[str, str], name: VersionName, tombstone: Tombstone
) -> None:
    """Combines the tombstone of a local deletion with the stored one. Needs cluster version 7."""
    stored = find_any_tombstone(transaction, *location, name)
    known = None if stored is None else deletion_in_bucket(transaction, location[0], stored)
    if cluster_version(transaction) >= GUARANTEES_VERSION:
        tombstone = with_former_owners(tombstone, stored)
    if known is not None:
        new = tombstone
        if known.move is not None:
            new = msgspec.structs.replace(new, move=_with_earlier(new.move, known.move))
        if cluster_version(transaction) >= GUARANTEES_VERSION:
            new = with_earlier_knowledge(new, known)
        merged = combined(transaction, known, new)
        tombstone = msgspec.structs.replace(merged, noted_hlc=tombstone.noted_hlc)
    put_tombstone(transaction, *location, name, tombstone)


def _with_earlier(move: Move | None, known: Move) -> Move:
    """Keeps the links of a replaced tombstone, because a region may still have their sources."""
    if move is None:
        return known
    earlier = msgspec.structs.replace(known, earlier=()), *known.earlier
    return msgspec.structs.replace(move, earlier=(*move.earlier, *earlier[:EARLIER_MOVES_MAX]))


def applies_to_bucket(snapshot: Snapshot, bucket_name: str, tombstone: Tombstone) -> bool:
    """Returns whether a tombstone applies to the bucket that is now named `bucket_name`.

    Returns True if there is no such bucket.
    """
    bucket = find_bucket(snapshot, bucket_name)
    return bucket is None or tombstone.owner_id in ("", bucket.owner_id)


def put_tombstone(
    transaction: Transaction, bucket_name: str, key: str, version: VersionName, tombstone: Tombstone
) -> None:
    """Writes a tombstone."""
    if tombstone.move is not None and cluster_version(transaction) < MOVES_VERSION:
        tombstone = msgspec.structs.replace(tombstone, move=None)
    if tombstone.last_changes is not None and cluster_version(transaction) < GUARANTEES_VERSION:
        tombstone = msgspec.structs.replace(tombstone, last_changes=None)
    row_key = history_key(bucket_name, key, version)
    transaction.put(Table.TOMBSTONES, row_key, TOMBSTONE.encode(tombstone))


def keep_foreign_tombstone(
    transaction: Transaction, bucket_name: str, key: str, version: VersionName, tombstone: Tombstone
) -> None:
    """Stores a tombstone from a remote bucket whose name conflicts with a local bucket.

    The two buckets have different owners, and the remote bucket may still win the name conflict in
    this region. The local bucket's tombstones are never overwritten.
    """
    if cluster_version(transaction) < FOREIGN_TOMBSTONES_VERSION:
        return
    value = transaction.get(Table.TOMBSTONES, history_key(bucket_name, key, version))
    known = None if value is None else TOMBSTONE.decode(value)
    if known is None or known.owner_id == tombstone.owner_id:
        merge_tombstone(transaction, (bucket_name, key), version, known, tombstone)


def keep_both_deletions(
    transaction: Transaction,
    location: tuple[str, str],
    version: VersionName,
    previous: Tombstone,
    received: Tombstone,
) -> None:
    """Adds what the merge of two owners' tombstones has dropped to the row that they share."""
    if cluster_version(transaction) < GUARANTEES_VERSION:
        return
    stored = find_any_tombstone(transaction, *location, version)
    assert stored is not None, "a merge removes no tombstone"
    complete = stored
    for each in (previous, received):
        complete = with_deletions_of(transaction, complete, each)
    if complete != stored:
        complete = msgspec.structs.replace(complete, noted_hlc=received.noted_hlc)
        put_tombstone(transaction, *location, version, complete)


def merge_tombstone(
    transaction: Transaction,
    location: tuple[str, str],
    version: VersionName,
    known: Tombstone | None,
    tombstone: Tombstone,
) -> Tombstone | None:
    """Stores another region's tombstone. Returns the result, or None if nothing has changed."""
    if is_known(transaction, known, tombstone):
        return None
    if checks_removals(transaction):
        merged = combined(transaction, known, tombstone)
        tombstone = msgspec.structs.replace(merged, noted_hlc=tombstone.noted_hlc)
    put_tombstone(transaction, *location, version, tombstone)
    return tombstone


def find_conflict(
    snapshot: Snapshot, bucket_name: str, key: str, version: VersionName
) -> Conflict | None:
    """Returns a version's conflict record, or None if the version has not lost a conflict."""
    value = snapshot.get(Table.CONFLICTS, history_key(bucket_name, key, version))
    return None if value is None else CONFLICT.decode(value)


def conflict_winner(
    snapshot: Snapshot, bucket_name: str, key: str, version: VersionName
) -> VersionName | None:
    """Returns the conflict winner for a hidden version, or None if the version is not hidden."""
    conflict = find_conflict(snapshot, bucket_name, key, version)
    return conflict.winner if conflict is not None and conflict.is_hidden else None


def put_conflict(transaction: Transaction, bucket_name: str, key: str, conflict: Conflict) -> None:
    """Records that a version has lost a conflict.

    If the version is hidden, meaning that it exists only in this record, the references to its
    blobs must already be in place.
    """
    row_key = history_key(bucket_name, key, name_of(conflict.metadata))
    transaction.put(Table.CONFLICTS, row_key, CONFLICT.encode(conflict))


def record_conflict(
    transaction: Transaction,
    location: tuple[str, str],
    loser: tuple[ObjectMetadata, Content],
    winner: VersionName,
    hlc: int,
    *,
    is_hidden: bool,
) -> None:
    """Records a conflict, unless the loser is a delete marker and so has no data to lose."""
    metadata, content = loser
    if not metadata.is_delete_marker:
        retained_content = content if is_hidden else type(content)()
        put_conflict(
            transaction, *location, Conflict(metadata, retained_content, winner, is_hidden, hlc)
        )


def record_survival(
    transaction: Transaction, location: tuple[str, str], version: ObjectMetadata, hlc: int
) -> None:
    """Reports that a lock has kept a version. The record names the version as its own winner."""
    name = name_of(version)
    known = find_conflict(transaction, *location, name)
    if known is None or known.winner != name:
        record_conflict(transaction, location, (version, Content()), name, hlc, is_hidden=False)


def forget_history(
    command: ForgetHistory, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Removes the tombstones and conflict records listed in `command`, unless they have changed.

    If a removed record holds a hidden version, that version's data is released. A hidden version
    stays while it is locked, unless it has been restored.
    """
    for expired in command.tombstones:
        value = transaction.get(Table.TOMBSTONES, expired.key)
        if value is not None and TOMBSTONE.decode(value).noted_hlc == expired.noted_hlc:
            transaction.delete(Table.TOMBSTONES, expired.key)
    for expired in command.conflicts:
        value = transaction.get(Table.CONFLICTS, expired.key)
        if value is None:
            continue
        conflict = CONFLICT.decode(value)
        is_kept = conflict.is_hidden and _must_stay(transaction, expired.key, conflict, hlc)
        if conflict.noted_hlc == expired.noted_hlc and not is_kept:
            transaction.delete(Table.CONFLICTS, expired.key)
            removal.release_content(conflict.content, conflict.metadata.version_id)
    return Committed(hlc)


def _must_stay(snapshot: Snapshot, row_key: bytes, conflict: Conflict, hlc: int) -> bool:
    hidden = conflict.metadata
    if lock_refusal(snapshot, hidden, None, Overwrite(physical_ms_of(hlc))) is None:
        return False
    bucket_name, key, _ = decode_history_key(row_key)
    bucket = find_bucket(snapshot, bucket_name)
    copy = None if bucket is None else find_object(snapshot, bucket.bucket_id, key)
    wanted = hidden.etag, hidden.retention, hidden.legal_hold
    return copy is None or (copy.etag, copy.retention, copy.legal_hold) != wanted


def conflicts_of(
    snapshot: Snapshot, after: bytes, limit: int, bucket_name: str = ""
) -> list[tuple[bytes, Conflict]]:
    """Returns up to `limit` conflicts after the row key `after`, optionally for one bucket."""
    prefix = ordered(bucket_name) if bucket_name else b""
    start = max(prefix, after + b"\0" if after else b"")
    rows = snapshot.scan(Table.CONFLICTS, start, prefix_end(prefix), limit)
    return [(row_key, CONFLICT.decode(value)) for row_key, value in rows]
