"""Decides which of the null versions from different regions a key keeps. No I/O.

The newest null version wins, and a loser that the winner's writer had not seen is kept as a hidden
version. From cluster version 7, a version that has been locked wins against every version that has
not, because only a region that did not know of the lock can have overwritten it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.records import NULL_VERSION, Tombstone
from rucket.ports.index import Table
from rucket.state.regions.causality import had_seen, is_newer
from rucket.state.rows import CONFLICT, prefix_end
from rucket.state.versions.late_versioning import preserved_from
from rucket.state.versions.lock_history import has_locks
from rucket.state.versions.object_versions import find_version, insert_version, name_of
from rucket.state.versions.references import acquire
from rucket.state.versions.tombstones import (
    find_conflict,
    find_tombstone,
    history_key,
    is_deleted_by,
    record_conflict,
    record_survival,
)
from rucket.state.versions.version_removal import Displacement, checks_removals, revise_version
from rucket.state.versions.withdrawn_acls import without_withdrawn_acl

if TYPE_CHECKING:
    from rucket.model.records import Conflict, ObjectMetadata, VersionName
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.versions.deferred_deletions import Removal
    from rucket.state.versions.object_versions import Version

_CONFLICTS_SCANNED_MAX: Final = 1000


class Location(NamedTuple):
    """A key. Versions are stored by bucket ID, and tombstones and conflicts by bucket name."""

    bucket_id: int
    bucket_name: str
    key: str

    @property
    def by_id(self) -> tuple[int, str]:
        """The bucket ID and the key."""
        return self.bucket_id, self.key

    @property
    def by_name(self) -> tuple[str, str]:
        """The bucket name and the key."""
        return self.bucket_name, self.key


def outranks(snapshot: Snapshot, version: ObjectMetadata, other: ObjectMetadata) -> bool:
    """Returns whether a null version wins against another null version of its key."""
    is_locked = has_locks(version)
    if is_locked != has_locks(other) and checks_removals(snapshot):
        return is_locked
    return is_newer(version, other)


def contest(transaction: Transaction, location: Location, new: Version, removal: Removal) -> bool:
    """Hides a null version that loses, or removes its rival. Returns whether to insert `new`.

    The version must already hold references to its blobs.
    """
    tombstone = find_tombstone(transaction, *location.by_name)
    if tombstone is not None and is_deleted_by(transaction, new[0], tombstone):
        loser = without_withdrawn_acl(transaction, new[0], tombstone), new[1]
        hide(transaction, location, loser, NULL_VERSION, removal)
        return False
    old = find_version(transaction, *location.by_id, NULL_VERSION)
    if old is None:
        return True
    if outranks(transaction, old[0], new[0]):
        loser = without_withdrawn_acl(transaction, new[0], old[0]), new[1]
        hide(transaction, location, loser, name_of(old[0]), removal)
        if is_newer(new[0], old[0]):
            record_survival(transaction, location.by_name, old[0], removal.hlc)
        return False
    is_lock_win = is_newer(old[0], new[0])
    is_locked = has_locks(old[0]) and checks_removals(transaction)
    keep_if_needed(
        transaction, location, old, new[0], removal.hlc, is_needed=is_lock_win or is_locked
    )
    if is_lock_win:
        record_survival(transaction, location.by_name, new[0], removal.hlc)
    displace(transaction, location, old, removal)
    return True


def displace(transaction: Transaction, location: Location, old: Version, removal: Removal) -> None:
    """Removes a version that has lost its place. A locked version must have a hidden copy."""
    copy = find_conflict(transaction, *location.by_name, name_of(old[0]))
    refusal = revise_version(transaction, location.by_id, old, None, Displacement(copy))
    assert refusal is None, "a locked version is hidden before it is displaced"
    removal.release_content(old[1], old[0].version_id)


def hide(
    transaction: Transaction,
    location: Location,
    new: Version,
    winner: VersionName,
    removal: Removal,
) -> None:
    """Stores a loser as a hidden version. It must already hold references to its blobs."""
    if new[0].is_delete_marker:
        removal.release_content(new[1], new[0].version_id)
    record_conflict(transaction, location.by_name, new, winner, removal.hlc, is_hidden=True)


def keep_hidden(
    transaction: Transaction, location: Location, old: Version, winner: VersionName, hlc: int
) -> None:
    """Saves a hidden copy of a version in a conflict record before its blobs are released."""
    if not old[0].is_delete_marker:
        acquire(old[1], transaction)
        record_conflict(transaction, location.by_name, old, winner, hlc, is_hidden=True)


def keep_if_needed(
    transaction: Transaction,
    location: Location,
    old: Version,
    change: ObjectMetadata | Tombstone,
    hlc: int,
    *,
    is_needed: bool = False,
) -> None:
    """Saves a null version that a change replaces, unless its writer meant to destroy it.

    With `is_needed`, the version is saved in any case.
    """
    winner = NULL_VERSION if isinstance(change, Tombstone) else name_of(change)
    preserved = preserved_from(transaction, location.bucket_name, old[0], change, hlc)
    if is_needed or preserved is not None or not had_seen(change, old[0]):
        kept = without_withdrawn_acl(transaction, preserved or old[0], change)
        keep_hidden(transaction, location, (kept, old[1]), winner, hlc)


def should_reappear(snapshot: Snapshot, location: Location, conflict: Conflict) -> bool:
    """Returns whether a hidden version now wins, because of its own lock or the end of another."""
    hidden, tombstone = conflict.metadata, find_tombstone(snapshot, *location.by_name)
    if not (conflict.is_hidden and hidden.is_null_version):
        return False
    lost_to_lock = 0 < conflict.winner.hlc < hidden.hlc
    is_winner_deleted = tombstone is not None and tombstone.hlc >= conflict.winner.hlc
    if not (has_locks(hidden) or (lost_to_lock and is_winner_deleted)):
        return False
    live = find_version(snapshot, *location.by_id, NULL_VERSION)
    return not is_deleted_by(snapshot, hidden, tombstone) and (
        live is None or outranks(snapshot, hidden, live[0])
    )


def uncover(transaction: Transaction, location: Location, removal: Removal) -> None:
    """Makes the best hidden version the null version again, if a lock has changed the order."""
    if not checks_removals(transaction):
        return
    start = history_key(*location.by_name)
    best: Conflict | None = None
    for _, value in transaction.scan(
        Table.CONFLICTS, start, prefix_end(start), _CONFLICTS_SCANNED_MAX
    ):
        conflict = CONFLICT.decode(value)
        is_better = best is None or outranks(transaction, conflict.metadata, best.metadata)
        if is_better and should_reappear(transaction, location, conflict):
            best = conflict
    if best is None:
        return
    version = best.metadata, best.content
    transaction.delete(Table.CONFLICTS, history_key(*location.by_name, name_of(best.metadata)))
    if contest(transaction, location, version, removal):
        insert_version(transaction, *location.by_id, version, removal.hlc)
        if has_locks(best.metadata):
            record_survival(transaction, location.by_name, best.metadata, removal.hlc)
