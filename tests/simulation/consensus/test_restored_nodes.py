"""Nodes that come back with an earlier state of their disk: a snapshot of the volume, an old copy.

Such a node has forgotten what it confirmed, and would help to elect one that never had it.
"""

from __future__ import annotations

import posixpath
from contextlib import nullcontext, suppress
from typing import TYPE_CHECKING, Any

import pytest

from rucket.cluster.log.consensus_state import ConsensusState
from rucket.model.errors import MajorityLostError
from tests.simulation.consensus.cluster import (
    CHECKPOINTS,
    COMMANDS,
    JOURNAL,
    MISHAPS_S,
    ConsensusFailedError,
    Sabotage,
    replaced,
    run_scenario,
    short_journals,
)
from tests.simulation.consensus.steps import (
    begin_cluster,
    restore_disk,
    run_until,
    snapshot_disk,
    value_at,
    write_all,
)
from tests.simulation.log_agreement import LogAgreement
from tests.simulation.tiers import slow_except

if TYPE_CHECKING:
    from tests.simulation.consensus.cluster import Cluster, Node
    from tests.simulator.process import SimulatedTasks

SEEDS = range(6)
SEEDS_FOR_BUGS = range(40)
SNAPSHOT_AGE_S_MIN = 3.0
"""What was heard of voters in the last moments may be known to one node alone."""


def _lose_metadata(node: Node) -> None:
    """Has a node come back with its journal, and without log of commands, index and checkpoints: as
    when these were damaged and are set aside.
    """
    left = snapshot_disk(node)
    for path in left.device.names.all():
        if path.startswith((COMMANDS, CHECKPOINTS)):
            left.device.names.change((path, None))
            left.device.names.sync_directory(posixpath.dirname(path))
    left.index_file.tables = node._new_machine().index_file.tables
    restore_disk(node, left)


async def _restore_a_voter(
    cluster: Cluster, tasks: SimulatedTasks, *, restarts_all: bool = False
) -> None:
    """A write is on two nodes; one of them comes back as it was earlier, while the other one is
    away. The third one was there when more was confirmed than the first one knows now.
    """
    behind = await begin_cluster(cluster, tasks)
    leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
    restored = next(each for each in cluster.nodes.values() if each not in (behind, leader))
    await write_all(tasks, leader, range(1, 11))
    snapshot = snapshot_disk(restored)
    await write_all(tasks, leader, range(11, 21))
    await tasks.sleep(7.0 if restarts_all else 2.0)
    cluster.part(behind)
    if restarts_all:
        behind.machine.cut_power()
    await write_all(tasks, leader, range(21, 22))

    cluster.part(leader)
    restore_disk(restored, snapshot)
    cluster.blocked -= {pair for pair in cluster.blocked if leader.name not in pair}
    await tasks.sleep(10.0)
    with suppress(MajorityLostError):
        await behind.store.read_barrier()
        raise AssertionError("two nodes that lack a write go on without it")
    assert f"{restored.name} came back" in str(behind.log._majority_lost())
    cluster.blocked.clear()

    await run_until(
        tasks, lambda: all(value_at(each, "x") == "21" for each in cluster.nodes.values())
    )

    def votes_again() -> bool:
        log = restored.log
        return log is not None and log.is_ready and restored.name in log.members

    await run_until(tasks, votes_again)
    cluster.look_at_leaders()


def _all_know_who_votes(cluster: Cluster) -> bool:
    """Whether each voter that any node counts on is there, under its name of now. Where one lost
    its vote, that of its successor counts only once all have heard of it.
    """
    logs = [each.log for each in cluster.nodes.values() if each.log is not None]
    names = {log._name for log in logs}
    return all(log._voters <= names for log in logs)


async def _restore_again_and_again(cluster: Cluster, tasks: SimulatedTasks) -> None:
    """Beside all else that happens, nodes come back as they were seconds ago. None loses its disk:
    a cluster bears the loss of one vote at a time.
    """
    random = cluster.scheduler.random_stream("restored")
    cluster.mishaps = tuple(each for each in cluster.mishaps if each != "disk")

    async def go_on() -> None:
        while not cluster.counts["answered"]:
            await tasks.sleep(0.1)
        end_s = cluster.scheduler.now_s + MISHAPS_S
        while cluster.scheduler.now_s < end_s:
            node = cluster.nodes[random.choice(list(cluster.nodes))]
            snapshot = snapshot_disk(node)
            await tasks.sleep(SNAPSHOT_AGE_S_MIN + 2 * random.random())
            while not (cluster.bears_the_loss_of(node) and _all_know_who_votes(cluster)):
                await tasks.sleep(0.01)
            cluster.counts["restored"] += 1
            restore_disk(node, snapshot)

    cluster.is_changed = False  # a node that left doesn't come back
    tasks.spawn(go_on(), "restores")
    await cluster.run(tasks)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_earlier_state_of_a_voter_doesnt_vote(
    seed: int, caplog: pytest.LogCaptureFixture
) -> None:
    """It is told so, says it, and is filled by the others."""
    run_scenario(seed, _restore_a_voter)

    said = [record.getMessage() for record in caplog.records]
    assert any("is an outdated copy of this node's Raft log" in each for each in said)


def test_what_was_heard_of_voters_outlives_a_restart() -> None:
    """The one that knows better may be started again before it can tell."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        await _restore_a_voter(cluster, tasks, restarts_all=True)

    run_scenario(0, scenario)


@pytest.mark.parametrize("journals", [nullcontext, short_journals], ids=["long", "short"])
def test_a_node_without_log_and_index_is_filled_again(journals: Any) -> None:
    """By its own journal, and keeps its vote; else by the others, and gets a new one."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        lost = await begin_cluster(cluster, tasks)
        leader = next(node for node in cluster.nodes.values() if node.log.is_leader)
        await write_all(tasks, leader, range(1, 201))
        await run_until(tasks, lambda: value_at(lost, "x") == "200")
        name = lost.log._name

        _lose_metadata(lost)
        await write_all(tasks, leader, range(201, 221))

        await run_until(tasks, lambda: value_at(lost, "x") == "220")
        await run_until(tasks, lambda: lost.log and lost.log._name in leader.log._voters)
        assert (lost.log._name == name) == (journals is nullcontext)

    run_scenario(0, scenario, Sabotage(patch=journals))


def test_all_nodes_together_go_back_to_copies_made_while_they_were_stopped() -> None:
    """None of them knows more of another one than that does itself."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        node = await begin_cluster(cluster, tasks)
        nodes = cluster.nodes.values()
        await write_all(tasks, node, range(1, 11))
        await tasks.sleep(6.0)
        for each in nodes:
            each.process.kill()
        copies = [snapshot_disk(each) for each in nodes]
        await run_until(tasks, lambda: all(each.log and each.log.is_ready for each in nodes))
        await write_all(tasks, node, range(11, 21))
        await tasks.sleep(6.0)

        cluster._agreement = LogAgreement()  # a history of its own begins
        for each, copy in zip(nodes, copies, strict=True):
            restore_disk(each, copy)

        await run_until(tasks, lambda: all(each.log and each.log.is_ready for each in nodes))
        assert [value_at(each, "x") for each in nodes] == ["10"] * len(nodes)
        await write_all(tasks, node, range(21, 31))

    run_scenario(0, scenario)


def test_who_has_lost_its_journal_founds_no_cluster_with_new_nodes() -> None:
    """It may have the last copy of what the cluster had, and lack some of it."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        last = await begin_cluster(cluster, tasks)
        await write_all(tasks, last, range(1, 11))
        names = last.machine.device.names.all()
        last.process.kill()
        for path in names:
            if path.startswith(f"{JOURNAL}/"):
                names[path].contents.write(0, b"?" * 512)
        for node in cluster.nodes.values():
            if node is not last:
                node.replace_disk()
        await tasks.sleep(20.0)

        assert not any(node.log.members for node in cluster.nodes.values())
        for node in cluster.nodes.values():
            assert f"has been lost on {last.name}" in node.log.view().trouble
        assert value_at(last, "x") == "10"

    run_scenario(0, scenario)


def test_an_idle_cluster_has_nothing_to_remember() -> None:
    """A node without a vote has no journal that anybody counts on."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        await begin_cluster(cluster, tasks)
        await tasks.sleep(20.0)
        for _ in range(100):
            assert not any(node.log._consensus_state.is_unsaved for node in cluster.nodes.values())
            await tasks.sleep(0.1)

    run_scenario(0, scenario, node_count=4)


@pytest.mark.parametrize("seed", slow_except(SEEDS, 0, 1))
def test_a_cluster_bears_nodes_that_come_back_as_they_were(seed: int) -> None:
    """Whatever else happens to it."""
    cluster = run_scenario(seed, _restore_again_and_again, node_count=None)

    assert cluster.counts["restored"]


@pytest.mark.parametrize("scenario", [_restore_a_voter, _restore_again_and_again])
def test_without_the_numbers_of_journals_a_write_is_lost(scenario: Any) -> None:
    """So the simulation sees what they are for."""

    def is_found(seed: int) -> bool:
        deaf = Sabotage(patch=lambda: replaced(ConsensusState, "record_numbers", lambda *_: ()))
        try:
            run_scenario(seed, scenario, deaf)
        except ConsensusFailedError, AssertionError:
            return True
        return False

    assert any(is_found(seed) for seed in SEEDS_FOR_BUGS)
