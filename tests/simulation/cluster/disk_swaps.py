"""Steps that lose, swap and return the disks of running nodes, and that lose data directories.

They need a plan with `watches_devices`, and work with both kinds of metadata.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from tests.simulation.cluster import convergence, operations
from tests.simulation.cluster.situations import Situation
from tests.simulation.workload import ALL_KEYS
from tests.simulator.breakable_disk import Fault
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from tests.simulation.cluster.cluster import Cluster
    from tests.simulation.cluster.node import Node

_DATA_DIRECTORY = "/data"
_WRITTEN_KEYS = ALL_KEYS[:4]
_DELETED_KEYS = ALL_KEYS[8:12]
_CONVERTED_KEYS = ALL_KEYS[14:22]
_CONVERSION_WAIT_S = 20.0
_CONVERSION_POLL_S = 0.005


class CopiedAgainError(SimulationError):
    """A node that has rejoined with its devices does not keep their blobs."""


def device_paths(node: Node) -> list[str]:
    """The paths of the devices in the node's settings."""
    return [str(each.path) for each in node.config.storage.devices]


async def _until(cluster: Cluster, node: Node, condition: Callable[[], object], what: str) -> bool:
    """Waits for a condition. Returns False if the node has lost all disks or has left meanwhile."""
    machine = node.machine

    def is_void() -> bool:
        return node.is_retired or node.machine is not machine

    await cluster.until(lambda: is_void() or condition(), what)
    return not is_void()


async def _until_state(cluster: Cluster, node: Node, path: str, state: str) -> bool:
    what = f"{state} device {path} on node {node.name}"
    return await _until(cluster, node, lambda: node.device_states().get(path) == state, what)


def is_swappable(node: Node) -> bool:
    """Whether the node has recorded its mounts and has marked its working devices as its own."""
    names, paths = node.machine.device.names, device_paths(node)
    return all(names.find(f"{it}/owner.json") and it not in node.device_faults for it in paths)


def _note_fault(cluster: Cluster) -> None:
    cluster.note(Situation.DEVICE_FAULT)
    if convergence.missing_redundancy(cluster.checker, cluster.present):
        cluster.note(Situation.DEVICE_FAULT_IN_REPAIR)


def lose_device(cluster: Cluster, node: Node, directory: str) -> None:
    """Permanently removes one blob device from a running node."""
    node.device_faults[directory] = Fault.GONE
    cluster.checker.inventories[node.name].lose_in_use(f"{directory}/")


async def return_disk(cluster: Cluster, node: Node, path: str) -> None:
    """Unmounts a disk, and mounts it again with its data."""
    _note_fault(cluster)
    node.device_faults[path] = Fault.GONE
    await cluster.sleep(cluster.random.uniform(0.1, 3.0))
    node.device_faults.pop(path, None)
    if await _until_state(cluster, node, path, "ok"):
        cluster.note(Situation.DEVICE_RETURNED)


async def swap_disk(cluster: Cluster, node: Node, path: str) -> None:
    """Destroys a disk, and mounts an empty disk at its path. All blobs must survive the loss."""
    _note_fault(cluster)
    machine = node.machine
    lose_device(cluster, node, path)
    await _until_state(cluster, node, path, "lost")
    await cluster.sleep(cluster.random.uniform(0.5, 2.0))  # Writes to open files end meanwhile.
    if node.is_retired or node.machine is not machine:
        return
    machine.device.names.erase(path)
    cluster.checker.inventories[node.name].use_again(f"{path}/")
    del node.device_faults[path]
    if await _until_state(cluster, node, path, "ok"):
        cluster.note(Situation.DEVICE_REPLACED)


def erase_data_directory(cluster: Cluster, node: Node) -> None:
    """Restarts a node with its devices and an empty data directory."""
    previous = node.machine.device
    node.replace_disk()
    node.machine.device.names = previous.names
    node.machine.device.names.erase(_DATA_DIRECTORY)
    cluster.checker.inventories[node.name].rescan()


async def until_rejoined(cluster: Cluster, node: Node) -> None:
    """Waits until a node uses its devices again after `erase_data_directory`."""

    def has_rejoined() -> bool:
        states = node.device_states() if node.running_gateways() else {}
        return all(states.get(path) == "ok" for path in device_paths(node))

    if await _until(cluster, node, has_rejoined, f"return of node {node.name} with its devices"):
        cluster.note(Situation.REJOINED)


async def lose_data_directory(cluster: Cluster, node: Node) -> None:
    """Stops a node, deletes some objects, and restarts the node without its data directory."""
    _note_fault(cluster)
    node.halt()
    await cluster.delete_all(_DELETED_KEYS)
    erase_data_directory(cluster, node)
    node.resume()
    await until_rejoined(cluster, node)


async def rejoin(cluster: Cluster) -> None:
    """A node loses its data directory, and fetches none of the blobs that its devices hold."""
    node = cluster.random.choice(list(cluster.nodes.values()))
    fetched_count = node.repair.fetched_count
    await cluster.until(lambda: is_swappable(node), "owner records")
    await lose_data_directory(cluster, node)
    await cluster.until_repaired()
    await cluster.sleep(3.0)
    if node.repair.fetched_count > fetched_count:
        raise CopiedAgainError(f"node {node.name} fetched blobs after it had rejoined")


async def _disturb(cluster: Cluster, wait_for_turn: Callable[[], Awaitable[None]] | None) -> None:
    """Applies each disk fault in a random order, while a client writes."""
    is_done = False

    async def write() -> None:
        while not is_done:
            await cluster.write_all([cluster.random.choice(_WRITTEN_KEYS)])
            await cluster.sleep(cluster.random.random())

    async def apply(step: Callable[..., Awaitable[None]], node: Node, path: str) -> None:
        if wait_for_turn is not None:
            await wait_for_turn()
        await cluster.until(lambda: is_swappable(node), "owner records")
        if step is lose_data_directory:
            await cluster.until(cluster.has_all_voters, "complete set of voters")
            await step(cluster, node)
            return
        if step is swap_disk:
            checker = cluster.checker
            await cluster.until(lambda: checker.tolerates_loss(node.name, f"{path}/"), "spare copy")
        await step(cluster, node, path)

    writer = cluster.client_tasks.spawn(write(), "writer")
    steps = [return_disk, swap_disk, lose_data_directory, *([] if wait_for_turn else [swap_disk])]
    for step in cluster.random.sample(steps, len(steps)):
        node = cluster.random.choice(list(cluster.nodes.values()))
        await apply(step, node, cluster.random.choice(device_paths(node)))
    is_done = True
    await writer


async def disturb_disks(cluster: Cluster) -> None:
    """Applies each disk fault during writes and during the previous fault's repair."""
    await _disturb(cluster, None)


async def disturb_conversion(cluster: Cluster) -> None:
    """Applies each disk fault while the cluster is re-encoding replicas to fragments on disks.

    A fault postpones the conversion, so each fault waits until the conversion has resumed.
    """
    checker = cluster.checker
    before = set(checker.live)
    await cluster.write_all(_CONVERTED_KEYS)
    replicas = checker.live - before

    def count_reencoded() -> int:
        return sum(node.repair.refitted_count for node in cluster.nodes.values())

    async def wait_for_conversion() -> None:
        count, deadline_s = count_reencoded(), cluster.scheduler.now_s + _CONVERSION_WAIT_S
        while count_reencoded() == count and cluster.scheduler.now_s < deadline_s:
            await cluster.sleep(_CONVERSION_POLL_S)
        if count_reencoded() > count and replicas & checker.live:
            cluster.note(Situation.DEVICE_FAULT_IN_CONVERSION)

    per_disk = msgspec.structs.replace(cluster.placement, is_per_disk=True)
    await operations.change_placement(cluster, per_disk)
    await _disturb(cluster, wait_for_conversion)
    assert cluster.reached[Situation.DEVICE_FAULT_IN_CONVERSION], "no fault hit the conversion"
