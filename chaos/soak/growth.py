"""Measures whether the memory of a node levels off."""

import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from statistics import median

import psutil

GROWTH_PERCENT_MAX = 2
_WINDOW_SHARE = 1 / 12
"""Each level is the median of this share of the run, which is ten minutes of two hours."""


def anonymous_bytes(pid: int) -> int:
    """Return the anonymous memory of a process and its descendants. Shared pages count once.

    Mapped files do not count, because their share depends on the other programs of the machine.
    """
    total = 0
    for each in (pid, *(child.pid for child in psutil.Process(pid).children(recursive=True))):
        with suppress(FileNotFoundError, ProcessLookupError):
            text = Path(f"/proc/{each}/smaps_rollup").read_text()
            total += sum(map(int, re.findall(r"(?m)^Pss_Anon: +(\d+) kB", text))) * 1024
    return total


def levels(points: Sequence[tuple[float, float]], duration_s: float) -> tuple[float, float] | None:
    """Return the memory at the end of each half of a run, or None if either has no samples."""
    first, second = (
        [value for at_s, value in points if end_s - duration_s * _WINDOW_SHARE <= at_s <= end_s]
        for end_s in (duration_s / 2, duration_s)
    )
    return (median(first), median(second)) if first and second else None


def growth_percent(points: Sequence[tuple[float, float]], duration_s: float) -> float | None:
    """Return how much the memory grew in the second half of a run."""
    found = levels(points, duration_s)
    return None if found is None else 100 * (found[1] / found[0] - 1)
