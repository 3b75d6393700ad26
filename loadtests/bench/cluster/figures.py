"""Result types and statistics for the cluster benchmark."""

import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from loadtests.bench.cluster.clients import READ, WRITE, Request
from loadtests.bench.reporting.figures import percentile

MB = 1_000_000
WAIT_S_MAX = 3.0
SLOWDOWN_MAX = 2.0


@dataclass(frozen=True, slots=True)
class FailoverResults:
    """How clients are affected when the node with a given role is killed repeatedly.

    Attributes:
        longest_write_s: The slowest write after each kill, including its retries.
        failed_try_count: The number of read and write attempts that failed.
        lost_request_count: The number of requests that still failed when the client gave up.
    """

    whose: str
    longest_write_s: tuple[float, ...]
    failed_try_count: int
    lost_request_count: int

    @property
    def p50_s(self) -> float:
        """The median of `longest_write_s`."""
        return percentile(self.longest_write_s, 0.5)

    @property
    def p99_s(self) -> float:
        """The 99th percentile of `longest_write_s`."""
        return percentile(self.longest_write_s, 0.99)

    @property
    def meets_goal(self) -> bool:
        """Whether the p99 write time met the goal and every request eventually succeeded."""
        return self.p99_s <= WAIT_S_MAX and not self.lost_request_count


class RecoveryAction(StrEnum):
    """The action taken after a node is permanently lost."""

    REPLACED = "replaced"
    """A new node with the same name and an empty disk replaces the lost node."""

    REMOVED = "removed"
    """The cluster continues without the lost node."""


@dataclass(frozen=True, slots=True)
class NodeLossResult:
    """The measurements taken when a node is permanently lost under load.

    Attributes:
        member_count: The number of nodes, including the lost node.
        failed_after_s: Time from when the node stopped responding until its peers marked it
            failed.
        whole_after_s: Time from the remedy (replacing or removing the lost node) until every node
            held all its replicas and fragments.
        size_bytes: The amount of data transferred between nodes for the repair.
        before_p99_ms, during_p99_ms: The p99 client latency before and during the repair, by
            method.
        course: The repair's progress, as (seconds since the remedy, total bytes transferred).
        waits: The p99 latency over time for each method, as (seconds since the remedy,
            milliseconds).
    """

    remedy: RecoveryAction
    member_count: int
    failed_after_s: float
    whole_after_s: float
    size_bytes: int
    before_p99_ms: Mapping[str, float]
    during_p99_ms: Mapping[str, float]
    course: tuple[tuple[float, int], ...]
    waits: Mapping[str, tuple[tuple[int, float], ...]]

    @property
    def mb_per_second(self) -> float:
        """The repair throughput in MB/s."""
        return self.size_bytes / self.whole_after_s / MB

    def slowdown(self, method: str) -> float:
        """Return the ratio of the p99 latency during the repair to the p99 latency before it."""
        return self.during_p99_ms[method] / self.before_p99_ms[method]

    @property
    def meets_goal(self) -> bool:
        """Whether the slowdown of reads and writes stayed below `SLOWDOWN_MAX`."""
        return all(self.slowdown(method) < SLOWDOWN_MAX for method in (READ, WRITE))


def p99_ms(requests: Sequence[Request]) -> dict[str, float]:
    """Return the p99 latency by method. `requests` must include both reads and writes."""
    return {
        method: percentile(
            [request.duration_s for request in requests if request.method == method], 0.99
        )
        * 1000
        for method in (READ, WRITE)
    }


def p99_by_second(
    requests: Sequence[Request], since_s: float
) -> dict[str, tuple[tuple[int, float], ...]]:
    """Return the p99 latency in ms for each method and each second after `since_s`."""
    found: dict[str, dict[int, list[float]]] = {READ: defaultdict(list), WRITE: defaultdict(list)}
    for request in requests:
        found[request.method][math.floor(request.ended_s - since_s)].append(request.duration_s)
    return {
        method: tuple(
            (second, percentile(durations_s, 0.99) * 1000)
            for second, durations_s in sorted(each.items())
        )
        for method, each in found.items()
    }
