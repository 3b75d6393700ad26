"""Builds the result of the replication benchmark."""

from collections.abc import Sequence
from statistics import median

from loadtests.bench.regions.figures import LAG_S_MAX, CatchUp, Lag, RegionFailover
from loadtests.bench.reporting.results import Result, combine, first_columns, series_of, table_of
from loadtests.bench.units import format_size
from rucket_platform.reports.content import (
    Block,
    Cell,
    Chart,
    SeriesStyle,
    Text,
    Verdict,
)

LAG_METHOD = (
    "Clients write 1 KiB objects to one region at a steady rate. About twenty objects per second "
    "are polled with GET in the other region. The lag is the time from the write's response "
    "until the object is readable there, accurate to 10 ms plus 20%. As a cross-check, the "
    "region's metric rucket_replication_lag_seconds is sampled twice per second."
)
CATCH_UP_METHOD = (
    "One region is killed, and objects are written to the other region as fast as possible. The "
    "catch-up time runs from the restart of the killed region until its listing contains every "
    "object. Objects and MB per second are counted from the moment the region is ready. As a "
    "cross-check, the report shows when the other region's metric "
    "rucket_replication_backlog_records reached 0."
)
FAILOVER_METHOD = (
    "All processes of a region are killed at once while clients write to it. Acknowledged writes "
    "that have not reached the other region are lost until the killed region returns: that is "
    "the RPO. The clients know both regions. The RTO is the time until the other region "
    "acknowledges a write from each client. Clients detect the failure immediately, because the "
    "machine refuses their connections. If the machine disappeared, they would have to wait for "
    "a timeout. As a cross-check, the report shows the last backlog that the killed region "
    "reported."
)


def regions_result(
    lags: Sequence[Lag], catch_ups: Sequence[CatchUp], deaths: Sequence[RegionFailover]
) -> Result:
    """Tabulate the measurements. The verdict is about the first store's lag."""
    parts = [_lag_result(lags), _catch_up_result(catch_ups), _failover_result(deaths)]
    return combine("Replication between two regions", parts)


def _lag_result(lags: Sequence[Lag]) -> Result:
    rows: list[dict[str, Cell]] = [
        {
            "Store": lag.pair,
            "Target writes/s": lag.wanted_per_second,
            "Achieved": round(lag.per_second),
            "Lag p50 ms": _ms(lag.percentile_s(0.5)),
            "Lag p99 ms": _ms(lag.percentile_s(0.99)),
            "Missing": lag.missing_count,
            "Server metric: p50 ms": _ms(median(lag.said_s)) if lag.said_s else None,
            "Server metric: longest ms": _ms(max(lag.said_s, default=None)),
        }
        for lag in lags
    ]
    table = table_of("Lag", rows, (not lag.meets_goal for lag in lags))
    series = tuple(
        series_of(f"{lag.pair}, {lag.per_second:,.0f} per second", lag.points, SeriesStyle.POINTS)
        for lag in lags
    )
    chart = Chart("Lag of each sampled object", "seconds", "lag (s)", series, is_y_logarithmic=True)
    own = [lag for lag in lags if lag.pair == lags[0].pair]
    missed = [lag for lag in own if not lag.meets_goal]
    rates = " and ".join(f"{lag.per_second:,.0f}" for lag in missed or own)
    limit = f"{'above' if missed else 'below'} {LAG_S_MAX:g} s"
    sentence = f"At {rates} writes per second, the p99 replication lag is {limit}."
    blocks, published = (Text(LAG_METHOD), table, chart), [first_columns(table, 5)]
    return Result(table.title, blocks, Verdict(not missed, sentence), published, {"lags": lags})


def _catch_up_result(catch_ups: Sequence[CatchUp]) -> Result:
    rows: list[dict[str, Cell]] = [
        {
            "Store": each.pair,
            "Missed objects": f"{each.object_count:,} of {format_size(each.size_bytes)}",
            "Caught up after s": each.whole_after_s,
            "Ready after s": each.ready_after_s,
            "Written in s": each.written_in_s,
            "Objects/s": each.per_second,
            "MB/s": each.mb_per_second,
            "Server metric: s": each.said_after_s,
        }
        for each in catch_ups
    ]
    table = table_of("Catching up", rows, (each.whole_after_s is None for each in catch_ups))
    series = (series_of(f"{c.pair}, {format_size(c.size_bytes)}", c.points) for c in catch_ups)
    chart = Chart("Replicated objects", "seconds since the restart", "objects", tuple(series))
    blocks, published = (Text(CATCH_UP_METHOD), table, chart), [first_columns(table, 3)]
    return Result(table.title, blocks, published=published, data={"catch_ups": catch_ups})


def _failover_result(deaths: Sequence[RegionFailover]) -> Result:
    rows: list[dict[str, Cell]] = [
        {
            "Region killed at writes/s": round(each.per_second),
            "RPO objects": each.lost_count,
            "RPO ms": _ms(each.lost_s),
            "RTO ms": _ms(max(each.waits_s)),
            "Median client's RTO ms": _ms(median(each.waits_s)),
            "Server metric: objects": each.said.record_count if each.said else None,
            "Converged after s": each.back_after_s,
        }
        for each in deaths
    ]
    table = table_of("Region failure", rows)
    blocks: list[Block] = [Text(FAILOVER_METHOD), table]
    for number, each in enumerate(deaths, 1):
        series = tuple(
            series_of(name, ((row[0], row[column]) for row in each.answers), SeriesStyle.STEPS)
            for column, name in enumerate(("killed region", "surviving region"), 1)
        )
        title = f"Failure {number}: acknowledged writes per 100 ms"
        blocks.append(Chart(title, "seconds since the failure", "writes", series, height_px=220))
    return Result(table.title, blocks, published=[first_columns(table, 4)], data={"deaths": deaths})


def _ms(seconds: float | None) -> int | None:
    return None if seconds is None else round(seconds * 1000)
