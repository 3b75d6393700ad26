"""Writes an existing version again as the current version, without moving its data.

Unlike CopyObject, a rewrite has no size limit and keeps every attribute of its source: the ETag,
parts, checksum, encryption, storage class, owner, ACL, tags and locks.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import msgspec

from rucket.model.errors import (
    ConditionalRequestConflict,
    InvalidBucketState,
    NoSuchKey,
    PreconditionFailed,
)
from rucket.model.objects.content_sizes import check_not_truncated
from rucket.model.records import ReplicationStatus
from rucket.service.commits import committed_or_conflicted, new_commit_id
from rucket.service.s3.new_objects import ObjectDescription, new_metadata
from rucket.service.s3.versions import ATTEMPTS_MAX, written_version_id
from rucket.state.commands import PutObject, WriteCondition
from rucket.state.outcomes import Committed
from rucket.state.regions.causality import history_of_copy
from rucket.state.rows import find_object
from rucket.state.rules.object_rules import ANY_ETAG
from rucket.state.versions.object_versions import VERSIONING_SUSPENDED, has_other_null_version
from rucket.state.versions.revisions import GUARD, revision_condition

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.records import BucketInfo, Content, CopiedVersion, ObjectMetadata, Retention
    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.state.versions.moves import FormerName


class Rewrite(NamedTuple):
    """An authorized rewrite.

    Attributes:
        metadata: The source's metadata with any changes applied.
        moved_from, copied_from: See `PutObject`.
    """

    bucket: BucketInfo
    metadata: ObjectMetadata
    content: Content
    moved_from: FormerName | None = None
    copied_from: CopiedVersion | None = None


def concurrent_change_error() -> PreconditionFailed:
    """Returns the error for an object that another request has changed."""
    return PreconditionFailed(
        "The object has changed since you read it, so nothing was written. Read the object again "
        "and repeat your change."
    )


def active_retention(metadata: ObjectMetadata, now_ms: int) -> Retention | None:
    """Returns a version's retention, unless it has expired."""
    retention = metadata.retention
    return retention if retention is not None and retention.retain_until_ms > now_ms else None


async def rewrite(
    context: ServiceContext, requester: Requester, key: str, plan: Callable[[Snapshot], Rewrite]
) -> str | None:
    """Like `commit_rewrite`, but returns the ID of the new version, or None for a null version."""
    return written_version_id(await commit_rewrite(context, requester, key, plan))


async def commit_rewrite(
    context: ServiceContext, requester: Requester, key: str, plan: Callable[[Snapshot], Rewrite]
) -> Committed:
    """Commits a rewrite.

    Args:
        plan: Looks up the source, and raises S3Error if the rewrite is not allowed.

    Raises:
        PreconditionFailed: The current version changed after `plan` had seen it.
        InvalidBucketState: The new version would permanently replace another version.
        CorruptionError: The source is truncated.
    """
    with context.readers.begin():
        for _ in range(ATTEMPTS_MAX):
            command = await context.index.look_up(
                lambda snapshot: _command(context, snapshot, requester, key, plan(snapshot))
            )
            try:
                outcome = committed_or_conflicted(await context.commits.commit(command))
            except (PreconditionFailed, NoSuchKey) as error:
                raise concurrent_change_error() from error
            if isinstance(outcome, Committed):
                return outcome
    raise ConditionalRequestConflict


def _command(
    context: ServiceContext, snapshot: Snapshot, requester: Requester, key: str, planned: Rewrite
) -> PutObject:
    bucket, source, content, moved_from, copied_from = planned
    check_not_truncated(source, content)
    is_suspended = bucket.versioning == VERSIONING_SUSPENDED
    if is_suspended and has_other_null_version(snapshot, bucket.bucket_id, key, source):
        raise InvalidBucketState(
            "This change would permanently overwrite the object's 'null' version, because "
            "versioning is suspended. To keep that version, enable versioning. If you do not "
            "need that version, delete it first."
        )
    retention = active_retention(source, context.clock.wall_ms())
    defaults = new_metadata(context, bucket, requester, ObjectDescription(retention=retention))
    current = find_object(snapshot, bucket.bucket_id, key)
    return PutObject(
        commit_id=new_commit_id(context),
        bucket_id=bucket.bucket_id,
        key=key,
        metadata=msgspec.structs.replace(
            source,
            retention=defaults.retention,
            home_region=context.settings.region,
            replication_status=ReplicationStatus(),
            history=history_of_copy(source),
        ),
        content=content,
        condition=(
            WriteCondition(if_none_match=(ANY_ETAG, GUARD))
            if current is None
            else WriteCondition(if_match=(revision_condition(current),))
        ),
        shares_blobs=bool(content.extents),
        bucket_name=bucket.name,
        is_copy=True,
        versioning=bucket.versioning,
        moved_from=moved_from,
        copied_from=copied_from,
    )
