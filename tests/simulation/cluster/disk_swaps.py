"""Steps that lose, swap and return the disks of running nodes, and that lose data directories.

They need a plan with `watches_devices`, and work with both kinds of metadata.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from tests.simulation.cluster import faults, operations
from tests.simulation.cluster.situations import Situation
from tests.simulation.workload import ALL_KEYS
from tests.simulator.breakable_disk import Fault
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from tests.simulation.cluster.cluster import Cluster
    from tests.simulation.cluster.node import Node

_DATA_DIRECTORY = "/data"
_WRITTEN_KEYS = ALL_KEYS[:4]
_DELETED_KEYS = ALL_KEYS[8:12]


class CopiedAgainError(SimulationError):
    """A node that has rejoined with its devices does not keep their blobs."""


def _paths(node: Node) -> list[str]:
    return [str(each.path) for each in node.config.storage.devices]


async def _until_state(cluster: Cluster, node: Node, path: str, state: str) -> None:
    await cluster.until(lambda: node.device_states().get(path) == state, f"{state} device {path}")


async def _until_recorded(cluster: Cluster, node: Node) -> None:
    """Waits until the node has recorded its mounts and has marked its devices as its own."""
    names = node.machine.device.names
    await cluster.until(
        lambda: all(names.find(f"{path}/owner.json") for path in _paths(node)), "owner records"
    )


async def return_disk(cluster: Cluster, node: Node, path: str) -> None:
    """Unmounts a disk, and mounts it again with its data."""
    node.device_faults[path] = Fault.GONE
    await cluster.sleep(cluster.random.uniform(0.1, 3.0))
    del node.device_faults[path]
    await _until_state(cluster, node, path, "ok")
    cluster.note(Situation.DEVICE_RETURNED)


async def swap_disk(cluster: Cluster, node: Node, path: str) -> None:
    """Destroys a disk, and mounts an empty disk at its path."""
    await _until_recorded(cluster, node)
    await cluster.until(lambda: cluster.checker.tolerates_loss(node.name, f"{path}/"), "spare copy")
    faults.lose_device(cluster, node, path)
    await _until_state(cluster, node, path, "lost")
    await cluster.sleep(cluster.random.uniform(0.5, 2.0))  # Writes to open files end meanwhile.
    node.machine.device.names.erase(path)
    cluster.checker.inventories[node.name].use_again(f"{path}/")
    del node.device_faults[path]
    await _until_state(cluster, node, path, "ok")
    cluster.note(Situation.DEVICE_REPLACED)


async def lose_data_directory(cluster: Cluster, node: Node) -> None:
    """Restarts a node with its devices and an empty data directory, after some deletions."""
    await _until_recorded(cluster, node)
    await cluster.until(cluster.has_all_voters, "complete set of voters")
    node.halt()
    await cluster.delete_all(_DELETED_KEYS)
    previous = node.machine.device
    node.replace_disk()
    node.machine.device.names = previous.names
    node.machine.device.names.erase(_DATA_DIRECTORY)
    cluster.checker.inventories[node.name].rescan()
    node.resume()
    await cluster.until(node.running_gateways, "restart")
    for path in _paths(node):
        await _until_state(cluster, node, path, "ok")
    cluster.note(Situation.REJOINED)


async def rejoin(cluster: Cluster) -> None:
    """A node loses its data directory, and fetches none of the blobs that its devices hold."""
    node = cluster.random.choice(list(cluster.nodes.values()))
    fetched_count = node.repair.fetched_count
    await lose_data_directory(cluster, node)
    await cluster.until_repaired()
    await cluster.sleep(3.0)
    if node.repair.fetched_count > fetched_count:
        raise CopiedAgainError(f"node {node.name} fetched blobs after it had rejoined")


async def disturb_disks(cluster: Cluster) -> None:
    """Applies each disk fault in a random order, during writes and the previous fault's repair."""
    is_done = False

    async def write() -> None:
        while not is_done:
            await cluster.write_all([cluster.random.choice(_WRITTEN_KEYS)])
            await cluster.sleep(cluster.random.random())

    writer = cluster.client_tasks.spawn(write(), "writer")
    steps = [return_disk, swap_disk, swap_disk, lose_data_directory]
    for step in cluster.random.sample(steps, len(steps)):
        node = cluster.random.choice(list(cluster.nodes.values()))
        if step is lose_data_directory:
            await lose_data_directory(cluster, node)
        else:
            await step(cluster, node, cluster.random.choice(_paths(node)))
    is_done = True
    await writer


async def disturb_conversion(cluster: Cluster) -> None:
    """Applies the disk faults while the cluster converts its replicas to fragments on disks."""
    per_disk = msgspec.structs.replace(cluster.placement, is_per_disk=True)
    await operations.change_placement(cluster, per_disk)
    await disturb_disks(cluster)
