"""The steps that scripted consensus scenarios share."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket.state.commands import encode_command
from rucket.state.rows import find_object
from tests.simulation.consensus.cluster import (
    BUCKET_ID,
    Cluster,
    Node,
    put,
)
from tests.simulator.process import SimulatedTasks

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.simulation.consensus.cluster import Node
    from tests.simulator.machine import SimulatedMachine
    from tests.simulator.process import SimulatedTasks

WAIT_S_MAX = 20.0


async def run_until(tasks: SimulatedTasks, what: Callable[[], Any], look_s: float = 0.01) -> None:
    for _ in range(round(WAIT_S_MAX / look_s)):
        if what():
            return
        await tasks.sleep(look_s)
    raise AssertionError("it never happens")


async def begin_cluster(cluster: Cluster, tasks: SimulatedTasks) -> Node:
    """Has a cluster begin, without clients; returns a node that follows."""
    cluster.pause_s = 1e9
    for node in cluster.nodes.values():
        node.start()
    await cluster.make_bucket(tasks)
    await run_until(tasks, lambda: all(node.log.is_ready for node in cluster.nodes.values()))
    return next(node for node in cluster.nodes.values() if not node.log.is_leader)


def submit_write(node: Node, number: int, key: str, outcomes: list[Any]) -> None:
    node.store.submit(encode_command(put(number, key)), outcomes.append)


def value_at(node: Node, key: str) -> str | None:
    if node.log is None:
        return None
    with node.machine.index_file.open(node.process).snapshot() as snapshot:
        row = find_object(snapshot, BUCKET_ID, key)
    return None if row is None else row.etag


def voting_followers(cluster: Cluster, leader: Node) -> list[Node]:
    """Those that follow and vote."""
    return [cluster.nodes[name] for name in sorted(leader.log.members - {leader.name})]


def snapshot_disk(node: Node) -> SimulatedMachine:
    """All that is on its disk now."""
    copy = node._new_machine()
    node.machine.copy_onto(copy)
    return copy


def restore_disk(node: Node, snapshot: SimulatedMachine) -> None:
    """Has a node come back with that."""
    if node.process is not None:
        node.process.kill()
    node.machine = snapshot


async def write_all(tasks: SimulatedTasks, node: Node, numbers: range) -> None:
    """Writes one after the other, each answered."""
    answered: list[Any] = []
    for number in numbers:
        submit_write(node, number, "x", answered)
        await run_until(tasks, lambda count=number - numbers.start + 1: len(answered) == count)
