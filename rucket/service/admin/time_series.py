"""Combines the recorded history of all nodes into series that a chart can plot."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from functools import reduce
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import InvalidArgument, NoSuchNode
from rucket.model.hlc import physical_ms_of
from rucket.model.records import BucketStatistics
from rucket.ports.monitoring import LATENCY_BOUNDS_S, RANGES, BucketSize, Traffic
from rucket.service.admin.node_queries import monitoring_of, query_nodes
from rucket.state.rows import find_statistics

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo
    from rucket.ports.monitoring import Sample, TimeRange, Usage
    from rucket.service.context import GatewayContext

DEFAULT_RANGE: Final = "24h"
_MS_PER_S: Final = 1000
_RECORDING_DELAY_S: Final = 12
"""The delay before a new time step appears in the history.

The delay gives every running node time to record data for that step.
"""

_PERCENTILES: Final = {"latency_p50_s": 0.5, "latency_p90_s": 0.9, "latency_p99_s": 0.99}
_RATES: Final = ("requests", "client_errors", "server_errors", "received_bytes", "sent_bytes")
_USAGE: Final = ("used_bytes", "capacity_bytes", "stored_bytes", "object_count")
_SERIES: Final = (*(f"{name}_per_s" for name in _RATES), *_PERCENTILES, *_USAGE)
_BUCKET_SERIES: Final = ("size_bytes", "noncurrent_size_bytes", "object_count")


class TimeSeries(msgspec.Struct, frozen=True):
    """Request and capacity history for a set of nodes.

    Attributes:
        nodes: The nodes whose figures are included.
        missing_nodes: The nodes that did not respond.
        times: The start of each step, in Unix seconds.
        series: One value for each step, or None if there is no measurement.
    """

    range: str
    step_s: int
    nodes: tuple[str, ...]
    missing_nodes: tuple[str, ...]
    times: Sequence[int]
    series: dict[str, list[float | None]]


class BucketTimeSeries(msgspec.Struct, frozen=True):
    """The size of a bucket over time. The last point is the exact current size.

    Attributes:
        times: The time of each point, in Unix seconds.
        series: One value for each point, or None if the size at that time is unknown. The values
            before the bucket was created are 0.
    """

    bucket: str
    range: str
    step_s: int
    times: Sequence[int]
    series: dict[str, list[int | None]]


async def get_time_series(context: GatewayContext, range_name: str, node: str = "") -> TimeSeries:
    """Returns the history of `node`, or the sum of all nodes if `node` is empty.

    Raises:
        InvalidArgument: The range is unknown.
        NoSuchNode: The node is unknown.
    """
    span_s, step_s = _time_range(range_name)
    monitoring = monitoring_of(context)
    names = monitoring.nodes()
    if node and node not in names:
        raise NoSuchNode(
            f"There is no node named {node!r}. Available nodes: {', '.join(sorted(names))}."
        )
    names = [node] if node else names
    recorded = await query_nodes(context, names, lambda name: monitoring.samples(name, range_name))
    last_s = (context.clock.wall_ms() // _MS_PER_S - _RECORDING_DELAY_S) // step_s * step_s
    times = list(range(last_s - span_s + step_s, last_s + 1, step_s))
    steps: dict[int, dict[str, Sample]] = defaultdict(dict)
    for name, samples in recorded.items():
        for sample in samples:
            steps[sample.start_s][name] = sample
    series: dict[str, list[float | None]] = {name: [] for name in _SERIES}
    # A node's disks still exist while it is down, so its last usage counts until it returns.
    usages: dict[str, Usage] = {}
    for time_s in times:
        usages |= {name: sample.usage for name, sample in steps[time_s].items()}
        point = _point(list(steps[time_s].values()), list(usages.values()))
        for name, values in series.items():
            values.append(point.get(name))
    missing = tuple(sorted(set(names) - recorded.keys()))
    return TimeSeries(range_name, step_s, tuple(sorted(recorded)), missing, times, series)


def _point(samples: Sequence[Sample], usages: Sequence[Usage]) -> dict[str, float]:
    if not samples:
        return {}
    traffic = reduce(Traffic.plus, (each.traffic for each in samples))
    covered_s = max(1, *(each.covered_ms for each in samples)) / _MS_PER_S
    point = {f"{name}_per_s": round(getattr(traffic, name) / covered_s, 4) for name in _RATES}
    if any(traffic.latencies):
        point |= {name: _quantile(traffic.latencies, q) for name, q in _PERCENTILES.items()}
    return point | {
        "used_bytes": sum(each.used_bytes for each in usages),
        "capacity_bytes": sum(each.capacity_bytes for each in usages),
        "stored_bytes": max(each.usage.stored_bytes for each in samples),
        "object_count": max(each.usage.object_count for each in samples),
    }


def _quantile(counts: Sequence[int], quantile: float) -> float:
    """Estimates a latency by linear interpolation, as Prometheus's histogram_quantile does."""
    rank, lower_s = quantile * sum(counts), 0.0
    for count, upper_s in zip(counts, LATENCY_BOUNDS_S, strict=False):
        if count and rank <= count:
            return round(lower_s + (upper_s - lower_s) * rank / count, 5)
        rank, lower_s = rank - count, upper_s
    return lower_s


async def get_bucket_time_series(
    context: GatewayContext, bucket: BucketInfo, range_name: str
) -> BucketTimeSeries:
    """Returns the size of a bucket over time. The caller authorizes the request.

    Every node records every bucket, so if a node was down or joined recently, the other nodes fill
    the gaps in its history.

    Raises:
        InvalidArgument: The range is unknown.
    """
    span_s, step_s = _time_range(range_name)
    monitoring = monitoring_of(context)
    responses = await query_nodes(
        context, monitoring.nodes(), lambda name: monitoring.bucket_sizes(name, bucket.bucket_id)
    )
    now_s = context.clock.wall_ms() // _MS_PER_S
    created_s = physical_ms_of(bucket.created_hlc) // _MS_PER_S
    sizes = [each for found in responses.values() for each in found]
    sizes = sorted((each for each in sizes if each.time_s >= created_s), key=_time_of)
    times = list(range((now_s - span_s) // step_s * step_s + step_s, now_s, step_s))
    points: list[BucketSize | None] = []
    for time_s in times:
        count = bisect_right(sizes, time_s, key=_time_of)
        if count:
            points.append(sizes[count - 1])
        else:
            points.append(BucketSize(time_s) if time_s <= created_s else None)
    with context.index.snapshot() as snapshot:
        now = find_statistics(snapshot, bucket.bucket_id) or BucketStatistics()
    points.append(BucketSize(now_s, now.size_bytes, now.noncurrent_size_bytes, now.object_count))
    series = {
        name: [None if each is None else getattr(each, name) for each in points]
        for name in _BUCKET_SERIES
    }
    return BucketTimeSeries(bucket.name, range_name, step_s, [*times, now_s], series)


def _time_of(size: BucketSize) -> int:
    return size.time_s


def _time_range(name: str) -> TimeRange:
    if name not in RANGES:
        raise InvalidArgument(
            f"The time range {name!r} is invalid. Use one of {', '.join(RANGES)}."
        )
    return RANGES[name]
