"""The operator's procedures: adding and removing nodes, changing placement, pausing rebalancing."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rucket.jobs.runner import SWITCHES_POLL_S
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.records import NodeState
from rucket.service.admin.cluster_administration import add_node, pause_rebalance, remove_node
from rucket.state.job_controls import pause_job
from tests.simulation.cluster.node_world import address_of, fragments_per
from tests.simulation.cluster.plan import NAMES
from tests.simulation.cluster.situations import Situation

if TYPE_CHECKING:
    from rucket.model.records import PlacementChoice
    from rucket.ports.jobs import JobName
    from tests.simulation.cluster.cluster import Cluster
    from tests.simulation.cluster.node import Node

_RESTART_INTERVAL_S_MAX = 0.6


def _has_reached(cluster: Cluster, name: str, state: NodeState) -> bool:
    node = cluster.checker.nodes.get(name)
    return node is not None and node.state >= state


async def register_nodes(cluster: Cluster, count: int) -> tuple[str, ...]:
    """Runs `add-node` for new nodes without starting them, and returns their names."""
    names = NAMES[len(cluster.nodes) :][:count]
    for name in names:
        await cluster.administer(
            partial(add_node, name=name, address=address_of(name), may_vote=True, is_planned=False),
            partial(_has_reached, cluster, name, NodeState.MEMBER),
        )
    return names


def start_nodes(cluster: Cluster, names: tuple[str, ...]) -> list[Node]:
    """Starts registered nodes with empty disks."""
    for name in names:
        cluster.add_node(name).start()
        cluster.note(Situation.NODE_JOINED)
    if len(names) > 1:
        cluster.note(Situation.SEVERAL_JOINED)
    return [cluster.nodes[name] for name in names]


async def begin_removal(cluster: Cluster, name: str) -> None:
    """Runs `remove-node`."""
    await cluster.administer(
        partial(remove_node, name=name, is_lost=False, is_planned=False),
        partial(_has_reached, cluster, name, NodeState.LEAVING),
    )


async def finish_removal(cluster: Cluster, name: str) -> None:
    """Waits until a leaving node is gone, and then discards the node and its disk."""
    await cluster.until(
        partial(_has_reached, cluster, name, NodeState.GONE), f"end of the removal of node {name}"
    )
    cluster.nodes[name].retire()
    cluster.note(Situation.NODE_LEFT)


async def change_placement(cluster: Cluster, placement: PlacementChoice) -> None:
    """Changes the placement settings by a rolling restart, and waits until the nodes agree."""
    before, cluster.placement = cluster.placement, placement
    for node in cluster.present.values():
        section = {"placement": placement.rule, "copies": placement.copy_count}
        node.configure({"cluster": section | {"fragments_per": fragments_per(placement)}})
        node.kill_all()
        await cluster.sleep(cluster.random.random() * _RESTART_INTERVAL_S_MAX)
    await cluster.until(lambda: cluster.checker.placement == placement, f"agreement on {placement}")
    if before.is_per_disk != placement.is_per_disk:
        cluster.note(Situation.CONVERTED if placement.is_per_disk else Situation.CONVERTED_BACK)
        return
    is_same_rule = before.rule == placement.rule
    cluster.note(Situation.REPLICA_COUNT_CHANGED if is_same_rule else Situation.RULE_CHANGED)


async def set_rebalancing(cluster: Cluster, *, is_paused: bool) -> None:
    """Runs `rebalance --pause` or `rebalance --resume`."""
    await cluster.administer(partial(pause_rebalance, is_paused=is_paused), lambda: True)


async def set_job(cluster: Cluster, name: JobName, *, is_paused: bool) -> None:
    """Pauses or resumes a job, and waits until the nodes have noticed."""
    command = pause_job(cluster.random.randbytes(ID_SIZE_BYTES), name, is_paused=is_paused)
    await cluster.administer(lambda gateway: gateway.commits.commit(command), lambda: True)
    await cluster.sleep(1.5 * SWITCHES_POLL_S)
