"""Adapts the simulated server and the simulated cluster to be regions of one deployment."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

from rucket.daemon.monitors.clock_watch import ClockWatch, start_guard, trusted_time_file
from rucket.daemon.wiring.checkpoints import metadata_space
from rucket.database.rollback_detection import RolledBackError
from rucket.runtime.guarded_clock import GuardedClock
from rucket.service.geo.membership.rejoining import DetachedCommits
from rucket.service.geo.requests.coordination import start_gate
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.store.checkpoints.retention import BudgetedLogRetention
from rucket.store.reserve import Reserve
from tests.simulation.cluster.cluster import Cluster
from tests.simulation.cluster.node import Node
from tests.simulation.cluster.plan import NAMES, Plan
from tests.simulation.database.cluster import DatabaseCluster
from tests.simulation.database.node import DatabaseNode
from tests.simulation.geo.coordinated import with_coordination
from tests.simulation.geo.region_world import RegionMixin, StreamCounts
from tests.simulation.geo.ways import Way
from tests.simulation.product.disks import BlobVolume, VolumeDisk
from tests.simulation.world import World
from tests.simulator.errors import SimulationError

_ROW_OVERHEAD_BYTES = 32
_BACKLOG_BYTES_MAX = (8 * 1024, 1024**3, 1024**3)


class FalseRollbackError(SimulationError):
    """A node stops because commits seem to be missing, although the database has lost none."""


class _RegionServer(RegionMixin):
    """A server that reads its list of peer regions at each start. The list may be empty.

    Attributes:
        lost_devices: the paths of the devices that never return.
    """

    _clock_step_ms_max = 200

    def __init__(self, region, *arguments):
        self.region = region
        self.others = region.others
        self.observer = StreamCounts()
        self._ways = region.ways
        self.volume, self.lost_devices = BlobVolume(self), set()
        super().__init__(*arguments)
        self.outside = region.outside

    @property
    def region_name(self):
        """See `RegionMixin.region_name`."""
        return self.region.name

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

    def _base(self):
        """Skips the mixin if the settings have no ``[geo]`` section."""
        return super() if self.region.has_geo else super(RegionMixin, self)

    def _config_values(self):
        self.others = self.region.others
        return self._base()._config_values()

    def _service_settings(self):
        settings = super()._service_settings()
        return settings if self.region.has_geo else replace(settings, region_rank=None)

    def _job_resources(self, process):
        resources, region = super()._job_resources(process), self.region
        resources.regions = {name: Way(region.ways, region.name, name) for name in self.others}
        return resources

    def _new_machine(self, name):
        machine = super()._new_machine(name)
        self.region.contents.watch(machine.index_file)
        self.volume.attach(machine.device)
        return machine

    def _new_context(self, process, devices=None):
        context = super()._new_context(process, devices)
        if self.others and any(process is role.process for role in self.gateways):
            return with_coordination(context, self.whole_index(process), process, self.region.ways)
        return context

    def _start_gate(self, gateway):
        start_gate(gateway)

    def _make_gateway(self, process, devices=None):
        index = self.whole_index(process)
        gateway = self._base()._make_gateway(process, devices)
        if not self.region.has_geo:
            commits = DetachedCommits(gateway.commits, gateway.index, self.region_name)
            gateway = replace(gateway, commits=commits)
        return replace(
            gateway,
            offloading_index=SimpleNamespace(
                is_needed=lambda: False, read=index.read, snapshot=index.snapshot
            ),
        )


class SingleServer(_RegionServer, World):
    """A region that consists of one server.

    Attributes:
        has_space_budget: whether the node keeps the log for its checkpoints and holds space for
            them, as a real node does. A change takes effect at the next start.
    """

    has_space_budget = False

    def __init__(self, region, scheduler, prefix):
        super().__init__(
            region, scheduler.seed, scheduler.trace, region.settings, prefix, scheduler
        )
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


class _ClusterNode(_RegionServer, Node):
    pass


class RegionCluster(Cluster):
    """A region that is a cluster. The checkers of the cluster simulator stay active."""

    def __init__(self, region, scheduler, prefix, node_count, **options):
        self._region = region
        plan = Plan(node_count, fragments_from_bytes=3000, **options)
        super().__init__(scheduler.seed, scheduler.trace, plan, scheduler, prefix)
        self.versions.update(dict.fromkeys(NAMES, NEWEST_CLUSTER_VERSION))

    def _world_settings(self):
        return self._region.settings

    def _new_node(self, name):
        return _ClusterNode(self._region, self, name)


class _DatabaseNode(_RegionServer, DatabaseNode):
    async def _serve(self, process):
        try:
            await super()._serve(process)
        except RolledBackError as error:
            raise FalseRollbackError(f"{process.name} stops: {error}") from error


class DatabaseRegionCluster(RegionCluster, DatabaseCluster):
    """A cluster whose metadata is in a database, which keeps only the log that streams need."""

    def __init__(self, *arguments):
        super().__init__(*arguments, has_short_journals=True)

    def _new_node(self, name):
        return _DatabaseNode(self._region, self, name)
