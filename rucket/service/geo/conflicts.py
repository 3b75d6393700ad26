"""Lists and restores conflicts, which are versions that lost to a concurrent write in another
region.

Conflicts expire after a retention period, unless versioning has preserved them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import InvalidArgument, InvalidBucketState, NoSuchVersion
from rucket.model.identifiers.imported_ids import modified_ms
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.objects.content_sizes import check_not_truncated
from rucket.model.records import VersionName
from rucket.service.commits import committed, new_commit_id
from rucket.service.geo.progress.kept_data import is_obsolete
from rucket.service.geo.setting_conflicts import SettingConflictView, list_setting_conflicts
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.versions import commit_to_bucket
from rucket.state.commands import ForgetHistory, ForgottenRow, PutObject
from rucket.state.regions.causality import history_of_copy
from rucket.state.regions.registers import (
    RegisterKind,
    find_register,
    recorded_changes,
    registers_of,
)
from rucket.state.rules.overtaking_deletions import overtaking_deletion
from rucket.state.versions.late_versioning import is_preserved
from rucket.state.versions.object_versions import find_version
from rucket.state.versions.tombstones import (
    conflicts_of,
    decode_history_key,
    find_conflict,
    history_key,
)

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, Conflict, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.state.versions.object_versions import Version

CONFLICTS_PER_PAGE: Final = 1000
_ID_SIZE_BYTES: Final = 8 + ID_SIZE_BYTES


class ConflictView(msgspec.Struct, frozen=True):
    """A version that lost a conflict.

    Attributes:
        id: The ID to pass to `restore_conflict`.
        region, written_ms: Where and when the version was written.
        is_hidden: Whether the version must be restored before it can be read. Otherwise, it is a
            regular version of the key.
        is_kept_by_lock: Whether another region deleted or overwrote the version without having seen
            its Object Lock, so that the version was kept.
        is_preserved: Whether the hidden version never expires, because another region replaced it
            without knowing that versioning was enabled.
        deleted_in: The region that deleted the version, if the deletion arrived before earlier
            writes of that region. The version is kept until those writes have arrived.
    """

    bucket: str
    key: str
    id: str
    region: str
    written_ms: int
    size_bytes: int
    etag: str
    is_hidden: bool
    is_kept_by_lock: bool = False
    is_preserved: bool = False
    deleted_in: str = ""


class RenamedBucket(msgspec.Struct, frozen=True):
    """A bucket that was renamed because another owner had already created a bucket with that
    name.
    """

    name: str
    renamed_to: str


class RenamedUser(msgspec.Struct, frozen=True):
    """A user who was renamed because of a name conflict.

    Two regions each had a user with this name before they joined multi-region replication.
    """

    name: str
    renamed_to: str


class Conflicts(msgspec.Struct, frozen=True):
    """A page of the conflicts between regions.

    Attributes:
        next_after: The marker for the next page. Empty on the last page.
        settings: The conflicts between settings. Only the first page lists them.
    """

    versions: tuple[ConflictView, ...]
    buckets: tuple[RenamedBucket, ...]
    next_after: str = ""
    users: tuple[RenamedUser, ...] = ()
    settings: tuple[SettingConflictView, ...] = ()


def list_conflicts(context: ServiceContext, bucket: str, after: str) -> Conflicts:
    """Returns a page of conflicts for a bucket, or for all buckets."""
    try:
        position = bytes.fromhex(after)
    except ValueError as error:
        raise InvalidArgument(
            "The parameter `after` must be the marker that a previous page returned."
        ) from error
    with context.index.snapshot() as snapshot:
        found = conflicts_of(snapshot, position, CONFLICTS_PER_PAGE, bucket)
        listed = [(key, each) for key, each in found if not is_obsolete(snapshot, each)]
        clashes = registers_of(snapshot, RegisterKind.CLASH)
        user_clashes = registers_of(snapshot, RegisterKind.USER_CLASH)
        settings = [] if after else list_setting_conflicts(snapshot, bucket)
    views = []
    for row_key, conflict in listed:
        bucket_name, key, version = decode_history_key(row_key)
        metadata, deletion = conflict.metadata, overtaking_deletion(conflict.metadata)
        views.append(
            ConflictView(
                bucket_name,
                key,
                version.hlc.to_bytes(8).hex() + version.version_id.hex(),
                metadata.home_region,
                modified_ms(metadata),
                metadata.size_bytes,
                metadata.etag,
                conflict.is_hidden,
                is_kept_by_lock=conflict.winner == version,
                is_preserved=is_preserved(conflict),
                deleted_in="" if deletion is None else deletion.region,
            )
        )
    renamed = tuple(RenamedBucket(name, register.detail) for name, register in clashes)
    next_after = found[-1][0].hex() if len(found) == CONFLICTS_PER_PAGE else ""
    users = tuple(RenamedUser(name, register.detail) for name, register in user_clashes)
    return Conflicts(tuple(views), renamed, next_after, users, tuple(settings))


async def restore_conflict(
    context: ServiceContext, bucket_name: str, key: str, conflict_id: str
) -> None:
    """Restores a version that lost a conflict, by copying it to a new current version.

    Raises:
        NoSuchBucket, NoSuchVersion: The bucket or the conflict does not exist.
        InvalidBucketState: The bucket's name has passed to another account.
    """
    name = parse_conflict_id(conflict_id)
    bucket, conflict, (metadata, content) = await context.index.look_up(
        lambda snapshot: find_losing_version(snapshot, bucket_name, key, name)
    )
    check_not_truncated(metadata, content)
    command = PutObject(
        new_commit_id(context),
        bucket.bucket_id,
        key,
        msgspec.structs.replace(
            metadata, home_region=context.settings.region, history=history_of_copy(metadata)
        ),
        content,
        shares_blobs=bool(content.extents),
        bucket_name=bucket.name,
        is_copy=True,
        versioning=bucket.versioning,
    )
    committed(await commit_to_bucket(context, command))
    forgotten = ForgottenRow(history_key(bucket_name, key, name), conflict.noted_hlc)
    commit_id = new_commit_id(context)
    committed(await context.commits.commit(ForgetHistory(commit_id, conflicts=(forgotten,))))


def parse_conflict_id(conflict_id: str) -> VersionName:
    """Returns the name of the version that has lost.

    Raises:
        InvalidArgument: The ID is malformed.
    """
    try:
        packed = bytes.fromhex(conflict_id)
    except ValueError:
        packed = b""
    if len(packed) < _ID_SIZE_BYTES:
        raise InvalidArgument("The conflict ID is not valid. Use an ID from the list of conflicts.")
    return VersionName(int.from_bytes(packed[:8]), packed[8:])


def find_losing_version(
    snapshot: Snapshot, bucket_name: str, key: str, name: VersionName
) -> tuple[BucketInfo, Conflict, Version]:
    """Looks up a conflict and its version. Raises the errors of `restore_conflict`."""
    bucket = existing_bucket(snapshot, bucket_name)
    if (conflict := find_conflict(snapshot, bucket_name, key, name)) is None:
        raise NoSuchVersion(Key=key)
    _check_owner(snapshot, bucket, conflict.metadata)
    if conflict.is_hidden:
        return bucket, conflict, (conflict.metadata, conflict.content)
    if (found := find_version(snapshot, bucket.bucket_id, key, name)) is None:
        raise NoSuchVersion(Key=key)
    return bucket, conflict, found


def _check_owner(snapshot: Snapshot, bucket: BucketInfo, version: ObjectMetadata) -> None:
    """Conflicts are stored by bucket name, and so outlive the bucket to which they were written."""
    removals = recorded_changes(snapshot, RegisterKind.REMOVAL, bucket.name)
    ends = [hlc for owner_id, hlc in removals.items() if owner_id != bucket.owner_id]
    if (clash := find_register(snapshot, RegisterKind.CLASH, bucket.name)) is not None:
        ends.append(clash.hlc)
    if version.owner_id != bucket.owner_id and any(hlc > version.hlc for hlc in ends):
        raise InvalidBucketState(
            f"The version was written to another account's bucket with the name {bucket.name}. "
            "It can be restored only while that account owns a bucket with this name."
        )
