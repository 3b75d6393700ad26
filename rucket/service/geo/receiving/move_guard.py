"""Keeps the source of a move or copy until this region has the replacement. Performs no I/O.

::

    sender     `awaited_moves`      lists the moves that a change completes, with their last names
    receiver   `must_keep_source`   refuses the change until that name is here, or has been deleted

The rule applies to every change from another region, whichever way it arrived. A sender tries to
deliver the replacement first (`rucket.service.geo.moves.move_order`), but may not have it, for
example during its own backfill. A refusal concerns only one key, and needs no free space. The
sender retries the refused change as a pending version, so its other deletions can still free space.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.messages.region_messages import SentRemoval
from rucket.model.records import NULL_VERSION, ObjectMetadata
from rucket.state.regions.causality import is_newer
from rucket.state.regions.registers import RegisterKind, find_register
from rucket.state.rows import find_bucket
from rucket.state.versions.moves import link_of, moves_in, stored_move
from rucket.state.versions.object_versions import arrival_hlc, find_version
from rucket.state.versions.tombstones import find_conflict, find_tombstone

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket.model.messages.region_messages import SentVersion
    from rucket.model.records import Move, Tombstone
    from rucket.ports.index import Snapshot

_LINKS_MAX: Final = 64
"""Bounds the work for one change. The receiver continues a longer chain with its own rows."""


def awaited_moves(
    snapshot: Snapshot,
    location: tuple[str, str],
    row: ObjectMetadata | Tombstone,
    horizon_hlc: Callable[[], int],
) -> tuple[Move, ...]:
    """Returns the moves whose sources a version or a tombstone would remove from another region.

    A move is omitted if this region has proof that its replacement has been deleted.

    Args:
        location: The row's bucket name and key.
        horizon_hlc: Returns the purge horizon, behind which an absent version has been deleted.
    """
    awaited = list(_unfinished(snapshot, moves_in(link_of(row)), horizon_hlc))
    if isinstance(row, ObjectMetadata) and row.is_null_version:
        # Objects that have swapped their names would wait for each other.
        overwritten = _unfinished(snapshot, _moves_from(snapshot, location), horizon_hlc)
        awaited += [each for each in overwritten if not _leads_to(snapshot, each, location)]
    return tuple(awaited)


def must_keep_source(
    snapshot: Snapshot, bucket_name: str, change: SentVersion | SentRemoval
) -> bool:
    """Returns whether a change would leave a moved object without a name in this region."""
    bucket = find_bucket(snapshot, bucket_name)
    if bucket is None:
        return False
    for move in change.awaited:
        found = find_version(snapshot, bucket.bucket_id, change.key, move.source)
        if found and _displaces(change, found[0]) and not has_replacement(snapshot, move):
            return True
    return False


def has_replacement(snapshot: Snapshot, move: Move) -> bool:
    """Returns whether this region has a moved object under a later name, or has deleted it."""
    last = _last_move(snapshot, move)
    return _is_stored(snapshot, last) or _has_ended(snapshot, last)


def _displaces(change: SentVersion | SentRemoval, source: ObjectMetadata) -> bool:
    if isinstance(change, SentRemoval):
        return True
    if change.winner is not None or not is_newer(change.metadata, source):
        return False
    if source.is_null_version and change.metadata.is_null_version:
        return True
    # A marker keeps the data. A backfill must not make the old name current for the first time.
    return change.metadata.is_delete_marker and arrival_hlc(source) <= change.metadata.hlc


def _unfinished(
    snapshot: Snapshot, moves: Sequence[Move], horizon_hlc: Callable[[], int]
) -> Iterator[Move]:
    for move in moves:
        last = _last_move(snapshot, move)
        if _is_stored(snapshot, last) or not (
            _has_ended(snapshot, last) or last.version.hlc <= horizon_hlc()
        ):
            yield msgspec.structs.replace(last, source=move.source, earlier=())


def _last_move(snapshot: Snapshot, move: Move) -> Move:
    """Follows an object that has been moved again."""
    for _ in range(_LINKS_MAX):
        if (following := _next_move(snapshot, move)) is None:
            break
        move = following
    return move


def _next_move(snapshot: Snapshot, move: Move) -> Move | None:
    if _is_stored(snapshot, move):
        return None
    return stored_move(snapshot, move.bucket_name, move.key, move.version)


def _is_stored(snapshot: Snapshot, move: Move) -> bool:
    bucket = find_bucket(snapshot, move.bucket_name)
    return bool(bucket and find_version(snapshot, bucket.bucket_id, move.key, move.version))


def _has_ended(snapshot: Snapshot, move: Move) -> bool:
    """Returns whether a row proves that a replacement will never be stored under its name."""
    if _next_move(snapshot, move) is not None:
        return False
    location, hlc = (move.bucket_name, move.key), move.version.hlc
    if find_tombstone(snapshot, *location, move.version):
        return True
    if find_conflict(snapshot, *location, move.version):
        return True
    bucket = find_bucket(snapshot, move.bucket_name)
    null = bucket and find_version(snapshot, bucket.bucket_id, move.key, NULL_VERSION)
    tombstone = find_tombstone(snapshot, *location)
    # The bucket may have lost its name to another owner's bucket.
    clash = find_register(snapshot, RegisterKind.CLASH, move.bucket_name)
    later = null[0] if null else None, tombstone, clash
    return any(each is not None and each.hlc >= hlc for each in later)


def _moves_from(snapshot: Snapshot, location: tuple[str, str]) -> tuple[Move, ...]:
    tombstone = find_tombstone(snapshot, *location)
    return () if tombstone is None else moves_in(tombstone.move)


def _leads_to(snapshot: Snapshot, move: Move, location: tuple[str, str]) -> bool:
    """Returns whether a replacement may have to wait for a change to the key at `location`."""
    places = [(move.bucket_name, move.key)]
    for place in places:
        if place == location or len(places) > _LINKS_MAX:
            return True
        lasts = (_last_move(snapshot, each) for each in _moves_from(snapshot, place))
        following = dict.fromkeys((each.bucket_name, each.key) for each in lasts)
        places += [each for each in following if each not in places]
    return False
