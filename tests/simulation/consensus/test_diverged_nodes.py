"""A voter is restored from a snapshot while every node that could notice is down.

The remaining majority then writes a second history. The nodes with the first history must stop
when they return, with their data intact, and the majority must keep serving.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

import pytest

from rucket.cluster.log import landmarks
from rucket.model.errors import OperatingError
from rucket.state.rows import find_object
from tests.simulation.consensus import sabotage
from tests.simulation.consensus.cluster import BUCKET_ID, replaced, run_scenario, short_journals
from tests.simulation.consensus.steps import (
    begin_cluster,
    restore_disk,
    run_until,
    snapshot_disk,
    value_at,
    voting_followers,
    write_all,
)
from tests.simulation.log_agreement import DivergedError, LogAgreement

if TYPE_CHECKING:
    from tests.simulation.consensus.cluster import Cluster, Node, Sabotage
    from tests.simulator.process import SimulatedTasks

LOST_COUNT = 10
_AWAY_S = 1e6
_BRANCH_LENGTH_MAX = 200
_BRANCH_AHEAD_MS = 20_000


@dataclass(frozen=True)
class Fork:
    """How the two histories differ.

    Attributes:
        later_count: how many writes the majority makes. The first history has `LOST_COUNT`.
        is_term_reused: whether both histories have a leader in the same term.
        extra_terms: how many more elections the first history has.
        is_restarted: whether the diverged nodes were down, or only cut off.
        is_clock_ahead: whether a clock error made both histories use the same timestamps.
        node_count: with four nodes, a learner diverges too. With five, two voters do.
        is_learner_alone: whether only that learner returns.
        is_branch_trimmed: whether the first history continues until its logs have dropped the fork.
            Its last timestamp is then later than the start of the second history.
    """

    later_count: int
    is_term_reused: bool = True
    extra_terms: int = 0
    is_restarted: bool = True
    is_clock_ahead: bool = False
    node_count: int = 3
    is_learner_alone: bool = False
    is_branch_trimmed: bool = False


FORKS = {
    "behind": Fork(30),
    "level": Fork(LOST_COUNT),
    "ahead": Fork(3),
    "no later write": Fork(0),
    "older term": Fork(3, is_term_reused=False),
    "newer term, behind": Fork(30, extra_terms=3),
    "newer term, ahead": Fork(3, extra_terms=3),
    "cut off": Fork(30, is_restarted=False),
    "same timestamps": Fork(LOST_COUNT, is_clock_ahead=True),
    "voter and learner": Fork(3, node_count=4),
    "two of five voters": Fork(3, node_count=5),
    "learner behind": Fork(30, node_count=4, is_learner_alone=True),
    "learner level": Fork(LOST_COUNT, is_clock_ahead=True, node_count=4, is_learner_alone=True),
    "learner ahead": Fork(0, node_count=4, is_learner_alone=True),
    "learner cut off": Fork(0, is_restarted=False, node_count=4, is_learner_alone=True),
}


def _leader(nodes: list[Node]) -> Node | None:
    return next((node for node in nodes if node.log is not None and node.log.is_leader), None)


def _leap(nodes: list[Node], duration_ms: int) -> None:
    for node in nodes:
        node.machine.clock.leap(duration_ms)


async def _elect_again(tasks: SimulatedTasks, nodes: list[Node]) -> None:
    leader = _leader(nodes)
    term = leader.log._raft_log.term
    leader.process.kill()
    await run_until(tasks, lambda: (new := _leader(nodes)) and new.log._raft_log.term > term)
    await run_until(tasks, lambda: all(node.log and node.log.is_ready for node in nodes))


async def _fork(
    cluster: Cluster, tasks: SimulatedTasks, fork: Fork
) -> tuple[list[Node], list[Node]]:
    """Create two histories. Return the majority, and the cut-off nodes with the first history."""
    await begin_cluster(cluster, tasks)
    nodes = list(cluster.nodes.values())
    first = _leader(nodes)
    majority = voting_followers(cluster, first)[: len(first.log.members) // 2 + 1]
    *absent, restored = majority
    diverged = [node for node in nodes if node not in majority]
    if fork.is_clock_ahead:
        _leap(nodes, 3_600_000)
    await write_all(tasks, first, range(1, 4))
    if fork.is_clock_ahead:
        _leap(nodes, -3_600_000)
    await tasks.sleep(0.5)
    for node in absent:
        cluster.part(node)
    snapshot = snapshot_disk(restored)
    for _ in range(fork.is_term_reused + fork.extra_terms):
        await _elect_again(tasks, [restored, *diverged])
    if fork.is_branch_trimmed:
        _leap(nodes, _BRANCH_AHEAD_MS)
        await _outrun_logs(tasks, diverged, 50, first_value=1000)
    await write_all(tasks, first, range(101, 101 + LOST_COUNT))
    await run_until(tasks, lambda: all(value_at(node, "x") == "110" for node in diverged))
    await tasks.sleep(5.5)  # The nodes save what they know about the restored voter's Raft log.
    if fork.is_branch_trimmed:
        _leap(nodes, -_BRANCH_AHEAD_MS)

    cluster.blocked.clear()
    for node in diverged:
        cluster.part(node)
        if fork.is_restarted:
            node.go_away(_AWAY_S)
    cluster._agreement = LogAgreement()
    restore_disk(restored, snapshot)
    for node in absent:
        node.process.kill()
    await run_until(tasks, lambda: all(node.log and node.log.is_ready for node in majority))
    await write_all(tasks, restored, range(201, 201 + fork.later_count))
    await tasks.sleep(0.5)
    return majority, diverged


async def _expect_no_service(tasks: SimulatedTasks, node: Node) -> None:
    """Reads and orphan removal need a read barrier, and garbage collection needs leadership."""
    while node.refusal is None:
        if node.log is None:
            await tasks.sleep(0.01)
            continue
        if node.log.is_leader:
            raise DivergedError(f"{node.name} leads with a different history")
        try:
            await tasks.within(0.05, node.store.read_barrier())
        except OperatingError, TimeoutError:
            await tasks.sleep(0.01)
        else:
            raise DivergedError(f"{node.name} serves a different history")


def _run(fork: Fork, seed: int, planted: Sabotage | None = None) -> None:
    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        majority, diverged = await _fork(cluster, tasks, fork)
        if fork.is_learner_alone:
            diverged = [node for node in diverged if node.name not in majority[0].log.members]
        processes = [node.process for node in majority]
        term = majority[0].log._raft_log.term
        for node in diverged:
            node.may_diverge = True
            node.start_unless_running()
        returning = {node.name for node in (*majority, *diverged)}
        cluster.blocked -= {pair for pair in cluster.blocked if returning.issuperset(pair)}

        for node in diverged:
            try:
                await tasks.within(20.0, _expect_no_service(tasks, node))
            except TimeoutError:
                raise DivergedError(f"{node.name} keeps running: {cluster.failure!r}") from None

        await write_all(tasks, majority[0], range(301, 303))
        assert cluster.failure is None
        assert [node.process for node in majority] == processes
        assert majority[0].log._raft_log.term == term
        for node in diverged:
            assert "rucket cluster recover" in str(node.refusal)
            process = node.machine.start("inspection")
            with node.machine.index_file.open(process).snapshot() as snapshot:
                assert find_object(snapshot, BUCKET_ID, "x").etag == "110"

    run_scenario(seed, scenario, planted, node_count=fork.node_count)


@pytest.mark.parametrize("fork", FORKS.values(), ids=FORKS.keys())
def test_a_diverged_node_stops_and_the_majority_continues(fork: Fork) -> None:
    """The diverged node never serves, never leads, and keeps its data."""
    _run(fork, seed=0)


def test_no_node_stops_until_a_majority_confirms_one_history() -> None:
    """One node against one node decides nothing, and both report the conflict."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        (healthy, absent), (diverged,) = await _fork(cluster, tasks, Fork(3))
        absent.go_away(_AWAY_S)
        diverged.may_diverge = True
        diverged.start_unless_running()
        cluster.blocked.clear()
        await tasks.sleep(15.0)

        for node in (healthy, diverged):
            assert "different history" in node.log.view().trouble

        absent.start_unless_running()
        await run_until(tasks, lambda: diverged.refusal)
        await write_all(tasks, healthy, range(301, 303))
        assert cluster.failure is None

    run_scenario(0, scenario)


async def _outrun_logs(
    tasks: SimulatedTasks, nodes: list[Node], position: int, first_value: int = 400
) -> str:
    """Writes until both logs of each node have dropped a position. Returns the last value."""

    def has_position(node: Node) -> bool:
        raft_log = node.log._raft_log
        in_raft_log = raft_log.sequence_number_at(raft_log.first_index) <= position
        return in_raft_log or node.log.first_sequence_number() <= position + 1

    for first in range(first_value, first_value + 600, 20):
        await write_all(tasks, nodes[0], range(first, first + 20))
        await tasks.sleep(1.0)
        if not any(map(has_position, nodes)):
            return str(first + 19)
    raise AssertionError("the logs are never trimmed")


@pytest.mark.parametrize("case", ["later timestamps", "same timestamps"])
def test_a_diverged_node_that_is_far_behind_keeps_its_metadata(case: str) -> None:
    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        fork = Fork(30, is_clock_ahead=case == "same timestamps")
        majority, (diverged,) = await _fork(cluster, tasks, fork)
        await _outrun_logs(tasks, majority, 50)
        for node in majority:
            node.process.kill()
        await run_until(tasks, lambda: all(node.log and node.log.is_ready for node in majority))
        diverged.may_diverge = True
        diverged.start_unless_running()
        cluster.blocked.clear()
        await tasks.sleep(20.0)

        assert cluster.failure is None
        assert "different history" in str(diverged.refusal or diverged.log.view().trouble)
        process = diverged.machine.start("inspection")
        with diverged.machine.index_file.open(process).snapshot() as snapshot:
            assert find_object(snapshot, BUCKET_ID, "x").etag == "110"
        await write_all(tasks, majority[0], range(301, 303))

    with short_journals():
        run_scenario(0, scenario)


def _run_long_branch(*, has_samples: bool) -> None:
    """The diverged node's own logs have dropped the fork, and no timestamps conflict."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        fork = Fork(30, is_term_reused=False, is_branch_trimmed=True)
        majority, (diverged,) = await _fork(cluster, tasks, fork)
        await tasks.sleep(_BRANCH_AHEAD_MS / 1000)
        await _outrun_logs(tasks, majority, _BRANCH_LENGTH_MAX)
        for node in majority:
            node.process.kill()  # Empties the cache of recent commands.
        await run_until(tasks, lambda: all(node.log and node.log.is_ready for node in majority))
        diverged.may_diverge = True
        diverged.start_unless_running()
        cluster.blocked.clear()
        await tasks.sleep(20.0)

        assert cluster.failure is None
        if cluster.counts["seeded"]:
            raise DivergedError(f"{diverged.name} has replaced its metadata")
        assert "different history" in str(diverged.refusal or diverged.log.view().trouble)
        await write_all(tasks, majority[0], range(301, 303))

    positions = landmarks.sample_positions if has_samples else lambda *_: set()
    with short_journals(), replaced(landmarks, "sample_positions", positions):
        run_scenario(0, scenario)


def test_a_diverged_node_whose_log_has_dropped_the_fork_keeps_its_metadata() -> None:
    _run_long_branch(has_samples=True)


def test_skipping_the_samples_of_the_history_is_caught() -> None:
    with pytest.raises(Exception, match="has replaced its metadata"):
        _run_long_branch(has_samples=False)


def test_a_node_that_installs_a_checkpoint_inherits_the_landmarks() -> None:
    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        await begin_cluster(cluster, tasks)
        absent = voting_followers(cluster, _leader(list(cluster.nodes.values())))[0]
        others = [node for node in cluster.nodes.values() if node is not absent]
        await write_all(tasks, absent, range(1, 4))
        absent.go_away(_AWAY_S)
        await _elect_again(tasks, others)
        value = await _outrun_logs(tasks, others, 50)
        source = _leader(others).log._landmarks

        absent.start_unless_running()
        await run_until(tasks, lambda: absent.log and value_at(absent, "x") == value)

        assert cluster.counts["seeded"] == 1
        assert len(source.tips) > 1
        assert set(source.tips) <= set(absent.log._landmarks.tips)
        assert set(source.samples) & set(absent.log._landmarks.samples)

    with short_journals():
        run_scenario(0, scenario)


def test_a_diverged_node_rejoins_with_an_empty_disk() -> None:
    """The remedy in the error message works."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        (healthy, _), (diverged,) = await _fork(cluster, tasks, Fork(3))
        diverged.may_diverge = True
        diverged.start_unless_running()
        cluster.blocked.clear()
        await run_until(tasks, lambda: diverged.refusal)

        cluster.add_node(diverged.name)

        new = cluster.nodes[diverged.name]
        await run_until(tasks, lambda: new.log and new.log._name in healthy.log._voters)
        assert value_at(new, "x") == "203"

    run_scenario(0, scenario)


@pytest.mark.parametrize("name", ["behind", "learner ahead"])
def test_skipping_the_comparison_of_histories_is_caught(name: str) -> None:
    """With the planted bug, the diverged node is not stopped."""
    with pytest.raises(Exception, match="DivergedError"):
        _run(FORKS[name], 0, sabotage.COMPARES_NO_HISTORIES)
