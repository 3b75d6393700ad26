"""A simulated node with the controls that faults and checks need. `node_world` has its wiring."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import DataDirectoryError, StorageFullError
from rucket.state.rows import applied_position
from tests.simulation.cluster.node_world import NodeWorld
from tests.simulator.breakable_disk import Fault

if TYPE_CHECKING:
    from tests.simulation.cluster.cluster import Cluster
    from tests.simulation.role import Role
    from tests.simulator.machine import SimulatedMachine
    from tests.simulator.process import Process


class Node(NodeWorld):
    """A node whose disks the cluster's safety checker observes.

    Attributes:
        is_full: whether `fill_disk` is in effect.
    """

    def __init__(self, cluster: Cluster, name: str) -> None:
        super().__init__(cluster, name)
        self.is_full = False

    def _new_machine(self, name: str) -> SimulatedMachine:
        machine = super()._new_machine(name)
        self.cluster.checker.watch(self.name, machine)
        return machine

    def retire(self) -> None:
        """Stops the node for good and discards its disk."""
        super().retire()
        self.cluster.checker.retire(self.name)

    def may_start(self, role: Role) -> bool:
        """See `World.may_start`. Processes may fail any number of times while the disk is full."""
        if self.is_full:
            role.is_ready()
        return super().may_start(role)

    def _prepare_devices(self, process: Process) -> None:
        """A new node refuses a full device. It then ends, as on a full data directory."""
        is_new = not self.machine.device.names.find(self.directory(process).devices.registry)
        try:
            super()._prepare_devices(process)
        except DataDirectoryError as error:
            if is_new and isinstance(error.__cause__, StorageFullError):
                raise StorageFullError(str(error)) from error
            raise

    def fill_disk(self, *, is_whole: bool) -> None:
        """Leaves no free space on the blob devices, or on the whole disk including the logs."""
        self.is_full = True
        if is_whole:
            self.machine.device.capacity_bytes = 1
        else:
            for directory in self.cluster.plan.device_paths(self.name):
                self.device_faults.setdefault(directory, Fault.FULL)

    def free_disk(self) -> None:
        """Ends `fill_disk`."""
        self.is_full = False
        self.machine.device.capacity_bytes = self.machine.device.capacity_bytes_whole
        for directory in self.cluster.plan.device_paths(self.name):
            if self.device_faults.get(directory) is Fault.FULL:
                del self.device_faults[directory]

    @property
    def applied_count(self) -> int:
        """The number of commands that the node's index has applied."""
        with self.machine.index_file.open(self.clients).snapshot() as snapshot:
            return applied_position(snapshot)[0]
