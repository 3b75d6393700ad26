"""Tracks the health of nodes and selects the node for each new client."""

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

_logger = logging.getLogger(__name__)


@dataclass(slots=True, eq=False)
class Node:
    """A backend server in a region.

    Attributes:
        endpoint: The URL that health checks are sent to.
        last_sequence: The sequence number of the node's most recent connection.
        receives_client_addresses: Whether each connection starts with a PROXY protocol header.
    """

    endpoint: str
    host: str
    port: int
    connections: set[RelayConnection] = field(default_factory=set)
    last_sequence: int = 0
    is_healthy: bool = False
    receives_client_addresses: bool = False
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
    """

    name: str
    nodes: tuple[Node, ...]
    was_up: bool | None = None
    recovered_s: float = -math.inf

    @property
    def is_up(self) -> bool:
        """Whether any node is healthy."""
        return any(node.is_healthy for node in self.nodes)


@dataclass(slots=True)
class Regions:
    """All regions of a deployment, nearest first.

    Attributes:
        return_after_s: How long a recovered region must stay up before it is preferred again.
            Until then, the region may lack writes that other regions accepted during the
            outage.
        now_s: A monotonic clock.
    """

    regions: Sequence[Region]
    return_after_s: float = 0.0
    now_s: Callable[[], float] = time.monotonic
    _sequence: Iterator[int] = field(default_factory=lambda: count(1))

    @property
    def nodes(self) -> tuple[Node, ...]:
        """The nodes of all regions."""
        return tuple(node for region in self.regions for node in region.nodes)

    def candidates(self) -> list[Node]:
        """Return the nodes in order of preference for the next client.

        Healthy nodes come first, ordered by region and then by connection count. Regions that have
        only just recovered rank behind the other healthy regions. Unhealthy nodes are a last
        resort, because an error response is more useful to a client than a broken connection.
        """
        cutoff_s = self.now_s() - self.return_after_s
        ranks = {
            node: (
                not node.is_healthy,
                region.recovered_s > cutoff_s,
                number,
                len(node.connections),
                node.last_sequence,
            )
            for number, region in enumerate(self.regions)
            for node in region.nodes
        }
        return sorted(ranks, key=ranks.__getitem__)

    def track_connection(self, node: Node, connection: RelayConnection) -> None:
        """Count a connection before it is established, so that bursts are spread over the nodes."""
        node.connections.add(connection)
        node.last_sequence = next(self._sequence)

    def report_changes(self) -> None:
        """Log the regions whose state has changed since the last call."""
        for region in self.regions:
            if region.is_up != region.was_up:
                if region.is_up and region.was_up is False:
                    region.recovered_s = self.now_s()
                region.was_up = region.is_up
                if region.is_up:
                    _logger.info("region %s is up", region.name)
                else:
                    _logger.warning("region %s is down: none of its nodes is ready", region.name)
