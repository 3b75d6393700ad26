"""Faults of a cluster: partitions, paused processes, clock steps, and lost or full disks.

Crashes of single nodes come from `tests.simulation.nemesis`. A fault that destroys data is only
injected if every blob survives it, so an unreadable blob is always a bug. Planned maintenance
relies on Rucket's own checks instead (`claims`).
"""

from __future__ import annotations

import posixpath
from functools import partial
from typing import TYPE_CHECKING

from rucket.store.blobs.blob_ids import coding_of
from tests.simulation.cluster import claims, disk_swaps
from tests.simulation.cluster.limits import OUT_AFTER_S
from tests.simulation.cluster.situations import Situation
from tests.simulation.world import DEVICES

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.names import BlobId
    from tests.simulation.cluster.cluster import Cluster
    from tests.simulation.cluster.node import Node

HOUR_MS = 60 * 60 * 1000
_CLOCK_STEPS_MS = (2 * HOUR_MS, 2 * HOUR_MS, -2 * HOUR_MS, 30_000, -30_000)
_DURATIONS_S_MAX = (1.0, 3.0, 2 * OUT_AFTER_S)
_BETWEEN_FAULTS_S_MAX = 2.5
_BETWEEN_LOST_DISKS_S = 8.0
_DISK_FAULTS = ("lose_disk", "lose_device", "fill_disk")


def block(cluster: Cluster, source: str, target: str) -> None:
    """Breaks the connections that one node has opened to another node, and refuses new ones."""
    cluster.blocked.add((source, target))
    for near, far, connection in cluster.connections:
        if (near, far) == (source, target) and connection.is_open:
            connection.lose()


def duplicate_fragment(cluster: Cluster, blob_id: BlobId, source: str, target: str) -> None:
    """Replaces the target's fragment with the source's, as the repair of older releases did."""
    inventories = cluster.checker.inventories
    source_path, path = (
        min(inventories[name].copies[blob_id], key=lambda it: (posixpath.basename(it), it))
        for name in (source, target)
    )
    if posixpath.basename(source_path) != posixpath.basename(path):
        return  # The content of a file is bound to its slot.
    contents = cluster.nodes[source].machine.device.names.find(source_path).contents
    device = cluster.nodes[target].machine.device
    inode = device.new_inode()
    inode.contents.write(0, contents.read(0, contents.size_bytes))
    inode.contents.sync()
    replaced = device.names.find(path)
    device.names.change((path, inode))
    device.names.sync_directory(posixpath.dirname(path))
    device.give_back_if_unused(replaced)
    inventories[target].rescan()


class RandomFaults:
    """Injects the faults of the cluster's plan at random times.

    Each method that `plan.FAULTS` names returns whether its fault could be injected.

    Args:
        is_changing: whether a membership change is still moving data.
    """

    def __init__(self, cluster: Cluster, is_changing: Callable[[], bool]) -> None:
        self._cluster = cluster
        self._is_changing = is_changing
        self._random = cluster.scheduler.random_stream("faults")
        self._active: list[Callable[[], None]] = []
        self._outage_count = 0
        self._disk_lost_s = -_BETWEEN_LOST_DISKS_S
        self._has_lost_device = False

    async def run(self) -> None:
        """Injects faults while `Cluster.has_faults` is true."""
        cluster = self._cluster
        while cluster.plan.faults:
            await cluster.sleep(self._random.random() * _BETWEEN_FAULTS_S_MAX)
            if not cluster.has_faults:
                return
            cluster.compare_logs()
            await getattr(self, self._random.choice(cluster.plan.faults))()

    async def hit_membership_change(self) -> None:
        """Injects each disk fault of the plan during a membership change, as soon as it can."""
        cluster = self._cluster
        pending = [name for name in cluster.plan.faults if name in _DISK_FAULTS]
        while pending and cluster.has_faults:
            name = self._random.choice(pending)
            if self._is_changing() and await getattr(self, name)():
                pending.remove(name)
            await cluster.sleep(self._random.random())

    def end_all(self) -> None:
        """Ends all temporary faults."""
        while self._active:
            self._active.pop()()

    def _end_later(
        self, end: Callable[[], None], after_s: float | None = None, *, is_outage: bool = True
    ) -> None:
        """Schedules the end of a fault. An outage may keep a node from voting."""

        def finish() -> None:
            self._outage_count -= is_outage
            end()

        def expire() -> None:
            if finish in self._active:
                self._active.remove(finish)
                finish()

        if after_s is None:
            after_s = self._random.random() * self._random.choice(_DURATIONS_S_MAX)
        self._outage_count += is_outage
        self._active.append(finish)
        self._cluster.scheduler.call_later(after_s, expire)

    def _some_node(self) -> Node:
        """Picks a node, with a bias towards the leader."""
        leader = self._cluster.leader
        if leader is not None and self._random.random() < 0.3:
            return leader
        return self._random.choice(list(self._cluster.running.values()))

    def _note(self, situation: Situation, in_change: Situation | None = None) -> bool:
        self._cluster.note(situation)
        if in_change is not None and self._is_changing():
            self._cluster.note(in_change)
        return True

    # --- network

    def _block(self, pairs: list[tuple[str, str]]) -> None:
        for pair in pairs:
            block(self._cluster, *pair)
        self._end_later(partial(self._cluster.blocked.difference_update, pairs))

    def _links_of_some_node(self) -> list[tuple[str, str]]:
        """The links from one node to some or all other nodes, or the links to that node."""
        name = self._some_node().name
        others = [other for other in self._cluster.nodes if other != name]
        others = self._random.sample(others, self._random.choice((1, 2, len(others))))
        is_outgoing = self._random.random() < 0.6
        return [(name, other) if is_outgoing else (other, name) for other in others]

    async def isolate_node(self) -> bool:
        """Cuts a node off in both directions."""
        name = self._some_node().name
        others = [other for other in self._cluster.nodes if other != name]
        self._block([pair for other in others for pair in ((name, other), (other, name))])
        return self._note(Situation.NODE_ISOLATED)

    async def block_one_way(self) -> bool:
        """Blocks connections in one direction."""
        self._block(self._links_of_some_node())
        return self._note(Situation.ONE_WAY_PARTITION)

    async def block_blob_port(self) -> bool:
        """Blocks blob requests in one direction. Consensus is not affected."""
        pairs, blocked = self._links_of_some_node(), self._cluster.blocked_blob_ports
        blocked.update(pairs)
        self._end_later(partial(blocked.difference_update, pairs), is_outage=False)
        return self._note(Situation.BLOB_PORT_PARTITION)

    # --- processes and clocks

    async def pause_process(self) -> bool:
        """Pauses one process of a node, or all of them."""
        roles = self._some_node().roles
        chosen = self._random.choice([roles, *([role] for role in roles)])
        processes = [it.process for it in chosen if it.process and not it.process.is_paused]
        if not processes:
            return False
        for process in processes:
            process.pause()
        self._end_later(lambda: [process.resume() for process in processes])
        return self._note(Situation.PROCESS_PAUSED)

    async def step_clock(self) -> bool:
        """Steps the wall clock of one node, and steps it back later."""
        clock, step_ms = self._some_node().machine.clock, self._random.choice(_CLOCK_STEPS_MS)
        clock.leap(step_ms)
        self._end_later(partial(clock.leap, -step_ms), is_outage=False)
        return self._note(Situation.CLOCK_STEPPED)

    async def lose_zone(self) -> bool:
        """Stops all nodes of a zone. They return one by one."""
        cluster = self._cluster
        if not cluster.plan.zone_count or len(cluster.running) < len(cluster.present):
            return False
        away_s = self._random.uniform(1.0, 1.5 * OUT_AFTER_S)
        for node in cluster.zone_of(self._some_node().name):
            node.halt()
            self._end_later(node.resume, away_s + self._random.random() * 3.0)
        return self._note(Situation.ZONE_RETURNED)

    # --- disks

    async def fill_disk(self) -> bool:
        """Fills the blob devices of a node, or its whole disk including the logs."""
        node = self._some_node()
        if node.is_full:
            return False
        is_whole = self._random.random() < 0.5
        node.fill_disk(is_whole=is_whole)
        self._end_later(node.free_disk, is_outage=is_whole)
        return self._note(Situation.DISK_FULL, Situation.DISK_FULL_IN_CHANGE)

    def _may_lose_log(self) -> bool:
        cluster = self._cluster
        is_early = cluster.scheduler.now_s - self._disk_lost_s < _BETWEEN_LOST_DISKS_S
        return not (is_early or self._outage_count) and cluster.has_all_voters()

    async def lose_disk(self) -> bool:
        """Replaces everything that a node stores, including its Raft log, with an empty disk."""
        cluster, node = self._cluster, self._some_node()
        if not (self._may_lose_log() and cluster.checker.tolerates_loss(node.name)):
            return False
        self._disk_lost_s = cluster.scheduler.now_s
        node.replace_disk()
        return self._note(Situation.DISK_LOST, Situation.DISK_LOST_IN_CHANGE)

    async def lose_device(self) -> bool:
        """Permanently removes one of a node's blob devices, once per run."""
        node, directory = self._some_node(), self._random.choice(sorted(DEVICES.values()))
        checker = self._cluster.checker
        if self._has_lost_device or not checker.tolerates_loss(node.name, f"{directory}/"):
            return False
        self._has_lost_device = True
        disk_swaps.lose_device(self._cluster, node, directory)
        return self._note(Situation.DEVICE_LOST, Situation.DEVICE_LOST_IN_CHANGE)

    async def duplicate_fragments(self) -> bool:
        """Gives two nodes the same fragment of some blobs that have full redundancy."""
        checker = self._cluster.checker
        blob_ids = [
            blob_id
            for blob_id in sorted(checker.live)
            if (coding := coding_of(blob_id)) and checker.count(blob_id) == sum(coding)
        ]
        for blob_id in self._random.sample(blob_ids, min(3, len(blob_ids))):
            source, target = self._random.sample(list(checker.numbers(blob_id)), 2)
            duplicate_fragment(self._cluster, blob_id, source, target)
        return bool(blob_ids) and self._note(Situation.DUPLICATE_FRAGMENTS)

    # --- disks of running nodes

    async def disturb_disks(self) -> None:
        """Injects the faults of `Plan.disk_faults` one at a time, each as soon as it is safe."""
        cluster = self._cluster
        pending = list(cluster.plan.disk_faults)
        while pending:
            await cluster.sleep(self._random.random())
            if not cluster.has_faults:
                return
            node, name = self._some_node(), self._random.choice(pending)
            if disk_swaps.is_swappable(node) and await getattr(self, name)(node):
                pending.remove(name)

    async def return_disk(self, node: Node) -> bool:
        """Unmounts one of a node's disks for a while."""
        path = self._random.choice(disk_swaps.device_paths(node))
        await disk_swaps.return_disk(self._cluster, node, path)
        return True

    async def swap_disk(self, node: Node) -> bool:
        """Replaces one of a node's disks with an empty disk."""
        path = self._random.choice(disk_swaps.device_paths(node))
        if not self._cluster.checker.tolerates_loss(node.name, f"{path}/"):
            return False
        await disk_swaps.swap_disk(self._cluster, node, path)
        return True

    async def lose_data_directory(self, node: Node) -> bool:
        """Erases a node's data directory, including its Raft log, and keeps its devices."""
        if not self._may_lose_log():
            return False
        self._disk_lost_s = self._cluster.scheduler.now_s
        disk_swaps.erase_data_directory(self._cluster, node)
        await disk_swaps.until_rejoined(self._cluster, node)
        return True

    # --- planned maintenance

    async def maintain(self, name: str) -> None:
        """Attempts an action from `plan.MAINTENANCE` until it is done or the faults have ended."""
        cluster = self._cluster
        await cluster.sleep(self._random.random() * cluster.plan.faults_s * 0.6)
        while cluster.has_faults and not await getattr(self, name)():
            await cluster.sleep(self._random.random())

    async def stop_node(self) -> bool:
        """Stops a node for a while if `ok-to-stop` approves."""
        node = self._some_node()
        if not await claims.stop_if_approved(self._cluster, node):
            return False
        if self._cluster.has_faults:
            self._end_later(node.resume)
        else:
            node.resume()
        return True

    async def replace_disk(self) -> bool:
        """Replaces a node's disk if `safe-to-destroy` approves."""
        if not await claims.destroy_if_approved(self._cluster, self._some_node()):
            return False
        self._disk_lost_s = self._cluster.scheduler.now_s
        return True

    async def drain_device(self) -> bool:
        """Drains and destroys a device. It replaces `lose_device`, so that each node keeps one."""
        if not self._has_lost_device:
            self._has_lost_device = True
            await claims.drain_device(self._cluster, self._some_node(), DEVICES[1])
        return True
