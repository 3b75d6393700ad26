"""What a scenario is made of: values, and the interface of a fault."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from chaos.stage import Stage
    from rucket_platform.topology import SettingValue


class Need(StrEnum):
    """What a scenario can't do without."""

    COMMAND = "a server that the kit starts: Rucket, or the one of --command"
    OWN_SERVER = "a Rucket that the kit starts, since single processes are stopped"
    CLUSTER = "a cluster of Ruckets that the kit starts"
    DEPLOYMENT = "several replicating regions that the kit starts"
    FRONT = "one endpoint before them"
    HOSTS = "a stack with three nodes or more on hosts (--stack)"
    PODS = "a stack with three pods or more in Kubernetes (--stack)"
    SMALL_DISK = "the right to mount a small disk (root)"
    LOOP_DISK = "the right to mount a disk in a file (root, ext4, a loop device)"
    SLOW_DISK = "a limit on a disk's writes (root, a loop device, cgroups with blkio or io)"
    FAKE_CLOCK = "libfaketime (Debian: faketime)"
    VERSIONS = "a server that keeps versions"


class Fault(Protocol):
    """Something that goes wrong, and is put right again."""

    @property
    def name(self) -> str:
        """In a few words, for the timeline."""

    def begin(self, stage: Stage) -> None:
        """Let it go wrong. Returns once it is in effect, which lasts until `end`."""

    def end(self, stage: Stage) -> None:
        """Put it right. The server may still have to recover by itself."""


@dataclass(frozen=True, slots=True)
class Planned:
    """A fault at a time of the scenario's own clock."""

    fault: Fault
    start_s: float
    duration_s: float

    @property
    def end_s(self) -> float:
        """When it is put right."""
        return self.start_s + self.duration_s


@dataclass(frozen=True, slots=True)
class Event:
    """A fault as it really was, in seconds of the scenario's clock.

    Attributes:
        mending_s: When somebody began to put it right.
        end_s: When that was done.
        problem: Why it could not be put right, where it couldn't.
        planned: What it comes from, where faults are drawn.
    """

    name: str
    start_s: float
    mending_s: float
    end_s: float
    problem: str = ""
    planned: Planned | None = None


@dataclass(frozen=True, slots=True)
class Load:
    """What clients do all the while.

    Attributes:
        key_count: Few, so that clients meet on them.
        sizes_bytes: Of bodies; drawn at random.
        keeps_versions: Whether the bucket does, and clients read old ones as well.
        reader_count: Of clients beside the others that only read and list: they go on where a
            write keeps its client waiting.
        is_described: Whether writes carry metadata and tags, and clients change tags later.
        pause_s_max: Between two requests of a client; drawn at random.
        has_retries: Whether clients send a request again as boto3 does unless told otherwise, and
            wait as long. Without, each is sent once: a retry would hide what became of the first.
    """

    client_count: int = 6
    key_count: int = 8
    sizes_bytes: tuple[int, ...] = (100, 9_000, 100_000, 1_500_000)
    keeps_versions: bool = False
    reader_count: int = 0
    is_described: bool = False
    pause_s_max: float = 0.02
    has_retries: bool = False


@dataclass(frozen=True, slots=True)
class Hypothesis:
    """What has to hold, besides that nothing is lost, torn or out of order.

    Attributes:
        calm_success_share_min: Of requests begun while nothing is wrong and recovery is over.
        fault_success_share_min: Of requests begun while something is.
        fault_failure_count_min: How many requests have to fail under fault: of one that hardly
            anybody met nothing is learned.
        fault_read_share_min: Of reads and listings begun while something is wrong and nobody is
            putting it right yet; not judged if 0.
        fault_read_count_min: How many of these have to succeed, so that the share means something.
        recovery_s_max: How soon every request succeeds again once somebody begins to put a fault
            right. It includes the start of a server, and what a server does by itself.
        loss_s_max: How old what a lost region had acknowledged may be at most and not have reached
            another one.
        takeover_s_max: How soon every request succeeds again while a region is lost.
        apart_count_min: In how many entries of listings regions have to differ under fault: where
            they don't, nothing is learned of how they agree.
        same_s_max: How soon all regions show the same once nobody writes any more.
        operation_count_min: So that an idle run proves nothing and says so.
        overlap_min: How many operations on its key an operation meets, on average: without
            contention nothing is proved about order.
    """

    calm_success_share_min: float = 0.99
    fault_success_share_min: float = 0.0
    fault_failure_count_min: int = 0
    fault_read_share_min: float = 0.0
    fault_read_count_min: int = 50
    recovery_s_max: float = 10.0
    loss_s_max: float = 5.0
    takeover_s_max: float = 5.0
    apart_count_min: int = 0
    same_s_max: float = 60.0
    operation_count_min: int = 100
    overlap_min: float = 0.2


@dataclass(frozen=True, slots=True)
class Rebalance:
    """The cluster and the objects of a scenario in which data moves between nodes.

    Attributes:
        node_count: The number of nodes at the start.
        joining_count: The number of nodes that join later.
        zones: The nodes are assigned to these zones in turn.
        object_count: The number of large objects that are written before the load starts.
        awaits_cleanup: Whether the load and the sampling continue until the nodes have deleted
            their surplus fragments and replicas, which they delay by half a minute or more.
    """

    node_count: int
    joining_count: int = 0
    zones: tuple[str, ...] = ()
    object_count: int = 200
    awaits_cleanup: bool = True

    def shortened(self) -> Rebalance:
        """The short form, which has few objects and ends as soon as they are complete."""
        return replace(self, object_count=24, awaits_cleanup=False)


@dataclass(frozen=True, slots=True)
class Scenario:
    """A schedule of faults under load, and what has to hold.

    Attributes:
        about: What it is meant to show, in a sentence.
        duration_s: Of the load; faults lie within, with calm before and after.
        settings: Of our own server.
        member_count_min: Of a cluster that is to lose members and go on.
        draw: Gives it the faults of a seed, for so many members, of those that this machine can
            do; for one that isn't the same each time.
        rebalance: Set if the scenario changes the cluster and watches the redundancy of objects.
    """

    name: str
    about: str
    faults: tuple[Planned, ...]
    duration_s: float = 18.0
    needs: frozenset[Need] = frozenset()
    load: Load = field(default_factory=Load)
    hypothesis: Hypothesis = field(default_factory=Hypothesis)
    settings: Mapping[str, Mapping[str, SettingValue]] = field(default_factory=dict)
    member_count_min: int = 3
    draw: Callable[[Scenario, int, int, Callable[[Need], bool]], Scenario] | None = None
    rebalance: Rebalance | None = None

    @property
    def breaks_stack(self) -> bool:
        """Whether it breaks the hosts or pods of a deployed stack."""
        return not self.needs.isdisjoint({Need.HOSTS, Need.PODS})
