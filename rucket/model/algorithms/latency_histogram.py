"""The histogram of request latencies by which background work is paced. No I/O.

Nodes exchange these histograms, so the buckets must never change.
"""

from __future__ import annotations

from bisect import bisect_left
from itertools import accumulate
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

BUCKETS_PER_DOUBLING: Final = 8
_KIND_SIZE: Final = 128
BUCKET_COUNT: Final = 2 * _KIND_SIZE
KINDS: Final = (slice(_KIND_SIZE), slice(_KIND_SIZE, BUCKET_COUNT))
"""The buckets of reads and of writes. They are separate, because writes would hide slow reads."""

_BOUNDS_S: Final = tuple(0.001 * 2 ** (n / BUCKETS_PER_DOUBLING) for n in range(_KIND_SIZE - 1))
_MIB: Final = 1024 * 1024


def bucket_of(method: str, duration_s: float, size_bytes: int) -> int:
    """Returns the bucket of a request.

    A large transfer counts with its time per MiB, so that it does not hide slow small requests.
    """
    if size_bytes > _MIB:
        duration_s *= _MIB / size_bytes
    return bisect_left(_BOUNDS_S, duration_s) + (0 if method in {"GET", "HEAD"} else _KIND_SIZE)


def quantile_bucket(counts: Sequence[float], quantile: float) -> int:
    """Returns the bucket that contains a quantile, which is between 0 and 1."""
    totals = list(accumulate(counts))
    return bisect_left(totals, quantile * totals[-1])
