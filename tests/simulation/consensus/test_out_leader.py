"""A leader whose devices have all failed is marked out, and cannot re-encode blobs."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.records import ClusterNode
from tests.simulation.consensus.cluster import run_scenario
from tests.simulation.consensus.steps import begin_cluster, run_until

if TYPE_CHECKING:
    from tests.simulation.consensus.cluster import Cluster
    from tests.simulator.process import SimulatedTasks


def test_a_leader_that_is_out_transfers_leadership_to_a_voter_that_is_not() -> None:
    """Only the leader re-encodes, and a new replica needs a device of the node that writes it."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        healthy = await begin_cluster(cluster, tasks)
        nodes = [ClusterNode(name, "", is_out=name != healthy.name) for name in cluster.nodes]
        for node in cluster.nodes.values():
            node.log.set_nodes(nodes)

        await run_until(tasks, lambda: healthy.log.is_leader)

        term = healthy.log.view().term
        await tasks.sleep(5.0)
        assert healthy.log.is_leader
        assert healthy.log.view().term == term

    run_scenario(0, scenario)


def test_a_leader_with_a_wrong_key_transfers_leadership() -> None:
    """The leader's backups and its replication to other regions need the right sealing key."""

    async def scenario(cluster: Cluster, tasks: SimulatedTasks) -> None:
        healthy = await begin_cluster(cluster, tasks)
        for node in cluster.nodes.values():
            node.log.set_unsuitable_leaders(frozenset(cluster.nodes) - {healthy.name})

        await run_until(tasks, lambda: healthy.log.is_leader)

    run_scenario(0, scenario)
