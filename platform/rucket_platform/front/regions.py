"""Tracks the health of nodes, fails over, and selects the node for each new client."""

from __future__ import annotations

import logging
import math
import time
from dataclasses import dataclass, field
from itertools import count
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket_platform.front.relay import RelayConnection

_CHECKS_TO_CHANGE_STATE = 2
"""The number of consecutive health check results that are needed to change a node's state.

A single result may be a transient error.
"""

DEGRADED_S_MAX = 10.0
"""How long the clients stay in a degraded region, because the cause may be transient."""

_WRITES = "writes"
_COMMITS = "commits"
_DESCRIPTIONS = {"reads": "cannot read some objects", _WRITES: "cannot store new objects"}

_PROBATION_S = 10.0
_DOUBLINGS_MAX = 5
_STABLE_S = 600.0

_logger = logging.getLogger(__name__)


@dataclass(slots=True, eq=False)
class Node:
    """A backend server in a region.

    Attributes:
        endpoint: The URL that health checks are sent to.
        last_sequence: The sequence number of the node's most recent connection.
        receives_client_addresses: Whether each connection starts with a PROXY protocol header.
        s3_region: The name of the region, as the node reports it.
        degradations: See `rucket_platform.clients.health.RegionProbe`.
    """

    endpoint: str
    host: str
    port: int
    connections: set[RelayConnection] = field(default_factory=set)
    last_sequence: int = 0
    is_healthy: bool = False
    receives_client_addresses: bool = False
    s3_region: str = ""
    degradations: frozenset[str] = frozenset()
    _last_degradations: frozenset[str] = frozenset()
    # The initial state is only a guess, so the first check alone can change it.
    _opposite_result_count: int = _CHECKS_TO_CHANGE_STATE - 1

    def record_check(self, *, is_ready: bool) -> None:
        """Record the result of a health check."""
        if is_ready == self.is_healthy:
            self._opposite_result_count = 0
            return
        self._opposite_result_count += 1
        if self._opposite_result_count == _CHECKS_TO_CHANGE_STATE:
            self.is_healthy = is_ready
            self._opposite_result_count = 0

    def record_degradations(self, degradations: frozenset[str]) -> None:
        """Record the report of a ready node. A healthy node must report a change twice."""
        if degradations == self._last_degradations or not self.is_healthy:
            self.degradations = degradations
        self._last_degradations = degradations

    def mark_unhealthy(self) -> None:
        """Mark the node unhealthy immediately, because it refused a connection."""
        self.is_healthy = False
        self._opposite_result_count = 0


@dataclass(slots=True, eq=False)
class Region:
    """A group of nodes with the same priority.

    Attributes:
        was_up: The last state that was logged, or None if no state has been logged yet.
        recovered_s: The time of the region's last recovery. Negative infinity if it has never been
            down.
        failure_count: How often the region has failed since it last stayed up for `_STABLE_S`.
        degraded_s: Since when the region has been degraded. Infinity unless it is up and degraded.
    """

    name: str
    nodes: tuple[Node, ...]
    was_up: bool | None = None
    recovered_s: float = -math.inf
    failure_count: int = 0
    degraded_s: float = math.inf

    @property
    def is_up(self) -> bool:
        """Whether any node is healthy."""
        return any(node.is_healthy for node in self.nodes)

    @property
    def degradations(self) -> frozenset[str]:
        """What fails on all healthy nodes."""
        reports = [node.degradations for node in self.nodes if node.is_healthy]
        return frozenset.intersection(*reports) if reports else frozenset()

    @property
    def can_write(self) -> bool:
        """Whether the region is up, and is neither full nor read-only."""
        return self.is_up and _WRITES not in self.degradations

    def describe_degradations(self) -> str:
        """Return a clause such as `region eu cannot store new objects`."""
        found = [text for name, text in _DESCRIPTIONS.items() if name in self.degradations]
        return f"region {self.name} {' and '.join(found) or 'is degraded'}"

    def is_better_than(self, other: Region) -> bool:
        """Return whether this region can write, and fails fewer kinds of requests than `other`."""
        return self.can_write and self.degradations < other.degradations

    @property
    def s3_region(self) -> str:
        """The name by which other regions know this region. Empty if no node has reported it."""
        return next((node.s3_region for node in self.nodes if node.s3_region), "")


@dataclass(slots=True)
class Regions:
    """All regions of a deployment, nearest first.

    Attributes:
        return_after_s: How long a recovered region must stay up before clients return to it, if the
            operator has chosen that time.
        now_s: A monotonic clock.
        active: The region that all clients use. None until the first region has been chosen.
        on_move: The functions to call when `active` has changed.
    """

    regions: Sequence[Region]
    return_after_s: float | None = None
    now_s: Callable[[], float] = time.monotonic
    active: Region | None = None
    on_move: list[Callable[[], None]] = field(default_factory=list)
    _sequence: Iterator[int] = field(default_factory=lambda: count(1))

    @property
    def nodes(self) -> tuple[Node, ...]:
        """The nodes of all regions."""
        return tuple(node for region in self.regions for node in region.nodes)

    def named(self, name: str) -> Region | None:
        """Return the region with this name, if there is one."""
        return next((region for region in self.regions if region.name == name), None)

    def candidates(self) -> list[Node]:
        """Return the nodes of the active region in order of preference for the next client.

        Healthy nodes come first, ordered by connection count. Unhealthy nodes are a last resort,
        because an error response is more useful to a client than a broken connection.
        """
        return sorted(
            self.active.nodes if self.active else (),
            key=lambda node: (not node.is_healthy, len(node.connections), node.last_sequence),
        )

    def track_connection(self, node: Node, connection: RelayConnection) -> None:
        """Count a connection before it is established, so that bursts are spread over the nodes."""
        node.connections.add(connection)
        node.last_sequence = next(self._sequence)

    def move_to(self, region: Region) -> None:
        """Make `region` the active region, whether or not it has the clients' writes."""
        if region is not self.active:
            self.active = region
            for notify in self.on_move:
                notify()

    def probation_s(self, region: Region) -> float:
        """Return how long a region must stay up. The time doubles while it keeps failing."""
        chosen_s = _PROBATION_S if self.return_after_s is None else self.return_after_s
        if region.failure_count <= 1:
            return chosen_s
        doublings = min(region.failure_count - 1, _DOUBLINGS_MAX)
        return max(chosen_s, _PROBATION_S * (1 << doublings))

    def is_on_probation(self, region: Region) -> bool:
        """Return whether a region has recovered too recently for clients to return to it."""
        return self.now_s() - region.recovered_s < self.probation_s(region)

    def has_stayed_degraded(self, region: Region) -> bool:
        """Return whether a region has been degraded for so long that its clients should leave."""
        return self.now_s() - region.degraded_s >= DEGRADED_S_MAX

    def report_changes(self) -> None:
        """Log the regions whose state has changed, and fail over if the active region fails."""
        for region in self.regions:
            if region.is_up != region.was_up:
                self._record_change(region)
            self._record_degradation(region)
        if self.active is None or not (fallbacks := self._fallbacks(self.active)):
            return
        # The region that has been up the longest has missed the fewest writes.
        fallback = min(
            fallbacks, key=lambda it: (not it.can_write, len(it.degradations), it.recovered_s)
        )
        _logger.warning(
            "clients fail over from region %s to region %s", self.active.name, fallback.name
        )
        self.move_to(fallback)

    def _fallbacks(self, active: Region) -> list[Region]:
        """Return the regions that may get the clients without confirming the clients' writes."""
        if not active.is_up:
            return [region for region in self.regions if region.is_up]
        # A confirmation needs a commit in the active region, so waiting for one would not help.
        if _COMMITS in active.degradations and self.has_stayed_degraded(active):
            return [region for region in self.regions if region.is_better_than(active)]
        return []

    def _record_degradation(self, region: Region) -> None:
        if region.degradations:
            if region.degraded_s == math.inf:
                region.degraded_s = self.now_s()
                _logger.warning("%s", region.describe_degradations())
            return
        if region.is_up and region.degraded_s != math.inf:
            _logger.info("region %s is no longer degraded", region.name)
            if self.has_stayed_degraded(region):
                self._count_failure(region, region.degraded_s)
                region.recovered_s = self.now_s()
        region.degraded_s = math.inf

    @staticmethod
    def _count_failure(region: Region, failed_s: float) -> None:
        was_stable = failed_s - region.recovered_s >= _STABLE_S
        region.failure_count = 1 if was_stable else region.failure_count + 1

    def _record_change(self, region: Region) -> None:
        if region.is_up:
            if region.was_up is False:
                region.recovered_s = self.now_s()
            _logger.info("region %s is up", region.name)
        else:
            self._count_failure(region, self.now_s())
            _logger.warning("region %s is down: none of its nodes is ready", region.name)
        region.was_up = region.is_up
