"""The costs of a request, calculated from readings before and after an idle and a loaded period."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from loadtests.errors import LoadTestError
from loadtests.sizing.readings import CPU, STARTED
from loadtests.workload import Workload

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from loadtests.sizing.readings import Reading

REQUESTS_MIN = 100
"""CPU time has a resolution of 10 ms, so fewer requests give no usable cost."""
_NETWORK = ("process_network_receive_bytes_total", "process_network_transmit_bytes_total")


@dataclass(frozen=True, slots=True)
class Cpu:
    """CPU seconds of a node's processes, either per second or per request.

    Attributes:
        writer: The node process, which logs and applies the metadata commands.
        background: The maintenance process and the supervisor.
    """

    writer: float
    gateways: float
    background: float

    @property
    def total(self) -> float:
        """The CPU seconds of all processes."""
        return self.writer + self.gateways + self.background


@dataclass(frozen=True, slots=True)
class NodeCost:
    """The CPU time of a node per second without requests, and for each request to the cluster."""

    idle: Cpu
    request: Cpu


@dataclass(frozen=True, slots=True)
class DiskCost:
    """The operations and bytes per request, summed over the disks of all nodes."""

    reads: float
    writes: float
    read_bytes: float
    written_bytes: float


@dataclass(frozen=True, slots=True)
class Costs:
    """What the servers' metrics reveal about a workload. None means "not measured".

    Attributes:
        cores: The cores that the leader may use.
        disk_count: The number of devices of each node.
        follower: The mean of the followers. A single server has none.
        network_bytes: The bytes per request that all nodes received and sent.
        memory_bytes: The anonymous memory of the largest node after the load.
        batch_size: The mean number of commands that the leader logged together.
        shares_host: Whether several nodes ran on one machine.
    """

    node_count: int
    cores: float
    disk_count: int
    leader: NodeCost
    follower: NodeCost | None
    disks: DiskCost | None
    network_bytes: float | None
    memory_bytes: float | None
    batch_size: float | None
    shares_host: bool


@dataclass(frozen=True, slots=True)
class Measurement:
    """A measured run, which is all that a plan needs.

    Attributes:
        rate: The successful requests per second.
        counts_client_traffic: Whether the network counters also include the clients' side, because
            the load generator ran in the nodes' network namespace.
    """

    name: str
    product: str
    started: str
    workload: Workload
    concurrency: int
    rate: float
    p99_ms: float | None
    costs: Costs
    counts_client_traffic: bool = False
    warnings: tuple[str, ...] = ()


class Period(NamedTuple):
    """The readings of all nodes at the start and at the end of a period."""

    before: Sequence[Reading]
    after: Sequence[Reading]

    def growth(self, number: int, name: str, **labels: str) -> float | None:
        """Return how much a counter of a node has grown, or None if that is unknown."""
        old, new = (nodes[number].total(name, **labels) for nodes in self)
        return None if old is None or new is None or new < old else new - old

    def seconds(self, number: int) -> float:
        """Return the time between the readings of a node."""
        return self.after[number].at_s - self.before[number].at_s


def calculate_costs(idle: Period, loaded: Period, request_count: int) -> Costs:
    """Divide what the nodes used by the number of requests. CPU time excludes the idle usage.

    Raises:
        LoadTestError: The readings are not comparable, or there were too few requests.
    """
    _check_stable(idle.before, loaded.after)
    if request_count < REQUESTS_MIN:
        raise LoadTestError(
            f"only {request_count} requests succeeded, but the costs need at least {REQUESTS_MIN}. "
            "Raise --duration-s."
        )
    meter, nodes = _Meter(idle, loaded, request_count), loaded.after
    leader = next(number for number, node in enumerate(nodes) if node.is_leader)
    followers = [number for number in range(len(nodes)) if number != leader]
    memory = [node.total("rucket_process_anonymous_memory_bytes") for node in nodes]
    commands, batches = (
        loaded.growth(leader, f"rucket_wal_batch_entries_{part}") for part in ("sum", "count")
    )
    return Costs(
        node_count=len(nodes),
        cores=nodes[leader].series("rucket_cpu_limit_cores")[0].value,
        disk_count=max(1, len(nodes[leader].series("rucket_storage_device_free_bytes"))),
        leader=meter.node_cost([leader]),
        follower=meter.node_cost(followers) if followers else None,
        disks=meter.disk_cost(),
        network_bytes=meter.network_bytes(),
        memory_bytes=max(filter(None, memory), default=None),
        batch_size=commands / batches if commands and batches else None,
        shares_host=len({node.host[0] for node in nodes}) < len(nodes),
    )


def _check_stable(first: Sequence[Reading], last: Sequence[Reading]) -> None:
    for old, new in zip(first, last, strict=True):
        # The kernel derives a start time from the clock, so it can move by a second.
        starts = [{s.labels["process"]: s.value for s in n.series(STARTED)} for n in (old, new)]
        if starts[0].keys() != starts[1].keys() or any(
            abs(at_s - starts[1][process]) > 1.5 for process, at_s in starts[0].items()
        ):
            raise LoadTestError(
                f"a process of the node at {new.url} restarted during the run, so its CPU time is "
                "incomplete. Check the node's log, and run the command again."
            )
        terms = {node.total("rucket_cluster_term") for node in (old, new)}
        if old.is_leader != new.is_leader or len(terms) > 1:
            raise LoadTestError(
                "the cluster elected a leader during the run, which mixes the costs of the leader "
                "and the followers. Run the command again."
            )


@dataclass(frozen=True, slots=True)
class _Meter:
    idle: Period
    loaded: Period
    request_count: int

    def node_cost(self, numbers: Sequence[int]) -> NodeCost:
        """Return the mean cost of the given nodes."""
        idle, request = [], []
        for roles in (["node"], ["gateway"], ["maintenance", "supervisor"]):
            found = [self._cpu(number, role) for number in numbers for role in roles]
            idle.append(sum(each[0] for each in found) / len(numbers))
            request.append(sum(each[1] for each in found) / len(numbers))
        return NodeCost(Cpu(*idle), Cpu(*request))

    def _cpu(self, number: int, role: str) -> tuple[float, float]:
        """Return a role's CPU time per idle second, and its further CPU time per request."""
        idle_s, loaded_s = (one.growth(number, CPU, role=role) for one in (self.idle, self.loaded))
        if idle_s is None or loaded_s is None:
            raise LoadTestError(
                f"the node at {self.idle.before[number].url} reported no CPU time for the role "
                f"{role}. Check that all of its processes are running, and run the command again."
            )
        seconds = self.loaded.seconds(number)
        # Background jobs poll less during a load of only reads than after the preload.
        fixed_s = min(loaded_s, idle_s / self.idle.seconds(number) * seconds)
        return fixed_s / seconds, (loaded_s - fixed_s) / self.request_count

    def disk_cost(self) -> DiskCost | None:
        """Return the cost on all disks. A disk that several nodes share counts once."""
        disks: dict[tuple[str, str], int] = {}
        for number, node in enumerate(self.loaded.after):
            series = node.series("rucket_disk_operations_total")
            if not series:
                return None
            disks |= {(node.host[0], sample.labels["disk"]): number for sample in series}
        totals = [
            self._per_request(
                self.loaded.growth(number, name, disk=disk, direction=direction)
                for (_, disk), number in disks.items()
            )
            for name in ("rucket_disk_operations_total", "rucket_disk_bytes_total")
            for direction in ("read", "write")
        ]
        known = [total for total in totals if total is not None]
        return DiskCost(*known) if len(known) == len(totals) else None

    def network_bytes(self) -> float | None:
        """Return the traffic of all nodes. A namespace that several nodes share counts once."""
        numbers = {node.host: number for number, node in enumerate(self.loaded.after)}.values()
        return self._per_request(self.loaded.growth(n, name) for n in numbers for name in _NETWORK)

    def _per_request(self, growths: Iterable[float | None]) -> float | None:
        """Return the sum per request, or None if any value is unknown.

        The result is an upper bound, because these counters include other programs. Subtracting an
        idle period in which those programs were busier would hide Rucket's share.
        """
        found = list(growths)
        return None if None in found else sum(filter(None, found)) / self.request_count
