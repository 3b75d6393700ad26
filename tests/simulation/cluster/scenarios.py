"""Directed scenarios for faults that random schedules reach too rarely.

A scenario fixes the cluster and the sequence of faults. The seed still decides the schedule, the
network delays and the blob ids. The invariants of `safety` are checked throughout.
"""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from rucket.cluster.erasure import Profile
from rucket.cluster.placement import DEFAULT_REPLICA_COUNT, Rule
from rucket.model.identifiers.slot_ids import slot_count_of
from rucket.model.records import PlacementChoice
from rucket.ports.jobs import JobName
from rucket.ports.transport import ConnectionLostError
from rucket.store.blobs.blob_ids import coding_of
from tests.simulation.cluster import claims, convergence, disk_swaps, faults, operations
from tests.simulation.cluster.cluster import Cluster, NotRepairedError
from tests.simulation.cluster.limits import OUT_AFTER_S
from tests.simulation.cluster.plan import Plan
from tests.simulation.cluster.revocations import Revocations
from tests.simulation.cluster.situations import Situation
from tests.simulation.workload import ALL_KEYS, KEYS
from tests.simulation.world import DEVICES
from tests.simulator.breakable_disk import Fault
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection

    from tests.simulation.cluster.node import Node
    from tests.simulator.process import Process
    from tests.simulator.trace import Trace

_KEYS = ALL_KEYS[:10]
_SMALL_KEYS = ALL_KEYS[10:14]
_SMALL_SIZE_BYTES = 1500
"""Objects of this size are packed and replicated, even in a cluster that can erasure-code."""

_TIMEOUT_S = 45.0
"""Shorter than in seeded runs, so that a planted bug fails sooner."""

_DEFAULT_READER_LEASE_S = 6 * 60 * 60.0


class WronglyOutError(SimulationError):
    """A node was marked out without a sufficient reason."""


class NotReportedError(SimulationError):
    """Copies are missing, but the nodes report a missing count of 0."""


class NotBackfilledError(SimulationError):
    """A node with an empty disk does not receive the cluster's metadata."""


class Scenario(NamedTuple):
    """A cluster, and the steps that follow once it stores some objects with full redundancy."""

    plan: Plan
    steps: Callable[[Cluster], Awaitable[None]]


SCENARIOS: dict[str, Scenario] = {}


class DirectedRun(Cluster):
    """A run of a scenario."""

    def __init__(self, seed: int, trace: Trace, scenario: Scenario) -> None:
        super().__init__(seed, trace, scenario.plan)
        self._steps = scenario.steps

    async def prepare(self) -> None:
        """Starts the cluster and stores some objects."""
        upgrade = self.client_tasks.spawn(self.upgrade(), "upgrade")
        await self.start()
        await upgrade
        await self.until(self._all_use_placement, "use of the placement by all gateways")
        await self.write_all(_KEYS)
        await self.write_all(_SMALL_KEYS, _SMALL_SIZE_BYTES)
        await self.until(self.has_all_voters, "complete set of voters")

    async def live(self) -> None:
        """See `Cluster.live`."""
        await self.prepare()
        await self.until_repaired()
        await self._steps(self)
        await self.until_repaired(_TIMEOUT_S)
        await self.check_final_state(_TIMEOUT_S)

    def _all_use_placement(self) -> bool:
        placement = self.checker.cluster_map
        return all(
            (served := node.serving_blobs()) and node.members_of(served[0]).map == placement
            for node in self.nodes.values()
        )


def _scenario(plan: Plan) -> Callable[[Callable[[Cluster], Awaitable[None]]], None]:
    def register(steps: Callable[[Cluster], Awaitable[None]]) -> None:
        SCENARIOS[steps.__name__.strip("_").replace("_", "-")] = Scenario(plan, steps)

    return register


def _followers(cluster: Cluster) -> list[Node]:
    return [node for node in cluster.running.values() if node is not cluster.leader]


def _check_never_out(cluster: Cluster, names: Collection[str], why: str) -> None:
    if out := sorted(cluster.checker.ever_out.intersection(names)):
        raise WronglyOutError(f"the nodes {out} were marked out, although {why}")


async def _store_uncommitted_blob(cluster: Cluster, node: Node, paused: list[Process]) -> None:
    """Starts an overwrite, and pauses processes that its commit needs once its blob is stored."""
    device, copies = node.machine.device, cluster.checker.inventories[node.name].copies
    before, on_change = set(copies), device.on_change

    def pause_when_stored(path: str) -> None:
        on_change(path)
        if copies.keys() - before:
            device.on_change = on_change
            for process in paused:
                process.pause()

    async def write() -> None:
        with suppress(ConnectionLostError, TimeoutError):
            await cluster.new_loader(node).write(KEYS[0])

    device.on_change = pause_when_stored
    cluster.client_tasks.spawn(write(), "overwrite")
    await cluster.until(lambda: paused[0].is_paused, "blob of the overwrite")
    await cluster.sleep(0.3)


# --- moving fragments


@_scenario(Plan(6, zone_count=3))
async def _placement_change(cluster: Cluster) -> None:
    """Six healthy nodes switch to zone-aware placement."""
    await operations.change_placement(
        cluster, PlacementChoice(Rule.ZONE_AWARE, DEFAULT_REPLICA_COUNT)
    )


@_scenario(Plan(4, join_count=2))
async def _growth(cluster: Cluster) -> None:
    """Two nodes are added, and start only after the other nodes have reacted."""
    names = await operations.register_nodes(cluster, 2)
    await cluster.sleep(3.0)
    operations.start_nodes(cluster, names)


@_scenario(Plan(4, join_count=1))
async def _paused_growth(cluster: Cluster) -> None:
    """A node joins while rebalancing is paused."""
    await operations.set_rebalancing(cluster, is_paused=True)
    operations.start_nodes(cluster, await operations.register_nodes(cluster, 1))
    await cluster.sleep(6.0)
    cluster.note(Situation.REBALANCE_PAUSED)
    await operations.set_rebalancing(cluster, is_paused=False)


@_scenario(Plan(5))
async def _duplicate_fragments(cluster: Cluster) -> None:
    """Every blob has a duplicate fragment from an older release, and the nodes restart."""
    for blob_id in sorted(filter(coding_of, cluster.checker.live)):
        holders = list(cluster.checker.numbers(blob_id))
        faults.duplicate_fragment(cluster, blob_id, *cluster.random.sample(holders, 2))
    cluster.note(Situation.DUPLICATE_FRAGMENTS)
    for node in cluster.nodes.values():
        node.maintenance.kill()


@_scenario(Plan(5, fragments=Profile(2, 2)))
async def _removal_with_duplicates(cluster: Cluster) -> None:
    """A node leaves while two full nodes hold duplicates, so its fragments are still needed."""
    for blob_id in sorted(filter(coding_of, cluster.checker.live)):
        if cluster.checker.numbers(blob_id).keys() >= {"a", "b"}:
            faults.duplicate_fragment(cluster, blob_id, "a", "b")
    cluster.note(Situation.DUPLICATE_FRAGMENTS)
    full = [cluster.nodes["a"], cluster.nodes["b"]]
    for node in full:
        node.fill_disk(is_whole=False)
    await operations.begin_removal(cluster, "e")
    cluster.note(Situation.DISK_FULL_IN_CHANGE)
    await cluster.sleep(9.0)
    for node in full:
        node.free_disk()
    await operations.finish_removal(cluster, "e")


# --- commits and orphans


@_scenario(Plan(3))
async def _refused_repeat(cluster: Cluster) -> None:
    """A commit is in the leader's Raft log, its repeat is refused, and the entry commits later."""
    leader = cluster.leader
    first, second = (node.node.process for node in _followers(cluster))
    gateway = leader.gateways[0].process
    await _store_uncommitted_blob(cluster, leader, [first, second])
    gateway.pause()
    leader.node.kill()
    await cluster.sleep(5.0)
    gateway.resume()
    await cluster.sleep(2.0)
    first.resume()  # Only the old leader has a log that is long enough to win the election.
    await cluster.until(lambda: cluster.leader, "leader")
    await cluster.sleep(1.0)
    second.resume()


@_scenario(Plan(3))
async def _clock_step_before_commit(cluster: Cluster) -> None:
    """One node's clock jumps ahead while another node's blob waits for its commit."""
    checker, writer = cluster.checker, _followers(cluster)[0]
    process = writer.node.process
    earlier = set(checker.inventories[writer.name].copies)  # These may include garbage.
    await _store_uncommitted_blob(cluster, writer, [process])
    (blob_id,) = checker.inventories[writer.name].copies.keys() - checker.live - earlier
    stepped = cluster.nodes[max(checker.numbers(blob_id).keys() - {writer.name})]
    stepped.machine.clock.leap(2 * faults.HOUR_MS)
    stepped.maintenance.kill()  # The new process searches for orphans at once.
    cluster.note(Situation.CLOCK_STEPPED)
    await cluster.sleep(2.0)  # After a longer pause, the node would refuse the commit.
    process.resume()
    await cluster.sleep(4.0)
    stepped.machine.clock.leap(-2 * faults.HOUR_MS)


@_scenario(Plan(3))
async def _key_changes_on_a_lagging_node(cluster: Cluster) -> None:
    """A node gets a PUT before it has applied the creation or the revocation of the key."""
    revocations, node = Revocations(cluster), _followers(cluster)[0]
    await revocations.prepare()
    cluster.avoided.add(node.name)
    for change, write in (
        (revocations.create, revocations.write_with_valid),
        (revocations.revoke, revocations.write_with_revoked),
    ):
        process = node.node.process
        process.pause()
        await change("short-lived")
        writing = cluster.client_tasks.spawn(write("short-lived", [node]), "write")
        await cluster.sleep(0.3)
        process.resume()
        await writing
    cluster.avoided.clear()
    await revocations.check_nothing_was_written()


# --- garbage collection


async def _collect_without(cluster: Cluster, node: Node) -> None:
    cluster.avoided.add(node.name)
    healthy = cluster.nodes.keys() - {node.name}
    await cluster.check_garbage_is_collected(_KEYS[:5], healthy, _TIMEOUT_S)
    cluster.avoided.clear()


@_scenario(Plan(3, reader_lease_s=_DEFAULT_READER_LEASE_S))
async def _stuck_node(cluster: Cluster) -> None:
    """A node process is paused, while the node's gateway still reports its watermark."""
    node = _followers(cluster)[0]
    process = node.node.process
    process.pause()
    await _collect_without(cluster, node)
    cluster.note(Situation.STAYED_STUCK)
    process.resume()


@_scenario(Plan(4, reader_lease_s=_DEFAULT_READER_LEASE_S))
async def _dead_node(cluster: Cluster) -> None:
    """A node is dead and marked out."""
    node = _followers(cluster)[0]
    node.halt()
    await _collect_without(cluster, node)
    cluster.note(Situation.STAYED_DEAD)
    node.resume()


@_scenario(Plan(3, reader_lease_s=_DEFAULT_READER_LEASE_S))
async def _full_node(cluster: Cluster) -> None:
    """A node's disk is so full that the node cannot apply deletes. Deletes must still free it."""
    await cluster.write_all(_KEYS[:2], size_bytes=200_000)
    await cluster.until_repaired()
    node = _followers(cluster)[0]
    device = node.machine.device
    used_bytes = device.capacity_bytes - device.free_bytes()
    node.fill_disk(is_whole=True)
    cluster.avoided.add(node.name)
    while node.applied_count + len(_KEYS) > cluster.leader.applied_count:
        await cluster.write_all(_KEYS[5:])  # The logs have preallocated space to use up.
    # With its previous size, the disk would let the node catch up before any garbage is collected.
    await _collect_without(cluster, node)
    device.capacity_bytes = used_bytes
    cluster.note(Situation.STAYED_FULL)
    position = cluster.leader.applied_count
    await cluster.until(lambda: node.applied_count >= position, "recovery of the full node")
    node.free_disk()


# --- lost devices, nodes and zones


async def _lose_device(cluster: Cluster, number: int) -> None:
    node = _followers(cluster)[0]
    cluster.blocked_blob_ports.update((node.name, other) for other in cluster.nodes)
    disk_swaps.lose_device(cluster, node, DEVICES[number])
    cluster.note(Situation.DEVICE_LOST)

    def find_unreported() -> str:
        problem = convergence.missing_redundancy(cluster.checker, cluster.running)
        is_reported = any(each.repair.missing_count for each in cluster.nodes.values())
        return "" if is_reported or not problem else f"all nodes report 0 missing, but {problem}"

    await cluster.until_solved(find_unreported, NotReportedError, _TIMEOUT_S)
    cluster.blocked_blob_ports.clear()


@_scenario(Plan(4))
async def _dead_device(cluster: Cluster) -> None:
    """A node loses its second device. It must report the loss while it cannot repair it yet."""
    await _lose_device(cluster, 1)


@_scenario(Plan(3))
async def _dead_first_device(cluster: Cluster) -> None:
    """A node loses the device to which copies of other nodes fall back."""
    await _lose_device(cluster, 0)


@_scenario(Plan(7, zone_count=3, rule=Rule.ZONE_AWARE))
async def _dead_node_in_zones(cluster: Cluster) -> None:
    """Seven nodes in three zones must regain zone tolerance while one node stays dead."""
    node = cluster.nodes["b"]
    node.halt()
    await cluster.until_repaired(_TIMEOUT_S)
    cluster.note(Situation.STAYED_DEAD)
    node.resume()


@_scenario(Plan(6, zone_count=3, rule=Rule.ZONE_AWARE))
async def _returning_zone(cluster: Cluster) -> None:
    """A zone is down for longer than a single node may be, and its nodes return one by one."""
    first, second = next(zone for zone in map(cluster.zone_of, "abc") if cluster.leader not in zone)
    first.halt()
    second.halt()
    await cluster.read_all()
    await cluster.write_all(_KEYS[:2])
    await cluster.sleep(OUT_AFTER_S + 2.0)
    first.resume()
    await cluster.sleep(OUT_AFTER_S * 0.6)
    second.resume()
    await cluster.sleep(2.0)
    cluster.note(Situation.ZONE_RETURNED)
    _check_never_out(cluster, cluster.nodes, "their zone had only just begun to return")


@_scenario(Plan(9, zone_count=3, rule=Rule.ZONE_AWARE))
async def _lost_zone(cluster: Cluster) -> None:
    """Nine nodes in three zones serve reads and writes without any one of the zones."""

    def are_voters_spread() -> bool:
        members = cluster.leader.log.view().members if cluster.has_all_voters() else ()
        zones = Counter(cluster.location_of(each.name) for each in members if each.is_voter)
        return bool(zones) and 2 * max(zones.values()) < zones.total()

    await cluster.until(are_voters_spread, "spread of the voters over the zones")
    lost = cluster.zone_of(cluster.random.choice("abc"))
    cluster.reads_may_break_off = True
    for node in lost:
        node.halt()
    await cluster.read_all()
    await cluster.write_all(_KEYS[:4])
    await cluster.read_all()
    for node in lost:
        node.resume()
    cluster.reads_may_break_off = False
    cluster.note(Situation.ZONE_RETURNED)


@_scenario(Plan(5))
async def _returning_node(cluster: Cluster) -> None:
    """Blobs are re-encoded while a node is out, and must get their old profile back afterwards."""
    checker = cluster.checker
    profiles = {coding_of(blob_id) for blob_id in checker.live} - {None}
    node = _followers(cluster)[0]
    node.halt()
    await cluster.until_repaired(_TIMEOUT_S)
    if profiles & {coding_of(blob_id) for blob_id in checker.live}:
        raise NotRepairedError(f"blobs still have the profiles {profiles} with a node out")
    node.resume()


@_scenario(Plan(4))
async def _leader_without_blob_port(cluster: Cluster) -> None:
    """The leader cannot reach any blob port, while the other nodes reach each other."""
    others = [node.name for node in _followers(cluster)]
    cluster.blocked_blob_ports.update((cluster.leader.name, other) for other in others)
    cluster.note(Situation.BLOB_PORT_PARTITION)
    await cluster.sleep(OUT_AFTER_S + 4.0)
    _check_never_out(cluster, others, "only the leader could not reach them")
    cluster.blocked_blob_ports.clear()


@_scenario(Plan(3))
async def _power_cut(cluster: Cluster) -> None:
    """All nodes lose power directly after small objects have been acknowledged."""
    await cluster.write_all(_SMALL_KEYS, _SMALL_SIZE_BYTES)
    for node in cluster.nodes.values():
        node.cut_power()
    cluster.note(Situation.CRASH)


# --- planned maintenance


@_scenario(
    Plan(3, inline_size_bytes_max=1000, has_short_journals=True, checkpoint_log_bytes=256 * 1024)
)
async def _rolling_replacement(cluster: Cluster) -> None:
    """Every disk is replaced after the logs have been truncated.

    The last node must get its metadata from a leader that has itself joined from a checkpoint.
    """
    while any(node.log.first_sequence_number() == 1 for node in cluster.nodes.values()):
        await cluster.write_all(_KEYS[:5], size_bytes=1000)
        await cluster.sleep(0.3)
    position = cluster.leader.applied_count
    for node in [*_followers(cluster), cluster.leader]:
        await cluster.until_answered(partial(claims.destroy_if_approved, cluster, node))

    def find_unfilled() -> str:
        behind = [name for name, it in cluster.nodes.items() if it.applied_count < position]
        return f"the nodes {behind} have not reached record {position}" if behind else ""

    await cluster.until_solved(find_unfilled, NotBackfilledError, _TIMEOUT_S)


@_scenario(Plan(4))
async def _rolling_restart(cluster: Cluster) -> None:
    """Each node stops as soon as `ok-to-stop` allows it, while clients keep reading and writing."""
    for node in cluster.nodes.values():
        await cluster.until_answered(partial(claims.stop_if_approved, cluster, node))
        await cluster.write_all(_KEYS[:2])
        await cluster.read_all()
        node.resume()


@_scenario(Plan(3))
async def _replacement_before_repair(cluster: Cluster) -> None:
    """A node has missed some replicas, so `safe-to-destroy` must refuse its peers until repair."""
    behind, replaced = _followers(cluster)
    await operations.set_job(cluster, JobName.REPAIR, is_paused=True)
    behind.halt()
    await cluster.write_all(_SMALL_KEYS, _SMALL_SIZE_BYTES)
    await cluster.sleep(3.0)  # Replicas that are still in flight fail.
    behind.resume()
    await cluster.until(cluster.has_all_voters, "complete set of voters")
    for _ in range(6):
        await claims.destroy_if_approved(cluster, replaced)
        await cluster.sleep(0.3)
    await operations.set_job(cluster, JobName.REPAIR, is_paused=False)
    await cluster.until_answered(partial(claims.destroy_if_approved, cluster, replaced))


_scenario(Plan(3, watches_devices=True))(disk_swaps.rejoin)
_scenario(Plan(3, watches_devices=True, is_per_disk=True))(disk_swaps.disturb_disks)
_scenario(Plan(3, watches_devices=True))(disk_swaps.disturb_conversion)


def _node_with_most_on(cluster: Cluster, path: str) -> Node:
    def count(name: str) -> int:
        copies = cluster.checker.inventories[name].copies.values()
        return sum(each.startswith(path) for paths in copies for each in paths)

    return cluster.nodes[max(cluster.nodes, key=count)]


@_scenario(Plan(4))
async def _drained_device(cluster: Cluster) -> None:
    """A device is destroyed as soon as its node reports it as drained."""
    await claims.drain_device(cluster, _node_with_most_on(cluster, DEVICES[1]), DEVICES[1])


@_scenario(Plan(4))
async def _drained_failed_device(cluster: Cluster) -> None:
    """A read-only device is drained, although other nodes' blobs have the same device number."""
    await cluster.write_all(_KEYS[4:], _SMALL_SIZE_BYTES)
    await cluster.until_repaired()
    node = _node_with_most_on(cluster, DEVICES[1])
    node.device_faults[DEVICES[1]] = Fault.READ_ONLY
    await claims.drain_device(cluster, node, DEVICES[1])


# --- several fragments per node


@_scenario(Plan(3, device_counts=(2, 3, 2)))
async def _conversion(cluster: Cluster) -> None:
    """Three nodes convert their replicas, replace a node's disks, and convert the blobs back."""
    per_node = cluster.placement
    await operations.change_placement(cluster, msgspec.structs.replace(per_node, is_per_disk=True))

    def is_converted() -> bool:
        return sum(slot_count_of(each) > 1 for each in cluster.checker.live) >= len(_KEYS)

    await cluster.until(is_converted, "end of the conversion")
    await cluster.until_repaired()
    await cluster.until(cluster.has_all_voters, "complete set of voters")
    _followers(cluster)[0].replace_disk()
    await cluster.until_repaired()
    await cluster.read_all()
    await operations.change_placement(cluster, per_node)


@_scenario(Plan(3, is_per_disk=True))
async def _slots_without_a_node(cluster: Cluster) -> None:
    """Two of three nodes serve reads and writes. The new blobs get their fragments afterwards."""
    node = _followers(cluster)[0]
    node.halt()
    await cluster.write_all(_KEYS[:3])
    await cluster.read_all()
    node.resume()


@_scenario(Plan(3, zone_count=3, rule=Rule.ZONE_AWARE, is_per_disk=True))
async def _slots_without_a_zone(cluster: Cluster) -> None:
    """One of three zones stays dead. The blobs stay readable, but cannot lose a second zone."""
    node = _followers(cluster)[0]
    node.halt()
    await cluster.until_repaired(_TIMEOUT_S)
    await cluster.read_all()
    node.resume()
