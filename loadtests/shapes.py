"""Load shapes, which define the number of users over time. Times are seconds into the run."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable

type Throughput = Callable[[int, int], float]
"""A function that returns the successful requests per second for an interval of the run.

The start and end of the interval are given in whole seconds.
"""

REPORT_LAG_S = 1.0
"""The maximum delay before workers report their results."""


class Shape(Protocol):
    """Defines the number of users over the course of a run."""

    @property
    def duration_s(self) -> float:
        """The duration of the run. Infinite if it depends on the results."""

    @property
    def warm_up_s(self) -> float:
        """The initial period that is excluded from threshold checks."""

    def users_at(self, run_time_s: float) -> int | None:
        """Return the target number of users, or None when the run is over."""

    def observe(self, throughput: Throughput) -> None:
        """Called periodically so that the shape can react to the throughput measured so far."""


class ShapeName(StrEnum):
    """The names of the available shapes."""

    STEADY = "steady"
    RAMP = "ramp"
    SPIKE = "spike"
    SOAK = "soak"
    KNEE = "knee"


_WARM_UP_DIVISOR = 10
_WARM_UP_S_MAX = 10.0
_SPIKE_FACTOR = 5
_CONFIRMING_GROWTH = 1.2
_SOAK_MIN_S = 3600
_STEP_MIN_S = 5


def _warm_up_s(duration_s: float) -> float:
    """Return a whole number of seconds, because requests are recorded by second."""
    return min(_WARM_UP_S_MAX, math.ceil(duration_s / _WARM_UP_DIVISOR), duration_s - 1)


@dataclass(frozen=True, slots=True)
class Steady:
    """A constant number of users. A soak test is a long steady run."""

    users: int
    duration_s: float

    @property
    def warm_up_s(self) -> float:
        """The warm-up period: a tenth of the run, up to ten seconds."""
        return _warm_up_s(self.duration_s)

    def users_at(self, run_time_s: float) -> int | None:
        """Return the constant user count until the run ends."""
        return self.users if run_time_s < self.duration_s else None

    def observe(self, throughput: Throughput) -> None:
        """Do nothing, because this shape does not depend on the throughput."""


@dataclass(frozen=True, slots=True)
class Ramp:
    """Increases linearly from one user to `users`."""

    users: int
    duration_s: float

    @property
    def warm_up_s(self) -> float:
        """There is no warm-up period, because the ramp itself is being measured."""
        return 0.0

    def users_at(self, run_time_s: float) -> int | None:
        """Return a user count proportional to the elapsed time."""
        if run_time_s >= self.duration_s:
            return None
        return max(1, math.ceil(self.users * run_time_s / self.duration_s))

    def observe(self, throughput: Throughput) -> None:
        """Do nothing, because this shape does not depend on the throughput."""


@dataclass(frozen=True, slots=True)
class Spike:
    """Runs five times as many users during the middle third of the run."""

    users: int
    duration_s: float

    @property
    def warm_up_s(self) -> float:
        """The warm-up period: a tenth of the run, up to ten seconds."""
        return _warm_up_s(self.duration_s)

    def users_at(self, run_time_s: float) -> int | None:
        """Return the spike's user count in the middle third, and the base count otherwise."""
        if run_time_s >= self.duration_s:
            return None
        is_spike = self.duration_s / 3 <= run_time_s < 2 * self.duration_s / 3
        return self.users * (_SPIKE_FACTOR if is_spike else 1)

    def observe(self, throughput: Throughput) -> None:
        """Do nothing, because this shape does not depend on the throughput."""


@dataclass(frozen=True, slots=True)
class Step:
    """A user count and the throughput measured with it."""

    users: int
    throughput: float


@dataclass(slots=True)
class Knee:
    """Adds users in steps until throughput stops growing. That saturation point is the knee.

    Attributes:
        users_max: The user count at which the search always ends.
        step_s: The duration of each step. The first half is a warm-up and is not measured.
    """

    users_max: int
    step_s: float
    growth: float = 1.5
    gain_min: float = 0.05
    steps: list[Step] = field(default_factory=list)
    _users: int = 1
    _started_s: float = 0.0
    _throughput: Throughput | None = None
    _is_over: bool = False

    @property
    def duration_s(self) -> float:
        """The duration is not known in advance."""
        return math.inf

    @property
    def warm_up_s(self) -> float:
        """The run has no overall warm-up, because each step has a separate warm-up."""
        return 0.0

    @property
    def knee(self) -> Step | None:
        """The saturation point: the first step within `gain_min` of the highest throughput.

        None unless a step with clearly more users showed that the throughput had stopped growing.
        """
        best = max((step.throughput for step in self.steps), default=0)
        if not best:
            return None
        found = next(step for step in self.steps if step.throughput * (1 + self.gain_min) >= best)
        return found if self.steps[-1].users >= found.users * _CONFIRMING_GROWTH else None

    def users_at(self, run_time_s: float) -> int | None:
        """Return the user count of the current step, advancing to the next step when due."""
        if not self._is_over and run_time_s - self._started_s >= self.step_s:
            self._end_step(run_time_s)
        return None if self._is_over else self._users

    def observe(self, throughput: Throughput) -> None:
        """Store the throughput function for use at the end of the step."""
        self._throughput = throughput

    def _end_step(self, run_time_s: float) -> None:
        first_s = math.ceil(self._started_s + self.step_s / 2)
        last_s = max(first_s + 1, math.floor(run_time_s - REPORT_LAG_S))
        throughput = self._throughput(first_s, last_s) if self._throughput else 0.0
        self.steps.append(Step(self._users, throughput))
        self._started_s = run_time_s
        self._is_over = self._users >= self.users_max or self._has_stalled()
        self._users = min(self.users_max, max(self._users + 1, int(self._users * self.growth)))

    def _has_stalled(self) -> bool:
        """Return whether the last two steps both failed to improve on the earlier best."""
        if len(self.steps) < 3:
            return False
        best = max(step.throughput for step in self.steps[:-2])
        return all(step.throughput < best * (1 + self.gain_min) for step in self.steps[-2:])


def make_shape(name: ShapeName, users: int, duration_s: float) -> Shape:
    """Create a shape by name.

    Args:
        name: The shape to create.
        users: The user count. This is the base count for `spike` and the upper limit for `knee`.
        duration_s: The duration of the run, or of each step for `knee`. A `soak` run lasts at least
            an hour, and a `knee` step lasts at least five seconds.
    """
    match name:
        case ShapeName.STEADY:
            return Steady(users, duration_s)
        case ShapeName.SOAK:
            return Steady(users, max(duration_s, _SOAK_MIN_S))
        case ShapeName.RAMP:
            return Ramp(users, duration_s)
        case ShapeName.SPIKE:
            return Spike(users, duration_s)
        case ShapeName.KNEE:
            return Knee(users, max(duration_s, _STEP_MIN_S))
