"""Stores the changes to buckets and identities that another region has not confirmed.

A gateway stores the notes before it commits a change, so that they survive its crash. The notes are
deleted when the region has the rows, by that request, by a retry, or by the stream
(`rucket.jobs.regions.confirmations`). If the client of a deletion has not seen a success by then, a
*receipt* lets its next retry succeed although the item no longer exists.
"""

from __future__ import annotations

import hashlib
from itertools import batched
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.messages.confirmation_messages import UnconfirmedChange
from rucket.service.commits import store_notes
from rucket.service.geo.progress.new_items import NOTES_PER_COMMIT, note_name
from rucket.state.changes import AccessKeyChange, BucketChange, EntityChange, UserChange
from rucket.state.notes import Note, packed, unsigned

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping

    from rucket.model.messages.confirmation_messages import NamedRequest
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.state.changes import Change
    from rucket.state.commands import StreamNote

_STREAM: Final = "unconfirmed"
_CHANGE: Final = packed(msgpack_decoder(UnconfirmedChange), "an unconfirmed change")

UNCONFIRMED: Final = Note(_STREAM, b"change/", _CHANGE, None)
"""A change. Its name is the `note_name` of the region and the item, followed by a unique ID."""

RECEIPT: Final = Note(_STREAM, b"receipt/", unsigned(8), 0)
"""When a deletion was confirmed, in milliseconds, by the digest of its request."""

RECEIPT_LIFETIME_MS: Final = 24 * 3600 * 1000
_DIGEST_SIZE_BYTES: Final = 16

Changes = dict[bytes, UnconfirmedChange]
"""Stored changes, by the names of their notes."""


def with_rows(change: UnconfirmedChange, rows: Iterable[Change]) -> UnconfirmedChange:
    """Returns a change with further rows of buckets and identities."""
    listed = dict.fromkeys([*rows_of(change), *rows])
    return msgspec.structs.replace(
        change,
        buckets=tuple(each.name for each in listed if isinstance(each, BucketChange)),
        users=tuple(
            (each.name, each.canonical_id, each.access_key_id)
            for each in listed
            if isinstance(each, UserChange)
        ),
        access_keys=tuple(it.access_key_id for it in listed if isinstance(it, AccessKeyChange)),
        entities=tuple(each.key for each in listed if isinstance(each, EntityChange)),
    )


def rows_of(change: UnconfirmedChange) -> Iterator[Change]:
    """Yields the rows to deliver. A user precedes the user's keys."""
    yield from map(BucketChange, change.buckets)
    yield from (UserChange(*fields) for fields in change.users)
    yield from map(AccessKeyChange, change.access_keys)
    yield from map(EntityChange, change.entities)


def unconfirmed_changes(
    snapshot: Snapshot, region: str, item: str | None = None
) -> Iterator[tuple[bytes, UnconfirmedChange]]:
    """Yields the changes that a region may lack, for one item or for all items."""
    selected, after = UNCONFIRMED[note_name(region, item)], b""
    while page := selected.scan(snapshot, NOTES_PER_COMMIT, after):
        yield from page.items()
        after = max(page)


def count_unconfirmed_items(snapshot: Snapshot, region: str) -> int:
    """Returns the number of items for which a client has received 503 because of a region."""
    return len({each.item for _, each in unconfirmed_changes(snapshot, region) if not each.due_ms})


def has_receipt(snapshot: Snapshot, deletion: NamedRequest, now_ms: int) -> bool:
    """Returns whether a deletion was confirmed after its client had received an error."""
    return now_ms - _receipt(deletion).read(snapshot) < RECEIPT_LIFETIME_MS


def _receipt(deletion: NamedRequest) -> Note[int, int]:
    encoded = msgspec.msgpack.encode((deletion.action, deletion.account_id, deletion.names))
    return RECEIPT[hashlib.blake2b(encoded, digest_size=_DIGEST_SIZE_BYTES).digest()]


async def update_changes(
    context: ServiceContext,
    *,
    stored: Mapping[bytes, UnconfirmedChange] | None = None,
    deleted: Iterable[bytes] = (),
    unreported: Collection[NamedRequest] = (),
    reported: NamedRequest | None = None,
) -> None:
    """Stores and deletes notes, in an order that is safe to interrupt.

    Args:
        unreported: The confirmed deletions that need a receipt.
        reported: The deletion whose client is about to see a success.
    """
    now_ms = context.clock.wall_ms()
    notes: list[StreamNote] = [UNCONFIRMED[name].update(it) for name, it in (stored or {}).items()]
    with context.index.snapshot() as snapshot:
        if unreported:
            receipts = RECEIPT.scan(snapshot, NOTES_PER_COMMIT).items()
            expired = (name for name, ms in receipts if now_ms - ms >= RECEIPT_LIFETIME_MS)
            notes += (RECEIPT[name].deletion() for name in expired)
        if reported is not None and _receipt(reported).exists(snapshot):
            notes.append(_receipt(reported).deletion())
    notes += (_receipt(each).update(now_ms) for each in unreported)
    notes += (UNCONFIRMED[name].deletion() for name in deleted)
    for part in batched(notes, NOTES_PER_COMMIT, strict=False):
        await store_notes(context, _STREAM, *part)
