"""What happens to a cluster in cases that seeds seldom meet."""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import pytest

from rucket.cluster.consensus import guard
from rucket.cluster.consensus.messages import AppendEntries, LearnerHeartbeat, LearnerProgress
from rucket.cluster.consensus.raft_log import RaftLog, SnapshotMetadata
from rucket.cluster.log import lease_holder, replicated_log
from rucket.cluster.log.links import Links
from rucket.cluster.log.outage_reports import report_outages
from rucket.model.errors import CommitUnknownError, MajorityLostError, StorageFullError
from rucket.model.hlc import LOGICAL_BITS
from rucket.model.records import ClusterNode, NodeState
from rucket.state.outcomes import Committed
from tests.simulation.consensus.cluster import (
    Cluster,
    ConsensusFailedError,
    Sabotage,
    replaced,
    run_scenario,
    short_journals,
)
from tests.simulation.consensus.operator import Operator
from tests.simulation.consensus.sabotage import FORGETS_VOTES, IGNORES_REACH, LEADS_ON
from tests.simulation.consensus.steps import (
    begin_cluster,
    run_until,
    submit_write,
    value_at,
    voting_followers,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.simulation.consensus.cluster import Node
    from tests.simulator.process import SimulatedTasks

WITHOUT_LEASES = Sabotage(patch=lambda: replaced(lease_holder, "IDLE_S_MIN", 1e9))
TOLD = 200


@contextmanager
def _recorded() -> Iterator[list[str]]:
    """What kinds of messages nodes send each other."""
    sent: list[str] = []
    send = Links.send

    def record(links: Links, name: str, term: int, message: Any) -> None:
        sent.append(type(message).__name__)
        send(links, name, term, message)

    with replaced(Links, "send", record):
        yield sent


def test_a_follower_that_reads_asks_the_leader_alone() -> None:
    """The two are a majority of three: the leader needn't ask the third one whether it still leads.
    Asking it would cost a round trip, and four more messages.
    """

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        follower = await begin_cluster(cluster, tasks)
        assert follower.store is not None
        sent.clear()
        for _ in range(10):
            await follower.store.read_barrier()

    with _recorded() as sent:
        run_scenario(0, scenario, WITHOUT_LEASES)
    assert sent.count("ReadIndexRequest") == sent.count("Position") == 10
    assert "Confirm" not in sent


def test_a_follower_that_missed_an_entry_gets_it_though_nobody_writes() -> None:
    """Its links come back one after the other: its first refusals reach no leader."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        follower = await begin_cluster(cluster, tasks)
        leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
        send = Links.send

        def break_off(links: Links, name: str, term: int, message: Any) -> None:
            is_for_follower = name.startswith(follower.name)
            if is_for_follower and isinstance(message, AppendEntries) and message.entries:
                cluster.part(follower)
            send(links, name, term, message)

        answered: list[Any] = []
        with replaced(Links, "send", break_off):
            submit_write(leader, 1, "x", answered)
            await run_until(tasks, lambda: answered)
        cluster.blocked.remove((leader.name, follower.name))
        await tasks.sleep(2.0)
        cluster.blocked.clear()
        await tasks.sleep(1.0)

        await tasks.within(1.0, follower.store.read_barrier())

        assert value_at(follower, "x") == "1"

    run_scenario(0, scenario)


def test_a_follower_whose_answers_were_lost_is_sent_entries_again() -> None:
    """The leader holds back what a follower hasn't confirmed yet. Only the follower's own link to
    it breaks, with the confirmations on it, so the leader never learns that they are lost.
    """

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        follower = await begin_cluster(cluster, tasks)
        leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
        cluster.block(follower.name, leader.name)
        answered: list[Any] = []
        for number in range(1, 51):
            submit_write(leader, number, "x", answered)
            await run_until(tasks, lambda count=number: len(answered) == count)
        assert value_at(follower, "x") != "50", "it is held back"

        cluster.blocked.clear()

        await run_until(tasks, lambda: value_at(follower, "x") == "50")
        assert leader.log.is_leader

    with replaced(guard, "UNACKNOWLEDGED_BYTES_MAX", 1000):
        run_scenario(0, scenario)


def test_a_follower_reads_while_its_leader_waits_for_the_disk() -> None:
    """A question changes nothing that has to be durable. Under load a leader always syncs."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        follower = await begin_cluster(cluster, tasks)
        leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
        storage, synced, begun = leader.log._storage.storage, tasks.promise(), []
        append = storage.append

        async def append_late(records: Any) -> Any:
            begun.append(records)
            await synced
            return await append(records)

        storage.append = append_late
        answered: list[Any] = []
        submit_write(leader, 1, "x", answered)
        await run_until(tasks, lambda: begun)

        assert follower.store is not None
        await tasks.within(0.2, follower.store.read_barrier())

        assert not answered
        synced.set_result(None)
        await run_until(tasks, lambda: answered)

    run_scenario(0, scenario)


def test_what_a_client_has_given_up_doesnt_happen_later() -> None:
    """It was told 503, has repeated it elsewhere, and gone on from there."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        follower = await begin_cluster(cluster, tasks)
        other = next(node for node in cluster.nodes.values() if node is not follower)
        given_up: list[Any] = []
        answered: list[Any] = []
        cluster.part(follower)
        submit_write(follower, 1, "x", given_up)
        await tasks.sleep(60.0)
        submit_write(other, 2, "x", answered)
        await run_until(tasks, lambda: answered)
        assert isinstance(answered[0], Committed)
        cluster.blocked.clear()

        await run_until(tasks, lambda: value_at(follower, "x") == "2")
        submit_write(follower, 3, "y", answered)
        await run_until(tasks, lambda: len(answered) == 2)
        await tasks.sleep(1.0)

        assert [value_at(node, "x") for node in cluster.nodes.values()] == ["2"] * len(
            cluster.nodes
        )
        assert [type(outcome) for outcome in given_up] == [CommitUnknownError]

    run_scenario(0, scenario)


def test_who_led_and_is_killed_while_it_catches_up_agrees_with_the_others() -> None:
    """Its journal ends with what nobody else has, and its log of commands is ahead of that."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        await begin_cluster(cluster, tasks)
        old = next(node for node in cluster.nodes.values() if node.log.is_leader)
        other = next(node for node in cluster.nodes.values() if node is not old)
        unanswered: list[Any] = []
        answered: list[Any] = []
        cluster.part(old)
        for number in range(1, 400):
            submit_write(old, number, "x", unanswered)
            if number % 5 == 0:
                await tasks.sleep(0.005)
        await run_until(
            tasks,
            lambda: any(node.log.is_leader for node in cluster.nodes.values() if node is not old),
        )
        for start in range(1000, 1200, 20):
            for number in range(start, start + 20):
                submit_write(other, number, "x", answered)
            await run_until(tasks, lambda count=start - 980: len(answered) == count)
        wanted = other.log.last_sequence_number()
        await run_until(
            tasks,
            lambda: all(
                node is old or node.log._raft_log._sequence_numbers[0] > wanted - 70
                for node in cluster.nodes.values()
            ),
        )
        cluster.blocked.clear()
        await run_until(
            tasks,
            lambda: old.log is not None and old.log.last_sequence_number() > wanted - 70,
            0.0002,
        )
        assert old.log._raft_log.last_index > other.log._raft_log.last_index
        old.process.kill()
        await run_until(tasks, lambda: value_at(old, "x") == "1199")
        for number in range(2000, 2100):
            submit_write(other, number, "x", answered)
            await tasks.sleep(0.02)
            cluster.look_at_leaders()
        await run_until(tasks, lambda: value_at(old, "x") == "2099")

    run_scenario(0, scenario, Sabotage(patch=short_journals))


def test_nodes_that_restart_while_their_cluster_begins_belong_to_it() -> None:
    """Who has decided who the members are knows them by the names they had before."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        cluster.pause_s = 1e9
        for node in cluster.nodes.values():
            node.start()
        founder, *others = cluster.nodes.values()
        await run_until(tasks, lambda: founder.log and founder.log.members, 0.0001)
        for node in others:
            assert not node.log.members, "it hasn't heard of it yet"
            node.machine.cut_power()

        await cluster.make_bucket(tasks)

    run_scenario(0, scenario)


def test_who_has_no_room_for_long_doesnt_gather_what_it_is_told() -> None:
    """It does nothing until there is room, and others go on talking to it."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        full = await begin_cluster(cluster, tasks)
        other = next(node for node in cluster.nodes.values() if node is not full)
        answered: list[Any] = []
        storage = full.log._storage.storage
        append = storage.append

        async def refuse(_: Any) -> None:
            raise StorageFullError("no room")

        storage.append = refuse
        for number in range(1, 601):
            await other.store.read_barrier()
            if number % 100 == 0:
                submit_write(other, number, "x", answered)
        assert len(full.log._events) < 2 * TOLD

        storage.append = append
        await run_until(tasks, lambda: value_at(full, "x") == "600")

    with replaced(replicated_log, "PENDING_EVENTS_MAX", TOLD):
        run_scenario(0, scenario)


@pytest.mark.parametrize("seed", [0, 34])
def test_who_comes_back_asks_for_what_it_missed_once_it_can(seed: int) -> None:
    """It may hear that it is behind before it can say anything itself."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        follower = await begin_cluster(cluster, tasks)
        other = next(node for node in cluster.nodes.values() if node is not follower)
        answered: list[Any] = []
        cluster.part(follower)
        for number in range(1, 101):
            submit_write(other, number, "x", answered)
            await run_until(tasks, lambda count=number: len(answered) == count)
        await tasks.sleep(1.0)  # others forget meanwhile
        follower.process.kill()
        cluster.blocked.clear()
        begun_s = cluster.scheduler.now_s

        await run_until(tasks, lambda: value_at(follower, "x") == "100")

        assert cluster.scheduler.now_s < begun_s + 5

    run_scenario(seed, scenario, Sabotage(patch=short_journals))


def test_who_has_taken_the_place_of_a_lost_node_is_not_behind_for_ever() -> None:
    """What it had before it voted says nothing of what it has now."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        replaced_node = await begin_cluster(cluster, tasks)
        leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
        replaced_node.replace_disk()
        answered: list[Any] = []
        for number in range(1, 101):
            submit_write(leader, number, "x", answered)
            await run_until(tasks, lambda count=number: len(answered) == count)
            await tasks.sleep(0.1)
        await run_until(tasks, lambda: value_at(replaced_node, "x") == "100")

        def behind() -> int | None:
            views = leader.log.view().members
            return next(each.behind_entries for each in views if each.name == replaced_node.name)

        await run_until(tasks, lambda: behind() == 0)

    run_scenario(0, scenario)


def test_a_cluster_that_cant_begin_says_who_is_missing() -> None:
    """As where one node has another secret: a majority alone doesn't make a cluster."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        cluster.pause_s = 1e9
        first, second, _ = cluster.nodes.values()
        first.start()
        second.start()
        await tasks.sleep(10.0)

        with pytest.raises(
            MajorityLostError, match=r"2 of 3 .* a new cluster requires all nodes\. .* c$"
        ):
            await first.store.read_barrier()

    run_scenario(0, scenario)


def test_a_node_says_in_its_log_why_it_answers_nobody(caplog: pytest.LogCaptureFixture) -> None:
    """Once for each reason, and that it is over."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        cut_off = await begin_cluster(cluster, tasks)
        tasks.spawn(report_outages(tasks, cut_off.log), "reports")
        cluster.part(cut_off)
        await tasks.sleep(20.0)
        cluster.blocked.clear()
        await tasks.sleep(10.0)

    run_scenario(0, scenario)

    said = [record.getMessage() for record in caplog.records]
    refused, answered = (
        each for each in said if each.startswith(("requests are", "serving requests"))
    )
    assert "503: the cluster has no leader: 1 of 3 voters can be reached, 2 needed" in refused
    assert "serving requests again" in answered


def test_a_node_that_starts_without_a_leader_is_never_ready() -> None:
    """Else Kubernetes and load balancers would send it requests that it has to refuse."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        alone = await begin_cluster(cluster, tasks)
        for node in cluster.nodes.values():
            node.go_away(1000)
        alone.start()
        for _ in range(500):
            assert alone.log is None or not alone.log.is_ready
            await tasks.sleep(0.01)

        next(node for node in cluster.nodes.values() if node is not alone).start()
        await run_until(tasks, lambda: alone.log.is_ready)

    run_scenario(0, scenario)


def test_who_votes_no_more_goes_on_at_once_though_nobody_writes() -> None:
    """It has all there is, and its clients are served like others."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        follower = await begin_cluster(cluster, tasks)
        nodes = [ClusterNode(name, "", may_vote=name != follower.name) for name in cluster.nodes]
        for node in cluster.nodes.values():
            node.log.set_nodes(nodes)
        await run_until(tasks, lambda: follower.name not in follower.log.members)

        await run_until(tasks, lambda: follower.log.is_ready)

        answered: list[Any] = []
        submit_write(follower, 1, "x", answered)
        await run_until(tasks, lambda: answered)

    for seed in range(4):
        run_scenario(seed, scenario, node_count=4)


def test_a_node_says_that_its_journal_is_another_clusters(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """As of one that was recovered without it: it could never follow."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        follower = await begin_cluster(cluster, tasks)
        journal = follower.log._raft_log
        leader = next(node for node in cluster.nodes.values() if node.log.is_leader).log._name
        term = journal.term + 1
        elsewhere = SnapshotMetadata(journal.commit_index, term, 1, (leader,))

        follower.log.received(leader, term, LearnerHeartbeat(elsewhere))
        await tasks.sleep(0.01)

        assert "another cluster" in follower.log.view().trouble

    run_scenario(0, scenario)

    said = [record.getMessage() for record in caplog.records]
    assert any("Keep the old directory" in each for each in said)


async def _lose_a_vote(cluster: Cluster, tasks: SimulatedTasks) -> None:
    """A write is on two nodes; one of them comes back with an empty disk while the other is
    away.
    """
    behind = await begin_cluster(cluster, tasks)
    leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
    emptied = next(each for each in cluster.nodes.values() if each not in (behind, leader))
    answered: list[Any] = []
    cluster.part(behind)
    submit_write(leader, 1, "x", answered)
    await run_until(tasks, lambda: answered)

    cluster.part(leader)
    emptied.replace_disk()
    cluster.blocked -= {pair for pair in cluster.blocked if leader.name not in pair}
    await tasks.sleep(10.0)
    cluster.blocked.clear()

    await run_until(
        tasks, lambda: all(value_at(each, "x") == "1" for each in cluster.nodes.values())
    )


def test_who_has_lost_its_vote_does_not_vote_again() -> None:
    """It would help to elect one that lacks what it had confirmed."""
    run_scenario(0, _lose_a_vote)


def test_a_vote_under_the_old_name_would_lose_a_write() -> None:
    """So the names of journals are needed."""
    begin = RaftLog.initialize
    keep = replaced(RaftLog, "initialize", lambda self, _: begin(self, "1"))

    with pytest.raises((ConsensusFailedError, AssertionError)):
        run_scenario(0, _lose_a_vote, Sabotage(patch=lambda: keep))


def _remove(cluster: Cluster, leaving: Node) -> None:
    """Tells all nodes that one is to leave."""
    nodes = [
        ClusterNode(name, "", state=NodeState.LEAVING if name == leaving.name else NodeState.MEMBER)
        for name in cluster.nodes
    ]
    for node in cluster.nodes.values():
        if node.log is not None:
            node.log.set_nodes(nodes)


async def _remove_a_voter_that_has_a_write_another_one_lacks(
    cluster: Cluster, tasks: SimulatedTasks
) -> None:
    """The leader dies then, and the one that lacks it has only the votes of nodes that voted when
    it was cut off.
    """
    await begin_cluster(cluster, tasks)
    leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
    removed, behind = voting_followers(cluster, leader)
    voting = (leader, removed, behind)
    learner = next(node for node in cluster.nodes.values() if node not in voting)
    answered: list[Any] = []
    cluster.part(behind)
    submit_write(leader, 1, "x", answered)
    await run_until(tasks, lambda: answered)
    _remove(cluster, removed)
    await run_until(tasks, lambda: not removed.log._raft_log.is_bootstrapped)
    removed.process.kill()
    await run_until(tasks, lambda: removed.log is not None)

    cluster.blocked.clear()
    cluster.part(leader)
    cluster.part(learner)
    await tasks.sleep(10.0)
    assert not behind.log.is_leader
    cluster.blocked.clear()

    await run_until(
        tasks, lambda: all(value_at(each, "x") == "1" for each in cluster.nodes.values())
    )


def test_a_removed_voter_elects_nobody_who_lacks_what_it_confirmed() -> None:
    """It was one of the two that a write was answered for, and doesn't forget that."""
    for seed in range(4):
        run_scenario(seed, _remove_a_voter_that_has_a_write_another_one_lacks, node_count=4)


def test_a_removed_voter_keeps_its_journal_until_it_has_the_commands_elsewhere() -> None:
    """A write that it has confirmed and not applied yet may be nowhere else."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        await begin_cluster(cluster, tasks)
        leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
        removed, _ = voting_followers(cluster, leader)
        answered: list[Any] = []
        _remove(cluster, removed)
        number = 0
        while removed.log._raft_log.is_bootstrapped:
            number += 1
            submit_write(leader, number, "x", answered)
            confirmed = removed.log._raft_log.sequence_number_at(removed.log._raft_log.last_index)
            await tasks.sleep(0.0005)

        assert removed.log.last_sequence_number() >= confirmed

    for seed in range(4):
        run_scenario(seed, scenario, node_count=4)


async def _remove_while_two_are_away(cluster: Cluster, tasks: SimulatedTasks) -> None:
    """Three of five are there before, of which two go on as a majority."""
    await begin_cluster(cluster, tasks)
    leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
    leaving, *away = voting_followers(cluster, leader)[:3]
    for node in away:
        cluster.part(node)
    await tasks.sleep(1.0)
    _remove(cluster, leaving)
    await run_until(tasks, lambda: leaving.name not in leader.log.members)
    answered: list[Any] = []

    submit_write(leader, 1, "x", answered)
    await run_until(tasks, lambda: answered)

    assert isinstance(answered[0], Committed)


def test_a_node_leaves_while_two_of_five_are_away() -> None:
    """And the others go on."""
    run_scenario(0, _remove_while_two_are_away, node_count=5)


async def _elect_one_that_is_being_removed(cluster: Cluster, tasks: SimulatedTasks) -> None:
    """The leader dies while it removes a voter; that may be elected, and commits it itself."""
    await begin_cluster(cluster, tasks)
    leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
    removed, _ = voting_followers(cluster, leader)
    _remove(cluster, removed)
    await run_until(
        tasks, lambda: removed.log._raft_log.entries[-1].command.startswith(b"\x02rem"), 0.0003
    )
    leader.machine.cut_power()
    cluster.part(leader)
    for _ in range(4000):
        cluster.counts["led"] += removed.log.is_leader
        await tasks.sleep(0.001)
    cluster.blocked.clear()
    await run_until(tasks, lambda: leader.log is not None)
    _remove(cluster, removed)
    answered: list[Any] = []

    await run_until(tasks, lambda: removed.log.is_ready and not removed.log.is_leader)
    submit_write(removed, 1, "x", answered)
    await run_until(tasks, lambda: answered)

    assert removed.name not in removed.log.members


def test_a_leader_that_is_removed_leads_no_more() -> None:
    """It is a node like any other, and can leave."""
    runs = [run_scenario(seed, _elect_one_that_is_being_removed, node_count=4) for seed in range(8)]
    assert any(cluster.counts["led"] for cluster in runs), "some seed gets there"


@pytest.mark.parametrize(
    ("planted", "scenario", "node_count"),
    [
        (FORGETS_VOTES, _remove_a_voter_that_has_a_write_another_one_lacks, 4),
        (IGNORES_REACH, _remove_while_two_are_away, 5),
        (LEADS_ON, _elect_one_that_is_being_removed, 4),
    ],
    ids=[
        "removed voters forget",
        "a voter is removed whoever is away",
        "a removed leader leads on",
    ],
)
def test_a_wrong_change_of_voters_is_found(
    planted: Sabotage, scenario: Any, node_count: int
) -> None:
    """The cluster stops, or loses a write."""

    def is_found(seed: int) -> bool:
        try:
            run_scenario(seed, scenario, planted, node_count=node_count)
        except ConsensusFailedError, AssertionError:
            return True
        return False

    assert any(is_found(seed) for seed in range(20))


def test_the_last_words_of_a_lost_node_dont_make_it_a_voter() -> None:
    """It would be added and removed for ever, or be missing in the majority."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        await begin_cluster(cluster, tasks)
        leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
        learner = next(
            node for node in cluster.nodes.values() if node.name not in leader.log.members
        )
        lost, last = learner.log._name, leader.log.last_sequence_number()
        learner.retire()
        await tasks.sleep(1.0)
        leader.log.received(lost, leader.log._raft_log.term, LearnerProgress(last))
        voter = next(
            node
            for node in cluster.nodes.values()
            if node.name in leader.log.members - {leader.name}
        )
        _remove(cluster, voter)
        await tasks.sleep(2.0)

        assert lost not in leader.log._voters

    run_scenario(0, scenario, node_count=4)


def test_a_leader_whose_clock_is_wrong_dates_nothing_and_hands_over() -> None:
    """An hour ahead, as after a reboot without NTP."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        follower = await begin_cluster(cluster, tasks)
        leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
        answered: list[Any] = []
        await tasks.sleep(5.0)
        leader.machine.clock.leap(3_600_000)
        for number in range(1, 200):
            submit_write(follower, number, "x", answered)
            await tasks.sleep(0.05)
        await run_until(tasks, lambda: len(answered) == 199)

        now_ms = follower.machine.clock.wall_ms()
        assert all(outcome.hlc >> LOGICAL_BITS < now_ms + 1000 for outcome in answered)
        assert not leader.log.is_leader
        seen = {member.name: member.clock_ms for member in leader.log.view().members}
        assert 3_590_000 < seen[leader.name] < 3_610_000

    run_scenario(0, scenario)


def test_a_node_is_filled_though_its_configuration_doesnt_name_the_one_that_leads() -> None:
    """That one came later; the node with the empty disk talks to none that it doesn't know."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        operator = cluster.operator = Operator(cluster, tasks)
        emptied = await begin_cluster(cluster, tasks)
        leaving = next(node for node in cluster.nodes.values() if node is not emptied)
        await operator.add("d")
        await operator.remove(leaving.name)
        new = cluster.nodes["d"]
        while not new.log.is_leader:
            for node in cluster.nodes.values():
                node.log.transfer_leadership()
            await tasks.sleep(0.5)

        emptied.replace_disk()

        await run_until(tasks, lambda: emptied.log is not None and emptied.log.is_ready)

    run_scenario(0, scenario)


@pytest.mark.parametrize(("write_count", "entry_count"), [(20, 1), (70, 2)])
def test_a_few_commands_wait_for_the_entry_in_flight(write_count: int, entry_count: int) -> None:
    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        await begin_cluster(cluster, tasks)
        leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
        journal, outcomes = leader.log._raft_log, []
        await run_until(tasks, lambda: journal.commit_index == journal.last_index)
        followers = [node.process for node in cluster.nodes.values() if node is not leader]
        for process in followers:
            process.pause()
        before = journal.last_index
        for number in range(write_count):
            submit_write(leader, TOLD + number, "key", outcomes)
            await tasks.sleep(0.004)
        assert journal.last_index - before == entry_count

        for process in followers:
            process.resume()
        await run_until(tasks, lambda: len(outcomes) == write_count)
        assert journal.last_index - before == entry_count + 1

    run_scenario(0, scenario)


def test_the_news_of_a_commit_is_not_acknowledged() -> None:
    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        follower, outcomes = await begin_cluster(cluster, tasks), []
        sent.clear()
        for number in range(20):
            submit_write(follower, TOLD + number, "key", outcomes)
            await run_until(tasks, lambda count=number + 1: len(outcomes) == count, 0.001)

    with _recorded() as sent:
        run_scenario(0, scenario, WITHOUT_LEASES)
    assert sent.count("Appended") < 0.7 * sent.count("AppendEntries")
