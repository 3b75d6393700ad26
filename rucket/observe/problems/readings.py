"""A snapshot of a node's metrics, used to record history and to evaluate problem rules."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections import defaultdict
from itertools import pairwise
from operator import itemgetter
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.ports.monitoring import (
    LATENCY_BOUNDS_S,
    REACHED_LIMITS_MAX,
    REACHED_LIMITS_SPAN_S,
    ReachedLimit,
    Traffic,
    Usage,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from prometheus_client.registry import Collector

INTERNAL_OPERATIONS: Final = frozenset({"Admin", "Health", "MinioAdmin"})
"""Operations sent by probes and dashboards. Counting them would make an idle server look busy."""


class Series(NamedTuple):
    """The value of a metric for one combination of labels."""

    labels: Mapping[str, str]
    value: float


class Readings:
    """Metric values by name. Unknown (NaN) values are left out."""

    def __init__(self, values: Iterable[tuple[str, Mapping[str, str], float]]) -> None:
        self._series: dict[str, list[Series]] = defaultdict(list)
        for name, labels, value in values:
            if not math.isnan(value):
                self._series[name].append(Series(labels, value))

    @classmethod
    def collect(cls, sources: Iterable[Collector]) -> Readings:
        """Reads the current values from `sources`. This call blocks."""
        families = (family for source in sources for family in source.collect())
        return cls((each.name, each.labels, each.value) for f in families for each in f.samples)

    def series(self, name: str) -> list[Series]:
        """Returns all series of a metric."""
        return self._series.get(name, [])

    def total(self, name: str) -> int:
        """Returns the rounded sum of all series of a metric, or 0 if there are none."""
        return round(sum(each.value for each in self.series(name)))

    def usage(self) -> Usage:
        """Returns the disk usage and the totals for stored objects."""
        used_bytes = self.total("rucket_storage_device_used_bytes")
        noncurrent_bytes = self.total("rucket_storage_noncurrent_bytes")
        return Usage(
            used_bytes,
            used_bytes + self.total("rucket_storage_device_free_bytes"),
            max(0, self.total("rucket_storage_bytes_total") + noncurrent_bytes),
            max(0, self.total("rucket_objects_total")),
        )

    def reached_limits(self, now_ms: int) -> tuple[ReachedLimit, ...]:
        """Returns the rate limits that were reached recently, starting with the most recent."""
        key_of = itemgetter("scope", "name", "limit")
        refused, delay_s, reached_s = (
            {key_of(labels): value for labels, value in self.series(name)}
            for name in (
                "rucket_rate_limit_refused_requests_total",
                "rucket_rate_limit_delay_seconds_total",
                "rucket_rate_limit_last_reached_timestamp_seconds",
            )
        )
        newest = sorted(reached_s.items(), key=itemgetter(1), reverse=True)[:REACHED_LIMITS_MAX]
        return tuple(
            ReachedLimit(
                scope=key[0],
                name=key[1],
                limit=key[2],
                last_reached_ms=round(time_s * 1000),
                refused_requests=round(refused.get(key, 0)),
                delay_s=delay_s.get(key, 0.0),
            )
            for key, time_s in newest
            if now_ms / 1000 - time_s < REACHED_LIMITS_SPAN_S
        )

    def traffic(self) -> Traffic:
        """Returns the cumulative client request statistics since the server started."""
        by_class: dict[str, int] = defaultdict(int)
        for labels, value in self._client_series("rucket_requests_total"):
            by_class[labels["status"][:1]] += round(value)
        cumulative = [0] * (len(LATENCY_BOUNDS_S) + 1)
        for labels, value in self._client_series("rucket_request_duration_seconds_bucket"):
            cumulative[bisect_left(LATENCY_BOUNDS_S, float(labels["le"]))] += round(value)
        return Traffic(
            requests=sum(by_class.values()),
            client_errors=by_class["4"],
            server_errors=by_class["5"],
            received_bytes=self.total("rucket_request_bytes_total"),
            sent_bytes=self.total("rucket_response_bytes_total"),
            latencies=tuple(upper - lower for lower, upper in pairwise([0, *cumulative])),
        )

    def _client_series(self, name: str) -> list[Series]:
        found = self.series(name)
        return [each for each in found if each.labels["operation"] not in INTERNAL_OPERATIONS]
