"""The Raft log and persistent state of a voter: entries, term, vote and commit index.

The whole state is kept in memory, and each change also produces a record. The records of one step
are made durable together, before any other node learns of them (Raft §5.1, figure 2, "persistent
state"). A change of the commit index alone does not trigger a sync, because a restarted node learns
the index again.

A periodic *summary record* captures the state of all earlier records, so that they can be
discarded. `compact_before` selects the summary record that becomes the new start of the log.
"""

from __future__ import annotations

import zlib
from bisect import bisect_left
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.cluster.consensus.entries import (
    BATCH,
    MEMBERSHIP_CHANGE,
    NO_OP,
    command_count,
    members_after,
)
from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.errors import CorruptionError, UnknownFormatError

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.ports.log import LogEntry

SUMMARY_INTERVAL_BYTES: Final = 8 * 1024 * 1024
RECORD_SIZE_BYTES_MIN: Final = 4096
"""Each record counts as at least this size, because every synced write fills a whole block."""
_KIND_MAX: Final = 10
_FINGERPRINT_BYTES: Final = 64
"""How many leading bytes of a batch are checksummed to identify it. These bytes include the
leader's timestamp and the random ID of the first command.
"""
_FINGERPRINT_DISTANCE_MAX: Final = 8


class Entry(NamedTuple):
    """An entry of the Raft log. The field order matches pysyncobj."""

    command: bytes
    index: int  # type: ignore[assignment]  # `tuple.index` is never used
    term: int


class SnapshotMetadata(msgspec.Struct, frozen=True, array_like=True):
    """Snapshot metadata: a position in the Raft log with the state needed to continue from there.

    Attributes:
        index: The index of the entry, or 0 if there is no entry yet.
        term: The term of the entry.
        sequence_number: The last command up to and including the entry.
        members: The voters after the entry.
    """

    index: int
    term: int
    sequence_number: int
    members: tuple[str, ...]


class _Added(msgspec.Struct, frozen=True, array_like=True, tag=1):
    index: int
    term: int
    command: bytes


class _Truncated(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Records that the entries from `index` onward were truncated."""

    index: int


class _Voted(msgspec.Struct, frozen=True, array_like=True, tag=3):
    term: int
    voted_for: str


class _Committed(msgspec.Struct, frozen=True, array_like=True, tag=4):
    index: int


class _Restarted(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """Records that all entries were dropped and that the log continues after `anchor`."""

    anchor: SnapshotMetadata


class _Summary(msgspec.Struct, frozen=True, array_like=True, tag=6):
    incarnation: str
    anchor: SnapshotMetadata
    term: int
    voted_for: str
    commit_index: int
    dropped: tuple[int, int] = (0, 0)


class _Compacted(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """Records a compaction. The log now starts at the summary record with the given number."""

    record_number: int


class _Initialized(msgspec.Struct, frozen=True, array_like=True, tag=8):
    incarnation: str


class _BehindWal(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """See `RaftLog.is_behind_wal`."""

    is_so: bool


class _RolledBack(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """See `RaftLog.known_record_number`."""

    known_record_number: int


_Record = (
    _Added
    | _Truncated
    | _Voted
    | _Committed
    | _Restarted
    | _Summary
    | _Compacted
    | _Initialized
    | _BehindWal
    | _RolledBack
)
_encode = msgspec.msgpack.Encoder().encode
_decoder: msgspec.msgpack.Decoder[_Record] = msgpack_decoder(_Record)


class RaftLog:
    """The in-memory Raft state, and the records that are not yet durable.

    Attributes:
        incarnation: Distinguishes this Raft log from earlier Raft logs of the same node. A node
            that has lost the record of its vote must not vote again.
        entries: The retained entries. The first entry is a placeholder for the compacted prefix.
        term: The latest term that this node has seen.
        voted_for: The candidate that received this node's vote in `term`, or an empty string.
        commit_index: The highest index that is known to be committed.
        is_behind_wal: Whether catch-up has added commands to the WAL that this Raft log lacks. A
            command in the WAL then proves nothing about the entry with the same sequence number,
            which may be a different, uncommitted entry.
        known_record_number: The number of a record that other nodes have seen but that this log
            never contained, or 0 if no node has reported such a record. A nonzero value means that
            the log was rolled back, so its votes and acknowledgements are invalid.
    """

    def __init__(self) -> None:
        self.incarnation = ""
        self.term, self.voted_for, self.commit_index = 0, "", 0
        self.is_behind_wal = False
        self._dropped = (0, 0)  # The term and index of the newest dropped entry.
        self.known_record_number = 0
        self.entries: list[Entry] = []
        self._sequence_numbers: list[int] = []
        self._members: list[tuple[int, frozenset[str]]] = []
        self._end_offsets: list[int] = []  # The running total of the entries' sizes.
        self._records: list[_Record] = []
        self._needs_sync = False
        self._is_commit_unwritten = False
        self._summaries: list[tuple[int, int]] = []
        self._bytes_since_summary = 0
        self._reset(SnapshotMetadata(0, 0, 0, ()))

    # --- Queries
    @property
    def is_bootstrapped(self) -> bool:
        """Whether the Raft log has been bootstrapped with a starting position."""
        return self.first_index > 0

    @property
    def first_index(self) -> int:
        """The index of the placeholder entry that precedes the first retained entry."""
        return self.entries[0].index

    @property
    def last_index(self) -> int:
        """The index of the newest entry."""
        return self.entries[-1].index

    @property
    def last_term(self) -> int:
        """The term of the newest entry."""
        return self.entries[-1].term

    @property
    def last_position(self) -> tuple[int, int]:
        """The term and index of the newest entry, which are used to compare logs (§5.4.1)."""
        return self.last_term, self.last_index

    @property
    def min_candidate_position(self) -> tuple[int, int]:
        """The position that a candidate's log must reach to receive this node's vote.

        This is the position of the newest entry that this node has ever acknowledged. A majority
        may have relied on that entry, even if the entry has since been dropped.
        """
        return max(self._dropped, self.last_position)

    @property
    def size_bytes(self) -> int:
        """The approximate disk space of the entries."""
        return self._end_offsets[-1] - self._end_offsets[0]

    def term_at(self, index: int) -> int | None:
        """Returns the term of an entry, or None if the entry is not in the log."""
        position = index - self.first_index
        return self.entries[position].term if 0 <= position < len(self.entries) else None

    def fingerprint_at(self, index: int) -> int:
        """Returns a checksum of the newest batch at or just before an index, or 0 if none.

        The checksum distinguishes different entries with the same index and term. Such entries
        exist only if a voter has lost the record of its vote, so that a term has had two leaders.
        """
        position = index - self.first_index
        if position >= len(self.entries):
            return 0
        for earlier in range(position, max(0, position - _FINGERPRINT_DISTANCE_MAX), -1):
            command = self.entries[earlier].command
            if command[:1] == BATCH:
                return zlib.crc32(command[:_FINGERPRINT_BYTES])
        return 0

    def contradicts(self, index: int, fingerprint: int) -> bool:
        """Returns whether another node's fingerprint for an entry differs from the local one.

        Returns False if either fingerprint is unknown.
        """
        return bool(fingerprint) and self.fingerprint_at(index) not in (0, fingerprint)

    def slice(self, first: int, last: int) -> list[Entry]:
        """Returns the entries from `first` to `last`, inclusive."""
        start = self.first_index
        return self.entries[first - start : last + 1 - start]

    def sequence_number_at(self, index: int) -> int:
        """Returns the sequence number of the last command in or before the given entry."""
        return self._sequence_numbers[index - self.first_index]

    def index_containing(self, sequence_number: int) -> int | None:
        """Returns the index of the entry that contains a command, or None if no entry does."""
        if not self._sequence_numbers[0] <= sequence_number <= self._sequence_numbers[-1]:
            return None
        low, high = 0, len(self._sequence_numbers) - 1
        while low < high:
            middle = (low + high) // 2
            if self._sequence_numbers[middle] < sequence_number:
                low = middle + 1
            else:
                high = middle
        return self.first_index + low

    def compaction_index(self, size_bytes: int) -> int:
        """Returns the index up to which the log must be compacted to retain about `size_bytes`."""
        return self.first_index + bisect_left(self._end_offsets, self._end_offsets[-1] - size_bytes)

    def members_at(self, index: int) -> frozenset[str]:
        """Returns the set of voters that is in effect once the given entry is applied."""
        return next(
            members for change_index, members in reversed(self._members) if change_index <= index
        )

    def snapshot_metadata_at(self, index: int) -> SnapshotMetadata:
        """Returns the snapshot metadata for a retained entry."""
        term = self.term_at(index)
        assert term is not None
        members = tuple(sorted(self.members_at(index)))
        return SnapshotMetadata(index, term, self.sequence_number_at(index), members)

    # --- Changes
    def initialize(self, incarnation: str) -> None:
        """Sets the incarnation, which distinguishes a new Raft log from earlier ones."""
        self._apply_and_queue(_Initialized(incarnation))

    def append(self, command: bytes, index: int, term: int) -> None:
        """Appends an entry."""
        assert index == self.last_index + 1, (index, self.last_index)
        self._apply_and_queue(_Added(index, term, command))

    def truncate(self, index: int) -> None:
        """Removes the entries from `index` onward."""
        self._apply_and_queue(_Truncated(index))

    def vote(self, term: int, voted_for: str) -> None:
        """Records the current term and this node's vote in that term."""
        if (term, voted_for) != (self.term, self.voted_for):
            self._apply_and_queue(_Voted(term, voted_for))

    def commit(self, index: int) -> None:
        """Sets the commit index, which is persisted with the next change."""
        if index != self.commit_index:
            self.commit_index = index
            self._is_commit_unwritten = True

    def reset_to(self, snapshot_metadata: SnapshotMetadata) -> None:
        """Drops all entries and restarts the log after a position that is already applied.

        The minimum position that a candidate needs for this node's vote (`min_candidate_position`)
        is preserved.
        """
        self._apply_and_queue(_Restarted(snapshot_metadata))

    def set_behind_wal(self, *, is_behind: bool) -> None:
        """Records whether the WAL may contain commands that the Raft log lacks."""
        if is_behind != self.is_behind_wal:
            self._apply_and_queue(_BehindWal(is_behind))

    def mark_rolled_back(self, known_record_number: int) -> None:
        """Records that this Raft log has been rolled back to an earlier state."""
        self._apply_and_queue(_RolledBack(known_record_number))

    def _apply_and_queue(self, record: _Record) -> None:
        self._apply(record)
        self._records.append(record)
        self._needs_sync = True

    def _apply(self, record: _Record) -> None:
        match record:
            case _Added(index, term, command):
                self.entries.append(Entry(command, index, term))
                count = command_count(command)
                self._sequence_numbers.append(self._sequence_numbers[-1] + count)
                self._end_offsets.append(self._end_offsets[-1] + _stored_size_bytes(command))
                if command[:1] == MEMBERSHIP_CHANGE:
                    self._members.append((index, members_after(self._members[-1][1], command)))
            case _Truncated(index):
                start = index - self.first_index
                del self.entries[start:], self._sequence_numbers[start:], self._end_offsets[start:]
                self._summaries = [summary for summary in self._summaries if summary[0] < index]
                self._members = [change for change in self._members if change[0] < index]
            case _Voted(term, voted_for):
                self.term, self.voted_for = term, voted_for
            case _Committed(index):
                self.commit_index = index
            case _Restarted(metadata):
                self._dropped = self.min_candidate_position
                self._reset(metadata)
                self._summaries = []
                self.commit_index = metadata.index
                self.is_behind_wal = False
            case _Summary(incarnation, metadata, term, voted_for, commit_index, dropped):
                if not self.incarnation:
                    self._dropped = dropped
                    self.incarnation = incarnation
                    self._reset(metadata)
                    self.term, self.voted_for = term, voted_for
                    self.commit_index = commit_index
            case _Initialized(incarnation):
                self.incarnation = incarnation
            case _BehindWal(is_behind):
                self.is_behind_wal = is_behind
            case _RolledBack(known_record_number):
                self.known_record_number = known_record_number
            case _Compacted():
                pass

    def _reset(self, snapshot_metadata: SnapshotMetadata) -> None:
        self.entries = [Entry(NO_OP, snapshot_metadata.index, snapshot_metadata.term)]
        self._sequence_numbers = [snapshot_metadata.sequence_number]
        self._members = [(snapshot_metadata.index, frozenset(snapshot_metadata.members))]
        self._end_offsets = [0]

    # --- Persistence
    def take_unwritten(self) -> list[bytes]:
        """Returns the records that must be durable before other nodes learn of the changes.

        The result is empty if no change requires a sync.
        """
        if not self._needs_sync:
            return []
        if self._is_commit_unwritten:
            self._records.append(_Committed(self.commit_index))
            self._is_commit_unwritten = False
        if self._bytes_since_summary >= SUMMARY_INTERVAL_BYTES:
            snapshot_metadata = self.snapshot_metadata_at(self.last_index)
            self._records.append(
                _Summary(
                    self.incarnation,
                    snapshot_metadata,
                    self.term,
                    self.voted_for,
                    self.commit_index,
                    self._dropped,
                )
            )
            self._bytes_since_summary = 0
        payloads = [_encode(record) for record in self._records]
        self._bytes_since_summary += sum(map(_stored_size_bytes, payloads))
        self._records, self._needs_sync = [], False
        return payloads

    def record_written(self, records: Sequence[LogEntry]) -> None:
        """Saves the record numbers assigned by the storage layer during a write."""
        for record in records:
            decoded = _decode(record)
            if isinstance(decoded, _Summary | _Restarted):
                self._summaries.append((decoded.anchor.index, record.sequence_number))

    def compact_before(self, index: int) -> int | None:
        """Compacts the log up to the last summary record at or before `index`.

        The compacted entries must be committed, applied and durable elsewhere.

        Returns:
            The record number before which the storage may discard all records, once the unwritten
                records are durable. None if there is nothing to compact.
        """
        eligible = [
            summary for summary in self._summaries if self.first_index < summary[0] <= index
        ]
        if not eligible:
            return None
        new_first_index, record_number = eligible[-1]
        metadata = self.snapshot_metadata_at(new_first_index)
        start = new_first_index - self.first_index
        self.entries[: start + 1] = [Entry(NO_OP, metadata.index, metadata.term)]
        del self._sequence_numbers[:start], self._end_offsets[:start]
        later = [change for change in self._members if change[0] > new_first_index]
        self._members = [(new_first_index, frozenset(metadata.members)), *later]
        self._summaries = [summary for summary in self._summaries if summary[1] >= record_number]
        self._records.append(_Compacted(record_number))
        self._needs_sync = True
        return record_number

    def load(self, records: Iterable[LogEntry]) -> None:
        """Restores the state from the durable records.

        Raises:
            CorruptionError: A record is corrupt or missing.
            UnknownFormatError: A newer release wrote a record.
        """
        decoded = [(record.sequence_number, _decode(record)) for record in records]
        first = max((r.record_number for _, r in decoded if isinstance(r, _Compacted)), default=1)
        if decoded and decoded[0][0] > first:
            raise CorruptionError(
                "the Raft log",
                f"record {first} is still required, but the log starts at record {decoded[0][0]}",
            )
        for number, record in decoded:
            if number < first:
                continue
            self._apply(record)
            if isinstance(record, _Summary | _Restarted):
                self._summaries.append((record.anchor.index, number))


def _stored_size_bytes(payload: bytes) -> int:
    return max(len(payload), RECORD_SIZE_BYTES_MIN)


def _decode(record: LogEntry) -> _Record:
    description = f"record {record.sequence_number} of the Raft log"
    try:
        return _decoder.decode(record.payload)
    except msgspec.ValidationError as error:
        raise UnknownFormatError(description, record.payload[1], _KIND_MAX, "kind") from error
    except msgspec.DecodeError as error:
        raise CorruptionError(description, str(error)) from error
