"""Captures the states of regions as real messages, and checks the laws of merging on them."""

from typing import NamedTuple

from msgspec.structs import replace

from rucket.model.messages.region_messages import (
    Batch,
    Result,
    SentAccessKey,
    SentBucket,
    SentEntity,
    SentRemoval,
    SentUser,
    SentVersion,
)
from rucket.model.records import BucketState
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.state.buckets.last_access_settings import LAST_ACCESS_SETTING, settings_in
from rucket.state.users.user_view import deleted_hlc_of
from rucket.state.versions.lock_history import has_locks
from rucket.state.versions.tombstones import defeats_deletion


class LiveVersion(NamedTuple):
    key: str
    metadata: object
    data: bytes | None


def capture(site):
    """Returns a region's whole replicated state, as the batches of a full sync."""
    batches, position = [], FullSync()
    while position is not None:
        changes, position = position.next(site.index)
        if changes:
            batches.append(site.batch_of(changes))
    return batches


def single_changes(batches):
    """Splits batches into one batch for each change."""
    for batch in batches:
        for change in batch.changes:
            if isinstance(change, SentVersion | SentBucket):
                bucket = batch.buckets[change.bucket]
                yield Batch(batch.region, (bucket,), (replace(change, bucket=0),))
            else:
                yield Batch(batch.region, (), (change,))


async def merge(site, batches):
    for batch in batches:
        response = await IncomingChanges(site.gateway).apply(batch)
        assert set(response.results) <= {Result.TAKEN, Result.GONE}


def replicated_state(site):
    """Returns what the regions must agree on, without local bookkeeping and hidden versions."""
    state = []
    for batch in single_changes(capture(site)):
        match change := batch.changes[0]:
            case SentVersion(winner=None):
                state.append(
                    LiveVersion(change.key, _without_bookkeeping(change.metadata), change.data)
                )
            case SentRemoval():
                state.append(replace(change, tombstone=replace(change.tombstone, noted_hlc=0)))
            case SentBucket():
                (found,) = batch.buckets
                bucket = found.bucket and replace(found.bucket, bucket_id=0)
                state.append(replace(found, bucket=bucket, last_access_settings=_last_of(found)))
            case SentUser(user=user) if user is not None:
                # The other fields describe a name, and depend on the names that a region has seen.
                facts = [each for each in change.facts if each.key.owner == user.canonical_id]
                state.append((user, facts))
            case SentEntity(entity=entity) if _is_of_deleted_iam_user(site, entity):
                pass  # A region infers these deletions itself when an account is deleted.
            case SentEntity(entity=entity) if entity.key.kind == LAST_ACCESS_SETTING.number:
                pass  # The bucket's state includes these.
            case SentAccessKey(secret=""):
                pass  # The deletion of a user leaves a marker only for the keys that a region had.
            case SentEntity() | SentAccessKey():
                state.append(change)
    return state


def without_lost_attributes(site, state):
    """Drops the attributes of the versions that a lock may have brought back.

    A region discards the changes to a version that it has deleted. If the version returns, the
    region lacks those changes until another region sends them again.
    """

    def may_have_returned(row):
        is_locked_null = row.metadata.is_null_version and has_locks(row.metadata)
        return is_locked_null or defeats_deletion(site.index, "bucket", row.key, row.metadata)

    return [
        row._replace(metadata=row.metadata.version_id)
        if isinstance(row, LiveVersion) and may_have_returned(row)
        else row
        for row in state
    ]


def without_first_creation(state):
    """Drops the creation time and the versioning of a bucket that has been deleted before.

    If two creations of a bucket merge before a deletion between them arrives, the bucket keeps
    those properties of the first creation. The region then replicates that result.
    """

    def reduced(row):
        removed_hlc = max(row.removed.values())
        changed = {name: hlc for name, hlc in row.changed.items() if hlc > removed_hlc}
        documents = {name: row.bucket.configurations.get(name) for name in changed}
        return row.name, row.hlc, row.removed, changed, documents

    return [
        reduced(row) if isinstance(row, BucketState) and row.bucket and row.removed else row
        for row in state
    ]


def hidden_versions(site):
    """Returns the hidden losers of conflicts, by version ID."""
    changes = (change for batch in capture(site) for change in batch.changes)
    return {
        each.metadata.version_id: _without_bookkeeping(each.metadata)
        for each in changes
        if isinstance(each, SentVersion) and each.winner is not None
    }


def _is_of_deleted_iam_user(site, entity):
    return entity.key.owner.startswith("AIDA") and bool(
        deleted_hlc_of(site.index, entity.key.owner)
    )


def _last_of(state):
    """Returns the last access settings, which a region copies from its bucket only when needed."""
    entities = sorted(settings_in(state), key=LAST_ACCESS_SETTING.merge_rule)
    return {each.key.name: (each.hlc, each.value) for each in entities}


def _without_bookkeeping(metadata):
    return replace(metadata, placement_group=0, arrived_hlc=0)


def differences(found, expected):
    """Returns the rows that only one of two states has, which is easier to read than both."""
    return [
        (side, row)
        for side, one, other in (("+", found, expected), ("-", expected, found))
        for row in one
        if row not in other
    ]
