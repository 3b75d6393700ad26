"""Applies an operator's decision about versions that only some regions have."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from rucket.model.identifiers.version_ids import version_id_of
from rucket.model.messages.comparison_messages import Gap
from rucket.model.records import NULL_VERSION, Tombstone
from rucket.service.commits import new_commit_id
from rucket.state.commands import DeleteBucket, MergeRemoval
from rucket.state.outcomes import Committed
from rucket.state.regions.causality import version_vector_of
from rucket.state.rows import find_bucket
from rucket.state.versions.lock_history import with_terms
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.version_removal import (
    Request,
    lifted_locks,
    lock_refusal,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.messages.comparison_messages import Resolution
    from rucket.model.messages.region_messages import SentVersion
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.state.versions.object_versions import Version

_logger = logging.getLogger(__name__)


def gap_of(bucket_name: str, sent: SentVersion) -> Gap:
    """Describes an undecided version."""
    metadata = sent.metadata
    return Gap(
        bucket_name,
        sent.key,
        version_id_of(metadata),
        metadata.hlc,
        metadata.size_bytes,
        metadata.is_delete_marker,
    )


def resolution_for(gap: Gap, resolutions: Sequence[Resolution]) -> Resolution | None:
    """Returns the decision that covers a gap. If decisions disagree, the version is kept."""
    matching = [
        each
        for each in resolutions
        if each.bucket == gap.bucket
        and each.key in ("", gap.key)
        and each.version_id in ("", gap.version_id)
    ]
    return max(matching, key=lambda each: each.keeps, default=None)


async def delete_version(context: ServiceContext, gap: Gap, sent: SentVersion) -> bool:
    """Deletes an undecided version unless Object Lock protects it. Returns whether it is gone.

    The tombstone has the version's own timestamp, so it cannot affect a later write. The next
    comparison carries the tombstone to any other region that has the version.
    """
    name = name_of(sent.metadata)

    def find(snapshot: Snapshot) -> tuple[BucketInfo | None, Version | None]:
        bucket = find_bucket(snapshot, gap.bucket)
        found = None if bucket is None else find_version(snapshot, bucket.bucket_id, gap.key, name)
        return bucket, found

    bucket, found = await context.index.look_up(find)
    if bucket is None or found is None:
        return True
    metadata, subject = found[0], (gap.version_id, gap.key, gap.bucket)
    # A tombstone that a lock defeats would be reported as a conflict, so none is written.
    request = Request(context.clock.wall_ms())
    if context.index.read(lambda rows: lock_refusal(rows, metadata, None, request)) is not None:
        _logger.warning("Object Lock prevents deleting version %s of %r in bucket %s", *subject)
        return False
    tombstone = Tombstone(
        metadata.hlc, metadata.home_region, version_vector_of(metadata), owner_id=bucket.owner_id
    )
    tombstone = with_terms(tombstone, lifted_locks(metadata, request), request.now_ms)
    command = MergeRemoval(
        new_commit_id(context),
        bucket.bucket_id,
        bucket.name,
        gap.key,
        NULL_VERSION if metadata.is_null_version else name,
        tombstone,
    )
    outcome = await context.commits.commit(command)
    if not isinstance(outcome, Committed) or (await context.index.look_up(find))[1] is not None:
        return False
    _logger.info("deleted undecided version %s of %r in bucket %s on request", *subject)
    return True


async def delete_if_empty(context: ServiceContext, bucket: BucketInfo) -> bool:
    """Deletes a bucket that a peer has deleted, once no version keeps it here.

    Returns whether the bucket was deleted.
    """
    command = DeleteBucket(new_commit_id(context), bucket.bucket_id, bucket.name)
    if not isinstance(await context.commits.commit(command), Committed):
        return False
    _logger.info("deleted the empty bucket %s, which another region had deleted", bucket.name)
    return True
