"""The servers of a simulated region, without the observers of the other simulators."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

from rucket.service.geo.requests import coordination
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, cluster_version
from tests.simulation.cluster.cluster import Cluster
from tests.simulation.cluster.node import Node
from tests.simulation.cluster.plan import NAMES, Plan
from tests.simulation.configuration import merged
from tests.simulation.database.cluster import DatabaseCluster
from tests.simulation.database.node import DatabaseNode
from tests.simulation.event_witness import EventWitness
from tests.simulation.geo.coordinated import with_coordination
from tests.simulation.geo.region_world import RegionMixin, StreamCounts, serve_both
from tests.simulation.geo.ways import TasksWithWays, Way
from tests.simulation.guarantees.links import NodeLinks
from tests.simulation.world import DEVICES, World
from tests.simulation.world_settings import WorldSettings

SERVER, CLUSTER, DATABASE = "server", "cluster", "database"
_NODE_COUNT = 3
_SETTINGS = WorldSettings(
    make_app=serve_both, gateway_count=1, flush_interval_s=5.0, log_segment_size_bytes=64 * 1024
)
_CONFIG = {
    "geo": {"compare_interval_s": 6 * 60 * 60.0},
    "storage": {"devices": [{"path": DEVICES[0]}]},
}


class _NoWitness(EventWitness):
    """Saves the time that applying each command a second time would take."""

    def committed(self, entries):
        """Ignores the commands."""

    def log_was_opened(self, last_sequence_number):
        """Ignores a restart."""


class _RegionServer(RegionMixin):
    """A server whose clock is off by the constant offset of its region."""

    _clock_step_ms_max = 0

    def __init__(self, region, *arguments):
        self._region = region
        self.others = region.others
        self.observer = StreamCounts()
        self.region_links = NodeLinks(region.links)
        self._ways = region.links  # A cluster node replaces this attribute with its blob links.
        super().__init__(*arguments)
        self.machine.clock.leap(region.clock_offset_ms)

    @property
    def region_name(self):
        """See `RegionMixin.region_name`."""
        return self._region.name

    def _config_values(self):
        return merged(super()._config_values(), _CONFIG) | {"events": {}}

    def _job_resources(self, process):
        resources, links = super()._job_resources(process), self.region_links
        resources.regions = {name: Way(links, self.region_name, name) for name in self.others}
        return resources

    def _adapted(self, job):
        """Keeps the production pauses of a job."""
        return job

    def _new_context(self, process, devices=None):
        context = super()._new_context(process, devices)
        if any(process is role.process for role in self.gateways):
            return with_coordination(context, self.whole_index(process), process, self.region_links)
        return context

    def _start_gate(self, gateway):
        coordination.start_gate(gateway)

    def _make_gateway(self, process, devices=None):
        index = self.whole_index(process)
        reader = SimpleNamespace(is_needed=lambda: False, read=index.read, snapshot=index.snapshot)
        gateway = super()._make_gateway(process, devices)
        return replace(gateway, offloading_index=reader, tasks=TasksWithWays(process))


class _SingleServer(_RegionServer, World):
    pass


class _ClusterNode(_RegionServer, Node):
    pass


class _DatabaseNode(_RegionServer, DatabaseNode):
    pass


class _RegionCluster(Cluster):
    def __init__(self, region, scheduler):
        self._region = region
        plan = Plan(_NODE_COUNT, fragments_from_bytes=32 * 1024, device_counts=(1,))
        super().__init__(scheduler.seed, scheduler.trace, plan, scheduler, f"{region.name}-")
        self.versions.update(dict.fromkeys(NAMES, NEWEST_CLUSTER_VERSION))

    def _world_settings(self):
        return _SETTINGS

    def _new_node(self, name):
        return _ClusterNode(self._region, self, name)


class _DatabaseCluster(_RegionCluster, DatabaseCluster):
    def _new_node(self, name):
        return _DatabaseNode(self._region, self, name)


class Region:
    """A single server, a cluster, or a cluster whose metadata is in a database."""

    def __init__(self, scheduler, links, name, others, mode, clock_offset_ms):
        self.name, self.others, self.links = name, others, links
        self.clock_offset_ms = clock_offset_ms
        self._random = scheduler.random_stream(f"balancer/{name}")
        if mode == SERVER:
            server = _SingleServer(
                self, scheduler.seed, scheduler.trace, _SETTINGS, f"{name}-", scheduler
            )
            server.witness = _NoWitness()
            self._nodes = [server]
        else:
            cluster = (_RegionCluster if mode == CLUSTER else _DatabaseCluster)(self, scheduler)
            self._nodes = list(cluster.nodes.values())
        links.regions[name] = self

    def start(self):
        """Starts the servers with empty disks."""
        for node in self._nodes:
            node.prepare_disk()
            node.start()

    @property
    def node_count(self):
        """The number of nodes."""
        return len(self._nodes)

    def crash(self):
        """Cuts the power of all nodes until `resume` is called."""
        for node in self._nodes:
            node.is_halted = True
            node.cut_power()

    def resume(self):
        """Starts the nodes again."""
        for node in self._nodes:
            node.resume()

    def shift_clocks(self, shift_ms):
        """Sets the wall clocks of all nodes forward or back."""
        for node in self._nodes:
            node.machine.clock.leap(shift_ms)

    def set_secret(self, *, is_wrong):
        """Changes the secret of the first node."""
        self._nodes[0].region_links.has_wrong_secret = is_wrong

    def is_stranger(self, gateway):
        """Whether a gateway has the wrong secret."""
        node = self._nodes[0]
        return node.region_links.has_wrong_secret and gateway in node.running_gateways()

    def is_ready(self, process):
        """Whether every node serves requests with the newest cluster version."""
        return all(
            node.running_gateways()
            and node.machine.index_file.open(process).read(cluster_version)
            == NEWEST_CLUSTER_VERSION
            for node in self._nodes
        )

    def gateways(self):
        """Returns the running gateways."""
        return [each for node in self._nodes for each in node.running_gateways()]

    def pick_gateway(self):
        """Returns a running gateway, or None."""
        running = self.gateways()
        return self._random.choice(running) if running else None
