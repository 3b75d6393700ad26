"""The inputs of `rucket.daemon.wiring.jobs.build_jobs`."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from rucket.jobs.delivery.log_follower import FollowerPorts
from rucket.observe.metrics.job_metrics import EventMetrics
from rucket.observe.metrics.repair_metrics import RepairMetrics
from rucket.observe.metrics.replication_metrics import RegionMetrics

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.members import Members
    from rucket.daemon.membership.cluster_nodes import KnownCluster
    from rucket.daemon.wiring.job_resources import JobResources
    from rucket.devices.node_devices import NodeDevices
    from rucket.ports.clock import Clock
    from rucket.ports.commits import Commits
    from rucket.ports.index import IndexReader
    from rucket.ports.machine import Machine
    from rucket.service.context import ServiceContext


@dataclass(frozen=True, slots=True)
class ClusterPorts:
    """A process's view of its peer nodes.

    Attributes:
        update: applies the cluster state from the index to `members`. Does not block.
    """

    members: Members
    update: Callable[[KnownCluster], None]


@dataclass(frozen=True, slots=True)
class JobObservers:
    """Creates the metrics objects whose reports the simulator checks."""

    events: Callable[[], EventMetrics] = EventMetrics
    regions: Callable[[], RegionMetrics] = RegionMetrics
    repair: Callable[..., RepairMetrics] = RepairMetrics


@dataclass(frozen=True, slots=True)
class JobPorts:
    """The components of a maintenance process on which its jobs are built.

    Attributes:
        index: an uncached index reader for use on the event loop.
        commits: the direct connection to the node process.
        cluster: None on a standalone server.
        guarded_clock: the clock for expirations, if it differs from the clock of `context`.
        machine: None unless the node belongs to one machine with parity.
    """

    context: ServiceContext
    index: IndexReader
    commits: Commits
    devices: NodeDevices
    resources: JobResources
    cluster: ClusterPorts | None = None
    observers: JobObservers = field(default_factory=JobObservers)
    guarded_clock: Clock | None = None
    machine: Machine | None = None

    def is_converting(self) -> bool:
        """Returns whether the large objects of a converted server may still have a single copy."""
        return self.machine is not None and self.machine.view().is_converting

    def for_expirations(self) -> JobPorts:
        """Returns the ports for a job that must not follow an unconfirmed jump of the clock."""
        if self.guarded_clock is None:
            return self
        return replace(self, context=replace(self.context, clock=self.guarded_clock))

    def is_scanner(self) -> bool:
        """Returns whether this node runs the full scans of the index.

        Each node scans its own embedded index. A shared database is scanned by one node.
        """
        if self.cluster is None or not self.resources.settings.database.is_enabled:
            return True
        from rucket.cluster.blobs.missing_replicas import scanning_peer

        return scanning_peer(self.cluster.members) is None

    def open_follower(self) -> FollowerPorts:
        """Opens dedicated connections and a dedicated thread for a consumer of the log."""
        context, resources = self.context, self.resources
        index, log = resources.open_index(), resources.open_log()
        if self.cluster is not None and not resources.settings.database.is_enabled:
            from rucket.cluster.log.cluster_log_reader import ClusterLogReader

            log = ClusterLogReader(log, self.cluster.members)
        tasks = resources.create_tasks(1)
        return FollowerPorts(index, log, context.commits, tasks, context.clock, context.random)
