"""A node fails in the middle of a change to the set of voters."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from rucket.cluster.consensus.engine import Timing, is_membership_change
from rucket.cluster.consensus.messages import AppendEntries
from rucket.cluster.log.links import Links
from rucket.model.errors import MajorityLostError
from rucket.model.records import ClusterNode, NodeState
from rucket.state.outcomes import Committed
from tests.simulation.consensus import sabotage
from tests.simulation.consensus.cluster import StuckError, replaced, run_scenario
from tests.simulation.consensus.steps import (
    begin_cluster,
    run_until,
    submit_write,
    value_at,
    voting_followers,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.simulation.consensus.cluster import Cluster, Node, Sabotage
    from tests.simulator.process import SimulatedTasks

DELAYS_S = (0.0, 0.002, 0.04, 0.13, 0.17, 0.3)
"""When the node fails, counted from the first log entry that changes the voters."""

_POLL_S = 0.0005


def _announce(cluster: Cluster, name: str = "", state: NodeState = NodeState.MEMBER) -> None:
    """Give every running node the list of nodes, in which `name` has `state`."""
    nodes = [
        ClusterNode(each, "", state=state if each == name else NodeState.MEMBER)
        for each in cluster.nodes
    ]
    for node in cluster.nodes.values():
        node.peers = node.known = tuple(cluster.nodes)
        if node.log is not None:
            node.log.set_nodes(nodes)


def _learner(cluster: Cluster, leader: Node) -> Node:
    return next(each for each in cluster.nodes.values() if each.name not in leader.log.members)


def _replace_disk(cluster: Cluster, leader: Node) -> Node:
    node = voting_followers(cluster, leader)[0]
    node.replace_disk()
    return node


def _lose_voter(cluster: Cluster, leader: Node) -> Node:
    voting_followers(cluster, leader)[0].retire()
    return _learner(cluster, leader)


def _force_removal(cluster: Cluster, leader: Node) -> Node:
    _announce(cluster, voting_followers(cluster, leader)[0].name, NodeState.GONE)
    return _lose_voter(cluster, leader)


def _remove_voter(cluster: Cluster, leader: Node) -> Node:
    leaving, other, *_ = voting_followers(cluster, leader)
    _announce(cluster, leaving.name, NodeState.LEAVING)
    return _learner(cluster, leader) if len(cluster.nodes) == 4 else other


def _grow(cluster: Cluster, _: Node) -> Node:
    cluster.add_node("d")
    cluster.add_node("e")
    _announce(cluster)
    return cluster.nodes["d"]


class Change(NamedTuple):
    """A change to the set of voters.

    Attributes:
        begin: starts the change and returns the node that will become, or stay, a voter.
        is_degraded: whether the change starts with two of three voters. Such a cluster cannot
            survive the loss of its leader until the replacement is a voter.
    """

    node_count: int
    begin: Callable[[Cluster, Node], Node]
    is_degraded: bool = False


CHANGES = {
    "a voter gets an empty disk": Change(3, _replace_disk, is_degraded=True),
    "a learner replaces an unresponsive voter": Change(4, _lose_voter, is_degraded=True),
    "a lost voter is removed by force": Change(4, _force_removal, is_degraded=True),
    "a voter leaves": Change(4, _remove_voter),
    "one of five gets an empty disk": Change(5, _replace_disk),
    "three voters become five": Change(3, _grow),
    "five voters become three": Change(5, _remove_voter),
}


def _running(cluster: Cluster) -> list[Node]:
    return [node for node in cluster.nodes.values() if node.log is not None]


def _is_voter_for(node: Node, observers: list[Node]) -> bool:
    return node.log is not None and any(node.log._name in each.log._voters for each in observers)


async def _start_change(
    cluster: Cluster, tasks: SimulatedTasks, change: Change
) -> tuple[Node, Node]:
    """Return the leader and the promoted node once the leader has logged the first change."""
    cluster.timing = Timing(replacement_s=2.0 if change.begin is _lose_voter else 300.0)
    await begin_cluster(cluster, tasks)
    leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
    await _expect_write(cluster, tasks, 1, "x")
    await tasks.sleep(0.5)
    promoted = change.begin(cluster, leader)
    entries = leader.log._raft_log.entries
    await run_until(
        tasks, lambda: any(is_membership_change(each.command) for each in entries), _POLL_S
    )
    return leader, promoted


async def _expect_write(cluster: Cluster, tasks: SimulatedTasks, number: int, key: str) -> None:
    """Raise StuckError unless the running nodes commit a write."""
    outcomes: list[Any] = []
    for _ in range(100):
        if any(isinstance(outcome, Committed) for outcome in outcomes):
            return
        for node in _running(cluster):
            if node.log.is_leader:
                submit_write(node, number, key, outcomes)
        await tasks.sleep(0.1)
        cluster.look_at_leaders()
    raise StuckError(str([str(node.log._majority_lost()) for node in _running(cluster)]))


def _lose_leader(change: Change, delay_s: float, planted: Sabotage | None = None) -> None:
    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        leader, promoted = await _start_change(cluster, tasks, change)
        if change.is_degraded:
            await run_until(
                tasks,
                lambda: _is_voter_for(promoted, [n for n in _running(cluster) if n is not leader]),
                _POLL_S,
            )
        await tasks.sleep(delay_s)
        leader.retire()

        await _expect_write(cluster, tasks, 2, "y")

        # The leadership may be moving again, for example because the new leader is leaving.
        await run_until(tasks, lambda: any(node.log.is_leader for node in _running(cluster)))
        assert "1" in [value_at(node, "x") for node in _running(cluster) if node.log.is_leader]

    run_scenario(round(delay_s * 1000), scenario, planted, node_count=change.node_count)


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES.keys())
def test_the_cluster_survives_the_loss_of_its_leader(change: Change) -> None:
    """A healthy cluster always does, and a degraded one as soon as it has its new voter."""
    for delay_s in DELAYS_S:
        _lose_leader(change, delay_s)


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES.keys())
@pytest.mark.slow
def test_the_cluster_survives_the_loss_of_the_promoted_node(change: Change) -> None:
    """A promotion never makes the cluster depend on the node that is promoted."""
    for delay_s in DELAYS_S[::2]:

        async def scenario(cluster: Cluster, tasks: SimulatedTasks, at_s: float = delay_s) -> None:
            _, promoted = await _start_change(cluster, tasks, change)
            await tasks.sleep(at_s)
            promoted.retire()

            await _expect_write(cluster, tasks, 2, "y")

        run_scenario(0, scenario, node_count=change.node_count)


def test_a_change_resumes_when_the_leader_restarts_in_the_middle() -> None:
    """A power cut at any point of a replacement only delays it."""
    for delay_s in DELAYS_S:

        async def scenario(cluster: Cluster, tasks: SimulatedTasks, at_s: float = delay_s) -> None:
            leader, _ = await _start_change(cluster, tasks, Change(3, _replace_disk))
            await tasks.sleep(at_s)
            leader.machine.cut_power()

            await _expect_write(cluster, tasks, 2, "y")
            await run_until(tasks, lambda: _all_three_vote(cluster))

        run_scenario(0, scenario)


def _all_three_vote(cluster: Cluster) -> bool:
    names = {node.log._name for node in _running(cluster)}
    return len(names) == 3 and all(node.log._voters == names for node in _running(cluster))


def test_a_change_survives_a_power_cut_of_an_idle_cluster() -> None:
    """The voters do not fall back to the previous set, although no write followed the change."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        leader, _ = await _start_change(cluster, tasks, Change(4, _force_removal))
        await tasks.sleep(2.0)
        voters = leader.log._voters
        leader.retire()
        survivors = _running(cluster)
        for node in survivors:
            cluster.part(node)
            node.machine.cut_power()

        await run_until(tasks, lambda: all(node.log is not None for node in survivors))

        assert [node.log._voters for node in survivors] == [voters] * 2

    run_scenario(0, scenario, node_count=4)


def test_a_voter_learns_from_the_new_voter_that_the_change_is_committed() -> None:
    """The leader died before its commit index reached the voter with the longest log."""
    send = Links.send
    withheld: list[str] = []

    def withhold_commit(links: Links, name: str, term: int, message: Any) -> None:
        if isinstance(message, AppendEntries) and name in withheld:
            message = type(message)(
                message.term,
                min(message.commit_index, commit_indexes[0]),
                message.previous_index,
                message.previous_term,
                message.attempt,
                message.entries,
            )
        send(links, name, term, message)

    commit_indexes: list[int] = []

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        leader, promoted = await _start_change(cluster, tasks, Change(3, _replace_disk))
        other = next(node for node in _running(cluster) if node not in (leader, promoted))
        journal = leader.log._raft_log
        await run_until(tasks, lambda: journal.entries[-1].command.startswith(b"\x02add"), _POLL_S)
        commit_indexes.append(journal.last_index - 1)
        withheld.append(other.log._name)
        await run_until(tasks, lambda: promoted.log._raft_log.is_bootstrapped, _POLL_S)
        cluster.part(promoted)
        submit_write(leader, 3, "z", [])
        await tasks.sleep(0.1)
        leader.retire()
        withheld.clear()
        cluster.blocked.clear()

        await _expect_write(cluster, tasks, 2, "y")

    with replaced(Links, "send", withhold_commit):
        run_scenario(0, scenario)


def test_the_refusal_names_the_voter_to_start() -> None:
    """The leader died before the replacement could become a voter."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        follower = await begin_cluster(cluster, tasks)
        leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
        emptied = next(node for node in cluster.nodes.values() if node not in (leader, follower))
        leader.retire()
        emptied.replace_disk()
        await tasks.sleep(6.0)

        with pytest.raises(MajorityLostError, match=f"Start {leader.name} with its data") as raised:
            await follower.store.read_barrier()

        assert f"{emptied.name} came back without" in str(raised.value)

    run_scenario(0, scenario)


def test_adding_before_removing_a_lost_voter_is_caught() -> None:
    """With the planted bug, two of three nodes are alive and the cluster stops."""
    with pytest.raises(Exception, match=r"StuckError.*2 of 4 voters"):
        _lose_leader(Change(3, _replace_disk, is_degraded=True), 0.0, sabotage.ADDS_FIRST)
