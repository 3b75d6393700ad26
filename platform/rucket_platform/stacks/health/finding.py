"""The result of one measurement."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Verdict(StrEnum):
    """How a measurement compares with the limit of the matching alert."""

    OK = "ok"
    PENDING = "pending"
    """It is too early for a verdict."""
    UNKNOWN = "unknown"
    """The value could not be measured."""
    PROBLEM = "problem"

    @property
    def needs_attention(self) -> bool:
        """Whether `status` fails."""
        return self in (Verdict.UNKNOWN, Verdict.PROBLEM)


@dataclass(frozen=True, slots=True)
class Finding:
    """A verdict on a subject such as `backup of eu`, with the evidence in complete sentences."""

    subject: str
    verdict: Verdict
    text: str


def format_age(age_s: float) -> str:
    """Format a duration with the largest unit of which it has at least two."""
    for unit, unit_s in (("days", 86_400), ("h", 3600), ("min", 60)):
        if age_s >= 2 * unit_s:
            return f"{age_s // unit_s:.0f} {unit}"
    return f"{age_s:.0f} s"
