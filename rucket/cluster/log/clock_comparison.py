"""Detects clock skew between the voters.

The leader's clock sets the timestamp of every object. Each node therefore asks the voters for their
time and, like NTP, assumes that each clock was read at the midpoint of the round trip. A clock is
considered wrong if it is too far from a majority of voters that agree with each other. Without such
a majority, no clock can be identified as wrong. A leader that is far ahead of another voter then
uses that voter's time, because a timestamp in the future cannot be taken back.

Source: RFC 5905, "Network Time Protocol Version 4", §8 and §10, for the offset and for choosing the
sample with the shortest round trip.
"""

from __future__ import annotations

import logging
import math
from collections import deque
from statistics import median
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.hlc import JUMP_MS_MIN

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.ports.clock import Clock

DEVIATION_MS_MAX: Final = 500.0
REQUEST_INTERVAL_S: Final = 2.0

_SAMPLE_COUNT: Final = 8
_AGEING_MS_PER_S: Final = 1.0
"""How much a sample's uncertainty grows per second, to allow for clock drift and adjustments."""


_logger = logging.getLogger(__name__)


class _Sample(NamedTuple):
    sampled_s: float
    uncertainty_ms: float
    base_ms: float  # The peer's wall time when this node's monotonic clock was 0.


class Deviation(NamedTuple):
    """The offset of a clock from the majority of the voters.

    Attributes:
        milliseconds: The offset, which is positive if the clock is ahead.
        is_wrong: Whether the offset exceeds the limit plus the measurement uncertainty.
    """

    milliseconds: float
    is_wrong: bool


class ClockComparison:
    """This node's measurements of the other nodes' clocks."""

    def __init__(self) -> None:
        self._samples: dict[str, deque[_Sample]] = {}

    def record_sample(self, node: str, wall_ms: int, requested_s: float, now_s: float) -> None:
        """Records a peer's wall time. `requested_s` and `now_s` are local monotonic times."""
        sampled_s = (requested_s + now_s) / 2
        samples = self._samples.setdefault(node, deque(maxlen=_SAMPLE_COUNT))
        uncertainty_ms = (now_s - requested_s) * 500
        sample = _Sample(sampled_s, uncertainty_ms, wall_ms - sampled_s * 1000)
        if samples and abs(sample.base_ms - samples[-1].base_ms) >= JUMP_MS_MIN:
            samples.clear()  # The peer's clock has jumped.
        samples.append(sample)

    def earliest_ms(self, nodes: Collection[str], now_s: float) -> float:
        """Returns the earliest current time of the given nodes, or infinity if none is known."""
        bases_ms = (self._samples[node][-1].base_ms for node in nodes if node in self._samples)
        return min(bases_ms, default=math.inf) + now_s * 1000

    def forget(self, node: str) -> None:
        """Discards the clock samples for a node that has become unreachable."""
        self._samples.pop(node, None)

    def has_samples(self, nodes: Collection[str]) -> bool:
        """Returns whether a clock sample exists for any of the given nodes."""
        return any(node in self._samples for node in nodes)

    def deviations(
        self, local_name: str, voters: Collection[str], wall_ms: int, now_s: float
    ) -> dict[str, Deviation]:
        """Returns the offset of each known clock from the majority of the voters.

        The result is empty if no majority agrees.

        Args:
            voters: The voters, which may include this node.
            wall_ms: This node's wall time.
            now_s: This node's monotonic time.
        """
        known = {local_name: _Sample(now_s, 0.0, wall_ms - now_s * 1000)}
        known |= {node: _most_accurate(samples, now_s) for node, samples in self._samples.items()}
        voter_bases_ms = [known[node].base_ms for node in sorted(voters) if node in known]
        agreeing = max(
            (
                [each for each in voter_bases_ms if abs(each - middle) <= DEVIATION_MS_MAX]
                for middle in voter_bases_ms
            ),
            key=len,
            default=[],
        )
        if len(agreeing) * 2 <= len(voters):
            return {}
        reference_ms = median(agreeing)
        return {
            node: Deviation(
                sample.base_ms - reference_ms,
                abs(sample.base_ms - reference_ms) > DEVIATION_MS_MAX + sample.uncertainty_ms,
            )
            for node, sample in known.items()
        }


def _most_accurate(samples: Collection[_Sample], now_s: float) -> _Sample:
    return min(
        samples,
        key=lambda each: each.uncertainty_ms + (now_s - each.sampled_s) * _AGEING_MS_PER_S,
    )


class ClusterClock:
    """The time source for timestamps: the local clock, corrected if known to be wrong."""

    def __init__(self, node: str, clock: Clock) -> None:
        self._node, self._clock = node, clock
        self._comparison = ClockComparison()
        self._voters: frozenset[str] = frozenset()
        self._base_ms = self._local_base_ms()
        self._last_deviation: Deviation | None = None
        self._is_evaluated = True
        self._deviations: dict[str, Deviation] = {}

    @property
    def deviations(self) -> dict[str, Deviation]:
        """The offsets of all known clocks. They are compared again if the local clock was set."""
        if abs(self._local_base_ms() - self._base_ms) > DEVIATION_MS_MAX / 2:
            self.evaluate(self._voters)
        return self._deviations

    def _local_base_ms(self) -> float:
        return self._clock.wall_ms() - self._clock.monotonic_s() * 1000

    def record_sample(self, node: str, wall_ms: int, requested_s: float) -> None:
        """Records the wall time that a peer reported for a request sent at `requested_s`."""
        self._comparison.record_sample(node, wall_ms, requested_s, self._clock.monotonic_s())

    def forget(self, node: str) -> None:
        """Discards the clock samples for a node that has become unreachable."""
        self._comparison.forget(node)

    @property
    def is_wrong(self) -> bool:
        """Whether this node's clock differs too much from the time that most voters agree on."""
        local = self.deviations.get(self._node)
        return local is not None and local.is_wrong

    def evaluate(self, voters: Collection[str]) -> None:
        """Compares all clocks again and logs any change."""
        self._voters, self._base_ms = frozenset(voters), self._local_base_ms()
        self._deviations = self._comparison.deviations(
            self._node, self._voters, self._clock.wall_ms(), self._clock.monotonic_s()
        )
        local = self._deviations.get(self._node)
        if local is not None and local.is_wrong != (
            self._last_deviation is not None and self._last_deviation.is_wrong
        ):
            self._log_change(local)
        self._last_deviation = local or self._last_deviation
        is_evaluated = bool(self._deviations) or not self._comparison.has_samples(
            self._voters - {self._node}
        )
        if is_evaluated != self._is_evaluated:
            self._is_evaluated = is_evaluated
            if not is_evaluated:
                _logger.warning(
                    "the clocks of the voters differ by more than %.1f s, so the correct time "
                    "cannot be determined. New objects may get wrong timestamps. Check NTP on "
                    "all nodes",
                    DEVIATION_MS_MAX / 1000,
                )

    def _log_change(self, local: Deviation) -> None:
        if not local.is_wrong:
            _logger.warning("the clock of node %s is correct again", self._node)
            return
        _logger.error(
            "the clock of node %s is %.1f s %s the clocks of the other voters. The node cannot "
            "be the leader until its clock is corrected. Check NTP with `chronyc tracking` or "
            "`timedatectl`",
            self._node,
            abs(local.milliseconds) / 1000,
            "ahead of" if local.milliseconds > 0 else "behind",
        )

    def wall_ms(self) -> int:
        """Returns the wall time, corrected to the majority's time if the local clock is wrong."""
        if not (deviations := self.deviations):
            now_ms = self._clock.wall_ms()
            earliest_ms = self._comparison.earliest_ms(self._voters, self._clock.monotonic_s())
            return round(earliest_ms) if now_ms - earliest_ms >= JUMP_MS_MIN else now_ms
        local = deviations[self._node]
        return self._clock.wall_ms() - (round(local.milliseconds) if local.is_wrong else 0)
