"""RenameObject, which changes an object's key without moving any data.

Permissions and conditions are checked against a snapshot. The command identifies the objects in
that snapshot, and the gateway retries if `apply` finds that they have changed. A repeated request
with the same token produces the same commit ID, so it executes only once.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from rucket.model.errors import ConditionalRequestConflict, InvalidBucketState
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.objects.content_sizes import check_not_truncated
from rucket.service.commits import committed_or_conflicted, new_commit_id
from rucket.service.s3.kept_keys import keep_distinct
from rucket.state.commands import RenameObject
from rucket.state.outcomes import Committed
from rucket.state.rows import find_object_with_content
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.placement import placement_group

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from rucket.model.records import BucketInfo, ObjectMetadata, Record
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

ATTEMPTS_MAX = 5


class RenameTargets(NamedTuple):
    """The objects involved in an authorized rename, as of a snapshot.

    Attributes:
        source: The source object, or None if it may already have been renamed.
    """

    bucket: BucketInfo
    source: ObjectMetadata | None
    replaced: ObjectMetadata | None


RenameLookup = Callable[["Snapshot", bool], RenameTargets]
"""Looks up the source and destination objects, and raises S3Error if the rename is not allowed.

The Boolean argument allows the source to be missing, because an earlier attempt of the same request
may have succeeded.
"""


async def rename_object(
    context: ServiceContext,
    lookup: RenameLookup,
    source_key: str,
    key: str,
    token: str,
    commit: Callable[[RenameObject], Awaitable[Record]] | None = None,
) -> None:
    """Renames an object. Durable on return.

    Args:
        key: The new key.
        token: The request's idempotency token, or an empty string.
        commit: Replaces the context's `commits` port.

    Raises:
        S3Error: Raised by `lookup`.
        InvalidBucketState: The bucket has or has had versioning.
        ConditionalRequestConflict: The objects changed during every attempt.
    """
    for attempt in range(ATTEMPTS_MAX):
        is_repeatable = bool(token) and attempt == 0
        bucket, source, replaced = await context.index.look_up(
            partial(_run_lookup, lookup, source_key, is_repeatable=is_repeatable)
        )
        if bucket.versioning:
            raise InvalidBucketState(
                "Objects can be renamed only in buckets that have never had versioning enabled. "
                "Copy the object and delete the old one.",
                BucketName=bucket.name,
            )
        await keep_distinct(context, bucket, [source_key])
        # If the same request has already succeeded, the object is at the new key.
        renamed = source or replaced
        assert renamed is not None, "a missing object was rejected earlier"
        name = name_of(renamed)
        commit_id = new_commit_id(context)
        if is_repeatable:
            parts = (token, str(bucket.bucket_id), source_key, key, str(name.hlc))
            digest = hashlib.blake2b(name.version_id, digest_size=ID_SIZE_BYTES)
            digest.update("\0".join(parts).encode())
            commit_id = digest.digest()
        command = RenameObject(
            commit_id=commit_id,
            bucket_id=bucket.bucket_id,
            source_key=source_key,
            source=name,
            key=key,
            replaced=None if replaced is None else name_of(replaced),
            placement_group=placement_group(bucket.bucket_id, key),
            bucket_name=bucket.name,
            size_bytes=renamed.size_bytes,
            etag=renamed.etag,
            owner_id=renamed.owner_id,
        )
        outcome = committed_or_conflicted(await (commit or context.commits.commit)(command))
        if isinstance(outcome, Committed):
            return
    raise ConditionalRequestConflict


def _run_lookup(
    lookup: RenameLookup, source_key: str, snapshot: Snapshot, *, is_repeatable: bool
) -> RenameTargets:
    targets = lookup(snapshot, is_repeatable)
    # A damaged object may change its name, but must not take the place of another object.
    if targets.replaced is not None and (
        found := find_object_with_content(snapshot, targets.bucket.bucket_id, source_key)
    ):
        check_not_truncated(*found)
    return targets
