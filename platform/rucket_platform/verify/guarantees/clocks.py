"""Measures an upper bound for the clock error between the sites.

A site dates an object between the start and the end of its upload. Each upload therefore confines
the offset of the clock that orders the site's writes. A Date header could come from a proxy.
"""

from __future__ import annotations

import math
from datetime import datetime
from http import HTTPStatus
from itertools import permutations
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket_platform.histories.regions.workload.documents import element, elements, s3

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.verify.guarantees.sites import RealSites

_UPLOADS_PER_LISTING: Final = 8
_LISTING_COUNT_MAX: Final = 6
_WHOLE_SECONDS_PAUSE_S: Final = 0.025
_MILLISECOND_S: Final = 0.001


class Sample(NamedTuple):
    """The times of an upload on the client's clock, and its date on the site's clock."""

    started_s: float
    ended_s: float
    modified_s: float


def clock_error_s(samples_by_site: Sequence[Sequence[Sample]]) -> float:
    """Return the largest possible difference between two clocks, or infinity if it is unknown."""
    if not all(samples_by_site):
        return math.inf
    offsets = map(_offset_range_s, samples_by_site)
    return max(high_s - low_s for (_, high_s), (low_s, _) in permutations(offsets, 2))


def _offset_range_s(samples: Sequence[Sample]) -> tuple[float, float]:
    resolution_s = _MILLISECOND_S if _has_fractions(samples) else 1.0
    lows_s = [it.modified_s - it.ended_s for it in samples]
    highs_s = [it.modified_s + resolution_s - it.started_s for it in samples]
    if max(lows_s) <= min(highs_s):
        return max(lows_s), min(highs_s)
    return min(lows_s), max(highs_s)  # The site has several clocks.


def _has_fractions(samples: Sequence[Sample]) -> bool:
    return any(it.modified_s % 1 for it in samples)


async def measure_clock_error_s(sites: RealSites, bucket: str) -> float:
    """Upload a few small objects to each site, and return `clock_error_s` for their dates."""
    samples: list[list[Sample]] = [[] for _ in sites.regions]
    await sites.gather(
        [
            _take_samples(sites, region, f"/{bucket}", f"clock-{number}-", samples[number])
            for number, region in enumerate(sites.regions)
        ]
    )
    return clock_error_s(samples)


async def _take_samples(
    sites: RealSites, region: str, path: str, prefix: str, samples: list[Sample]
) -> None:
    uploads: dict[str, tuple[float, float]] = {}
    for batch in range(_LISTING_COUNT_MAX):
        for number in range(_UPLOADS_PER_LISTING):
            key, started_s = f"{prefix}{batch}-{number}", sites.now_s()
            response = await sites.send(region, s3("PUT", f"{path}/{key}", "clock"), sites.root)
            if response is not None and response.status == HTTPStatus.OK:
                uploads[key] = started_s, sites.now_s()
            # Dates in whole seconds are useful only around the start of a second.
            await sites.sleep(_WHOLE_SECONDS_PAUSE_S * bool(batch))
        request = s3("GET", f"{path}?list-type=2&prefix={prefix}{batch}-")
        listing = await sites.send(region, request, sites.root)
        for entry in elements(listing.body.decode(), "Contents") if listing else ():
            if times_s := uploads.get(element(entry, "Key")):
                modified = datetime.fromisoformat(element(entry, "LastModified"))
                samples.append(Sample(*times_s, modified.timestamp()))
        if _has_fractions(samples) or len({it.modified_s for it in samples}) > 1:
            return
