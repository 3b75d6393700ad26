"""Streams: followers of the log for receivers outside, with their positions and notes.

::

    STREAMS   ordered(name)              StreamPosition
              ordered(name), key         the note of that key, as it is
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import EndStream, NoteStream
from rucket.state.outcomes import Committed, Outcome
from rucket.state.rows import STREAM_POSITION, ordered, prefix_end, unordered

if TYPE_CHECKING:
    from rucket.model.records import StreamPosition
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import Command

OF_OTHER_LOGS = "heard/"
"""The beginning of the names of streams whose positions are in the log of another region."""

_STREAMS_MAX = 10_000

_ADVANCES_FROM_VERSION: Final = 4


def note_stream(command: NoteStream, hlc: int, transaction: Transaction) -> Outcome:
    """Moves the position, which may go back, and puts down the notes."""
    name = ordered(command.name)
    if command.position is not None and not _is_outdated(command, transaction):
        transaction.put(Table.STREAMS, name, STREAM_POSITION.encode(command.position))
    for note in command.notes:
        if note.value is None:
            transaction.delete(Table.STREAMS, name + note.key)
        elif note.key:
            transaction.put(Table.STREAMS, name + note.key, note.value)
    return Committed(hlc)


def _is_outdated(command: NoteStream, transaction: Transaction) -> bool:
    """Whether a former leader, which was paused, reports progress that its successor has passed.

    The log may have been trimmed up to the stored position, so the stream must not move back.
    """
    if not command.only_advances or cluster_version(transaction) < _ADVANCES_FROM_VERSION:
        return False
    stored = stream_position(transaction, command.name)
    if stored is None or command.position is None:
        return False
    return command.position.sequence_number < stored.sequence_number


def end_stream(command: EndStream, hlc: int, transaction: Transaction) -> Outcome:
    """Forgets all that is known of a stream; harmless where there is none."""
    forget_stream(command.name, transaction)
    return Committed(hlc)


def forget_stream(name: str, transaction: Transaction) -> None:
    """The same, for a server that doesn't run yet."""
    start = ordered(name)
    stop = prefix_end(start)
    assert stop is not None, "it ends in zeros"
    transaction.delete_range(Table.STREAMS, start, stop)


def is_about_streams(command: Command) -> bool:
    """Whether a command only notes the progress of a stream: a stream that noted its progress after
    each of these would never end.
    """
    return isinstance(command, NoteStream | EndStream)


def stream_position(snapshot: Snapshot, name: str) -> StreamPosition | None:
    """How far a stream has come; None for one that is new."""
    value = snapshot.get(Table.STREAMS, ordered(name))
    return None if value is None else STREAM_POSITION.decode(value)


def stream_positions(snapshot: Snapshot) -> dict[str, StreamPosition]:
    """How far each stream has come."""
    found: dict[str, StreamPosition] = {}
    start = b""
    while len(found) < _STREAMS_MAX and (rows := snapshot.scan(Table.STREAMS, start, None, 1)):
        key, value = rows[0]
        name, end = unordered(key, 0)
        if end == len(key):
            found[name] = STREAM_POSITION.decode(value)
        next_stream = prefix_end(ordered(name))
        assert next_stream is not None, "it ends in zeros"
        start = next_stream
    return found


def stream_note(snapshot: Snapshot, name: str, key: bytes) -> bytes | None:
    """The note of a stream under a key."""
    return snapshot.get(Table.STREAMS, ordered(name) + key)


def stream_notes(
    snapshot: Snapshot, name: str, after: bytes, limit: int, prefix: bytes = b""
) -> list[tuple[bytes, bytes]]:
    """The first `limit` notes whose keys begin with `prefix` and come after `after` (empty: from
    the first one on), with their keys.
    """
    start = ordered(name)
    first = start + max(prefix or b"\0", after + b"\0" if after else b"")
    rows = snapshot.scan(Table.STREAMS, first, prefix_end(start + prefix), limit)
    return [(key[len(start) :], value) for key, value in rows]
