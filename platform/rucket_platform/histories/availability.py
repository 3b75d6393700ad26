"""Computes the success rate of requests and the recovery time after a fault."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence


@dataclass(frozen=True, slots=True)
class Attempt:
    """The timing and outcome of a request of any type.

    Attributes:
        error: The error code or exception name. Empty for a success or an expected rejection,
            such as a failed precondition or a missing key.
        retry_count: The number of automatic retries by the client.
    """

    name: str
    started_s: float
    ended_s: float
    error: str = ""
    retry_count: int = 0

    @property
    def duration_s(self) -> float:
        """How long the client waited."""
        return self.ended_s - self.started_s


def success_rate(attempts: Sequence[Attempt], start_s: float, end_s: float) -> float:
    """Return the success rate of attempts started in [start_s, end_s), or NaN if there are none."""
    chosen = [attempt for attempt in attempts if start_s <= attempt.started_s < end_s]
    if not chosen:
        return math.nan
    return sum(not attempt.error for attempt in chosen) / len(chosen)


def recovery_s(attempts: Sequence[Attempt], healed_s: float) -> float:
    """Return the time from clearing a fault until requests were succeeding consistently again.

    Recovery ends with the last failed attempt, or with the first success if nothing failed. The
    result is infinite if the final attempt failed or no attempt followed.
    """
    later = sorted(
        (attempt for attempt in attempts if attempt.ended_s >= healed_s),
        key=lambda attempt: attempt.ended_s,
    )
    if not later or later[-1].error:
        return math.inf
    failed = [attempt.ended_s for attempt in later if attempt.error]
    first = next(attempt.ended_s for attempt in later if not attempt.error)
    return max([first if not failed else failed[-1], healed_s]) - healed_s


def percentile(values: Sequence[float], fraction: float) -> float | None:
    """Return the nearest-rank percentile for a fraction such as 0.99.

    Returns None if there are no values.
    """
    if not values:
        return None
    ordered = sorted(values)
    return ordered[max(0, math.ceil(fraction * len(ordered)) - 1)]
