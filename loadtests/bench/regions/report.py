"""Renders the replication benchmark's report as terminal tables, HTML and JSON."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from statistics import median

from rich.console import Console

from loadtests.bench.regions.figures import LAG_S_MAX, CatchUp, Lag, RegionFailover
from loadtests.bench.tables import print_table
from rucket_platform.reports.content import (
    Band,
    Block,
    Cell,
    Chart,
    Facts,
    Report,
    Section,
    Series,
    SeriesStyle,
    Table,
    Text,
    Verdict,
)
from rucket_platform.reports.page import html

FORMAT_VERSION = 1
KIB = 1024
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


@dataclass(frozen=True, slots=True)
class RegionsReport:
    """The results of a completed replication benchmark."""

    command: str
    date: str
    commit: str
    machine: Mapping[str, str]
    lags: Sequence[Lag]
    catch_ups: Sequence[CatchUp]
    deaths: Sequence[RegionFailover]


def report_files(report: RegionsReport) -> dict[str, str | bytes]:
    """Return the report's files by name."""
    text = json.dumps({"format_version": FORMAT_VERSION, **asdict(report)}, indent=2) + "\n"
    return {"index.html": html(to_page(report)), "regions.json": text}


def print_report(report: RegionsReport, console: Console) -> None:
    """Print the results as tables."""
    for table in (lag_table(report), catch_up_table(report), failover_table(report)):
        print_table(table, console)


def to_page(report: RegionsReport) -> Report:
    """Build the HTML report, with results, charts and a description of each method."""
    facts: tuple[tuple[str, Cell], ...] = (
        ("command", report.command),
        ("commit", report.commit),
        ("date", report.date),
        *report.machine.items(),
    )
    return Report(
        title="Replication between two regions",
        verdict=_verdict(report.lags),
        about=Facts(facts),
        sections=(
            Section("Lag", (Text(LAG_METHOD), lag_table(report), *_lag_charts(report.lags))),
            Section(
                "Catching up",
                (Text(CATCH_UP_METHOD), catch_up_table(report), *_catch_up_charts(report)),
            ),
            Section(
                "Region failure",
                (Text(FAILOVER_METHOD), failover_table(report), *_failover_charts(report)),
            ),
        ),
    )


def _verdict(lags: Sequence[Lag]) -> Verdict:
    rucket_lags = [lag for lag in lags if lag.pair == lags[0].pair]
    missed = [lag for lag in rucket_lags if not lag.meets_goal]
    rates = " and ".join(f"{lag.per_second:,.0f}" for lag in missed or rucket_lags)
    relation = "above" if missed else "below"
    return Verdict(
        not missed,
        f"At {rates} writes per second, the p99 replication lag is {relation} {LAG_S_MAX:g} s.",
    )


def lag_table(report: RegionsReport) -> Table:
    """Build the lag table, with a row for each write rate and pair of regions."""
    return Table(
        "time from a successful write in one region until the object is readable in the other "
        "region",
        (
            "regions",
            "writes per second: target",
            "reached",
            "p50 ms",
            "p99 ms",
            "missing",
            "server metric: p50 ms",
            "longest ms",
            "cores used by other programs",
        ),
        tuple(
            (
                lag.pair,
                lag.wanted_per_second,
                round(lag.per_second),
                _ms(lag.percentile_s(0.5)),
                _ms(lag.percentile_s(0.99)),
                lag.missing_count,
                _ms(median(lag.said_s)) if lag.said_s else None,
                _ms(max(lag.said_s)) if lag.said_s else None,
                round(lag.others_cores, 1),
            )
            for lag in report.lags
        ),
        frozenset(number for number, lag in enumerate(report.lags) if not lag.meets_goal),
    )


def catch_up_table(report: RegionsReport) -> Table:
    """Build the catch-up table, with a row for each object size and pair of regions."""
    return Table(
        "catch-up after a region outage",
        (
            "regions",
            "object size (KiB)",
            "objects",
            "write time (s)",
            "time to ready (s)",
            "catch-up time (s)",
            "objects per second",
            "MB per second",
            "server metric: s",
            "cores used by other programs",
        ),
        tuple(
            (
                catch_up.pair,
                catch_up.size_bytes // KIB,
                catch_up.object_count,
                round(catch_up.written_in_s, 1),
                round(catch_up.ready_after_s, 1),
                _rounded(catch_up.whole_after_s),
                _rounded(catch_up.per_second),
                None if catch_up.mb_per_second is None else round(catch_up.mb_per_second, 2),
                _rounded(catch_up.said_after_s),
                round(catch_up.others_cores, 1),
            )
            for catch_up in report.catch_ups
        ),
        frozenset(
            n for n, catch_up in enumerate(report.catch_ups) if catch_up.whole_after_s is None
        ),
    )


def failover_table(report: RegionsReport) -> Table:
    """Build the failover table, with a row for each crash."""
    return Table(
        "region failure under load",
        (
            "writes per second",
            "RPO: objects",
            "RPO: ms",
            "server metric: objects",
            "RTO ms: p50",
            "longest",
            "time from restart to convergence (s)",
        ),
        tuple(
            (
                round(failover.per_second),
                failover.lost_count,
                _ms(failover.lost_s),
                None if failover.said is None else failover.said.record_count,
                _ms(median(failover.waits_s)),
                _ms(max(failover.waits_s)),
                _rounded(failover.back_after_s),
            )
            for failover in report.deaths
        ),
    )


def _ms(seconds: float | None) -> int | None:
    return None if seconds is None else round(seconds * 1000)


def _rounded(value: float | None) -> float | None:
    return None if value is None else round(value, 1)


def _lag_charts(lags: Sequence[Lag]) -> list[Block]:
    return [
        Chart(
            f"Target rate: {rate:,} writes per second",
            "seconds",
            "replication lag (ms)",
            tuple(
                Series(
                    f"{lag.pair}, {lag.per_second:,.0f} per second",
                    tuple(at_s for at_s, _ in lag.points),
                    tuple(lag_s * 1000 for _, lag_s in lag.points),
                    SeriesStyle.POINTS,
                )
                for lag in lags
                if lag.wanted_per_second == rate and lag.points
            ),
            is_y_logarithmic=True,
        )
        for rate in dict.fromkeys(lag.wanted_per_second for lag in lags)
    ]


def _catch_up_charts(report: RegionsReport) -> list[Block]:
    return [
        Chart(
            f"Replicated objects of {size_bytes // KIB:,} KiB",
            "seconds since the region restarted",
            "objects",
            tuple(
                Series(
                    catch_up.pair,
                    tuple(at_s for at_s, _ in catch_up.points),
                    tuple(float(count) for _, count in catch_up.points),
                )
                for catch_up in report.catch_ups
                if catch_up.size_bytes == size_bytes
            ),
        )
        for size_bytes in dict.fromkeys(catch_up.size_bytes for catch_up in report.catch_ups)
    ]


def _failover_charts(report: RegionsReport) -> list[Block]:
    names = ("killed region", "surviving region")
    return [
        Chart(
            f"Failure {number}: acknowledged writes per 100 ms",
            "seconds since the failure",
            "writes",
            tuple(
                Series(
                    name,
                    tuple(row[0] for row in failover.answers),
                    tuple(float(row[1 + region]) for row in failover.answers),
                    SeriesStyle.STEPS,
                )
                for region, name in enumerate(names)
            ),
            (Band("region killed", 0.0, 0.0),),
            height_px=220,
        )
        for number, failover in enumerate(report.deaths, 1)
    ]
