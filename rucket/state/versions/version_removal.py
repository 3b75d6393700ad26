"""The only code that removes a version or weakens its Object Lock. No I/O.

Every caller of `revise_version` states its grounds, and the function checks them against the
version's lock. `tests/test_version_removal.py` fails if other code removes or unlocks a version.

Below cluster version 7, only a `Request` and a `Mirror` are checked, so that old logs replay as
they did.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from msgspec.structs import replace

from rucket.model.errors import AccessDenied
from rucket.model.hlc import physical_ms_of
from rucket.model.identifiers.imported_ids import IMPORTED
from rucket.model.records import NULL_VERSION, Tombstone
from rucket.state.cluster_version import cluster_version
from rucket.state.outcomes import Rejected
from rucket.state.regions.causality import change_timestamps, with_change_timestamps
from rucket.state.replay_versions import CHECKED_REMOVALS_VERSION
from rucket.state.rows import find_object_with_content, find_statistics
from rucket.state.versions import object_lock
from rucket.state.versions.lock_history import (
    LEGAL_HOLD,
    RETENTION,
    LockHistory,
    defeats,
    has_locks,
    lock_history,
    may_have_locks,
    mirror_mark,
    retention_at,
    with_lock_history,
    with_retention,
)
from rucket.state.versions.object_versions import (
    find_version,
    overwrite_current,
    put_newest,
    remove_version,
    rewrite_version,
)
from rucket.state.versions.references import acquire

if TYPE_CHECKING:
    from rucket.model.records import BucketStatistics, Conflict, Content, ObjectMetadata
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.versions.deferred_deletions import Removal
    from rucket.state.versions.object_versions import Version

_CLIENT_LOCK: Final = Rejected(
    AccessDenied.code,
    "The version is in conflict with the source, because it has a legal hold or retention that a "
    "client set in Rucket. Set the same lock in the source, or abandon the import and lift the "
    "lock in Rucket.",
)


class Request(NamedTuple):
    """A client or a lifecycle rule deletes or changes the version."""

    now_ms: int
    bypasses_governance: bool = False


class Mirror(NamedTuple):
    """An import repeats a deletion or a change of its source. It may lift the locks that it set.

    Attributes:
        started_ms: Clients have been unable to write to the bucket since this time.
    """

    now_ms: int
    started_ms: int


class Overwrite(NamedTuple):
    """A write or a rename takes the place of a null version, or a hidden version expires.

    Attributes:
        successor: The object that takes over the row in an unversioned bucket, and the bucket's
            counters. Most overwrites are of this kind, and need to write the row only once.
    """

    now_ms: int
    successor: tuple[Version, BucketStatistics] | None = None


class Displacement(NamedTuple):
    """Another region's null version takes the place of the version, which `copy` may keep."""

    copy: Conflict | None


class Merge(NamedTuple):
    """Another region's changes are merged into the version."""


Grounds = Request | Mirror | Overwrite | Displacement | Merge | Tombstone
"""The reasons to remove or change a version. A `Tombstone` is a deletion in another region."""


def checks_removals(snapshot: Snapshot) -> bool:
    """Returns whether the cluster version records and merges the history of locks."""
    return cluster_version(snapshot) >= CHECKED_REMOVALS_VERSION


def revise_version(
    transaction: Transaction,
    place: tuple[int, str],
    old: Version,
    new: ObjectMetadata | None,
    grounds: Grounds,
) -> Rejected | None:
    """Replaces a version's metadata with `new`, or removes the version if `new` is None.

    `place` is the bucket ID and the key. The caller releases or reuses the blobs of a removed
    version. If Object Lock forbids the change, nothing is written and the rejection is returned.
    """
    refusal = lock_refusal(transaction, old[0], new, grounds)
    if refusal is not None:
        return refusal
    if new is None:
        if isinstance(grounds, Overwrite) and grounds.successor is not None:
            overwrite_current(transaction, *place, old[0], *grounds.successor)
        else:
            remove_version(transaction, *place, old)
        return None
    if isinstance(grounds, Request | Mirror) and checks_removals(transaction):
        new = _with_recorded_change(old[0], new, grounds)
    rewrite_version(transaction, *place, new, old[1])
    return None


def lock_refusal(
    snapshot: Snapshot, old: ObjectMetadata, new: ObjectMetadata | None, grounds: Grounds
) -> Rejected | None:
    """Returns the rejection that `revise_version` would return."""
    if not may_have_locks(old):
        return None
    if not checks_removals(snapshot):
        if isinstance(grounds, Mirror):
            old = replace(old, legal_hold=False)
            grounds = Request(grounds.now_ms, bypasses_governance=True)
        return _request_refusal(old, new, grounds) if isinstance(grounds, Request) else None
    match grounds:
        case Request():
            return _request_refusal(_as_enforced(old, new, grounds.now_ms), new, grounds)
        case Mirror():
            return _mirror_refusal(_as_enforced(old, new, grounds.now_ms), new, grounds)
        case Overwrite(now_ms):
            return _request_refusal(_as_enforced(old, new, now_ms), new, Request(now_ms))
        case Tombstone():
            is_allowed = not defeats(old, grounds)
        case Displacement(copy):
            is_allowed = not has_locks(old) or (copy is not None and copy.is_hidden)
        case _:
            locks = LockHistory() if new is None else lock_history(new)
            is_allowed = locks.merged(lock_history(old)) == locks
    return None if is_allowed else object_lock.LOCKED


def lifted_locks(removed: ObjectMetadata, grounds: Request | Mirror | Overwrite) -> LockHistory:
    """Returns the lock history that a permitted deletion saw, with the effect of its bypass."""
    locks = lock_history(removed) if may_have_locks(removed) else LockHistory()
    if isinstance(grounds, Mirror):
        return locks.bypassed().released()
    is_bypass = isinstance(grounds, Request) and grounds.bypasses_governance
    return locks.bypassed() if is_bypass else locks


def as_mirrored(metadata: ObjectMetadata, hlc: int) -> ObjectMetadata:
    """Marks the locks of a newly imported version as copies of its source's locks."""
    marks = [mirror_mark(name) for name in (RETENTION, LEGAL_HOLD) if getattr(metadata, name)]
    return with_change_timestamps(metadata, marks, hlc)


def write_newest(
    transaction: Transaction,
    place: tuple[int, str],
    current: Version | None,
    new: Version,
    unreferenced: Content,
    statistics: BucketStatistics,
    removal: Removal,
) -> Rejected | None:
    """Stores a client's object or delete marker. A null version replaces the key's null version.

    `unreferenced` is the part of the new content that needs references.
    """
    replaced = current
    if statistics.versioning:
        is_null = new[0].is_null_version
        replaced = find_version(transaction, *place, NULL_VERSION) if is_null else None
    is_in_place = not statistics.versioning and not new[0].is_delete_marker
    if replaced is not None:
        overwrite = Overwrite(
            physical_ms_of(removal.hlc), (new, statistics) if is_in_place else None
        )
        if refusal := revise_version(transaction, place, replaced, None, overwrite):
            return refusal
    # Acquire first, because the new version may share blobs with the version that it replaces.
    if unreferenced.extents:
        acquire(unreferenced, transaction)
    if replaced is not None:
        removal.release_content(replaced[1], replaced[0].version_id)
        if is_in_place:
            return None
        current = find_object_with_content(transaction, *place) if statistics.versioning else None
        counted = find_statistics(transaction, place[0])
        assert counted is not None, "every bucket has counters"
        statistics = counted
    put_newest(transaction, *place, current, new, statistics)
    return None


def _as_enforced(old: ObjectMetadata, new: ObjectMetadata | None, now_ms: int) -> ObjectMetadata:
    """Returns a version with the retention that a removal or a new retention has to respect."""
    if new is not None and not _new_timestamp(old, new, RETENTION):
        return old
    return replace(old, retention=retention_at(old, now_ms))


def _request_refusal(
    old: ObjectMetadata, new: ObjectMetadata | None, request: Request
) -> Rejected | None:
    now_ms, bypasses = request
    if new is None:
        return object_lock.removal_refusal(old, now_ms, bypasses_governance=bypasses)
    requested = new.retention or object_lock.NO_RETENTION
    return object_lock.retention_refusal(old, requested, now_ms, bypasses_governance=bypasses)


def _mirror_refusal(
    old: ObjectMetadata, new: ObjectMetadata | None, mirror: Mirror
) -> Rejected | None:
    if (new is None or not new.legal_hold) and _is_client_lock(old, LEGAL_HOLD, mirror):
        return _CLIENT_LOCK
    is_client_lock = _is_client_lock(old, RETENTION, mirror)
    request = Request(mirror.now_ms, bypasses_governance=not is_client_lock)
    refusal = _request_refusal(replace(old, legal_hold=False), new, request)
    return _CLIENT_LOCK if refusal is not None and is_client_lock else refusal


def _is_client_lock(metadata: ObjectMetadata, name: str, mirror: Mirror) -> bool:
    """Returns whether a lock is in force, and there is no proof that an import has set it."""
    changed, locks = change_timestamps(metadata), lock_history(metadata)
    in_force = locks.in_force(mirror.now_ms)
    if not (in_force if name == RETENTION else locks.is_held):
        return False
    mirrored_hlc = changed.get(mirror_mark(name), 0)
    if not mirrored_hlc and physical_ms_of(changed.get(IMPORTED, 0)) >= mirror.started_ms:
        mirrored_hlc = changed.get(IMPORTED, 0)  # This import began before the upgrade.
    is_concurrent = name == RETENTION and len(in_force) > 1
    return not mirrored_hlc or changed.get(name, 0) > mirrored_hlc or is_concurrent


def _with_recorded_change(
    old: ObjectMetadata, new: ObjectMetadata, grounds: Request | Mirror
) -> ObjectMetadata:
    """Adds a permitted change to a version's lock history."""
    stamps = {
        name: hlc for name in (RETENTION, LEGAL_HOLD) if (hlc := _new_timestamp(old, new, name))
    }
    if not stamps:
        return new
    locks = lock_history(old)
    if RETENTION in stamps:
        if _request_refusal(_as_enforced(old, new, grounds.now_ms), new, Request(grounds.now_ms)):
            locks = locks.bypassed()
        locks = with_retention(locks, new.retention, stamps[RETENTION])
    if LEGAL_HOLD in stamps:
        placed = LockHistory(held_hlc=stamps[LEGAL_HOLD])
        locks = locks.merged(placed) if new.legal_hold else locks.released()
    for name, hlc in stamps.items():
        # An import that extends a client's lock does not gain the right to lift that lock.
        if isinstance(grounds, Mirror) and not _is_client_lock(old, name, grounds):
            new = with_change_timestamps(new, [mirror_mark(name)], hlc)
    return with_lock_history(new, locks)


def _new_timestamp(old: ObjectMetadata, new: ObjectMetadata, name: str) -> int:
    """Returns the timestamp at which `new` sets an attribute, or 0 if it leaves the attribute."""
    hlc = change_timestamps(new).get(name, 0)
    return 0 if hlc == change_timestamps(old).get(name, 0) else hlc
