"""Prevents a deleted bucket from being restored with stale access settings. No I/O.

A deleted bucket is restored if another region has written to it in the meantime. The bucket's
configuration documents then get a new timestamp, even though they come from the writing region and
may be out of date. Without a safeguard, a policy that the deleting region had removed or narrowed
would take effect again.

Once a bucket has been deleted, each access setting is therefore also kept as an entity with its
true timestamp. A document that was *carried over*, meaning that it got a new timestamp in the
restore, takes the value of that entity.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import ACL, OWNERSHIP, POLICY, PUBLIC_ACCESS_BLOCK
from rucket.model.entities import Entity
from rucket.state.regions.entities import EntityKind, find_entity, latest_or_deleted
from rucket.state.rows import Codec

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketState
    from rucket.ports.index import Snapshot

ACCESS_DOCUMENTS: Final = (ACL, OWNERSHIP, POLICY, PUBLIC_ACCESS_BLOCK)

LAST_ACCESS_SETTING: Final = EntityKind(
    11,
    "bucket-last-access-setting",
    ("bucket", "owner_and_document"),
    Codec(bytes),
    latest_or_deleted,
)

Settings = dict[str, tuple[int, bytes | None]]
"""The timestamp and the document of each setting, by ``OWNER_ID/DOCUMENT``."""


def last_settings(snapshot: Snapshot, bucket_name: str) -> Settings:
    """Returns the stored settings of all buckets that had this name."""
    decode = LAST_ACCESS_SETTING.codec.decode
    return {
        entity.key.name: (entity.hlc, None if entity.value is None else decode(entity.value))
        for entity in LAST_ACCESS_SETTING.entities_of(snapshot, bucket_name)
    }


def settings_in(state: BucketState) -> list[Entity]:
    """Returns the access settings in a bucket's replicated state, as entities.

    A document is excluded if its timestamp comes from restoring the bucket, not from a real change.
    """
    settings = list(state.last_access_settings.items())
    if (bucket := state.bucket) is not None:
        changed = state.changed
        if bucket.created_hlc > state.removed.get(bucket.owner_id, bucket.created_hlc):
            # Recreating the bucket also reset the settings that it does not have.
            changed = dict.fromkeys(ACCESS_DOCUMENTS, bucket.created_hlc) | changed
        settings += [
            (f"{bucket.owner_id}/{name}", (changed[name], bucket.configurations.get(name)))
            for name in ACCESS_DOCUMENTS
            if name in changed and not is_carried_over(state, name)
        ]
    writes = [
        (LAST_ACCESS_SETTING.write(state.name, text, name), hlc) for name, (hlc, text) in settings
    ]
    return [Entity(write.key, write.value, hlc) for write, hlc in writes]


def newer_settings(snapshot: Snapshot, states: Sequence[BucketState]) -> list[Entity]:
    """Returns the access settings in `states` that are newer than those in the index.

    The result is empty if no bucket with this name was ever deleted.
    """
    if not any(state.removed for state in states):
        return []
    rank = LAST_ACCESS_SETTING.merge_rule
    return [
        entity
        for state in states
        for entity in settings_in(state)
        if (stored := find_entity(snapshot, entity.key)) is None or rank(entity) > rank(stored)
    ]


def corrected_documents(state: BucketState) -> dict[str, bytes]:
    """Returns a bucket's configuration documents, with stale access settings corrected.

    An access setting that was carried over when the bucket was restored gets its last known value.
    """
    bucket = state.bucket
    assert bucket is not None, "the bucket must exist"
    documents = dict(bucket.configurations)
    for name in ACCESS_DOCUMENTS:
        hlc, document = state.last_access_settings.get(f"{bucket.owner_id}/{name}", (0, None))
        # An older setting belongs to an earlier bucket of this name.
        if hlc >= bucket.created_hlc and is_carried_over(state, name):
            documents.pop(name, None)
            if document is not None:
                documents[name] = document
    return documents


def is_carried_over(state: BucketState, name: str) -> bool:
    """Returns whether a document's timestamp was assigned when the bucket was restored."""
    bucket = state.bucket
    was_restored = (
        bucket is not None and bucket.owner_id in state.removed and state.hlc > bucket.created_hlc
    )
    return was_restored and state.changed.get(name) == state.hlc
