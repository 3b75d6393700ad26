"""Keeps grants from overtaking object data on the way to a peer below cluster version 7.

Such a peer cannot keep a grant pending, so the sender leaves out everything that is not a
revocation. The replication stream delivers the rest later.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.messages.region_messages import (
    SentAccessKey,
    SentBucket,
    SentEntity,
    SentUser,
    SentVersion,
)
from rucket.service.geo.permissions.early_changes import with_attributes, without_gaps
from rucket.state.access.access_effects import (
    is_credential,
    may_attribute_overtake,
    may_document_overtake,
    revokes,
    revokes_user,
)
from rucket.state.versions.lock_history import lock_attribute_of

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from rucket.model.messages.region_messages import Batch, SentChange
    from rucket.model.records import BucketState


def for_earlier_release(batch: Batch, cleared: Collection[int], complete_hlc: int) -> Batch:
    """Limits a batch to revocations, and to changes that overtake nothing in their scope.

    Args:
        cleared: The timestamps of the changes whose scope has no earlier changes waiting.
        complete_hlc: The timestamp up to which all changes have arrived.
    """

    def is_cleared(hlc: int) -> bool:
        return hlc <= complete_hlc or hlc in cleared

    states = [_revoking_settings(each, is_cleared, complete_hlc) for each in batch.buckets]
    changes = [_revoking_change(each, is_cleared) for each in batch.changes]
    return without_gaps(batch, states, changes)[0]


def without_later_grants(batch: Batch, complete_hlc: int) -> Batch:
    """Keeps a batch of objects from carrying a bucket's later grants to an earlier release.

    Args:
        complete_hlc: The timestamp up to which all changes have arrived.
    """
    if any(isinstance(each, SentBucket) for each in batch.changes):
        return batch
    states = (
        _revoking_settings(each, lambda hlc: hlc <= complete_hlc, complete_hlc) or each
        for each in batch.buckets
    )
    return msgspec.structs.replace(batch, buckets=tuple(states))


def _revoking_change(change: SentChange, is_cleared: Callable[[int], bool]) -> SentChange | None:
    match change:
        case SentUser():
            return change if revokes_user(change.user) else None
        case SentAccessKey():
            return None if change.secret else change
        case SentEntity(entity=entity):
            # A credential must not exist without its limits, which may have been left out.
            is_safe = revokes(entity) or (
                is_cleared(entity.newest_hlc) and not is_credential(entity)
            )
            return change if is_safe else None
        case SentVersion(metadata=metadata) if metadata.history is not None:
            stamps, changed = metadata.history.changed, {}
            for name, hlc in stamps.items():
                # The history of a lock is sent together with the lock, or not at all.
                subject = lock_attribute_of(name) or name
                if is_cleared(stamps.get(subject, hlc)) or may_attribute_overtake(
                    subject, metadata
                ):
                    changed[name] = hlc
            return with_attributes(change, {}, changed) if changed else None
        case _:
            return change if isinstance(change, SentBucket) else None


def _revoking_settings(
    state: BucketState, is_cleared: Callable[[int], bool], complete_hlc: int
) -> BucketState | None:
    """Leaves documents out together with their timestamps, so the receiver keeps its own."""
    bucket = state.bucket
    if bucket is None or max(state.removed.values(), default=0) > complete_hlc:
        return None
    changed = {
        name: hlc
        for name, hlc in state.changed.items()
        if is_cleared(hlc) or hlc == bucket.created_hlc or may_document_overtake(bucket, name)
    }
    documents = {name: value for name, value in bucket.configurations.items() if name in changed}
    bucket = msgspec.structs.replace(bucket, configurations=documents)
    return msgspec.structs.replace(state, bucket=bucket, changed=changed)
