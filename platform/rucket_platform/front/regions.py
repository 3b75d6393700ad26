"""Which nodes are fit to serve, and which one the next client goes to."""

from __future__ import annotations

import logging
import math
import time
from dataclasses import dataclass, field
from itertools import count
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket_platform.front.relay import Side

_CHECKS_TO_TURN = 2
"""In a row, before a node is taken for what they say: a single one may be chance."""

_logger = logging.getLogger(__name__)


@dataclass(slots=True, eq=False)
class Node:
    """One server of a region.

    Attributes:
        endpoint: Its URL, where it is asked whether it is ready.
        last_turn: When it was given the last one; greater is later.
        is_told_clients: Whether each connection begins with a header that names its client.
    """

    endpoint: str
    host: str
    port: int
    connections: set[Side] = field(default_factory=set)
    last_turn: int = 0
    is_fit: bool = False
    is_told_clients: bool = False
    # Nothing speaks for the state that a node begins with: the first check decides.
    _contradictions: int = _CHECKS_TO_TURN - 1

    def note(self, *, is_ready: bool) -> None:
        """Take in what a check has found."""
        if is_ready == self.is_fit:
            self._contradictions = 0
            return
        self._contradictions += 1
        if self._contradictions == _CHECKS_TO_TURN:
            self.is_fit = is_ready
            self._contradictions = 0

    def refuse(self) -> None:
        """Take in that nobody listens there: no second opinion is needed."""
        self.is_fit = False
        self._contradictions = 0


@dataclass(slots=True, eq=False)
class Region:
    """Nodes that are equally near.

    Attributes:
        was_up: What was last told of it; None before anything was.
        back_s: When it came back; never, if it hasn't been gone.
    """

    name: str
    nodes: tuple[Node, ...]
    was_up: bool | None = None
    back_s: float = -math.inf

    @property
    def is_up(self) -> bool:
        """Whether any node is fit."""
        return any(node.is_fit for node in self.nodes)


@dataclass(slots=True)
class Regions:
    """All of a deployment, the nearest first.

    Attributes:
        return_after_s: How long a region has to be back until it is preferred to farther ones: it
            may still lack what was written there meanwhile.
        now_s: The time, by any clock that is never set.
    """

    regions: Sequence[Region]
    return_after_s: float = 0.0
    now_s: Callable[[], float] = time.monotonic
    _turns: Iterator[int] = field(default_factory=lambda: count(1))

    @property
    def nodes(self) -> tuple[Node, ...]:
        """Of all regions."""
        return tuple(node for region in self.regions for node in region.nodes)

    def candidates(self) -> list[Node]:
        """Where the next client may go, the best one first: to the first region with a fit node
        that isn't just back, and there to the node with the fewest clients.

        Those that aren't fit come last: if nobody is, what a node says itself is worth more to a
        client than a connection that breaks.
        """
        long_ago_s = self.now_s() - self.return_after_s
        ranks = {
            node: (
                not node.is_fit,
                region.back_s > long_ago_s,
                number,
                len(node.connections),
                node.last_turn,
            )
            for number, region in enumerate(self.regions)
            for node in region.nodes
        }
        return sorted(ranks, key=ranks.__getitem__)

    def take(self, node: Node, connection: Side) -> None:
        """Count a connection to a node before it is there: many clients may come at once."""
        node.connections.add(connection)
        node.last_turn = next(self._turns)

    def tell_changes(self) -> None:
        """Log which regions have come or gone since the last time."""
        for region in self.regions:
            if region.is_up != region.was_up:
                if region.is_up and region.was_up is False:
                    region.back_s = self.now_s()
                region.was_up = region.is_up
                if region.is_up:
                    _logger.info("region %s is there", region.name)
                else:
                    _logger.warning("region %s is gone: none of its nodes is ready", region.name)
