"""A run whose cluster, workload, operations and faults all follow from one seed.

1. The nodes start and store some objects.
2. Clients, faults, crashes and the operator's procedures run concurrently.
3. The faults end, and the cluster must converge to full redundancy.
4. One node stays dead, stuck or full. The other nodes must still collect garbage.
5. That node recovers, and all nodes must store exactly what they should.

The invariants of `safety` are checked throughout.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.cluster.placement import Rule
from rucket.model.records import PlacementChoice
from rucket.state.rules.cluster_rules import NODE_COUNT_MIN
from tests.simulation.cluster import convergence, operations
from tests.simulation.cluster.cluster import Cluster
from tests.simulation.cluster.faults import RandomFaults
from tests.simulation.cluster.revocations import Revocations
from tests.simulation.cluster.situations import Situation
from tests.simulation.job_operator import JobOperator
from tests.simulation.nemesis import Nemesis
from tests.simulation.workload import CREATED_ONCE_KEYS, KEYS

if TYPE_CHECKING:
    from tests.simulation.cluster.node import Node
    from tests.simulation.cluster.plan import Plan
    from tests.simulator.trace import Trace

_PRELOADED_KEYS = (*KEYS[:2], *CREATED_ONCE_KEYS[-8:])
_DELETED_KEYS = CREATED_ONCE_KEYS[-3:]


class SeededRun(Cluster):
    """See the module."""

    def __init__(self, seed: int, trace: Trace, plan: Plan) -> None:
        super().__init__(seed, trace, plan)
        self._crashes: list[tuple[Node, Nemesis]] = []
        self._has_changed_members = False

    async def live(self) -> None:
        """See `Cluster.live`."""
        spawn = self.client_tasks.spawn
        upgrade = spawn(self.upgrade(), "upgrade")
        await self.start()
        await self.write_all(_PRELOADED_KEYS)
        revocations = Revocations(self)
        await revocations.prepare()

        self.has_faults = self.is_flaky = self.reads_may_break_off = True
        for node in self.nodes.values():
            self._crash_repeatedly(node)
        faults = RandomFaults(self, self._is_changing)
        job_operator = JobOperator(lambda: list(self.running.values()))
        spawn(job_operator.run(), "job operator")
        tasks = [
            upgrade,
            spawn(faults.run(), "faults"),
            spawn(faults.hit_membership_change(), "disk faults"),
            *(spawn(faults.maintain(name), name) for name in self.plan.maintenance),
            spawn(revocations.run(), "revocations"),
            spawn(self._operate(), "operator"),
            *(spawn(self._send_requests(), "client") for _ in range(self.plan.client_count)),
        ]
        if self.plan.disk_faults:
            tasks.append(spawn(faults.disturb_disks(), "disk swaps"))
        await self.sleep(self.plan.faults_s)

        self.has_faults = self.is_flaky = False
        faults.end_all()
        for node, nemesis in self._crashes:
            lost_devices = dict(node.device_faults)  # `stop` would bring them back.
            nemesis.stop()
            node.device_faults.update(lost_devices)
            self.reached[Situation.CRASH] += sum(nemesis.counts.values())
        await job_operator.stop()
        for task in tasks:
            await task
        await self.until_repaired()
        self.reads_may_break_off = False
        await self.read_all()
        await revocations.check_nothing_was_written()
        if self.plan.lasting_fault:
            await self._outlast_fault()
        await self.check_final_state()
        if self.placement.rule == Rule.ZONE_AWARE:
            self.note(Situation.ZONES)

    def _crash_repeatedly(self, node: Node) -> None:
        nemesis = Nemesis(node, self.plan.crash_pause_s_max, disk_fails=False)
        self._crashes.append((node, nemesis))
        self.client_tasks.spawn(nemesis.run(), "nemesis")

    async def _send_requests(self) -> None:
        client = self.new_client()
        for _ in range(self.plan.request_count):
            if self.has_faults:
                await client.run(1)

    # --- the operator

    def _is_changing(self) -> bool:
        """Whether the members have changed, and blobs are not yet where they belong."""
        members = [node.name for node in self.checker.cluster_map.nodes]
        return self._has_changed_members and bool(
            convergence.missing_redundancy(self.checker, members)
        )

    async def _operate(self) -> None:
        """Starts the planned procedures concurrently, each at a random time."""
        plan = self.plan
        planned = [
            procedure
            for procedure, is_planned in (
                (self._grow, plan.join_count),
                (self._shrink, plan.shrinks and plan.node_count > NODE_COUNT_MIN),
                (self._change_placement, plan.new_placement),
                (self._convert, plan.converts),
            )
            if is_planned
        ]
        is_paused = bool(planned) and plan.pauses_rebalancing
        if is_paused:
            await operations.set_rebalancing(self, is_paused=True)
        tasks = [self.client_tasks.spawn(procedure(), "procedure") for procedure in planned]
        if is_paused:
            await self.sleep(plan.faults_s * 0.7)
            if self._has_changed_members or self.checker.placement == self.placement:
                self.note(Situation.REBALANCE_PAUSED)
            await operations.set_rebalancing(self, is_paused=False)
        for task in tasks:
            await task

    async def _wait_for_turn(self) -> None:
        await self.sleep(self.random.random() * self.plan.faults_s * 0.4)

    async def _grow(self) -> None:
        await self._wait_for_turn()
        names = await operations.register_nodes(self, self.plan.join_count)
        self._has_changed_members = True
        await self.sleep(self.random.choice((0.0, 3.0)) * self.random.random())
        for node in operations.start_nodes(self, names):
            if self.has_faults:
                self._crash_repeatedly(node)

    async def _shrink(self) -> None:
        await self._wait_for_turn()
        name = self.random.choice(self.founders)
        await operations.begin_removal(self, name)
        self._has_changed_members = True
        await operations.finish_removal(self, name)

    async def _change_placement(self) -> None:
        await self._wait_for_turn()
        await operations.change_placement(self, PlacementChoice(*self.plan.new_placement))

    async def _convert(self) -> None:
        await self._wait_for_turn()
        placement = msgspec.structs.replace(self.placement, is_per_disk=not self.plan.is_per_disk)
        await operations.change_placement(self, placement)

    # --- a fault that does not end by itself

    async def _outlast_fault(self) -> None:
        """Checks the cluster while one node stays dead, stuck or full, and then recovers it."""
        await self.until(self.has_all_voters, "complete set of voters")
        node = self.random.choice(list(self.present.values()))
        healthy = self.present.keys() - {node.name}
        self.avoided.add(node.name)
        match self.plan.lasting_fault:
            case "dead":
                node.halt()
                await self.check_garbage_is_collected(_DELETED_KEYS, healthy)
                await self.until_repaired()
                await self.read_all()
                self.note(Situation.STAYED_DEAD)
                node.resume()
            case "stuck":
                process = node.node.process
                process.pause()
                await self.check_garbage_is_collected(_DELETED_KEYS, healthy)
                self.note(Situation.STAYED_STUCK)
                process.resume()
            case _:
                node.fill_disk(is_whole=True)
                await self.check_garbage_is_collected(_DELETED_KEYS, healthy)
                self.note(Situation.STAYED_FULL)
                node.free_disk()
        self.avoided.clear()
        await self.until_repaired()
