"""Captures the states of regions as real messages, and checks the laws of merging on them."""

from msgspec.structs import replace

from rucket.model.region_messages import (
    Batch,
    Result,
    SentAccessKey,
    SentBucket,
    SentEntity,
    SentRemoval,
    SentUser,
    SentVersion,
)
from rucket.service.geo.full_sync import FullSync
from rucket.service.geo.incoming import IncomingChanges
from rucket.state.last_access_settings import LAST_ACCESS_SETTING, settings_in
from rucket.state.tombstones import defeats_deletion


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


def replicated_state(site, *, is_exact=True):
    """Returns what the regions must agree on, without local bookkeeping and hidden versions.

    A version that a lock brought back lacks the changes that were deleted before they were sent.
    Its attributes are therefore included only if `is_exact` is set.
    """
    state = []
    for batch in single_changes(capture(site)):
        match change := batch.changes[0]:
            case SentVersion(winner=None) if not is_exact and defeats_deletion(
                site.index, batch.buckets[0].name, change.key, change.metadata
            ):
                state.append((change.key, change.metadata.version_id, change.data))
            case SentVersion(winner=None):
                state.append((change.key, _without_bookkeeping(change.metadata), change.data))
            case SentVersion():
                pass
            case SentRemoval():
                state.append(replace(change, tombstone=replace(change.tombstone, noted_hlc=0)))
            case SentBucket():
                (found,) = batch.buckets
                bucket = found.bucket and replace(found.bucket, bucket_id=0)
                state.append(replace(found, bucket=bucket, last_access_settings=_last_of(found)))
            case SentEntity(entity=entity) if entity.key.kind == LAST_ACCESS_SETTING.number:
                pass  # The bucket's state includes these.
            case SentAccessKey(secret=""):
                pass  # The deletion of a user leaves a marker only for the keys that a region had.
            case SentUser():
                state.append(replace(change, changed_hlc=0))  # Every merge advances this time.
            case _:
                state.append(change)
    return state


def hidden_versions(site):
    """Returns the hidden losers of conflicts, by version ID."""
    changes = (change for batch in capture(site) for change in batch.changes)
    return {
        each.metadata.version_id: _without_bookkeeping(each.metadata)
        for each in changes
        if isinstance(each, SentVersion) and each.winner is not None
    }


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
