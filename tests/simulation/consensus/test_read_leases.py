"""Read leases: what they spare, what they cost, and what each of their promises is for."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from rucket.cluster.consensus.engine import Timing, patch_engine
from rucket.cluster.consensus.entries import encode_change
from rucket.cluster.consensus.leases import LEASE_S, PROMISE_S, Leases
from rucket.cluster.consensus.messages import (
    Appended,
    AppendEntries,
    Confirm,
    Confirmed,
    PreVote,
    RequestPreVote,
    TimeoutNow,
    Vote,
)
from rucket.cluster.consensus.raft_log import RaftLog, SnapshotMetadata
from rucket.cluster.consensus.raft_node import RaftNode
from rucket.cluster.log.lease_holder import IDLE_S_MIN
from tests.simulation.consensus.cluster import Sabotage, replaced, run_scenario
from tests.simulation.consensus.sabotage import WAITS_FOR_NO_LEASE
from tests.simulation.consensus.steps import begin_cluster, run_until, submit_write, value_at

if TYPE_CHECKING:
    from rucket.cluster.consensus.messages import Message
    from tests.simulation.consensus.cluster import Cluster, Node
    from tests.simulator.process import SimulatedTasks

CLOCKS_APART = 1.2
_begin_term = Leases.begin_term


async def _lease(cluster: Cluster, tasks: SimulatedTasks) -> tuple[Node, Node]:
    """A leader, and a follower that has just got a lease."""
    follower = await begin_cluster(cluster, tasks)
    leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
    await tasks.sleep(IDLE_S_MIN * CLOCKS_APART)
    await follower.store.read_barrier()
    assert follower.log._lease.is_valid
    return leader, follower


def test_a_node_that_has_read_reads_again_without_the_leader() -> None:
    """For a moment, even though it has lost its links."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        _, follower = await _lease(cluster, tasks)
        cluster.part(follower)
        requested_s = cluster.scheduler.now_s
        await follower.store.read_barrier()
        assert cluster.scheduler.now_s == requested_s

        await tasks.sleep(LEASE_S * CLOCKS_APART)
        with pytest.raises(TimeoutError):
            await tasks.within(0.5, follower.store.read_barrier())

    run_scenario(0, scenario)


def test_a_leader_reads_without_the_others_while_its_lease_lasts() -> None:
    """It asks them whether it still leads a few times a second, and not for each read."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        leader, _ = await _lease(cluster, tasks)
        await leader.store.read_barrier()
        cluster.part(leader)
        requested_s = cluster.scheduler.now_s
        await leader.store.read_barrier()
        assert cluster.scheduler.now_s == requested_s

    run_scenario(0, scenario)


async def _write_without_a_reader(cluster: Cluster, tasks: SimulatedTasks) -> None:
    leader, follower = await _lease(cluster, tasks)
    cluster.part(follower)
    begun_s, answered = cluster.scheduler.now_s, []  # type: tuple[float, list[Any]]
    submit_write(leader, 1, "x", answered)
    while not answered:
        assert cluster.scheduler.now_s < begun_s + 2 * PROMISE_S, "it waits for the lease alone"
        await tasks.sleep(0.001)
    assert not follower.log._lease.is_valid, "it would read what was there before"


def test_a_write_waits_until_a_node_that_is_gone_reads_no_more() -> None:
    """And no longer."""
    for seed in range(4):
        run_scenario(seed, _write_without_a_reader)
    with pytest.raises(AssertionError, match="what was there before"):
        run_scenario(0, _write_without_a_reader, WAITS_FOR_NO_LEASE)


async def _write_after_a_transfer(cluster: Cluster, tasks: SimulatedTasks) -> None:
    """The leader hands over to another node, which a node with a lease can't hear."""
    leader, follower = await _lease(cluster, tasks)
    next_leader = next(node for node in cluster.nodes.values() if node not in (leader, follower))
    cluster.block(next_leader.name, follower.name)
    cluster.block(follower.name, next_leader.name)
    leader.log._enqueue(lambda: leader.log._member.transfer_leadership({next_leader.log._name}))
    answered: list[Any] = []
    await run_until(tasks, lambda: next_leader.log.is_leader, 0.001)
    submit_write(next_leader, 1, "x", answered)
    while not answered:
        await tasks.sleep(0.0005)
    assert value_at(follower, "x") == "1" or not follower.log._lease.is_valid, "an old value"


def test_a_leader_that_was_handed_the_lead_waits_for_leases_of_the_one_before() -> None:
    """Nodes elect it at once, whatever they have promised."""

    def forget(self: Leases, commit_index: int, others: Any, **_: Any) -> None:
        _begin_term(self, commit_index, others, is_transfer=False)

    for seed in range(4):
        run_scenario(seed, _write_after_a_transfer)
    with pytest.raises(AssertionError, match="an old value"):
        run_scenario(
            0,
            _write_after_a_transfer,
            Sabotage(patch=lambda: replaced(Leases, "begin_term", forget)),
        )


def test_a_voter_that_vouched_for_a_lease_elects_nobody_while_it_lasts() -> None:
    """Nor does one that was started just now: it may have done so before."""
    now_s = 0.0
    leases = Leases(lambda: now_s)
    assert not leases.may_elect
    now_s = PROMISE_S
    assert leases.may_elect

    leases.promise_no_vote()
    now_s += LEASE_S
    assert not leases.may_elect
    now_s += PROMISE_S
    assert leases.may_elect


class _Voter(RaftNode):
    """The voter a, which has just heard of its leader b. It has a clock of its own, and c is the
    third one.
    """

    def __init__(self) -> None:
        self.now_s = 100.0
        patch_engine(lambda: self.now_s, lambda: 0.0)
        journal = RaftLog()
        journal.initialize("a")
        journal.reset_to(SnapshotMetadata(1, 0, 0, ("a", "b", "c")))
        super().__init__("a", journal, 1, lambda: self.now_s, lambda: 0.0, Timing())
        self.connected("b")
        self.connected("c")
        self.receive("b", 1, AppendEntries(1, 1, 1, 0, 0, ()))
        self.step()

    def step(self) -> list[tuple[str, Message]]:
        """Has it do what is due; returns what it says."""
        early = self.begin(None)
        late, entries = self.finish()
        self.applied += len(entries)
        return [*early, *late]

    def take_over(self) -> None:
        """Has its leader hand over to it, and both others vote for it."""
        self.receive("b", 1, TimeoutNow(1))
        self.step()
        self.receive("b", 2, Vote(2))
        self.receive("c", 2, Vote(2))
        assert self.is_leader


def test_a_voter_that_has_heard_of_its_leader_again_wants_to_lead_no_more() -> None:
    """That leader may read by itself now. The others' answers to what the voter had asked before
    may come later.
    """
    voter = _Voter()
    voter.now_s += 2 * voter.timing.election_s
    assert ("c", RequestPreVote(2, 0, 1)) in voter.step()
    voter.receive("b", 1, Confirm(1))
    assert voter.step() == [("b", Confirmed(1))]

    voter.receive("c", 1, PreVote(2))
    assert not voter.step()


def test_a_leader_that_was_handed_the_lead_doesnt_wait_for_who_voted_for_it() -> None:
    """A vote says that a lease of the term before has ended. The leader before may say nothing
    else: it is about to stop.
    """
    voter = _Voter()
    voter.take_over()

    voter.receive("c", 2, Appended(3, matches=True, is_reset=False, attempt=0))
    voter.step()
    assert voter.raft_log.commit_index == 2


def test_a_leader_that_was_handed_the_lead_waits_for_a_voter_that_was_added_just_now() -> None:
    """It may have a lease of the leader before. This one has its addition in its log, and hasn't
    heard that it is committed.
    """
    voter = _Voter()
    voter.receive("b", 1, AppendEntries(1, 1, 1, 0, 0, ((encode_change("add", "d"), 2, 1),)))
    voter.take_over()
    for name in ("b", "c"):
        voter.receive(name, 2, Appended(4, matches=True, is_reset=False, attempt=0))
    voter.step()
    assert voter.raft_log.commit_index == 1

    voter.now_s += PROMISE_S
    voter.step()
    assert voter.raft_log.commit_index == 3
