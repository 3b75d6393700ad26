"""The data types that define a scenario, and the fault interface."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import TYPE_CHECKING, Protocol

from rucket_platform.histories.history import Kind

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from chaos.system.stage import Stage
    from rucket_platform.topology import SettingValue


class Requirement(StrEnum):
    """A prerequisite of a scenario."""

    COMMAND = "a server that the harness starts (Rucket, or the server given by --command)"
    OWN_SERVER = "a Rucket server that the harness starts, because individual processes are stopped"
    CLUSTER = "a Rucket cluster that the harness starts"
    DEPLOYMENT = "several replicating regions that the harness starts"
    FRONT = "a load balancer in front of the regions"
    HOSTS = "a stack with at least three nodes on hosts (--stack)"
    PODS = "a stack with at least three pods in Kubernetes (--stack)"
    STACK = "a stack whose nodes are local processes or run on hosts"
    SMALL_DISK = "permission to mount a small disk (root)"
    LOOP_DISK = "permission to mount a disk image (root, ext4, a loop device)"
    DEVICE_DISK = "permission to mount a disk image for a blob device (root, ext4, a loop device)"
    SLOW_DISK = "disk write throttling (root, a loop device, cgroups with blkio or io)"
    FAKE_CLOCK = "libfaketime (Debian: faketime)"
    VERSIONS = "a server that supports versioning"
    POSTGRES = "PostgreSQL (Debian: postgresql)"


class RegionMode(StrEnum):
    """The form of a region that the harness starts."""

    SERVER = "server"
    CLUSTER = "cluster"
    DATABASE = "database"
    """A cluster whose metadata is in PostgreSQL."""


class Move(StrEnum):
    """The reason why the clients of an endpoint leave their region and return to it."""

    RESTART = "restart"
    OUTAGE = "outage"
    RESTORE = "restore"
    PLANNED = "planned switch"


class Fault(Protocol):
    """A failure that can be injected and later cleared."""

    @property
    def name(self) -> str:
        """A short label for the timeline."""

    def begin(self, stage: Stage) -> None:
        """Inject the fault and return once it is in effect. The fault lasts until `end`."""

    def end(self, stage: Stage) -> None:
        """Clear the fault. The server may still need time to recover."""


@dataclass(frozen=True, slots=True)
class PlannedFault:
    """A fault and its schedule, in seconds from the start of the scenario."""

    fault: Fault
    start_s: float
    duration_s: float

    @property
    def end_s(self) -> float:
        """The time at which the fault is due to be cleared."""
        return self.start_s + self.duration_s


@dataclass(frozen=True, slots=True)
class Event:
    """The actual timing of a fault, in seconds from the start of the scenario.

    Attributes:
        repair_start_s: The time at which the repair started.
        end_s: The time at which the repair finished.
        problem: The error, if the fault could not be injected or cleared.
        planned: The corresponding entry of a random plan.
        active_s: The time at which the injection finished, if it was recorded.
    """

    name: str
    start_s: float
    repair_start_s: float
    end_s: float
    problem: str = ""
    planned: PlannedFault | None = None
    active_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Load:
    """The client workload that runs throughout a scenario.

    Attributes:
        key_count: The number of keys. It is small so that clients contend for them.
        sizes_bytes: The body sizes, from which each write picks at random.
        is_versioned: Whether the bucket is versioned and clients also read old versions.
        reader_count: The number of additional clients that only read and list. They keep
            running while writers are blocked.
        has_metadata: Whether writes carry metadata and tags, and clients update the tags later.
        pause_s_max: The maximum random pause between a client's requests.
        has_retries: Whether clients use boto3's default retries and timeouts. Otherwise each
            request is sent once, because a retry would hide the outcome of the first attempt.
        conditions: The kinds of conditional write that clients send.
        fails_over: Whether clients use the first endpoint until it fails, and then the next.
            Otherwise, each request goes to a random endpoint.
        has_sdk_checksums: Whether clients use boto3's optional checksums. Some stores reject them.
    """

    client_count: int = 6
    key_count: int = 8
    sizes_bytes: tuple[int, ...] = (100, 9_000, 100_000, 1_500_000)
    is_versioned: bool = False
    reader_count: int = 0
    has_metadata: bool = False
    pause_s_max: float = 0.02
    has_retries: bool = False
    conditions: frozenset[Kind] = frozenset({Kind.CREATE, Kind.REPLACE})
    fails_over: bool = False
    has_sdk_checksums: bool = True


@dataclass(frozen=True, slots=True)
class Hypothesis:
    """The thresholds that a scenario must meet, in addition to durability, atomicity and ordering.

    Attributes:
        baseline_success_share_min: The minimum success rate before the faults and after recovery.
        fault_success_share_min: The minimum success rate of requests started during a fault.
        fault_failure_count_min: The number of requests that must fail during faults. A fault
            that affects almost no requests proves nothing.
        fault_read_share_min: The minimum success rate of reads and listings started during a
            fault, before its repair begins. 0 disables the check.
        fault_read_count_min: The number of those reads that must succeed for the rate to be
            meaningful.
        recovery_s_max: The maximum time from the start of a repair until all requests succeed.
            This includes the server's startup and automatic recovery.
        loss_s_max: The maximum age of an acknowledged write that a lost region had not
            replicated (RPO).
        failover_max_s: The maximum time until all requests succeed after a region is lost
            (RTO).
        divergence_count_min: The number of listing entries that must differ between regions during
            the fault. Without divergence, convergence is not tested.
        convergence_max_s: The maximum time for the regions to converge after writes stop.
        operation_count_min: The number of operations that must succeed, so that an idle run
            fails.
        overlap_min: The minimum average number of concurrent operations on the same key.
            Without contention, ordering is not tested.
        clock_skew_s: Writes in different regions must keep their order if they are this far apart.
    """

    baseline_success_share_min: float = 0.99
    fault_success_share_min: float = 0.0
    fault_failure_count_min: int = 0
    fault_read_share_min: float = 0.0
    fault_read_count_min: int = 50
    recovery_s_max: float = 10.0
    loss_s_max: float = 5.0
    failover_max_s: float = 5.0
    divergence_count_min: int = 0
    convergence_max_s: float = 60.0
    operation_count_min: int = 100
    overlap_min: float = 0.2
    clock_skew_s: float = 0.01


@dataclass(frozen=True, slots=True)
class Rebalance:
    """The cluster layout and test objects for a scenario that moves data between nodes.

    Attributes:
        node_count: The number of nodes at the start.
        joining_count: The number of nodes that join later.
        zones: The nodes are assigned to these zones in turn.
        object_count: The number of large objects that are written before the load starts.
        awaits_cleanup: Whether the load and the sampling continue until the nodes have deleted
            their surplus fragments and replicas. That deletion is delayed by half a minute or more.
    """

    node_count: int
    joining_count: int = 0
    zones: tuple[str, ...] = ()
    object_count: int = 200
    awaits_cleanup: bool = True

    def shortened(self) -> Rebalance:
        """Return a shorter variant that uses fewer objects.

        The variant ends as soon as the objects are fully redundant.
        """
        return replace(self, object_count=24, awaits_cleanup=False)


@dataclass(frozen=True, slots=True)
class Scenario:
    """A schedule of faults under load, and the thresholds that the server must meet.

    Attributes:
        description: A sentence that describes what the scenario demonstrates.
        duration_s: The duration of the load, including fault-free periods at the start and end.
        settings: The settings for a server that the harness starts.
        member_count_min: The smallest cluster that can tolerate the scenario's node failures.
        generate_faults: For a randomized scenario, generates the faults from a seed, the node count
            and this machine's capabilities.
        rebalance: Set if the scenario changes the cluster and watches the redundancy of
            objects.
        regions: Set if the scenario checks the guarantees between these regions. The workload of
            that checker then replaces `faults`, `load` and `hypothesis`.
        move: Set if the clients of that checker use one endpoint in front of `regions`.
    """

    name: str
    description: str
    faults: tuple[PlannedFault, ...]
    duration_s: float = 18.0
    needs: frozenset[Requirement] = frozenset()
    load: Load = field(default_factory=Load)
    hypothesis: Hypothesis = field(default_factory=Hypothesis)
    settings: Mapping[str, Mapping[str, SettingValue]] = field(default_factory=dict)
    member_count_min: int = 3
    generate_faults: (
        Callable[[Scenario, int, int, Callable[[Requirement], bool]], Scenario] | None
    ) = None
    rebalance: Rebalance | None = None
    regions: tuple[RegionMode, ...] = ()
    move: Move | None = None

    @property
    def targets_stack(self) -> bool:
        """Whether the scenario injects faults into the nodes of a deployed stack."""
        return not self.needs.isdisjoint({Requirement.HOSTS, Requirement.PODS, Requirement.STACK})
