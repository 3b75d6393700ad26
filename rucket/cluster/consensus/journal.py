"""The journal of a voter: entries, term, vote and commit index, which consensus needs after a
restart.

All of it is in memory; each change is a record as well, and the records of one step are made
durable together, before anybody hears of them (Raft §5.1, figure 2, "persistent state"). A commit
index alone is worth no sync: a node that restarts hears of it again.

Now and then a *mark* says all that the records before it have come to, so that those can go:
`forget_before` names the mark with which the journal begins from then on.
"""

from __future__ import annotations

import zlib
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.cluster.consensus.entries import BATCH, CHANGE, NO_OP, command_count, members_after
from rucket.model.errors import CorruptionError, UnknownFormatError

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.ports.log import LogEntry

MARK_INTERVAL_BYTES: Final = 8 * 1024 * 1024
_KIND_MAX: Final = 10
_FINGERPRINT_BYTES: Final = 64
"""The start of a batch has the leader's timestamp and the random id of the first command."""
_FINGERPRINT_DISTANCE_MAX: Final = 8


class Entry(NamedTuple):
    """An entry of the replicated log. The order is that of pysyncobj."""

    command: bytes
    index: int  # type: ignore[assignment]  # nobody searches an entry
    term: int


class Anchor(msgspec.Struct, frozen=True, array_like=True):
    """A place in the replicated log, with what has to be known to go on from there.

    Attributes:
        index: of the entry; 0 where there is none yet.
        term: in which it was made.
        sequence_number: of the last command up to there.
        members: the voters, after it.
    """

    index: int
    term: int
    sequence_number: int
    members: tuple[str, ...]


class _Added(msgspec.Struct, frozen=True, array_like=True, tag=1):
    index: int
    term: int
    command: bytes


class _CutOff(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Entries from `index` on are gone."""

    index: int


class _Voted(msgspec.Struct, frozen=True, array_like=True, tag=3):
    term: int
    voted_for: str


class _Committed(msgspec.Struct, frozen=True, array_like=True, tag=4):
    index: int


class _Restarted(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """There are no entries but those to come behind an anchor."""

    anchor: Anchor


class _Marked(msgspec.Struct, frozen=True, array_like=True, tag=6):
    incarnation: str
    anchor: Anchor
    term: int
    voted_for: str
    commit_index: int
    dropped: tuple[int, int] = (0, 0)


class _Forgotten(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """The journal begins with the mark that is this record."""

    record_number: int


class _Begun(msgspec.Struct, frozen=True, array_like=True, tag=8):
    incarnation: str


class _Overtaken(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """See `Journal.is_overtaken`."""

    is_so: bool


class _Outdated(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """See `Journal.known_record_number`."""

    known_record_number: int


_Record = (
    _Added
    | _CutOff
    | _Voted
    | _Committed
    | _Restarted
    | _Marked
    | _Forgotten
    | _Begun
    | _Overtaken
    | _Outdated
)
_encode = msgspec.msgpack.Encoder().encode
_decoder: msgspec.msgpack.Decoder[_Record] = msgspec.msgpack.Decoder(_Record)


class Journal:
    """The state, and the records that aren't durable yet.

    Attributes:
        incarnation: tells this journal from others that the same node may have had: a node that has
            lost its vote must not vote again.
        entries: those that are kept; the first one stands for what came before.
        term: the newest one that this node knows.
        voted_for: the candidate that got its vote in that term; empty for none.
        commit_index: up to there it knows entries to be committed.
        is_overtaken: whether the log of commands has got some elsewhere that this journal hasn't.
            Then a command there says nothing about the entry that has its number here: that one may
            be another, which was never committed.
        known_record_number: of a record that other nodes have heard of, and that this journal
            never had: it is an earlier state of itself, and no promise counts that is made by it.
            0 as long as none has said so.
    """

    def __init__(self) -> None:
        self.incarnation = ""
        self.term, self.voted_for, self.commit_index = 0, "", 0
        self.is_overtaken = False
        self._dropped = (0, 0)  # term and index of the newest entry that was dropped
        self.known_record_number = 0
        self.entries: list[Entry] = []
        self._sequence_numbers: list[int] = []
        self._members: list[tuple[int, frozenset[str]]] = []
        self._sizes_bytes = 0
        self._records: list[_Record] = []
        self._needs_sync = False
        self._is_commit_unwritten = False
        self._marks: list[tuple[int, int]] = []
        self._unmarked_bytes = 0
        self._begin(Anchor(0, 0, 0, ()))

    # --- what there is
    @property
    def is_founded(self) -> bool:
        """Whether it has ever been told where to begin."""
        return self.first_index > 0

    @property
    def first_index(self) -> int:
        """That of the entry before the first one that is kept."""
        return self.entries[0].index

    @property
    def last_index(self) -> int:
        """That of the newest entry."""
        return self.entries[-1].index

    @property
    def last_term(self) -> int:
        """That in which the newest entry was made."""
        return self.entries[-1].term

    @property
    def last_position(self) -> tuple[int, int]:
        """Term and index of the newest entry, by which logs are compared (§5.4.1)."""
        return self.last_term, self.last_index

    @property
    def vote_floor(self) -> tuple[int, int]:
        """The position that the log of a candidate has to reach for this node's vote: that of the
        newest entry it has ever confirmed. A majority may have counted on it, whether or not the
        entry is still here.
        """
        return max(self._dropped, self.last_position)

    @property
    def size_bytes(self) -> int:
        """How large the entries are, about."""
        return self._sizes_bytes

    def term_at(self, index: int) -> int | None:
        """That of an entry; None if it isn't there (any more)."""
        position = index - self.first_index
        return self.entries[position].term if 0 <= position < len(self.entries) else None

    def fingerprint_at(self, index: int) -> int:
        """Return a checksum of the newest batch up to an entry, or 0 if there is none nearby.

        It distinguishes entries with the same index and term. Those exist only if a voter has
        forgotten its vote, so that a term has had two leaders.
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
        """Return whether both fingerprints at an entry are known and differ."""
        return bool(fingerprint) and self.fingerprint_at(index) not in (0, fingerprint)

    def slice(self, first: int, last: int) -> list[Entry]:
        """Entries `first` to `last`."""
        start = self.first_index
        return self.entries[first - start : last + 1 - start]

    def sequence_number_at(self, index: int) -> int:
        """That of the last command up to an entry that is there."""
        return self._sequence_numbers[index - self.first_index]

    def index_showing(self, sequence_number: int) -> int | None:
        """The first entry with which a command is in the log; None if it is behind, or before,
        those that are kept.
        """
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

    def index_leaving(self, size_bytes: int) -> int:
        """The entry behind which entries take about so much."""
        left = 0
        for entry in reversed(self.entries):
            left += len(entry.command)
            if left > size_bytes:
                return entry.index
        return self.first_index

    def members_at(self, index: int) -> frozenset[str]:
        """The voters after an entry."""
        return next(members for at, members in reversed(self._members) if at <= index)

    def anchor_at(self, index: int) -> Anchor:
        """An entry that is there, as a place to go on from."""
        term = self.term_at(index)
        assert term is not None, "it is there"
        members = tuple(sorted(self.members_at(index)))
        return Anchor(index, term, self.sequence_number_at(index), members)

    # --- changes
    def begin(self, incarnation: str) -> None:
        """Names a new journal."""
        self._change(_Begun(incarnation))

    def append(self, command: bytes, index: int, term: int) -> None:
        """Adds an entry behind the last one."""
        assert index == self.last_index + 1, (index, self.last_index)
        self._change(_Added(index, term, command))

    def truncate(self, index: int) -> None:
        """Cuts off entries from `index` on."""
        self._change(_CutOff(index))

    def vote(self, term: int, voted_for: str) -> None:
        """Notes a term, and the candidate that got the vote in it."""
        if (term, voted_for) != (self.term, self.voted_for):
            self._change(_Voted(term, voted_for))

    def commit(self, index: int) -> None:
        """Notes up to where entries are committed. It goes to the disk with the next change."""
        if index != self.commit_index:
            self.commit_index = index
            self._is_commit_unwritten = True

    def restart_behind(self, anchor: Anchor) -> None:
        """Drops all entries, and goes on behind a place whose commands are applied. `vote_floor`
        stays.
        """
        self._change(_Restarted(anchor))

    def overtake(self, *, is_so: bool) -> None:
        """Notes that the log of commands is about to get ahead, or isn't any more."""
        if is_so != self.is_overtaken:
            self._change(_Overtaken(is_so))

    def outdate(self, known_record_number: int) -> None:
        """Notes that this is an earlier state of the journal."""
        self._change(_Outdated(known_record_number))

    def _change(self, record: _Record) -> None:
        self._take(record)
        self._records.append(record)
        self._needs_sync = True

    def _take(self, record: _Record) -> None:
        match record:
            case _Added(index, term, command):
                self.entries.append(Entry(command, index, term))
                count = command_count(command)
                self._sequence_numbers.append(self._sequence_numbers[-1] + count)
                self._sizes_bytes += len(command)
                if command[:1] == CHANGE:
                    self._members.append((index, members_after(self._members[-1][1], command)))
            case _CutOff(index):
                start = index - self.first_index
                self._sizes_bytes -= sum(len(entry.command) for entry in self.entries[start:])
                del self.entries[start:], self._sequence_numbers[start:]
                self._marks = [mark for mark in self._marks if mark[0] < index]
                self._members = [change for change in self._members if change[0] < index]
            case _Voted(term, voted_for):
                self.term, self.voted_for = term, voted_for
            case _Committed(index):
                self.commit_index = index
            case _Restarted(anchor):
                self._dropped = self.vote_floor
                self._begin(anchor)
                self._marks = []
                self.commit_index = anchor.index
                self.is_overtaken = False
            case _Marked(incarnation, anchor, term, voted_for, commit_index, dropped):
                if not self.incarnation:
                    self._dropped = dropped
                    self.incarnation = incarnation
                    self._begin(anchor)
                    self.term, self.voted_for = term, voted_for
                    self.commit_index = commit_index
            case _Begun(incarnation):
                self.incarnation = incarnation
            case _Overtaken(is_so):
                self.is_overtaken = is_so
            case _Outdated(known_record_number):
                self.known_record_number = known_record_number
            case _Forgotten():
                pass

    def _begin(self, anchor: Anchor) -> None:
        self.entries = [Entry(NO_OP, anchor.index, anchor.term)]
        self._sequence_numbers = [anchor.sequence_number]
        self._members = [(anchor.index, frozenset(anchor.members))]
        self._sizes_bytes = 0

    # --- the disk
    def take_unwritten(self) -> list[bytes]:
        """The records that have to be durable before anybody hears of what they say; none where
        nothing is worth a sync.
        """
        if not self._needs_sync:
            return []
        if self._is_commit_unwritten:
            self._records.append(_Committed(self.commit_index))
            self._is_commit_unwritten = False
        if self._unmarked_bytes >= MARK_INTERVAL_BYTES:
            anchor = self.anchor_at(self.last_index)
            self._records.append(
                _Marked(
                    self.incarnation,
                    anchor,
                    self.term,
                    self.voted_for,
                    self.commit_index,
                    self._dropped,
                )
            )
            self._unmarked_bytes = 0
        payloads = [_encode(record) for record in self._records]
        self._unmarked_bytes += sum(map(len, payloads))
        self._records, self._needs_sync = [], False
        return payloads

    def written(self, records: Sequence[LogEntry]) -> None:
        """Takes note of which records the storage has made of what was unwritten."""
        for record in records:
            decoded = _decode(record)
            if isinstance(decoded, _Marked | _Restarted):
                self._marks.append((decoded.anchor.index, record.sequence_number))

    def forget_before(self, index: int) -> int | None:
        """Lets go of entries that are committed, applied and durable elsewhere, up to the last mark
        at or before `index`.

        Returns:
            The record before which the storage may discard all, once what is unwritten is durable;
            None if there is nothing to let go.
        """
        passed = [mark for mark in self._marks if self.first_index < mark[0] <= index]
        if not passed:
            return None
        begin, record_number = passed[-1]
        anchor = self.anchor_at(begin)
        start = begin - self.first_index
        self._sizes_bytes -= sum(len(entry.command) for entry in self.entries[1 : start + 1])
        self.entries[: start + 1] = [Entry(NO_OP, anchor.index, anchor.term)]
        del self._sequence_numbers[:start]
        later = [change for change in self._members if change[0] > begin]
        self._members = [(begin, frozenset(anchor.members)), *later]
        self._marks = [mark for mark in self._marks if mark[1] >= record_number]
        self._records.append(_Forgotten(record_number))
        self._needs_sync = True
        return record_number

    def load(self, records: Iterable[LogEntry]) -> None:
        """Brings back what was durable.

        Raises:
            CorruptionError: it isn't what was written.
            UnknownFormatError: a newer Rucket wrote it.
        """
        known = [(record.sequence_number, _decode(record)) for record in records]
        first = max((r.record_number for _, r in known if isinstance(r, _Forgotten)), default=1)
        if known and known[0][0] > first:
            raise CorruptionError("the journal", f"it begins behind record {first}, which it needs")
        for number, record in known:
            if number < first:
                continue
            self._take(record)
            if isinstance(record, _Marked | _Restarted):
                self._marks.append((record.anchor.index, number))


def _decode(record: LogEntry) -> _Record:
    what = f"record {record.sequence_number} of the journal"
    try:
        return _decoder.decode(record.payload)
    except msgspec.ValidationError as error:
        raise UnknownFormatError(what, record.payload[1], _KIND_MAX, "kind") from error
    except msgspec.DecodeError as error:
        raise CorruptionError(what, str(error)) from error
