"""A region, which is a single server, a cluster, or a cluster with a database."""

from __future__ import annotations

from functools import cache

from rucket.database.rollback_detection import RolledBackError
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from tests.simulation.cluster.cluster import Cluster
from tests.simulation.cluster.node import Node
from tests.simulation.cluster.plan import NAMES
from tests.simulation.database.cluster import DatabaseCluster
from tests.simulation.database.node import DatabaseNode
from tests.simulation.product.world.servers import RegionServer
from tests.simulation.world import World
from tests.simulator.errors import SimulationError


class FalseRollbackError(SimulationError):
    """A node stops because commits seem to be missing, although the database has lost none."""


class Region:
    """The servers of a region. A workload's subclass adds the observers that its checker needs.

    Args:
        settings: the `WorldSettings` of every server.
        cluster_plan: the plan of the cluster, or None for a single server.

    Attributes:
        server_mixin: the subclass of `RegionServer` that each server or node inherits from.
        others: the peer regions in the settings file.
        has_geo: whether that file has a ``[geo]`` section, which outlasts the last peer.
        database: the simulated server with the cluster's metadata, or None.
        balancer: the random stream that chooses a gateway for each request.
    """

    server_mixin = RegionServer

    def __init__(
        self, deployment, name, others, settings, cluster_plan=None, *, has_database=False
    ):
        self.deployment, self.name, self.settings = deployment, name, settings
        self.others, self.has_geo = others, bool(others)
        self.balancer = deployment.scheduler.random_stream(f"balancer/{name}")
        self.cluster = self.database = None
        if cluster_plan is None:
            scheduler = deployment.scheduler
            arguments = scheduler.seed, scheduler.trace, settings, self.prefix, scheduler
            self.nodes = [self._server_class()(self, *arguments)]
        else:
            self.cluster = (_DatabaseCluster if has_database else _Cluster)(self, cluster_plan)
            self.database = self.cluster.server if has_database else None
            self.nodes = list(self.cluster.nodes.values())

    @property
    def prefix(self):
        """The start of the names of the region's processes and random streams."""
        return f"{self.name}-"

    def _server_class(self):
        return _combined(self.server_mixin, World)

    def start(self, *, has_data=False):
        """Starts the servers, by default with empty disks."""
        for node in self.nodes:
            if not has_data:
                node.prepare_disk()
            node.start()

    def running_gateways(self):
        """Returns the gateways that accept requests."""
        return [each for node in self.nodes for each in node.running_gateways()]

    def pick_gateway(self):
        """Returns a running gateway, or None."""
        running = self.running_gateways()
        return self.balancer.choice(running) if running else None


@cache
def _combined(mixin, base):
    return type(base.__name__, (mixin, base), {})


class _Cluster(Cluster):
    """The checkers of the cluster simulator stay active."""

    _node_class = Node

    def __init__(self, region, plan):
        self._region, scheduler = region, region.deployment.scheduler
        super().__init__(scheduler.seed, scheduler.trace, plan, scheduler, region.prefix)
        self.versions.update(dict.fromkeys(NAMES, NEWEST_CLUSTER_VERSION))

    def _world_settings(self):
        return self._region.settings

    def _new_node(self, name):
        return _combined(self._region.server_mixin, self._node_class)(self._region, self, name)


class _DatabaseNode(DatabaseNode):
    async def _serve(self, process):
        try:
            await super()._serve(process)
        except RolledBackError as error:
            raise FalseRollbackError(f"{process.name} stops: {error}") from error


class _DatabaseCluster(_Cluster, DatabaseCluster):
    _node_class = _DatabaseNode
