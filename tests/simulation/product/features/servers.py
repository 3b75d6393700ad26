"""Adds small disks, a guarded clock and the observers of the model to the servers of a region."""

from __future__ import annotations

from dataclasses import replace

from rucket.daemon.monitors.clock_watch import ClockWatch, start_guard, trusted_time_file
from rucket.daemon.wiring.checkpoints import metadata_space
from rucket.runtime.guarded_clock import GuardedClock
from rucket.store.checkpoints.retention import BudgetedLogRetention
from rucket.store.reserve import Reserve
from tests.simulation.product.features.disks import BlobVolume, VolumeDisk
from tests.simulation.product.world.servers import RegionServer
from tests.simulation.world import World

_ROW_OVERHEAD_BYTES = 32
_BACKLOG_BYTES_MAX = (8 * 1024, 1024**3, 1024**3)


class ObservedServer(RegionServer):
    """A server or a node whose commits and blobs the model observes.

    Attributes:
        lost_devices: the paths of the devices that never return.
    """

    _clock_step_ms_max = 200

    def __init__(self, region, *arguments):
        self.volume, self.lost_devices = BlobVolume(self), set()
        super().__init__(region, *arguments)
        self.outside = region.outside

    @property
    def changed_settings(self):
        """The settings that differ from the defaults of a simulated server."""
        return self._config_changes

    def cut_power(self):
        """See `World.cut_power`."""
        self.region.contents.forget_garbage()
        super().cut_power()

    def _disk(self, process):
        return VolumeDisk(super()._disk(process), self.volume)

    def _new_machine(self, name):
        machine = super()._new_machine(name)
        self.region.contents.watch(machine.index_file)
        self.volume.attach(machine.device)
        return machine


class SingleServer(ObservedServer, World):
    """A region that consists of one server.

    Attributes:
        has_space_budget: whether the node keeps the log for its checkpoints and holds space for
            them, as a real node does. A change takes effect at the next start.
    """

    has_space_budget = False

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.stream_backlog_bytes_max = self.random.choice(_BACKLOG_BYTES_MAX)
        self._guarded_clock = None

    def _prepare_devices(self, process):
        super()._prepare_devices(process)
        self._guarded_clock = GuardedClock(self.machine.clock)
        start_guard(self._guarded_clock, trusted_time_file(self.directory(process)))

    def index_size_bytes(self):
        """With a space budget, returns the size that the rows have in a checkpoint."""
        if not self.has_space_budget:
            return super().index_size_bytes()
        return sum(
            len(key) + len(row.value) + len(row.attachment) + _ROW_OVERHEAD_BYTES
            for rows in self.machine.index_file.tables.values()
            for key, row in rows.by_key.items()
        )

    def _space(self, process):
        disk = self.machine.device.attach(process)
        return metadata_space(disk, self.directory(process), self.index_size_bytes)

    def _new_reserve(self, process):
        if not self.has_space_budget:
            return super()._new_reserve(process)
        space = self._space(process)
        return Reserve(space.disk, space.root, space.budget)

    def _log_users(self, process, wal, reserve):
        users = super()._log_users(process, wal, reserve)
        if self.has_space_budget:
            space = self._space(process)
            users.append(
                BudgetedLogRetention(space, lambda: wal.synced_sequence_number, reserve.is_used_up)
            )
        return users

    def _timestamp_clock(self):
        return self._guarded_clock

    def _job_ports(self, process):
        """Also starts the clock watch, as `rucket.daemon.roles.maintenance` does."""
        ports, clock = super()._job_ports(process), self._guarded_clock
        context, resources = ports.context, ports.resources
        regions = list(resources.connect_regions().values())
        watch = ClockWatch(clock, context, regions, resources.create_tasks(1), lambda: None)
        file = trusted_time_file(resources.directory)
        context.tasks.spawn_essential(watch.run(file), "clock-watch")
        return replace(ports, guarded_clock=clock)
