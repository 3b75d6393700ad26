"""Stores the state of streams, which follow the log for external consumers.

A stream has a log position and any number of key-value pairs, which are called notes.
`rucket.state.notes` gives typed access to the notes.

::

    STREAMS   ordered(name)              StreamPosition
              ordered(name), key         the raw value of the note
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import EndStream, NoteStream
from rucket.state.notes import Note, unsigned
from rucket.state.outcomes import Committed, Outcome
from rucket.state.replay_versions import ADVANCING_STREAMS_VERSION, GUARANTEES_VERSION
from rucket.state.rows import STREAM_POSITION, decode_ordered, ordered, prefix_end

if TYPE_CHECKING:
    from rucket.model.records import StreamPosition
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import Command

REMOTE_LOG_PREFIX = "heard/"
"""The name prefix of streams whose positions refer to another region's log."""

_HIGHEST: Final = Note(REMOTE_LOG_PREFIX + "*", b"highest", unsigned(8), 0)
"""The newest timestamp from which the position in another region's log has moved back."""

_STREAMS_MAX = 10_000


def update_stream(command: NoteStream, hlc: int, transaction: Transaction) -> Outcome:
    """Saves a stream's position and notes.

    The position may move backwards unless the command sets `only_advances`.
    """
    name = ordered(command.name)
    if command.position is not None and not _is_outdated(command, transaction):
        _record_highest(command.name, command.position, transaction)
        transaction.put(Table.STREAMS, name, STREAM_POSITION.encode(command.position))
    for note in command.notes:
        if note.value is None:
            transaction.delete(Table.STREAMS, name + note.key)
        elif note.key:
            transaction.put(Table.STREAMS, name + note.key, note.value)
    return Committed(hlc)


def _record_highest(name: str, position: StreamPosition, transaction: Transaction) -> None:
    """A late report moves a position back, which must not look like a loss of data."""
    if name.startswith(REMOTE_LOG_PREFIX) and cluster_version(transaction) >= GUARANTEES_VERSION:
        stored = stream_position(transaction, name)
        if stored is not None and stored.hlc > max(position.hlc, _HIGHEST.read(transaction, name)):
            _HIGHEST.store(transaction, stored.hlc, name)


def highest_received_hlc(snapshot: Snapshot, region: str) -> int:
    """Returns the timestamp of the newest position in a peer's log that was ever stored here."""
    name = REMOTE_LOG_PREFIX + region
    position = stream_position(snapshot, name)
    return max(0 if position is None else position.hlc, _HIGHEST.read(snapshot, name))


def _is_outdated(command: NoteStream, transaction: Transaction) -> bool:
    """Returns whether a reported position is behind the stored position and must be ignored.

    This happens when a stalled former leader reports its progress late. The log may have been
    truncated up to the stored position, so the stream must not move back.
    """
    if not command.only_advances or cluster_version(transaction) < ADVANCING_STREAMS_VERSION:
        return False
    stored = stream_position(transaction, command.name)
    if stored is None or command.position is None:
        return False
    return command.position.sequence_number < stored.sequence_number


def end_stream(command: EndStream, hlc: int, transaction: Transaction) -> Outcome:
    """Deletes a stream's position and notes. Succeeds even if the stream does not exist."""
    delete_stream(command.name, transaction)
    return Committed(hlc)


def delete_stream(name: str, transaction: Transaction) -> None:
    """Deletes a stream directly, without a command. Offline tools can call this."""
    start = ordered(name)
    stop = prefix_end(start)
    assert stop is not None, "the prefix ends in zero bytes, so it has an upper bound"
    transaction.delete_range(Table.STREAMS, start, stop)


def is_stream_command(command: Command) -> bool:
    """Returns whether a command only records stream progress.

    A stream that recorded its progress after each such command would loop forever.
    """
    return isinstance(command, NoteStream | EndStream)


def stream_position(snapshot: Snapshot, name: str) -> StreamPosition | None:
    """Returns the position of a stream, or None for a new stream."""
    value = snapshot.get(Table.STREAMS, ordered(name))
    return None if value is None else STREAM_POSITION.decode(value)


def stream_positions(snapshot: Snapshot) -> dict[str, StreamPosition]:
    """Returns the position of every stream, by name."""
    found: dict[str, StreamPosition] = {}
    start = b""
    while len(found) < _STREAMS_MAX and (rows := snapshot.scan(Table.STREAMS, start, None, 1)):
        key, value = rows[0]
        name, end = decode_ordered(key, 0)
        if end == len(key):
            found[name] = STREAM_POSITION.decode(value)
        next_stream = prefix_end(ordered(name))
        assert next_stream is not None, "the prefix ends in zero bytes, so it has an upper bound"
        start = next_stream
    return found
