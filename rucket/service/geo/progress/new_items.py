"""Proves that a region cannot have an item that was created during its outage.

An *item* is a bucket, an identity or a key. Before a gateway creates one, it stores a note for each
region that does not confirm. A batch that is built while the note exists names that region in
`Batch.withheld_from`, and the region refuses the batch. The item can therefore be configured
without that region for as long as the note exists. Deleting a note is always safe.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

from rucket.model.messages.region_messages import SentAccessKey, SentEntity, SentUser
from rucket.service.commits import store_notes
from rucket.state.notes import RAW, Note

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rucket.model.messages.region_messages import SentChange
    from rucket.model.records import BucketState
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

NEW_ITEM: Final = Note("new-items", b"", RAW, None)
"""Exists for each `note_name` of a region that cannot have the item."""

NOTES_PER_COMMIT: Final = 200
_DIGEST_SIZE_BYTES: Final = 16


def bucket_item(name: str) -> str:
    """Returns the item of a bucket."""
    return f"bucket/{name}"


def identity_item(identity_id: str) -> str:
    """Returns the item of a user, a role, a group, a managed policy or an identity provider."""
    return f"identity/{identity_id}"


def key_item(access_key_id: str) -> str:
    """Returns the item of an access key or a service key."""
    return f"key/{access_key_id}"


def note_name(region: str, item: str | None = None) -> bytes:
    """Returns the name of a region's note about an item, or the prefix of all of those names."""
    if item is None:
        return f"{region}\0".encode()
    digest = hashlib.blake2b(item.encode(), digest_size=_DIGEST_SIZE_BYTES)
    return note_name(region) + digest.digest()


def is_withheld(snapshot: Snapshot, region: str, item: str) -> bool:
    """Returns whether this region has never sent an item that another region would accept."""
    return NEW_ITEM[note_name(region, item)].exists(snapshot)


def has_withheld_items(snapshot: Snapshot, region: str) -> bool:
    """Returns whether `release_items` has anything to do."""
    return bool(NEW_ITEM[note_name(region)].names(snapshot, 1))


async def withhold_items(context: ServiceContext, region: str, items: Iterable[str]) -> None:
    """Stores the notes of items that do not exist yet."""
    if notes := [NEW_ITEM[note_name(region, item)].update(b"") for item in items]:
        await store_notes(context, NEW_ITEM.stream, *notes)


async def release_items(context: ServiceContext, region: str, item: str | None = None) -> None:
    """Lets a region receive one item, or all items."""
    selected = NEW_ITEM[note_name(region, item)]
    while names := context.index.read(lambda snapshot: selected.names(snapshot, NOTES_PER_COMMIT)):
        await store_notes(context, NEW_ITEM.stream, *(NEW_ITEM[each].deletion() for each in names))
        if len(names) < NOTES_PER_COMMIT:
            return


def withholding_regions(
    snapshot: Snapshot, buckets: Iterable[BucketState], changes: Iterable[SentChange]
) -> tuple[str, ...]:
    """Returns the regions that must refuse a batch whose rows come from `snapshot`."""
    regions, after = [], b""
    while names := NEW_ITEM.names(snapshot, 1, after):
        region = names[0].partition(b"\0")[0]
        regions.append(region.decode())
        after = region + b"\1"
    items = {*_items_in(buckets, changes)} if regions else ()
    return tuple(each for each in regions if any(is_withheld(snapshot, each, it) for it in items))


def _items_in(buckets: Iterable[BucketState], changes: Iterable[SentChange]) -> Iterator[str]:
    yield from (bucket_item(state.name) for state in buckets)
    for change in changes:
        if isinstance(change, SentUser) and change.user is not None:
            yield identity_item(change.user.canonical_id)
        elif isinstance(change, SentAccessKey):
            yield from (identity_item(change.canonical_id), key_item(change.access_key_id))
        elif isinstance(change, SentEntity):
            yield from (identity_item(change.entity.key.owner), key_item(change.entity.key.owner))
