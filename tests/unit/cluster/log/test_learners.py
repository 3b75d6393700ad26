"""What a leader tells nodes without a vote, against what they have."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from rucket.cluster.consensus.raft_log import SnapshotMetadata
from rucket.cluster.log.learners import (
    CACHE_COUNT_MAX,
    CACHE_SIZE_BYTES_MAX,
    LEARNER_HEARTBEAT_S,
    Learners,
    missing_commands,
)
from rucket.ports.log import LogEntry

NAME = "node/1"


class _Region:
    """A leader, and a node that it tells of commands."""

    def __init__(self) -> None:
        self.leader = Learners()
        self.log: list[LogEntry] = []
        self.has: list[LogEntry] = []
        self.now_s = 0.0

    def commit(self, *sizes_bytes: int) -> None:
        first = len(self.log) + 1
        new = [LogEntry(first + i, (first + i) * 7, b"x" * n) for i, n in enumerate(sizes_bytes)]
        self.log += new
        self.leader.cache_committed(new)

    def report(self, *, arrives: bool = True) -> bool:
        """Whether the node has had to fetch."""
        self.now_s += 2 * LEARNER_HEARTBEAT_S
        anchor = SnapshotMetadata(len(self.log), 1, len(self.log), ("other/1",))
        hlc = self.log[-1].hlc if self.log else 0
        leads = self.leader.due_heartbeats([NAME], anchor, hlc, self.now_s)[NAME]
        if not arrives:
            return False
        last_hlc = self.has[-1].hlc if self.has else 0
        new = missing_commands(leads, len(self.has), last_hlc)
        if new is None:
            self.leader.pause_streaming(NAME)
            self.has = list(self.log)
        else:
            self.has += new
        self.leader.record_progress(NAME, len(self.has))
        return new is None


@given(st.lists(st.tuples(st.integers(0, 3), st.booleans(), st.booleans()), max_size=30))
def test_a_node_has_what_is_committed_whatever_has_been_lost(
    steps: list[tuple[int, bool, bool]],
) -> None:
    """And in the order of the log."""
    cluster = _Region()
    for count, arrives, is_cut in steps:
        cluster.commit(*[1] * count)
        if is_cut:
            cluster.leader.on_disconnected(NAME)
        cluster.report(arrives=arrives)
        if arrives:
            assert cluster.has == cluster.log
    cluster.report()
    assert cluster.has == cluster.log


def test_who_keeps_up_never_fetches() -> None:
    """But for the first time, when nobody knows where it is."""
    cluster = _Region()
    cluster.commit(1)
    assert cluster.report()
    for _ in range(CACHE_COUNT_MAX + 10):
        cluster.commit(1, 1)
        assert not cluster.report()


def test_who_is_far_behind_fetches() -> None:
    """For a leader keeps only so many commands in memory, and so many bytes."""
    for sizes_bytes in ([1] * (CACHE_COUNT_MAX + 1), [CACHE_SIZE_BYTES_MAX // 2] * 3):
        cluster = _Region()
        cluster.commit(1)
        cluster.report()
        cluster.commit(*sizes_bytes)
        assert cluster.report()


def test_who_has_had_another_history_takes_nothing() -> None:
    """It would mix the data of two clusters."""
    cluster = _Region()
    cluster.commit(1)
    cluster.report()
    cluster.has = [LogEntry(1, 5, b"other")]
    cluster.commit(1)
    assert cluster.report()


def test_who_has_as_many_commands_of_another_history_doesnt_follow() -> None:
    """Though it lacks none."""
    cluster = _Region()
    cluster.commit(1)
    cluster.has = [LogEntry(1, 5, b"other")]
    assert cluster.report()


def test_nothing_new_is_said_now_and_then() -> None:
    """So that a node knows that there still is a leader."""
    learners, anchor = Learners(), SnapshotMetadata(3, 1, 0, ())
    assert learners.due_heartbeats([NAME], anchor, 21, 1.0)
    assert not learners.due_heartbeats([NAME], anchor, 21, 1.0 + LEARNER_HEARTBEAT_S / 2)
    assert learners.due_heartbeats([NAME], anchor, 21, 1.0 + 2 * LEARNER_HEARTBEAT_S)
