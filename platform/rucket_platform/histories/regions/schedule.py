"""The faults of a run, and the times at which the regions had caught up."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import Final

RECOVERY_S: Final = 20.0
"""A region may regard a peer as unresponsive for this long after their link has healed."""


@dataclass(slots=True)
class Cut:
    """A period in which one region's requests may not reach another region.

    Attributes:
        is_total: Whether nothing at all passes between the two regions, in either direction.
    """

    source: str
    target: str
    started_s: float
    ended_s: float = math.inf
    is_total: bool = True

    def separates(self, one: str, other: str) -> bool:
        """Whether the cut affects the link between two regions."""
        return {one, other} == {self.source, self.target}

    def __str__(self) -> str:
        """Formats the cut as one line."""
        link = "between {} and {} is cut" if self.is_total else "from {} to {} is unreliable"
        times = f"{self.started_s:.3f}..{self.ended_s:.3f}"
        return f"{times} the link {link.format(self.source, self.target)}"


@dataclass(slots=True)
class Schedule:
    """Everything that the checker knows besides the calls. All times are on the clients' clock.

    Attributes:
        delay_s: The shortest time that a message takes from one region to another.
        clock_error_s: The largest difference between the clocks of two regions.
        settled_s: The times at which all links worked and every region reported no backlog.
        stalls: The times at which the clients stopped waiting for that state, with the reasons.
    """

    regions: tuple[str, ...]
    delay_s: float = 0.0
    clock_error_s: float = 0.0
    cuts: list[Cut] = field(default_factory=list)
    settled_s: list[float] = field(default_factory=list)
    stalls: list[tuple[float, str]] = field(default_factory=list)

    def next_settled_s(self, after_s: float) -> float:
        """Returns the first time from `after_s` on at which the regions had caught up."""
        return next((at_s for at_s in self.settled_s if at_s >= after_s), math.inf)

    def is_reachable(self, one: str, other: str, from_s: float, until_s: float) -> bool:
        """Whether two regions certainly regarded each other as reachable throughout a period."""
        return not any(
            cut.separates(one, other)
            and cut.started_s <= until_s
            and from_s < min(cut.ended_s + RECOVERY_S, self.next_settled_s(cut.ended_s))
            for cut in self.cuts
        )

    def is_healthy(self, from_s: float, until_s: float) -> bool:
        """Whether all regions were certainly reachable throughout a period."""
        return all(self.is_reachable(it.source, it.target, from_s, until_s) for it in self.cuts)

    def earliest_arrival_s(self, source: str, target: str, sent_s: float) -> float:
        """Returns the earliest time at which a region can learn of an event, by any route."""
        if source == target:
            return sent_s
        arrivals_s = {source: sent_s}
        for _ in self.regions[1:]:
            for sender, known_s in list(arrivals_s.items()):
                for receiver in self.regions:
                    arrival_s = self._open_from_s(sender, receiver, known_s) + self.delay_s
                    arrivals_s[receiver] = min(arrival_s, arrivals_s.get(receiver, math.inf))
        return arrivals_s[target]

    def _open_from_s(self, one: str, other: str, at_s: float) -> float:
        for cut in self.cuts:
            if cut.is_total and cut.separates(one, other) and cut.started_s <= at_s < cut.ended_s:
                at_s = cut.ended_s
        return at_s
