"""Finds the items that a command changed, and reads their state for replication. No I/O.

Replication sends the current state of a version, bucket, user or key, not the operation.
Intermediate states can therefore be skipped, duplicates are harmless, and a full sync uses the same
messages. Each region sends only its own changes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.records import NULL_VERSION, VersionName
from rucket.ports.index import Table
from rucket.state.command_properties import properties_of, unhandled
from rucket.state.commands import (
    BindGrants,
    ChangeImport,
    ChangeImportedVersion,
    ChangeObject,
    CompleteMultipartUpload,
    CreateBucket,
    CreateIamUser,
    DeleteAccessKey,
    DeleteBucket,
    DeleteIamUser,
    DeleteObject,
    DeleteUser,
    MergeBucket,
    MergeRemoval,
    MergeUser,
    MergeVersion,
    PutAccessKey,
    PutBucketConfiguration,
    PutBucketVersioning,
    PutEntities,
    PutObject,
    PutUser,
    RenameObject,
)
from rucket.state.iam.kinds import TRUST_POLICY
from rucket.state.iam.user_facts import USER_KINDS, USER_NAME
from rucket.state.regions.causality import change_timestamps, is_newer
from rucket.state.regions.registers import RegisterKind, find_register
from rucket.state.regions.setting_requests import Setting, bucket_setting_of
from rucket.state.rows import (
    OBJECT,
    find_object_with_content,
    find_statistics,
    prefix_end,
    versions_prefix,
)
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.rules.user_commands import needs_resend
from rucket.state.versions.blind_deletions import may_delete_blindly
from rucket.state.versions.expirations import marker_name
from rucket.state.versions.late_versioning import derived_marker, preserved_here
from rucket.state.versions.lock_history import has_locks
from rucket.state.versions.moves import move_of_rename
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstones import (
    defeats_deletion,
    find_any_tombstone,
    find_conflict,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.entities import EntityKey
    from rucket.model.records import BucketState, Move, Record, Tombstone, VersionHistory
    from rucket.ports.index import Snapshot
    from rucket.state.commands import Command, SettingCommand
    from rucket.state.versions.object_versions import Version

_VERSIONS_SCANNED_MAX = 1000
"""The maximum number of versions to search per key when looking for a change.

A stream should never lag by this many versions. If it does, a full sync finds the change.
"""


class VersionChange(msgspec.Struct, frozen=True):
    """A version was created or modified.

    Attributes:
        version: The version, or None for the version that was modified at `changed_hlc`.
        former_names: The keys and versions that the object had before it was renamed or moved
            (`rucket.state.versions.moves`).
        is_rename: Whether the same command removed the version under its former name.
        move: Set if the version is the delete marker that completes a move.
        acl: The new ACL, if the log shows that the change has set one.
    """

    bucket_id: int
    bucket_name: str
    key: str
    version: VersionName | None
    changed_hlc: int = 0
    former_names: tuple[tuple[str, VersionName], ...] = ()
    is_rename: bool = False
    move: Move | None = None
    acl: bytes | None = None


class RemovalChange(msgspec.Struct, frozen=True):
    """A version was permanently deleted.

    Attributes:
        move: Set if the log shows that the deletion completes a move or a rename. The deletion must
            not reach another region before the replacement (`rucket.service.geo.moves.move_order`).
    """

    bucket_id: int
    bucket_name: str
    key: str
    version: VersionName = NULL_VERSION
    move: Move | None = None


class BucketChange(msgspec.Struct, frozen=True):
    """A bucket was created, configured or deleted.

    Attributes:
        changed_hlc: The timestamp of the change, or None during a full sync.
    """

    name: str
    changed_hlc: int | None = None


class UserChange(msgspec.Struct, frozen=True):
    """A user was created, modified or deleted.

    Attributes:
        name: The user name. Empty if only the canonical ID is known.
        canonical_id: Identifies the user even after a rename. Empty if only the name is known.
        access_key_id: Identifies the user as the owner of this key, even after a rename.
    """

    name: str
    canonical_id: str = ""
    access_key_id: str = ""


class AccessKeyChange(msgspec.Struct, frozen=True):
    """An access key was created or deleted."""

    access_key_id: str


class EntityChange(msgspec.Struct, frozen=True):
    """An entity was written or deleted."""

    key: EntityKey


Change = VersionChange | RemovalChange | BucketChange | UserChange | AccessKeyChange | EntityChange


def changes_of(command: Record, hlc: int) -> tuple[Change, ...]:
    """Returns the changes to replicate for a command that took effect at the given timestamp."""
    if not properties_of(command).reaches_regions:
        return ()
    match command:
        case PutObject(moved_from=old) if old is not None:
            return (msgspec.structs.replace(_version_created(command, hlc), former_names=(old,)),)
        case PutObject() | CompleteMultipartUpload():
            return (_version_created(command, hlc),)
        case DeleteObject():
            location = command.bucket_id, command.bucket_name, command.key
            if command.versioning and command.version is None:
                return (VersionChange(*location, marker_name(command, hlc), move=command.move),)
            return (RemovalChange(*location, command.version or NULL_VERSION, command.move),)
        case RenameObject():
            location = command.bucket_id, command.bucket_name, command.source_key
            removed = RemovalChange(*location, move=move_of_rename(command, hlc))
            created, names = _version_created(command, hlc), ((command.source_key, command.source),)
            return msgspec.structs.replace(created, former_names=names, is_rename=True), removed
        case ChangeObject():
            location = command.bucket_id, command.bucket_name, command.key
            has_version_id = command.version not in (None, NULL_VERSION)
            version = command.version if has_version_id else None
            return (VersionChange(*location, version, hlc, acl=command.changes.acl),)
        case CreateBucket() | DeleteBucket():
            return (BucketChange(command.name, hlc),)
        case PutBucketConfiguration() | PutBucketVersioning():
            requests = _request_changes(command, [bucket_setting_of(command)])
            return BucketChange(command.bucket_name, hlc), *requests
        case ChangeImport():
            return (BucketChange(command.bucket_name, hlc),)
        case PutUser():
            return (UserChange(command.user.name, command.user.canonical_id),)
        case CreateIamUser():
            # A region with an earlier version drops the name, and gets it after its upgrade.
            user_id = command.user.canonical_id
            return UserChange(command.user.name, user_id), EntityChange(USER_NAME.key(user_id))
        case DeleteUser() | DeleteIamUser():
            return (UserChange(command.name),)
        case PutAccessKey():
            name, key_id = command.access_key.user_name, command.access_key.access_key_id
            return UserChange(name, access_key_id=key_id), AccessKeyChange(key_id)
        case DeleteAccessKey():
            return (AccessKeyChange(command.access_key_id),)
        case MergeBucket():
            return (BucketChange(command.state.name, hlc),)
        case ChangeImportedVersion():
            place = command.bucket_id, command.bucket_name, command.key, command.version
            return (
                RemovalChange(*place) if command.changes is None else VersionChange(*place, hlc),
            )
        case MergeVersion(imported=terms) if terms is not None:
            location = command.bucket_id, command.bucket_name, command.key
            created = VersionChange(*location, name_of(command.metadata))
            replaced = () if terms.replaced is None else (RemovalChange(*location, terms.replaced),)
            return created, *replaced
        case MergeVersion():
            return () if command.bucket is None else (BucketChange(command.bucket_name, hlc),)
        case MergeUser():
            user_id = "" if command.user is None else command.user.canonical_id
            return (UserChange(command.name, user_id),)
        case PutEntities():
            keys = [write.key for write in command.writes]
            users = [UserChange("", key.owner) for key in keys if key.kind in USER_KINDS]
            requests = _request_changes(command, map(Setting.of_entity, keys))
            return (*users, *map(EntityChange, keys), *requests)
        case BindGrants():
            return tuple(
                EntityChange(TRUST_POLICY.key(each.owner))
                if each.is_role
                else BucketChange(each.owner, hlc)
                for each in command.policies
            )
        case _:
            raise unhandled(command, "reaches_regions")


def _request_changes(command: SettingCommand, settings: Iterable[Setting]) -> list[Change]:
    """Returns the changes that send a command's requests, even if other changes have won."""
    if command.dependencies is None:
        return []
    return [EntityChange(setting.change_key(command.region)) for setting in settings]


def _version_created(
    command: PutObject | CompleteMultipartUpload | RenameObject, hlc: int
) -> VersionChange:
    version = VersionName(hlc, command.commit_id)
    return VersionChange(command.bucket_id, command.bucket_name, command.key, version)


def should_replicate(snapshot: Snapshot, command: Command) -> bool:
    """Returns whether this region is responsible for replicating a command's changes.

    Changes from other regions are not forwarded, except for a bucket or user whose merged state
    differs from the received state.
    """
    if isinstance(command, MergeUser):
        return needs_resend(snapshot, command)
    if not isinstance(command, MergeBucket):
        return True
    local, remote = bucket_state(snapshot, command.state.name), command.state
    if local is None or local.bucket is None or remote.bucket is None:
        return local != remote
    bucket = msgspec.structs.replace(local.bucket, bucket_id=remote.bucket.bucket_id)
    return msgspec.structs.replace(local, bucket=bucket) != remote


def idle_changes(snapshot: Snapshot, command: Command, hlc: int) -> tuple[Change, ...]:
    """Returns the changes to replicate for a command that is recorded as having no effect."""
    return changes_of(command, hlc) if may_delete_blindly(snapshot, command) else ()


def returned_changes(snapshot: Snapshot, command: Command) -> tuple[Change, ...]:
    """Returns the versions that a merge has kept or derived, and that other regions may lack.

    Such a command is often recorded as having no effect.
    """
    if not isinstance(command, MergeRemoval | MergeVersion):
        return ()
    statistics = find_statistics(snapshot, command.bucket_id)
    if statistics is None or not statistics.versioning:
        return ()  # Object Lock needs versioning too.
    location = command.bucket_id, command.bucket_name, command.key
    names = [*_kept_by_lock(snapshot, command), *_kept_by_versioning(snapshot, command)]
    return tuple(VersionChange(*location, name) for name in names)


def _kept_by_versioning(
    snapshot: Snapshot, command: MergeRemoval | MergeVersion
) -> list[VersionName]:
    """Returns the results of `rucket.state.versions.late_versioning`."""
    place = command.bucket_name, command.key
    if isinstance(command, MergeVersion) and command.metadata.is_null_version:
        return preserved_here(snapshot, *place, name_of(command.metadata))
    if isinstance(command, MergeRemoval) and command.version != NULL_VERSION:
        return []
    is_removal = isinstance(command, MergeRemoval)
    names = preserved_here(snapshot, *place, NULL_VERSION) if is_removal else []
    marker = derived_marker(snapshot, *place)
    if marker is None or (isinstance(command, MergeVersion) and command.metadata.hlc >= marker.hlc):
        return names
    is_stored = find_version(snapshot, command.bucket_id, command.key, name_of(marker)) is not None
    return [*names, name_of(marker)] if is_stored else names


def _kept_by_lock(snapshot: Snapshot, command: MergeRemoval | MergeVersion) -> list[VersionName]:
    """Returns the version that a lock has kept from another region's deletion or overwrite."""
    if isinstance(command, MergeVersion) and not command.metadata.is_null_version:
        return []
    name = command.version if isinstance(command, MergeRemoval) else NULL_VERSION
    found = find_version(snapshot, command.bucket_id, command.key, name)
    if found is None or not has_locks(found[0]):
        return []
    if isinstance(command, MergeVersion):
        # The merge may have withdrawn the ACL because of a delete marker that was never sent.
        ours, theirs = (change_timestamps(it).get("acl", 0) for it in (found[0], command.metadata))
        is_withdrawn = ours > theirs and name_of(found[0]) == name_of(command.metadata)
        is_kept = is_withdrawn or is_newer(command.metadata, found[0])
    else:
        is_kept = defeats_deletion(snapshot, command.bucket_name, command.key, found[0])
    return [name_of(found[0])] if is_kept else []


def has_renamed_bucket(snapshot: Snapshot, command: Command, hlc: int) -> bool:
    """Returns whether a command renamed a bucket, which affects all of the bucket's objects."""
    if isinstance(command, MergeBucket):
        name = command.state.name
    elif isinstance(command, MergeVersion) and command.bucket is not None:
        name = command.bucket_name
    else:
        return False
    register = find_register(snapshot, RegisterKind.CLASH, name)
    return register is not None and register.hlc == hlc


def find_changed_bucket(snapshot: Snapshot, change: BucketChange) -> BucketState | None:
    """Returns the current state of a bucket that was created, configured or deleted.

    Returns None if a later command has deleted the bucket. That deletion will be sent in log order,
    so that the bucket's objects are deleted first.
    """
    state = bucket_state(snapshot, change.name)
    if state is None or change.changed_hlc is None:
        return state
    # The deleted bucket may have had another owner than the bucket that has taken its name.
    removed_hlc = state.hlc if state.bucket is None else max(state.removed.values(), default=0)
    return state if removed_hlc <= change.changed_hlc else None


def find_changed_versions(snapshot: Snapshot, change: VersionChange) -> list[Version]:
    """Returns the current state of a changed version, even if it is hidden after losing a conflict.

    The list is empty if the version no longer exists. If the change specifies no version, the list
    contains every version modified at that timestamp, which is usually a single version.
    """
    if change.version is None:
        return _versions_changed_at(snapshot, change)
    found = find_version(snapshot, change.bucket_id, change.key, change.version)
    if found is not None:
        return [found]
    conflict = find_conflict(snapshot, change.bucket_name, change.key, change.version)
    if conflict is None or not conflict.is_hidden:
        return []
    return [(conflict.metadata, conflict.content)]


def _versions_changed_at(snapshot: Snapshot, change: VersionChange) -> list[Version]:
    found = []
    current = find_object_with_content(snapshot, change.bucket_id, change.key)
    if current is not None and _was_changed(current[0].history, change.changed_hlc):
        found.append(current)
    start = versions_prefix(change.bucket_id, change.key)
    stop = prefix_end(start)
    for _, value in snapshot.scan(Table.OBJECT_VERSIONS, start, stop, _VERSIONS_SCANNED_MAX):
        metadata = OBJECT.decode(value)
        if _was_changed(metadata.history, change.changed_hlc):
            version = find_version(snapshot, change.bucket_id, change.key, name_of(metadata))
            assert version is not None, "the row was listed in this snapshot"
            found.append(version)
    return found


def _was_changed(history: VersionHistory | None, hlc: int) -> bool:
    return history is not None and hlc in history.changed.values()


def find_removal(snapshot: Snapshot, change: RemovalChange) -> tuple[VersionName, Tombstone] | None:
    """Returns the tombstone of a deleted version, or None if the tombstone no longer exists."""
    location = change.bucket_name, change.key
    # A null version may have been specified by its ID.
    for version in (change.version, NULL_VERSION):
        # A region that lacks the tombstones of a previous owner would restore that owner's bucket.
        tombstone = find_any_tombstone(snapshot, *location, version)
        if tombstone is not None:
            return version, tombstone
    return None
