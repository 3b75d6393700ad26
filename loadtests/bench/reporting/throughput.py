"""Turns the samples of alternating rounds into a result that compares the stores."""

from collections.abc import Sequence

from loadtests.bench.reporting.figures import DISTRIBUTION_SHARES, Ratio, Summary
from loadtests.bench.reporting.results import NO_TARGET, Result, table_of
from rucket_platform.reports.content import Block, Cell, Chart, Series, Table, Text, Verdict

BASELINE = "baseline"
BASELINE_TITLE = "Compared with the baseline"
TIMES = "\N{MULTIPLICATION SIGN}"
METHOD = (
    "Connections are spread over all nodes of a store. Each round measures every store in turn, "
    "and rates are medians of the rounds. CPU time is per request, and covers all processes of a "
    "store. The target is the first store."
)


def throughput_result(title: str, summaries: Sequence[Summary], ratios: Sequence[Ratio]) -> Result:
    """Build the result. If a store is named `BASELINE`, the verdict is about regressions."""
    blocks: list[Block] = [Text(METHOD), _details(summaries, ratios)]
    verdict = NO_TARGET
    if (baseline := _baseline_table(summaries, ratios)).rows:
        blocks.append(baseline)
        slower = ", ".join(str(baseline.rows[row][0]) for row in sorted(baseline.failed_rows))
        sentence = f"Slower than the baseline by more than its spread: {slower or 'no workload'}."
        verdict = Verdict(not slower, sentence)
    blocks += _latency_charts(summaries)
    data = {"summaries": summaries, "ratios": ratios}
    return Result(title, blocks, verdict, [_overview(summaries, ratios)], data)


def format_ratio(median: float, low: float, high: float) -> str:
    """Format the median and the range of the rounds' ratios."""
    return f"{median:.2f} ({low:.2f}..{high:.2f})"


def _overview(summaries: Sequence[Summary], ratios: Sequence[Ratio]) -> Table:
    rows: dict[str, dict[str, Cell]] = {
        row.workload: {
            "Workload": row.workload.removeprefix("16 clients "),
            "Requests/s": row.per_second,
            "p99 ms": row.p99_ms,
            "CPU µs": row.server_cpu_us_per_unit,
        }
        for row in summaries
        if row.store == summaries[0].store
    }
    for ratio in ratios:
        if ratio.peer != BASELINE:
            rows[ratio.workload][f"{TIMES} {ratio.peer}"] = format_ratio(
                ratio.median, ratio.low, ratio.high
            )
    return table_of("Throughput", rows.values())


def _details(summaries: Sequence[Summary], ratios: Sequence[Ratio]) -> Table:
    rows: dict[tuple[str, str], dict[str, Cell]] = {
        (row.workload, row.store): {
            "workload": row.workload if row.store == summaries[0].store else "",
            "store": row.store,
            "per s": row.per_second,
            "spread %": 100 * row.spread,
            "MiB/s": row.mib_per_second,
            "p50 ms": row.p50_ms,
            "p99 ms": row.p99_ms,
            "CPU µs": row.server_cpu_us_per_unit,
            "client µs": row.client_cpu_us_per_unit,
            "PSS MiB": row.server_pss_mib,
        }
        for row in summaries
    }
    for each in ratios:
        row = rows[each.workload, each.peer]
        row["target ÷ this"] = format_ratio(each.median, each.low, each.high)
    return table_of("Throughput", rows.values())


def _baseline_table(summaries: Sequence[Summary], ratios: Sequence[Ratio]) -> Table:
    spreads = {row.workload: row.spread for row in summaries if row.store == BASELINE}
    rows: list[dict[str, Cell]] = [
        {
            "workload": each.workload,
            "rate ÷ baseline (min..max)": format_ratio(each.median, each.low, each.high),
            "baseline's spread %": 100 * spreads[each.workload],
            "CPU time ÷ baseline": each.cpu_median,
            "slower": "yes" if each.median < 1 - spreads[each.workload] else "no",
        }
        for each in ratios
        if each.peer == BASELINE
    ]
    return table_of(BASELINE_TITLE, rows, (row["slower"] == "yes" for row in rows))


def _latency_charts(summaries: Sequence[Summary]) -> list[Chart]:
    """Build a cumulative latency distribution chart for each workload."""
    shares = tuple(100 * share for share in DISTRIBUTION_SHARES)
    return [
        Chart(
            f"{workload}: cumulative distribution of request latency",
            "ms",
            "% of requests",
            tuple(
                Series(row.store, row.distribution_ms, shares)
                for row in summaries
                if row.workload == workload and row.distribution_ms
            ),
            is_x_logarithmic=True,
            height_px=260,
        )
        for workload in dict.fromkeys(row.workload for row in summaries)
    ]
