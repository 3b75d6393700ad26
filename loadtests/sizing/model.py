"""Extrapolates measured costs to other hardware, and finds the resource that runs out first.

The CPU time of a request has two parts, which scale differently with the number of nodes:

- Every node applies every command, so the cost in the node process is not divided among the nodes.
  On the leader, that cost grows with each follower. The process can use only one core. Most of its
  work is done once per batch, and batches grow when the process becomes the bottleneck.
- The gateways of all nodes share the requests. Their work grows when replicas and fragments must
  travel between more nodes.

A run on one cluster cannot show how fast these parts grow. The constants below supply that, and
only ever scale a measured cost by the ratio between two layouts. They come from runs on three and
five nodes with objects of a single size: PUTs and GETs of 64 KiB and 1.5 MiB, and PUTs of 1 KiB
with and without GETs. `make bench-sizing` checks them against other workloads.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import TYPE_CHECKING

from loadtests.errors import LoadTestError
from loadtests.sizing import NODE_COUNT_MAX, REPLICA_COUNT
from loadtests.sizing.measurement import Cpu, NodeCost
from loadtests.sizing.storage import Layout, space_for, work_of
from loadtests.workload import KIB, MIB

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from loadtests.sizing.measurement import Measurement
    from loadtests.sizing.storage import Space, Work

SATURATED_SHARE = 0.8
_BATCH_WORK = 15
"""The writer's work for a batch, relative to its work for each command in the batch."""
_BATCHED_USERS_SHARE = 0.3
"""The share of the users whose commands form a batch while they all wait for the writer."""
_FOLLOWER_WORK = 0.05
"""The leader's work for each follower, relative to its work for logging and applying a command."""
_PEER_IDLE_WORK = 0.2
"""An idle node's work for each peer, relative to its other idle work."""
_REQUEST_US, _PIECE_US, _TRANSFER_US = 400, 120, 850
"""The gateways' time for a request, for storing a replica or fragment, and for transferring one."""
_SENT_US, _RECEIVED_US, _PEER_US, _WRITTEN_US, _CODED_US = 0.75, 6.0, 2.35, 1.5, 2.0
"""The gateways' time for each KiB of the fields of `Work`."""
_SPREAD_WORK = 0.6
"""How much more a very large cluster pays for each message, because fewer share a batch."""
_BASE_MEMORY_BYTES, _CORE_MEMORY_BYTES = 192 * MIB, 256 * MIB
_PAGE_BYTES = 4 * KIB


class Resource(StrEnum):
    """A resource of a node that can limit a store."""

    WRITER = "the single metadata writer"
    LEADER_CPU = "the leader's CPU"
    CPU = "the CPU of each node"
    BACKGROUND = "the process for background jobs"
    DISK_OPERATIONS = "disk operations"
    DISK_THROUGHPUT = "disk throughput"
    NETWORK = "the network"
    SPACE = "disk space"


class Basis(StrEnum):
    """Where a figure comes from."""

    MEASURED = "measured"
    EXTRAPOLATED = "extrapolated"
    CALCULATED = "calculated"
    UNMEASURED = "not measured"


@dataclass(frozen=True, slots=True)
class Hardware:
    """The machine of each node. The figures of the disks apply to each disk.

    Attributes:
        disk_bytes: The size of a disk, or None if the disks can have any size.
        network_bytes_per_s: The bandwidth in each direction.
    """

    cores: float
    disk_count: int
    disk_bytes: float | None
    disk_operations_per_s: float
    disk_bytes_per_s: float
    network_bytes_per_s: float


@dataclass(frozen=True, slots=True)
class Goal:
    """What the store must achieve.

    Attributes:
        utilization: The share of its capacity that the store may use at `rate`.
        cached_share: The share of the reads that the page cache serves.
    """

    rate: float
    volume_bytes: float
    utilization: float
    cached_share: float

    @property
    def capacity(self) -> float:
        """The requests per second at which the store may be saturated."""
        return self.rate / self.utilization


@dataclass(frozen=True, slots=True)
class Demand:
    """How much of a resource a node uses.

    Attributes:
        per_request: None if the cost was not measured.
        writer_s: The CPU time of the node process per request, in addition to `per_request`. That
            process never takes more than one core, because it forms larger batches instead.
    """

    resource: Resource
    available: float
    per_request: float | None
    basis: Basis
    fixed: float = 0.0
    writer_s: float = 0.0

    def at(self, rate: float) -> float | None:
        """Return the usage at a request rate."""
        if self.per_request is None:
            return None
        return self.fixed + self.per_request * rate + min(1.0, self.writer_s * rate)

    @property
    def capacity(self) -> float:
        """The rate at which the resource runs out. It is infinite if no cost is known."""
        free, cost = self.available - self.fixed, self.per_request or 0.0
        return max(_rate_for(free, cost + self.writer_s), _rate_for(free - 1, cost))


def _rate_for(free: float, per_request: float) -> float:
    if free <= 0:
        return 0.0
    return free / per_request if per_request else math.inf


@dataclass(frozen=True, slots=True)
class Estimate:
    """The prediction for a number of nodes.

    Attributes:
        demands: The resources, starting with the one that runs out first.
        has_space: Whether the data fits on the disks.
    """

    layout: Layout
    demands: tuple[Demand, ...]
    space: Space
    memory_bytes: float
    has_space: bool

    @property
    def capacity(self) -> float:
        """The requests per second at which the first resource runs out."""
        return self.demands[0].capacity

    @property
    def bottleneck(self) -> Resource:
        """The resource that runs out first."""
        return self.demands[0].resource if self.has_space else Resource.SPACE

    def meets(self, goal: Goal) -> bool:
        """Return whether the nodes hold the data and serve the rate."""
        return self.has_space and self.capacity >= goal.capacity


@dataclass(frozen=True, slots=True)
class Sizing:
    """The estimates for all node counts under consideration, in ascending order."""

    measurement: Measurement
    hardware: Hardware
    goal: Goal
    estimates: tuple[Estimate, ...]

    @property
    def chosen(self) -> Estimate:
        """The smallest store that meets the goal, or else the fastest that holds the data."""
        for each in self.estimates:
            if each.meets(self.goal):
                return each
        large_enough = [each for each in self.estimates if each.has_space]
        return max(large_enough or self.estimates[-1:], key=lambda each: each.capacity)


def check_node_counts(measured_count: int, counts: Sequence[int]) -> None:
    """Check that a run on `measured_count` nodes can predict the given node counts.

    Raises:
        LoadTestError: One side is a single server, and the other is a cluster.
    """
    if any((count == 1) != (measured_count == 1) for count in counts):
        raise LoadTestError(
            "a single server and a cluster have different costs, so neither predicts the other. "
            "For --nodes 1, measure a single server. For more nodes, measure a cluster."
        )


def size(measured: Measurement, hardware: Hardware, goal: Goal, counts: Sequence[int]) -> Sizing:
    """Estimate the given node counts, or all that the measurement can predict.

    Raises:
        LoadTestError: See `check_node_counts`.
    """
    check_node_counts(measured.costs.node_count, counts)
    if not counts:
        is_single = measured.costs.node_count == 1
        counts = [1] if is_single else range(REPLICA_COUNT, NODE_COUNT_MAX + 1)
    estimates = (estimate(measured, hardware, goal, count) for count in sorted(set(counts)))
    return Sizing(measured, hardware, goal, tuple(estimates))


def estimate(measured: Measurement, hardware: Hardware, goal: Goal, node_count: int) -> Estimate:
    """Predict the needs and the capacity of `node_count` nodes."""
    layout = Layout(node_count, hardware.disk_count)
    scaling = _Scaling(measured, hardware, goal, layout)
    demands = [*scaling.cpu_demands(), *scaling.disk_demands(), scaling.network_demand()]
    space = space_for(measured.workload, layout, goal.volume_bytes)
    memory_bytes = _BASE_MEMORY_BYTES + _CORE_MEMORY_BYTES * math.ceil(hardware.cores)
    disk_bytes = math.inf if hardware.disk_bytes is None else hardware.disk_bytes
    return Estimate(
        layout,
        tuple(sorted(demands, key=lambda demand: demand.capacity)),
        space,
        max(memory_bytes, measured.costs.memory_bytes or 0),
        has_space=space.data_bytes + space.directory_bytes <= disk_bytes * hardware.disk_count,
    )


class _Scaling:
    """Converts the costs of the measured layout to those of a planned layout."""

    def __init__(
        self, measured: Measurement, hardware: Hardware, goal: Goal, layout: Layout
    ) -> None:
        self._measured, self._hardware, self._goal = measured, hardware, goal
        self._costs = costs = measured.costs
        self._old_count, self._count = costs.node_count, layout.node_count
        old_layout = Layout(costs.node_count, costs.disk_count)
        self._old_work = work_of(measured.workload, old_layout)
        self._work = work_of(measured.workload, layout)
        is_same = (layout, hardware.cores) == (old_layout, costs.cores)
        is_covered = is_same and goal.capacity <= measured.rate
        self._basis = Basis.MEASURED if is_covered else Basis.EXTRAPOLATED

    def cpu_demands(self) -> Iterator[Demand]:
        costs, cores, basis = self._costs, self._hardware.cores, self._basis

        def all_cores(resource: Resource, cost: NodeCost) -> Demand:
            others_s = cost.request.gateways + cost.request.background
            return Demand(resource, cores, others_s, basis, cost.idle.total, cost.request.writer)

        leader = self._node_cost(costs.leader, is_leader=True)
        if costs.follower is None:
            yield all_cores(Resource.CPU, leader)
        else:
            yield all_cores(Resource.LEADER_CPU, leader)
            yield all_cores(Resource.CPU, self._node_cost(costs.follower, is_leader=False))
        idle, request, one_core = leader.idle, leader.request, min(1.0, cores)
        yield Demand(Resource.BACKGROUND, one_core, request.background, basis, idle.background)
        batching = self._batching()
        writer_basis = basis if batching == 1 else Basis.EXTRAPOLATED
        yield Demand(
            Resource.WRITER, one_core, request.writer * batching, writer_basis, idle.writer
        )

    def _batching(self) -> float:
        """Return the share of its measured cost that the writer has once it is the bottleneck."""
        measured, leader = self._measured, self._costs.leader
        busy_cores = leader.idle.writer + leader.request.writer * measured.rate
        if self._costs.batch_size is None or busy_cores >= SATURATED_SHARE:
            return 1.0
        full_size = max(self._costs.batch_size, measured.concurrency * _BATCHED_USERS_SHARE)
        return (1 + _BATCH_WORK / full_size) / (1 + _BATCH_WORK / self._costs.batch_size)

    def _node_cost(self, cost: NodeCost, *, is_leader: bool) -> NodeCost:
        old_count, count, follower = self._old_count, self._count, self._costs.follower
        idle, request = cost.idle, cost.request
        if not self._work.command_bytes:
            # Without writes, the node process only renews read leases, whatever the request rate.
            idle = replace(idle, writer=idle.writer + request.writer * self._measured.rate)
            request = replace(request, writer=0.0)
        if follower is None:
            return NodeCost(idle, request)
        peers = _growth(_PEER_IDLE_WORK, old_count, count)
        commands = _growth(_FOLLOWER_WORK, old_count, count) if is_leader else 1.0
        shared = _gateway_us(self._work, count) / _gateway_us(self._old_work, old_count)
        # All nodes delete garbage, but only the leader finds it.
        deleting = min(request.background, follower.request.background)
        return NodeCost(
            Cpu(idle.writer * peers, idle.gateways * peers, idle.background * peers),
            Cpu(
                request.writer * commands,
                request.gateways * shared,
                request.background + deleting * (shared - 1),
            ),
        )

    def disk_demands(self) -> Iterator[Demand]:
        hardware, disks, work, old = self._hardware, self._costs.disks, self._work, self._old_work
        operations = size_bytes = None
        basis = Basis.UNMEASURED
        if disks is not None:
            # Whatever exceeds the objects' own bytes is metadata, which every node writes.
            metadata_bytes = max(0.0, disks.written_bytes - old.written_bytes)
            share = metadata_bytes / disks.written_bytes if disks.written_bytes else 1.0
            object_writes = disks.writes * (1 - share) / old.writes if old.writes else 0.0
            writes = max(object_writes, 0.0 if old.writes else 1.0) * work.writes
            # The trial's objects were cached, but a large store's are not.
            cold = 1 - self._goal.cached_share
            reads = cold * (work.lookups + work.reads)
            read_bytes = cold * (work.lookups * _PAGE_BYTES + work.read_bytes)
            operations = disks.writes * share / self._old_count + (writes + reads) / self._count
            size_bytes = (
                metadata_bytes / self._old_count + (work.written_bytes + read_bytes) / self._count
            )
            basis = Basis.EXTRAPOLATED if reads else self._basis
        count = hardware.disk_count
        yield Demand(
            Resource.DISK_OPERATIONS, hardware.disk_operations_per_s * count, operations, basis
        )
        yield Demand(Resource.DISK_THROUGHPUT, hardware.disk_bytes_per_s * count, size_bytes, basis)

    def network_demand(self) -> Demand:
        """Return the busier direction of the busiest node, which is the leader."""
        available, measured_bytes = self._hardware.network_bytes_per_s, self._costs.network_bytes
        if measured_bytes is None:
            return Demand(Resource.NETWORK, available, None, Basis.UNMEASURED)
        old, work, count = self._old_work, self._work, self._count
        client_ends = 2 if self._measured.counts_client_traffic else 1
        payload_bytes = client_ends * (old.received_bytes + old.sent_bytes) + 2 * (
            old.peer_bytes + old.command_bytes * (self._old_count - 1)
        )
        sent = (work.sent_bytes + work.peer_bytes) / count + work.command_bytes * (count - 1)
        # Clients' commands reach the leader from all nodes.
        received = (
            work.received_bytes + work.peer_bytes + work.command_bytes * (count - 1)
        ) / count
        busiest_bytes = max(sent, received) * measured_bytes / payload_bytes
        return Demand(Resource.NETWORK, available, busiest_bytes, self._basis)


def _growth(work_per_peer: float, old_count: int, count: int) -> float:
    """Return the factor by which a cost grows if each peer adds a share to it."""
    return (1 + work_per_peer * (count - 1)) / (1 + work_per_peer * (old_count - 1))


def _gateway_us(work: Work, node_count: int) -> float:
    """Return the time that the gateways of each node would need for a request to the cluster."""
    messages_us = _REQUEST_US + _PIECE_US * work.writes + _TRANSFER_US * work.transfers
    bodies_us = (
        _SENT_US * work.sent_bytes
        + _RECEIVED_US * work.received_bytes
        + _PEER_US * work.peer_bytes
        + _WRITTEN_US * work.written_bytes
        + _CODED_US * work.coded_bytes
    ) / KIB
    spread = 1 + _SPREAD_WORK * (1 - REPLICA_COUNT / node_count)
    return (messages_us * spread + bodies_us) / node_count
