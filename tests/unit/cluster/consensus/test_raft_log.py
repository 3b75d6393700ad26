"""What a member of a group remembers, after its journal was read again."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.cluster.consensus import raft_log as journals
from rucket.cluster.consensus.engine import Timing, patch_engine
from rucket.cluster.consensus.entries import encode_batch
from rucket.cluster.consensus.raft_log import RaftLog, SnapshotMetadata
from rucket.cluster.consensus.raft_node import RaftNode
from rucket.ports.log import LogEntry

if TYPE_CHECKING:
    import pytest


class _Disk:
    """The records of a journal, as a log keeps them."""

    def __init__(self) -> None:
        self.records: list[LogEntry] = []

    def write(self, journal: RaftLog) -> None:
        first = self.records[-1].sequence_number + 1 if self.records else 1
        new = [
            LogEntry(first + position, 0, payload)
            for position, payload in enumerate(journal.take_unwritten())
        ]
        self.records += new
        journal.record_written(new)

    def read(self) -> RaftLog:
        journal = RaftLog()
        journal.load(self.records)
        return journal


def _confirm(journal: RaftLog, count: int, term: int) -> None:
    for _ in range(count):
        journal.append(encode_batch(1, [b"x" * 100]), journal.last_index + 1, term)


def test_the_vote_floor_stays_when_entries_are_dropped() -> None:
    """A node that votes no more has confirmed them all the same."""
    disk, journal = _Disk(), RaftLog()
    journal.initialize("1")
    journal.reset_to(SnapshotMetadata(1, 0, 0, ("a/1",)))
    _confirm(journal, 4, term=3)
    disk.write(journal)

    journal.reset_to(SnapshotMetadata(0, 0, 4, ("b/1",)))
    disk.write(journal)

    assert journal.last_position == (0, 0)
    assert journal.min_candidate_position == disk.read().min_candidate_position == (3, 5)


def test_the_vote_floor_outlives_the_records_it_came_from(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node that votes again forgets old records in time."""
    monkeypatch.setattr(journals, "SUMMARY_INTERVAL_BYTES", 200)
    disk, journal = _Disk(), RaftLog()
    journal.initialize("1")
    journal.reset_to(SnapshotMetadata(1, 0, 0, ("a/1",)))
    _confirm(journal, 4, term=3)
    journal.reset_to(SnapshotMetadata(3, 2, 4, ("a/1",)))
    for _ in range(4):
        _confirm(journal, 1, term=2)
        disk.write(journal)

    record_number = journal.compact_before(journal.last_index)
    assert record_number is not None
    disk.write(journal)
    disk.records = [each for each in disk.records if each.sequence_number >= record_number]

    assert disk.read().min_candidate_position == (3, 5)
    assert disk.read().last_position == (2, 7)


def test_a_voter_stores_the_term_of_a_snapshot_that_it_installs() -> None:
    disk, journal, voters = _Disk(), RaftLog(), ("a/1", "b/1", "c/1")
    journal.initialize("1")
    journal.reset_to(SnapshotMetadata(1, 1, 0, voters))
    journal.vote(1, "b/1")
    patch_engine(lambda: 0.0, lambda: 0.5)
    member = RaftNode("a/1", journal, 1, lambda: 0.0, lambda: 0.5, Timing())

    member.install_snapshot(SnapshotMetadata(99, 2, 102, voters))
    disk.write(journal)

    assert (disk.read().term, disk.read().voted_for) == (2, "")
