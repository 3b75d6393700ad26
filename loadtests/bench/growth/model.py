"""Models the cost per request as a function of cluster size, and predicts the first bottleneck.

The leader's node process sends each command to every other node, and every node applies the
command. All other work falls on a few nodes: the node that received the request and the nodes that
store a replica of the body. In a cluster of `n` nodes, a request therefore costs::

    every node:             each + (divided + away · (1 - 3/n)) / n
    the leader, on top:     follower · (n - 1)

`each` is the cost that every node pays, `divided` is the cost that is spread over the cluster, and
`follower` is the leader's cost per follower. `away` is the extra cost if the node that received the
request does not store a replica.

Commands are replicated, synced and applied in batches. With few clients, most of the node process's
time goes to work that is done once per batch. That work does not limit throughput, because
batches grow with the load. The model therefore has a separate cost for batches::

    cost of a PUT = cost of a command + cost of a batch / commands per batch

The two costs are separated by measuring the same PUT at two batch sizes.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from statistics import fmean, linear_regression
from typing import NamedTuple

REPLICA_COUNT = 3
BATCH_GROWTH_MIN = 1.5
"""The two measured batch sizes must differ by at least this factor. Otherwise, noise would dominate
the estimated cost of a batch.
"""
MB = 1_000_000
COMMAND_BYTES = 500
"""The size of a PUT command, excluding the body."""
INLINE_MAX_BYTES = 8 * 1024
"""A body up to this size is embedded in the PUT command, which is sent to all nodes."""


class Usage(NamedTuple):
    """A node's resource usage, either per second or per request.

    Attributes:
        node_process_s: The CPU time of the node process, which can use at most one core.
        others_s: The CPU time of the gateways and the remaining processes.
    """

    node_process_s: float
    others_s: float
    written_bytes: float

    @property
    def cpu_s(self) -> float:
        """The total CPU time of all the node's processes."""
        return self.node_process_s + self.others_s


@dataclass(frozen=True, slots=True)
class Load:
    """The measurements of a single workload.

    Attributes:
        leader, other: The resource usage per second. `other` is the average across the followers.
            If there is only one node, both fields describe that node.
        yardstick_s: The CPU time of the calibration workload during the measurement.
        batch_size: The mean number of commands in a batch. Has no meaning for reads.
    """

    method: str
    size_bytes: int
    per_second: float
    p50_ms: float
    p99_ms: float
    leader: Usage
    other: Usage
    yardstick_s: float
    batch_size: float = 1.0


@dataclass(frozen=True, slots=True)
class Cluster:
    """The measurements of a cluster in which each node has the same share of a core.

    Attributes:
        idle_leader, idle_other: The usage per second when there are no requests.
        crowded: The first workload in `loads` (a PUT), repeated with many more connections.
    """

    node_count: int
    cores: float
    idle_leader: Usage
    idle_other: Usage
    loads: tuple[Load, ...]
    crowded: Load

    def costs(self, load: Load) -> tuple[Usage, Usage]:
        """Return the cost per request on the leader and on a follower."""
        return (
            _cost(load.leader, self.idle_leader, load.per_second),
            _cost(load.other, self.idle_other, load.per_second),
        )

    def batch_costs(self) -> tuple[Usage, Usage]:
        """Return the cost per batch on the leader and on a follower.

        The result is zero if adding connections did not enlarge the batches enough to separate the
        cost of a batch from the cost of a command.
        """
        low_load, high_load = self.loads[0], self.crowded
        if high_load.batch_size < low_load.batch_size * BATCH_GROWTH_MIN:
            return Usage(0.0, 0.0, 0.0), Usage(0.0, 0.0, 0.0)
        saved_batches = 1 / low_load.batch_size - 1 / high_load.batch_size

        def per_batch(small_batch_cost: float, large_batch_cost: float) -> float:
            found = (small_batch_cost - large_batch_cost) / saved_batches
            return min(max(0.0, found), large_batch_cost * high_load.batch_size)

        leader, other = (
            Usage(*map(per_batch, small_batch_cost, large_batch_cost, strict=False))
            for small_batch_cost, large_batch_cost in zip(
                self.costs(low_load), self.costs(high_load), strict=True
            )
        )
        return leader, other

    def command_costs(self, load: Load) -> tuple[Usage, Usage]:
        """Like `costs`, but excludes the request's share of the per-batch cost."""
        if load.method == "GET":
            return self.costs(load)
        leader, other = (
            _cost(cost, Usage(*(value / load.batch_size for value in batch)), 1.0)
            for cost, batch in zip(self.costs(load), self.batch_costs(), strict=True)
        )
        return leader, other


def normalize_cpu_speed(clusters: Sequence[Cluster]) -> list[Cluster]:
    """Scale all rates to the highest machine speed that the calibration workload measured.

    A virtual machine may run at half speed for minutes while it shares cores with other guests.
    """
    fastest_s = min(
        load.yardstick_s for cluster in clusters for load in (*cluster.loads, cluster.crowded)
    )

    def adjusted(load: Load) -> Load:
        return replace(load, per_second=load.per_second * load.yardstick_s / fastest_s)

    return [
        replace(
            cluster, loads=tuple(map(adjusted, cluster.loads)), crowded=adjusted(cluster.crowded)
        )
        for cluster in clusters
    ]


def _cost(used: Usage, idle: Usage, per_second: float) -> Usage:
    found = (
        max(0.0, total - baseline) / per_second for total, baseline in zip(used, idle, strict=True)
    )
    return Usage(*found)


class Point(NamedTuple):
    """The cost per request at a given cluster size."""

    node_count: int
    leader: float
    other: float


class Cost(NamedTuple):
    """The constants of the formula in the module docstring."""

    each: float = 0.0
    divided: float = 0.0
    away: float = 0.0
    follower: float = 0.0

    def at(self, node_count: int, *, is_leader: bool) -> float:
        """Return a node's cost per request in a cluster of `node_count` nodes."""
        remote_share = self.away * (1 - REPLICA_COUNT / node_count)
        leader_cost = self.follower * (node_count - 1) if is_leader else 0.0
        return self.each + (self.divided + remote_share) / node_count + leader_cost


class BatchCost(NamedTuple):
    """The work that is done once for each batch of commands.

    Attributes:
        size: The number of commands per batch when there are many clients. Forecasts assume this
            size.
    """

    node_process: Cost = Cost()
    others: Cost = Cost()
    written: Cost = Cost()
    size: float = 1.0


class Idle(NamedTuple):
    """The idle CPU usage of a group of processes, in CPU seconds per second."""

    alone: float = 0.0
    other_node: float = 0.0

    def at(self, node_count: int) -> float:
        """Return the idle cost in a cluster of `node_count` nodes that all contact each other."""
        return self.alone + self.other_node * (node_count - 1)


def fit_to_commands(points: Sequence[Point]) -> Cost:
    """Fit a cost model for work that runs on every node and costs more on the leader."""
    each, divided = _fit_line(
        [1 / point.node_count for point in points], [point.other for point in points]
    )
    follower = linear_regression(
        [point.node_count - 1 for point in points],
        [point.leader - point.other for point in points],
        proportional=True,
    ).slope
    return Cost(each=each, divided=divided, follower=max(0.0, follower))


def fit_to_requests(points: Sequence[Point]) -> Cost:
    """Fit a cost model for work that runs on only a few nodes and costs no more on the leader."""
    divided, remote_share = _fit_line(
        [1 - REPLICA_COUNT / point.node_count for point in points],
        [point.leader + point.other * (point.node_count - 1) for point in points],
    )
    return Cost(divided=divided, away=remote_share)


def _fit_line(x: Sequence[float], y: Sequence[float]) -> tuple[float, float]:
    """Fit a line and return its intercept and slope, both constrained to be non-negative."""
    slope, intercept = linear_regression(x, y)
    if slope < 0:
        return fmean(y), 0.0
    if intercept < 0:
        return 0.0, linear_regression(x, y, proportional=True).slope
    return intercept, slope


@dataclass(frozen=True, slots=True)
class Machine:
    """The capacity of a node's machine. The network bandwidth applies in each direction."""

    cores: float
    disk_bytes_per_s: float = 250 * MB
    network_bytes_per_s: float = 1_250 * MB

    @property
    def process_cores(self) -> float:
        """The number of cores that a single process can use."""
        return min(1.0, self.cores)


@dataclass(frozen=True, slots=True)
class Limit:
    """The request rate at which a resource is saturated."""

    part: str
    per_second: float


@dataclass(frozen=True, slots=True)
class Model:
    """The cost model of a request type, for any cluster size.

    Attributes:
        node_process, others: The CPU seconds per request, excluding `batch`.
        written: The bytes written per request, excluding `batch`.
        idle_leader, idle_other: The idle cost on the leader and on a follower, each as a pair of
            (node process, remaining processes).
    """

    method: str
    size_bytes: int
    node_process: Cost
    others: Cost
    written: Cost
    idle_leader: tuple[Idle, Idle] = (Idle(), Idle())
    idle_other: tuple[Idle, Idle] = (Idle(), Idle())
    batch: BatchCost = BatchCost()  # noqa: RUF009 -- an immutable tuple

    def limits(
        self, node_count: int, machine: Machine, batch_size: float | None = None
    ) -> list[Limit]:
        """Return the saturation point of each resource, lowest first.

        Args:
            batch_size: The number of commands in a batch. Defaults to the batch size measured with
                many clients.
        """
        batch, size = self.batch, batch_size or self.batch.size

        def total(command: Cost, per_batch: Cost, *, is_leader: bool) -> float:
            return (
                command.at(node_count, is_leader=is_leader)
                + per_batch.at(node_count, is_leader=is_leader) / size
            )

        found = {"network": machine.network_bytes_per_s / self._sent_bytes(node_count)}
        if written := total(self.written, batch.written, is_leader=False):
            found["disks"] = machine.disk_bytes_per_s / written
        for role, is_leader in (("leader", True), ("every node", False)):
            if is_leader and not (self.node_process.follower or batch.node_process.follower):
                continue
            idle = [
                each.at(node_count) for each in (self.idle_leader if is_leader else self.idle_other)
            ]
            process = total(self.node_process, batch.node_process, is_leader=is_leader)
            cores = process + total(self.others, batch.others, is_leader=is_leader)
            if process:
                free = max(0.0, machine.process_cores - idle[0])
                found[f"node process of {role}"] = free / process
            found[f"cores of {role}"] = max(0.0, machine.cores - sum(idle)) / cores
        return sorted(
            (Limit(part, rate) for part, rate in found.items()), key=lambda each: each.per_second
        )

    def _sent_bytes(self, node_count: int) -> float:
        """Return the bytes that the busiest node sends per request."""
        remote_share = 1 - REPLICA_COUNT / node_count
        if self.method == "GET":
            return self.size_bytes * (1 + remote_share) / node_count
        is_inline = self.size_bytes <= INLINE_MAX_BYTES
        command = COMMAND_BYTES + (self.size_bytes if is_inline else 0)
        replica_bytes = 0.0 if is_inline else self.size_bytes * (REPLICA_COUNT - 1 + remote_share)
        return command * (node_count - 1) + replica_bytes / node_count


def fit(clusters: Sequence[Cluster]) -> list[Model]:
    """Fit a model for each request type. Requires at least two multi-node clusters."""
    multi_node = [cluster for cluster in clusters if cluster.node_count >= REPLICA_COUNT]
    if len(multi_node) < 2:
        return []
    return [_fit_model(multi_node, number) for number in range(len(multi_node[0].loads))]


def _fit_idle(clusters: Sequence[Cluster], used: Sequence[Usage]) -> tuple[Idle, Idle]:
    peer_counts = [each.node_count - 1 for each in clusters]
    return (
        Idle(*_fit_line(peer_counts, [each.node_process_s for each in used])),
        Idle(*_fit_line(peer_counts, [each.others_s for each in used])),
    )


def _points(clusters: Sequence[Cluster], costs: Sequence[tuple[Usage, Usage]]) -> list[list[Point]]:
    """Return a data series for each field of `Usage`, with one point per cluster size."""
    return [
        [
            Point(cluster.node_count, leader[part], other[part])
            for cluster, (leader, other) in zip(clusters, costs, strict=True)
        ]
        for part in range(len(Usage._fields))
    ]


def _fit_batches(clusters: Sequence[Cluster]) -> BatchCost:
    node_process, others, written = _points(
        clusters, [cluster.batch_costs() for cluster in clusters]
    )
    return BatchCost(
        node_process=fit_to_commands(node_process),
        others=fit_to_requests(others),
        written=fit_to_commands(written)._replace(follower=0.0),
        size=fmean(cluster.crowded.batch_size for cluster in clusters),
    )


def _fit_model(clusters: Sequence[Cluster], number: int) -> Model:
    costs = [cluster.command_costs(cluster.loads[number]) for cluster in clusters]
    node_process, others, written = _points(clusters, costs)
    load = clusters[0].loads[number]
    is_read = load.method == "GET"
    return Model(
        method=load.method,
        size_bytes=load.size_bytes,
        node_process=(fit_to_requests if is_read else fit_to_commands)(node_process),
        others=fit_to_requests(others),
        written=Cost() if is_read else fit_to_commands(written)._replace(follower=0.0),
        idle_leader=_fit_idle(clusters, [cluster.idle_leader for cluster in clusters]),
        idle_other=_fit_idle(clusters, [cluster.idle_other for cluster in clusters]),
        batch=BatchCost() if is_read else _fit_batches(clusters),
    )
