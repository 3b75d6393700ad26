"""A simulated node with the controls that faults and checks need. `node_world` has its wiring."""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING

from rucket.state.rows import applied_position
from tests.simulation.cluster.node_world import NodeWorld
from tests.simulation.world import DEVICES
from tests.simulator.breakable_disk import Fault
from tests.simulator.process import Process

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.service.context import ServiceContext
    from tests.simulation.cluster.cluster import Cluster
    from tests.simulation.role import Role
    from tests.simulator.machine import SimulatedMachine


class Node(NodeWorld):
    """A node whose disks the cluster's safety checker observes.

    Attributes:
        is_full: whether `fill_disk` is in effect.
    """

    def __init__(self, cluster: Cluster, name: str) -> None:
        super().__init__(cluster, name)
        self.is_full = False
        self._onlooker_count = 0

    def _new_machine(self, name: str) -> SimulatedMachine:
        machine = super()._new_machine(name)
        self.cluster.checker.watch(self.name, machine)
        return machine

    def _cluster_version(self, process: Process) -> int:
        return self.members_of(process).cluster_version

    def replace_disk(self) -> None:
        """Restarts the node with empty, working devices."""
        clock = self.machine.clock
        self.device_faults.clear()
        super().replace_disk()
        self.machine.clock = self.machine.device.clock = clock

    def retire(self) -> None:
        """Stops the node for good and discards its disk."""
        super().retire()
        self.cluster.checker.retire(self.name)

    def may_start(self, role: Role) -> bool:
        """See `World.may_start`. Processes may fail any number of times while the disk is full."""
        if self.is_full:
            role.is_ready()
        return super().may_start(role)

    def fill_disk(self, *, is_whole: bool) -> None:
        """Leaves no free space on the blob devices, or on the whole disk including the logs."""
        self.is_full = True
        if is_whole:
            self.machine.device.capacity_bytes = 1
        else:
            for directory in DEVICES.values():
                self.device_faults.setdefault(directory, Fault.FULL)

    def free_disk(self) -> None:
        """Ends `fill_disk`."""
        self.is_full = False
        self.machine.device.capacity_bytes = self.machine.device.capacity_bytes_whole
        for directory in DEVICES.values():
            if self.device_faults.get(directory) is Fault.FULL:
                del self.device_faults[directory]

    @property
    def applied_count(self) -> int:
        """The number of commands that the node's index has applied."""
        with self.machine.index_file.open(self.clients).snapshot() as snapshot:
            return applied_position(snapshot)[0]

    @contextmanager
    def onlooker(self) -> Iterator[ServiceContext]:
        """A gateway in a short-lived process that no fault affects, for commands and checks."""
        self._onlooker_count += 1
        process = Process(self.scheduler, f"{self.prefix}onlooker-{self._onlooker_count}")
        try:
            yield self._make_gateway(process)
        finally:
            process.kill()
