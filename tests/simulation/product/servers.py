"""Adapts the simulated server and the simulated cluster to be regions of one deployment."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from tests.simulation.cluster.cluster import Cluster
from tests.simulation.cluster.node import Node
from tests.simulation.cluster.plan import NAMES, Plan
from tests.simulation.geo.coordinated import with_coordination
from tests.simulation.geo.region_world import RegionMixin, StreamCounts
from tests.simulation.geo.ways import Way
from tests.simulation.world import World

_BACKLOG_BYTES_MAX = (8 * 1024, 1024**3, 1024**3)


class _RegionServer(RegionMixin):
    """A server that reads its list of peer regions at each start. The list may be empty."""

    _clock_step_ms_max = 200

    def __init__(self, region, *arguments):
        self.region = region
        self.others = region.others
        self.observer = StreamCounts()
        self._ways = region.ways
        super().__init__(*arguments)
        self.outside = region.outside

    @property
    def region_name(self):
        """See `RegionMixin.region_name`."""
        return self.region.name

    def _base(self):
        """Skips the mixin if the settings have no ``[geo]`` section."""
        return super() if self.others else super(RegionMixin, self)

    def _config_values(self):
        self.others = self.region.others
        return self._base()._config_values()

    def _service_settings(self):
        settings = super()._service_settings()
        return settings if self.others else replace(settings, region_rank=None)

    def _job_resources(self, process):
        resources, region = super()._job_resources(process), self.region
        resources.regions = {name: Way(region.ways, region.name, name) for name in self.others}
        return resources

    def _new_machine(self, name):
        machine = super()._new_machine(name)
        self.region.contents.watch(machine.index_file)
        return machine

    def _new_context(self, process, devices=None):
        context = super()._new_context(process, devices)
        if self.others and any(process is role.process for role in self.gateways):
            return with_coordination(context, self.machine, process, self.region.ways)
        return context

    def _make_gateway(self, process, devices=None):
        index = self.machine.index_file.open(process)
        return replace(
            self._base()._make_gateway(process, devices),
            offloading_index=SimpleNamespace(
                is_needed=lambda: False, read=index.read, snapshot=index.snapshot
            ),
        )


class SingleServer(_RegionServer, World):
    """A region that consists of one server."""

    def __init__(self, region, scheduler, prefix):
        super().__init__(
            region, scheduler.seed, scheduler.trace, region.settings, prefix, scheduler
        )
        self.stream_backlog_bytes_max = self.random.choice(_BACKLOG_BYTES_MAX)


class _ClusterNode(_RegionServer, Node):
    pass


class RegionCluster(Cluster):
    """A region that is a cluster. The checkers of the cluster simulator stay active."""

    def __init__(self, region, scheduler, prefix, node_count):
        self._region = region
        plan = Plan(node_count, fragments_from_bytes=3000)
        super().__init__(scheduler.seed, scheduler.trace, plan, scheduler, prefix)
        self.versions.update(dict.fromkeys(NAMES, NEWEST_CLUSTER_VERSION))

    def _world_settings(self):
        return self._region.settings

    def _new_node(self, name):
        return _ClusterNode(self._region, self, name)
