"""Stores the events that a notification target has not accepted. This module performs no I/O.

::

    SET_ASIDE_EVENTS   "e", ordered(target), ordered(path), hlc (u64)   `SetAsideEvent`
                       "d", ordered(target), due_ms (u64), path         empty
                       "t", ordered(target)                             `Totals`

A path is ``BUCKET/KEY``. The events of a path form a queue. Only the first event of a queue may be
sent, so only that event has a "d" row, which orders the queues by the time of their next attempt.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rucket.model.records import Record
from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import SetAsideEvent
from rucket.state.outcomes import Committed
from rucket.state.replay_versions import KEPT_RETRIES_VERSION
from rucket.state.rows import Codec, EmbeddingCodec, decode_ordered, ordered, prefix_end

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import EventName, SetEventsAside, UpdateSetAsideEvents


class Totals(Record, frozen=True):
    """The number and the encoded size of a target's set-aside events."""

    count: int = 0
    size_bytes: int = 0


REQUESTED_MS: Final = 0
"""The due time of an event that needs a new attempt at once."""

STARTED_MS: Final = 1
"""The due time of such an event after its attempt has started."""

EVENT: Final = EmbeddingCodec(SetAsideEvent)
_TOTALS: Final = Codec(Totals)
_TABLE: Final = Table.SET_ASIDE_EVENTS
_EVENTS, _DUE, _TARGETS = b"e", b"d", b"t"
_U64_BYTES: Final = 8
_TARGETS_MAX: Final = 10_000


def add_events(command: SetEventsAside, hlc: int, transaction: Transaction) -> Committed:
    """Stores events, except those that are already stored."""
    for event in command.events:
        if transaction.get(_TABLE, _event_key(command.target, event.name)) is None:
            _write(transaction, command.target, event.name, event)
    return Committed(hlc)


def update_events(command: UpdateSetAsideEvents, hlc: int, transaction: Transaction) -> Committed:
    """Removes or reschedules events. An event that was removed in the meantime stays removed.

    A failed attempt does not postpone a retry that was requested after the attempt had started.
    """
    for name in command.names:
        row = transaction.get(_TABLE, _event_key(command.target, name))
        if row is None:
            continue
        event = None
        if command.due_ms is not None:
            event = EVENT.decode(row)
            keeps_request = (
                command.error
                and event.due_ms == REQUESTED_MS
                and cluster_version(transaction) >= KEPT_RETRIES_VERSION
            )
            if not keeps_request:
                event = replace(event, due_ms=command.due_ms)
            if command.error:
                event = replace(event, error=command.error, failure_count=event.failure_count + 1)
        _write(transaction, command.target, name, event)
    return Committed(hlc)


def _write(
    transaction: Transaction, target: str, name: EventName, event: SetAsideEvent | None
) -> None:
    """Writes or deletes an event's row, and updates the rows that are derived from it."""
    if (first := first_event(transaction, target, name.path)) is not None:
        transaction.delete(_TABLE, _due_key(target, first))
    key = _event_key(target, name)
    old, new = transaction.get(_TABLE, key) or b"", b"" if event is None else EVENT.encode(event)
    if new:
        transaction.put(_TABLE, key, new)
    else:
        transaction.delete(_TABLE, key)
    if (first := first_event(transaction, target, name.path)) is not None:
        transaction.put(_TABLE, _due_key(target, first), b"")
    before = totals_of(transaction, target)
    after = Totals(before.count + bool(new) - bool(old), before.size_bytes + len(new) - len(old))
    if after.count:
        transaction.put(_TABLE, _TARGETS + ordered(target), _TOTALS.encode(after))
    else:
        transaction.delete(_TABLE, _TARGETS + ordered(target))


def totals_of(snapshot: Snapshot, target: str) -> Totals:
    """Returns the totals of a target."""
    row = snapshot.get(_TABLE, _TARGETS + ordered(target))
    return Totals() if row is None else _TOTALS.decode(row)


def totals_by_target(snapshot: Snapshot) -> dict[str, Totals]:
    """Returns the totals of the targets that have set-aside events."""
    rows = snapshot.scan(_TABLE, _TARGETS, prefix_end(_TARGETS), _TARGETS_MAX)
    return {decode_ordered(key, 1)[0]: _TOTALS.decode(value) for key, value in rows}


def list_events(
    snapshot: Snapshot, target: str, limit: int, path: str = "", after: EventName | None = None
) -> list[SetAsideEvent]:
    """Returns a page of the events of a target or of one path, ordered by path and time."""
    prefix = _EVENTS + ordered(target) + (ordered(path) if path else b"")
    start = prefix if after is None else max(prefix, _event_key(target, after) + b"\0")
    return [EVENT.decode(row) for _, row in snapshot.scan(_TABLE, start, prefix_end(prefix), limit)]


def first_event(snapshot: Snapshot, target: str, path: str) -> SetAsideEvent | None:
    """Returns the oldest set-aside event of a path."""
    return next(iter(list_events(snapshot, target, 1, path)), None)


def next_due_event(snapshot: Snapshot, target: str) -> SetAsideEvent | None:
    """Returns the event whose next attempt is the earliest, even if that is in the future."""
    prefix = _DUE + ordered(target)
    for key, _ in snapshot.scan(_TABLE, prefix, prefix_end(prefix), 1):
        return first_event(snapshot, target, key[len(prefix) + _U64_BYTES :].decode())
    return None


def decode_set_aside_row(key: bytes, value: bytes) -> tuple[dict[str, str | int], object]:
    """Returns the named parts of a row's key, and the row's value."""
    target, end = decode_ordered(key, 1)
    if key.startswith(_TARGETS):
        return {"target": target}, _TOTALS.decode(value)
    if key.startswith(_DUE):
        due_ms, path = int.from_bytes(key[end : end + _U64_BYTES]), key[end + _U64_BYTES :].decode()
        return {"target": target, "due_ms": due_ms, "path": path}, value
    path, end = decode_ordered(key, end)
    return {"target": target, "path": path, "hlc": int.from_bytes(key[end:])}, EVENT.decode(value)


def _event_key(target: str, name: EventName) -> bytes:
    return _EVENTS + ordered(target) + ordered(name.path) + name.hlc.to_bytes(_U64_BYTES)


def _due_key(target: str, event: SetAsideEvent) -> bytes:
    return _DUE + ordered(target) + event.due_ms.to_bytes(_U64_BYTES) + event.name.path.encode()
