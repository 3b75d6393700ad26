"""The faults of a run, and the times at which the regions had caught up."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import Final

RECOVERY_S: Final = 20.0
"""A fault may still have effects for this long after its end, unless the regions have caught up."""

PATIENCE_S: Final = 10.0
"""A request waits this long for a region that was responding. The outage is known afterwards."""


@dataclass(slots=True)
class Cut:
    """A period in which one region's requests may not reach another region.

    Attributes:
        is_total: Whether nothing at all passes between the two regions, in either direction.
        is_brief: Whether the cause is a restart that a request must wait for.
    """

    source: str
    target: str
    started_s: float
    ended_s: float = math.inf
    is_total: bool = True
    is_brief: bool = False

    def separates(self, one: str, other: str) -> bool:
        """Whether the cut affects the link between two regions."""
        return {one, other} == {self.source, self.target}

    def __str__(self) -> str:
        """Formats the cut as one line."""
        link = "between {} and {} is cut" if self.is_total else "from {} to {} is unreliable"
        times = f"{self.started_s:.3f}..{self.ended_s:.3f}"
        return f"{times} the link {link.format(self.source, self.target)}"


@dataclass(slots=True)
class Downtime:
    """A period in which a region may be stopped or closed, so that any request to it may fail."""

    region: str
    started_s: float
    ended_s: float = math.inf

    def __str__(self) -> str:
        """Formats the downtime as one line."""
        return f"{self.started_s:.3f}..{self.ended_s:.3f} {self.region} may not serve clients"


@dataclass(slots=True)
class Skew:
    """A period in which the clock of one region is wrong by `error_s`."""

    error_s: float
    started_s: float
    ended_s: float = math.inf

    def __str__(self) -> str:
        """Formats the skew as one line."""
        return f"{self.started_s:.3f}..{self.ended_s:.3f} a clock is wrong by {self.error_s:.0f} s"


@dataclass(slots=True)
class Absence:
    """A period in which one region has declared another region away.

    Attributes:
        started_s, declared_s: When the declaration was sent, and when it was acknowledged.
        ended_s: When the absent region began to return.
        has_clients: Whether the declaration is untrue, because the region keeps serving clients.
    """

    region: str
    declared_by: str
    started_s: float
    declared_s: float
    ended_s: float = math.inf
    has_clients: bool = False

    def __str__(self) -> str:
        """Formats the absence as one line."""
        times = f"{self.started_s:.3f}..{self.ended_s:.3f}"
        return f"{times} {self.declared_by} has declared {self.region} away"


@dataclass(slots=True)
class Schedule:
    """Everything that the checker knows besides the calls. All times are on the clients' clock.

    Attributes:
        delay_s: The shortest time that a message takes from one region to another.
        clock_error_s: The largest difference between the clocks of two regions, without `skews`.
        settled_s: The times at which all links worked and every region reported no backlog.
        stalls: The times at which the clients stopped waiting for that state, with the reasons.
    """

    regions: tuple[str, ...]
    delay_s: float = 0.0
    clock_error_s: float = 0.0
    cuts: list[Cut] = field(default_factory=list)
    downtimes: list[Downtime] = field(default_factory=list)
    skews: list[Skew] = field(default_factory=list)
    absences: list[Absence] = field(default_factory=list)
    settled_s: list[float] = field(default_factory=list)
    stalls: list[tuple[float, str]] = field(default_factory=list)

    @property
    def faults(self) -> list[Cut | Downtime | Skew | Absence]:
        """The faults of all kinds."""
        return [*self.cuts, *self.downtimes, *self.skews, *self.absences]

    def next_settled_s(self, after_s: float) -> float:
        """Returns the first time from `after_s` on at which the regions had caught up."""
        return next((at_s for at_s in self.settled_s if at_s >= after_s), math.inf)

    def is_reachable(self, one: str, other: str, from_s: float, until_s: float) -> bool:
        """Whether two regions certainly regarded each other as reachable throughout a period."""
        return not self._cuts(one, other, from_s, until_s) and not any(
            {it.region, it.declared_by} == {one, other}
            for it in self.possible_absences(from_s, until_s)
        )

    def can_confirm(self, one: str, other: str, from_s: float, until_s: float) -> bool:
        """Whether a region could certainly get another region's confirmation within its wait."""
        return one == other or (
            all(cut.is_brief for cut in self._cuts(one, other, from_s, until_s))
            and not any(self._may_affect(it, from_s, until_s) for it in self.skews)
        )

    def is_healthy(self, from_s: float, until_s: float) -> bool:
        """Whether no fault can have had any effect during a period."""
        return not any(self._may_affect(it, from_s, until_s) for it in self.faults)

    def is_serving(self, region: str, from_s: float, until_s: float) -> bool:
        """Whether a region certainly served clients throughout a period."""
        return not any(
            it.region == region and self._may_affect(it, from_s, until_s) for it in self.downtimes
        )

    def possible_absences(self, from_s: float, until_s: float) -> list[Absence]:
        """Returns the declarations that may have been in force at some time during a period."""
        return [it for it in self.absences if self._may_affect(it, from_s, until_s)]

    def clock_error_during_s(self, from_s: float, until_s: float) -> float:
        """Returns the largest difference between the clocks of two regions during a period."""
        skews = (it for it in self.skews if it.started_s <= until_s and from_s <= it.ended_s)
        return self.clock_error_s + sum(abs(it.error_s) for it in skews)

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

    def _cuts(self, one: str, other: str, from_s: float, until_s: float) -> list[Cut]:
        return [
            cut
            for cut in self.cuts
            if cut.separates(one, other) and self._may_affect(cut, from_s, until_s)
        ]

    def _may_affect(
        self, fault: Cut | Downtime | Skew | Absence, from_s: float, until_s: float
    ) -> bool:
        # A region returns from an absence only when it has caught up, however long that takes.
        recovery_s = math.inf if isinstance(fault, Absence) else RECOVERY_S
        recovered_s = min(fault.ended_s + recovery_s, self.next_settled_s(fault.ended_s))
        return fault.started_s <= until_s and from_s < recovered_s

    def _open_from_s(self, one: str, other: str, at_s: float) -> float:
        for cut in self.cuts:
            if cut.is_total and cut.separates(one, other) and cut.started_s <= at_s < cut.ended_s:
                at_s = cut.ended_s
        return at_s
