"""Deletes a known current version, without affecting any other version of its key."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import InvalidBucketState, NoSuchKey, PreconditionFailed
from rucket.service.commits import committed, new_commit_id
from rucket.service.s3.kept_keys import keep_distinct
from rucket.service.s3.rewriting import concurrent_change_error
from rucket.state.commands import DeleteCondition, DeleteObject
from rucket.state.versions.object_versions import (
    VERSIONING_SUSPENDED,
    find_version,
    has_other_null_version,
)
from rucket.state.versions.revisions import revision_condition

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, Move, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext


def check_keeps_null_version(snapshot: Snapshot, bucket: BucketInfo, key: str) -> None:
    """Raises InvalidBucketState if writing or deleting a key would replace a noncurrent version."""
    if bucket.versioning != VERSIONING_SUSPENDED:
        return
    newest = find_version(snapshot, bucket.bucket_id, key, None)
    if newest is not None and has_other_null_version(snapshot, bucket.bucket_id, key, newest[0]):
        raise InvalidBucketState(
            "This change would permanently delete the object's older 'null' version, because "
            "versioning is suspended. To keep that version, enable versioning. If you do not "
            "need that version, delete it first."
        )


async def delete_unchanged(
    context: ServiceContext,
    bucket: BucketInfo,
    key: str,
    current: ObjectMetadata,
    owner_id: str,
    move: Move | None = None,
) -> None:
    """Deletes an object if `current` is still its current version.

    Unlike an ordinary deletion, this one is not retried under another versioning state, in which
    it could destroy a version.

    Args:
        move: The link to the object's replacement, if the deletion completes a move.

    Raises:
        PreconditionFailed: The object has changed.
        ConditionalRequestConflict: The bucket's versioning state has changed.
    """
    await keep_distinct(context, bucket, [key])
    command = DeleteObject(
        commit_id=new_commit_id(context),
        bucket_id=bucket.bucket_id,
        key=key,
        condition=DeleteCondition(if_match=revision_condition(current)),
        bucket_name=bucket.name,
        versioning=bucket.versioning,
        requester_id=owner_id,
        move=move,
    )
    try:
        committed(await context.commits.commit(command))
    except (PreconditionFailed, NoSuchKey) as error:
        raise concurrent_change_error() from error
