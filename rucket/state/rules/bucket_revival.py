"""Restores a deleted bucket when a live version arrives from another region. No I/O.

The bucket is restored by the command that inserts the version. A version that has itself been
deleted, or whose data never arrives, therefore cannot bring back a bucket and its access settings.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.records import NULL_VERSION
from rucket.state.commands import MergeBucket
from rucket.state.outcomes import Committed, Conflicted, Outcome
from rucket.state.regions.causality import is_newer, newest_timestamp
from rucket.state.regions.registers import RegisterKind, find_register
from rucket.state.rows import find_bucket
from rucket.state.rules import version_merging
from rucket.state.rules.bucket_merging import has_ended_incarnation, is_merge_needed, merge_bucket
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.placement import placement_group
from rucket.state.versions.references import may_be_referenced
from rucket.state.versions.tombstone_merging import deletion_in_bucket_of
from rucket.state.versions.tombstones import (
    find_any_tombstone,
    find_conflict,
    is_deleted_by,
)
from rucket.state.versions.version_removal import checks_removals

if TYPE_CHECKING:
    from rucket.model.records import BucketState, ObjectMetadata
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import MergeVersion
    from rucket.state.versions.deferred_deletions import Removal


def is_deleted(snapshot: Snapshot, state: BucketState) -> bool:
    """Returns whether a remote bucket was deleted after its sender last learned of its creation."""
    if state.bucket is None:
        return False
    removal = find_register(snapshot, RegisterKind.REMOVAL, state.name, state.bucket.owner_id)
    return removal is not None and state.hlc <= removal.hlc


def revives_bucket(snapshot: Snapshot, state: BucketState, key: str, new: ObjectMetadata) -> bool:
    """Returns whether a remote version is live and needs its deleted bucket to be restored."""
    theirs = state.bucket
    if theirs is None or not (
        is_deleted(snapshot, state) or has_ended_incarnation(snapshot, state)
    ):
        return False
    if loses_name(snapshot, state):
        return False
    name = NULL_VERSION if new.is_null_version else name_of(new)
    row = find_any_tombstone(snapshot, state.name, key, name)
    tombstone = None if row is None else deletion_in_bucket_of(snapshot, row, theirs.owner_id)
    conflict = find_conflict(snapshot, state.name, key, name_of(new))
    if tombstone is not None and tombstone.hlc >= new.hlc:
        if is_deleted_by(snapshot, new, tombstone):
            return False
    elif conflict is not None and (conflict.is_hidden or not checks_removals(snapshot)):
        return False
    ours = find_bucket(snapshot, state.name)
    if ours is not None and ours.owner_id == theirs.owner_id:
        stored = find_version(snapshot, ours.bucket_id, key, name)
        if stored is not None and not is_newer(new, stored[0]):
            return False
    return is_merge_needed(snapshot, state, is_needed=True)


def loses_name(snapshot: Snapshot, state: BucketState) -> bool:
    """Returns whether an older local bucket of another owner has the name of a remote bucket."""
    ours, theirs = find_bucket(snapshot, state.name), state.bucket
    if ours is None or theirs is None or ours.owner_id == theirs.owner_id:
        return False
    return (ours.created_hlc, ours.owner_id) < (theirs.created_hlc, theirs.owner_id)


def merge_with_bucket(
    command: MergeVersion, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Merges a version whose bucket has been deleted, and restores the bucket if it is needed."""
    state, new = command.bucket, command.metadata
    if state is None or state.bucket is None or newest_timestamp(new) >= hlc:
        return Conflicted()
    if loses_name(transaction, state):
        return Conflicted()
    if command.winner is None and revives_bucket(transaction, state, command.key, new):
        if not may_be_referenced(command.content, transaction, is_shared=bool(command.upload_id)):
            return Conflicted()
        revival = MergeBucket(command.commit_id, state, is_needed=True)
        if not isinstance(merge_bucket(revival, hlc, transaction, removal), Committed):
            return Conflicted()
    bucket = find_bucket(transaction, state.name)
    if bucket is None or bucket.owner_id != state.bucket.owner_id:
        return Committed(hlc, version_id=new.version_id, existed=True)
    return version_merging.merge_version(
        in_bucket(command, bucket.bucket_id), hlc, transaction, removal
    )


def in_bucket(command: MergeVersion, bucket_id: int) -> MergeVersion:
    """Returns a command that merges the same version into an existing bucket."""
    group = placement_group(bucket_id, command.key)
    metadata = msgspec.structs.replace(command.metadata, placement_group=group)
    return msgspec.structs.replace(command, bucket_id=bucket_id, metadata=metadata, bucket=None)
