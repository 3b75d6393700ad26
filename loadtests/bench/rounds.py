"""Lets stores take turns, and compares their rounds with the statistics of the load kit."""

import argparse
import math
import random
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from statistics import median

from loadtests.bench.program import BASELINE, GATE_FAILED, Benchmark
from loadtests.bench.reporting.results import Result, table_of
from loadtests.comparison.changes import ERROR_RATE, TOLERANCE_PERCENT, Change, compare_spreads
from loadtests.comparison.intervals import PAIRS_MAX
from loadtests.comparison.verdict import cases_of
from loadtests.spread import THROUGHPUT, Spread
from rucket_platform.command_line import ExitCode, number, positive_int
from rucket_platform.reports.content import Cell, Outcome, Table, Text, Verdict

BASELINE_TITLE = "Compared with the baseline"
TIMES = "\N{MULTIPLICATION SIGN}"
CLIENT_BOUND = "\N{DAGGER}"
ROUND_COUNT = 6
"""Fewer rounds cannot give an interval with a confidence of 95%."""
_CPU = "cpu_ms"


@dataclass(frozen=True, slots=True)
class Round:
    """One turn of one store.

    Attributes:
        count: The completed work, in the unit of the table. This is usually requests.
        cpu_s: The CPU time of all processes of the store.
        is_client_bound: Whether the load generator reported that it limited the rate. Only the
            load kit reports that.
    """

    count: float
    elapsed_s: float
    cpu_s: float
    p99_ms: float | None = None
    is_client_bound: bool = False

    @property
    def rate(self) -> float:
        """The work per second. A turn without results counts as slow, because 0 has no ratio."""
        return max(self.count, 0.5) / self.elapsed_s

    @property
    def cost_s(self) -> float:
        """The CPU time for each unit of work."""
        return self.cpu_s / max(self.count, 0.5)


type Row = Mapping[str, Sequence[Round]]
"""The rounds of each store by its name. The first store is compared with the others."""


def add_round_options(parser: Benchmark, seconds: float | None = 0.7) -> None:
    """Add the flags of a comparison. If `seconds` is None, a turn has a fixed amount of work."""
    add = parser.add_argument
    text = "rounds after the warm-up (default: %(default)s, the fewest that give an interval)"
    add("--rounds", type=_round_count, default=ROUND_COUNT, metavar="N", help=text)
    if seconds is not None:
        text = "duration of a store's turn in each round (default: %(default)s)"
        add("--seconds", type=number(0.05, 60), default=seconds, metavar="N", help=text)
    text = "percentage by which Rucket may be worse than --baseline (default: %(default)g)"
    add("--tolerance", type=number(0, 1000), default=TOLERANCE_PERCENT, metavar="N", help=text)


def _round_count(text: str) -> int:
    if (count := positive_int(text)) > PAIRS_MAX:
        raise argparse.ArgumentTypeError(f"expected at most {PAIRS_MAX} rounds")
    return count


def turns[T](stores: Sequence[T], round_count: int) -> Iterator[tuple[T, bool]]:
    """Yield each store once per round, and whether the turn counts. A warm-up round comes first."""
    for round_number in range(round_count + 1):
        # A fixed order could fall in step with a periodic job, and favor one store.
        for store in random.sample(stores, len(stores)):
            yield store, round_number > 0


def percentile(values: Sequence[float], share: float) -> float:
    """Return a percentile by the nearest rank, or infinity if there are no values."""
    return sorted(values)[max(1, math.ceil(share * len(values))) - 1] if values else math.inf


def rate_ratio(own: Sequence[Round], peer: Sequence[Round]) -> str:
    """Format the ratio of two rates, and mark it if the load generator limited either rate."""
    mark = f" {CLIENT_BOUND}" if _is_client_bound(own) or _is_client_bound(peer) else ""
    return _ratio(_change("", THROUGHPUT, own, peer)) + mark


def cost_ratio(own: Sequence[Round], peer: Sequence[Round]) -> str:
    """Format the ratio of two CPU times."""
    return _ratio(_change("", _CPU, own, peer))


def peers_of(row: Row) -> dict[str, Sequence[Round]]:
    """Return the other stores of a row, without the baseline."""
    return {name: row[name] for name in list(row)[1:] if name != BASELINE}


def requests_table(rows: Mapping[str, Row]) -> Table:
    """Return the first store's medians, and the ratio of its rate to each peer's rate."""
    lines: list[dict[str, Cell]] = []
    for name, row in rows.items():
        own = next(iter(row.values()))
        tails_ms = [each.p99_ms for each in own if each.p99_ms is not None]
        line: dict[str, Cell] = {
            "Workload": name,
            "Requests/s": median(each.rate for each in own),
            "p99 ms": median(tails_ms) if tails_ms else None,
            "CPU µs": 1e6 * median(each.cost_s for each in own),
        }
        ratios = {f"{TIMES} {peer}": rate_ratio(own, its) for peer, its in peers_of(row).items()}
        lines.append(line | ratios)
    return table_of("Throughput", lines)


def rounds_result(
    title: str,
    rows: Mapping[str, Row],
    published: Sequence[Table],
    client: str,
    options: argparse.Namespace,
) -> Result:
    """Build the result. It is a regression gate if the rows include a store named `BASELINE`.

    Args:
        client: A sentence that names the load generator.
    """
    turn = f" of {options.seconds:g} s for each store" if "seconds" in options else ""
    method = (
        f"{client} The ratios come from {options.rounds} alternating rounds{turn}, and have "
        f"{1 - ERROR_RATE:.0%} confidence intervals."
    )
    if any(_is_client_bound(rounds) for row in rows.values() for rounds in row.values()):
        method += (
            f" In the ratios with a {CLIENT_BOUND}, the load generator limited at least one of "
            "the two stores, so the true difference may be larger."
        )
    blocks: list[Table | Text] = [*published, Text(method), _details(rows)]
    data = {"method": method, "rounds": rows}
    changes = [
        _change(name, figure, next(iter(row.values())), row[BASELINE], options.tolerance)
        for name, row in rows.items()
        for figure in (THROUGHPUT, _CPU)
        if BASELINE in row
    ]
    if not changes:
        return Result(title, blocks, published=published, data=data)
    cases = cases_of(changes)
    lines = (
        {"Workload": c.operation, "Figure": c.figure, "Ratio": _ratio(c), "Verdict": c.trend.value}
        for c in changes
    )
    is_slower = [case.outcome is Outcome.FAILED for case in cases]
    blocks.append(table_of(BASELINE_TITLE, lines, is_slower))
    problems = [case.message for case in cases if case.outcome is not Outcome.PASSED]
    passed = f"No rate or CPU time is more than {options.tolerance:g}% worse than the baseline's."
    exit_code = GATE_FAILED if any(is_slower) else ExitCode.UNJUDGED if problems else 0
    verdict = Verdict(not problems, "\n".join(problems) or passed)
    return Result(title, blocks, verdict, published, data, exit_code)


def _details(rows: Mapping[str, Row]) -> Table:
    return table_of(
        "Each store",
        (
            {
                "Workload": name,
                "Store": store,
                "Rate": median(each.rate for each in rounds),
                "Slowest round": min(each.rate for each in rounds),
                "Fastest round": max(each.rate for each in rounds),
                "CPU µs": 1e6 * median(each.cost_s for each in rounds),
                "Limited by the client": "yes" if _is_client_bound(rounds) else None,
            }
            for name, row in rows.items()
            for store, rounds in row.items()
        ),
    )


def _is_client_bound(rounds: Sequence[Round]) -> bool:
    """One busy turn says little about the load generator."""
    return 2 * sum(each.is_client_bound for each in rounds) > len(rounds)


def _change(
    name: str,
    figure: str,
    own: Sequence[Round],
    peer: Sequence[Round],
    tolerance: float = TOLERANCE_PERCENT,
) -> Change:
    def spread(rounds: Sequence[Round]) -> Spread:
        values = [each.rate if figure == THROUGHPUT else 1000 * each.cost_s for each in rounds]
        return Spread({}, {name: {figure: [*values]}})

    (change,) = compare_spreads(spread(peer), spread(own), tolerance)
    return change


def _ratio(change: Change) -> str:
    if change.percent is None or change.interval is None:
        return "not measured"
    estimate, low, high = (1 + each / 100 for each in (change.percent, *change.interval))
    interval = f"{low:.2f}..{high:.2f}" if math.isfinite(high) else "too few rounds"
    return f"{estimate:.2f} ({interval})"
