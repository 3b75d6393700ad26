"""Measure the errors of `rucketctl load size`. Requires root, for cgroups.

Two clusters with different node counts and CPU shares take turns in running each workload. Each run
predicts the capacity of the other cluster, and is the truth for the other cluster's prediction.
"""

import argparse
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from itertools import permutations
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

from loadtests.bench.hardware.cpu_groups import cpu_groups
from loadtests.bench.sizing.clusters import Setup, limited_cluster, measure, predict
from loadtests.presentation import table_text
from rucket_platform.command_line import ExitCode, number, positive_int, run_command
from rucket_platform.reports.content import Table

ERROR_PERCENT_MAX = 25
WORKLOADS = sorted(Path(__file__).parent.glob("*.toml"))
SETUPS = (Setup(3, 0.3), Setup(5, 0.15))


class Prediction(NamedTuple):
    """The predicted and the measured requests per second of the cluster `to`, in each round."""

    workload: str
    source: Setup
    to: Setup
    predicted: Sequence[float]
    measured: Sequence[float]
    bottlenecks: Sequence[str]

    @property
    def error_percent(self) -> float:
        """The error of the mean prediction. A positive error promises too much."""
        return _error_percent(fmean(self.predicted), fmean(self.measured))


def main(arguments: Sequence[str] | None = None) -> int:
    """Return 0 if all errors are within the limit, 1 if not, or 2 if a run failed."""
    parser = argparse.ArgumentParser(prog="python -m loadtests.bench.sizing", description=__doc__)
    add = parser.add_argument
    add("workloads", metavar="FILE", type=Path, nargs="*", default=WORKLOADS)
    add(
        "--clusters",
        metavar="NODESxCORES",
        type=_setup,
        nargs=2,
        default=SETUPS,
        help=f"default: {' '.join(map(str, SETUPS))}",
    )
    add("--rounds", metavar="N", type=positive_int, default=2, help="default: %(default)s")
    add("--duration-s", metavar="N", type=positive_int, default=12, help="default: %(default)s")
    add("--report", metavar="DIR", type=Path, default=Path("dist/sizing"), help="for all runs")
    parser.set_defaults(run=_run)
    return run_command(parser, arguments)


def _setup(text: str) -> Setup:
    nodes, _, cores = text.partition("x")
    if not nodes.isdecimal() or int(nodes) < 3:
        raise argparse.ArgumentTypeError("expected at least 3 nodes and a share, such as 3x0.2")
    return Setup(int(nodes), number(0.1, 64)(cores))


def _run(options: argparse.Namespace) -> int:
    predictions = list(_predictions(options))
    table = errors_table(predictions)
    print(table_text(table))
    print(f"{len(table.failed_rows)} of {len(table.rows)} errors exceed {ERROR_PERCENT_MAX}%.")
    return ExitCode.FAILED if table.failed_rows else ExitCode.PASSED


def _predictions(options: argparse.Namespace) -> Iterator[Prediction]:
    setups: Sequence[Setup] = options.clusters
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="rucket-bench-")))
        groups = stack.enter_context(cpu_groups(1 + sum(setup.node_count for setup in setups)))
        generator, *free = groups
        targets = []
        for side, setup in enumerate(setups):
            own, free = free[: setup.node_count], free[setup.node_count :]
            cluster = limited_cluster(own, setup.cores, folder / str(side))
            targets.append(stack.enter_context(cluster))
        for workload in options.workloads:
            runs: list[dict[Path, float]] = [{} for _ in setups]
            for round_number in range(1, options.rounds + 1):
                for side, setup in enumerate(setups):
                    report = options.report / f"{workload.stem}-{side}-{setup}-{round_number}"
                    rate = measure(targets[side], generator, workload, options.duration_s, report)
                    print(f"{workload.stem} on {setup}: {rate:,.1f}/s", file=sys.stderr)
                    runs[side][report] = rate
            for source, to in permutations(range(len(setups))):
                plans = [predict(report, setups[to], folder / "plan") for report in runs[source]]
                rates, bottlenecks = zip(*plans, strict=True)
                measured = list(runs[to].values())
                yield Prediction(
                    workload.stem, setups[source], setups[to], rates, measured, bottlenecks
                )


def errors_table(predictions: Sequence[Prediction]) -> Table:
    """Return a row for each prediction. The failed rows exceed the limit."""
    return Table(
        "",
        ("workload", "from", "to", "predicted/s", "measured/s", "error", "by round", "bottleneck"),
        tuple(
            (
                each.workload,
                str(each.source),
                str(each.to),
                fmean(each.predicted),
                fmean(each.measured),
                f"{each.error_percent:+.0f}%",
                " ".join(
                    f"{_error_percent(*pair):+.0f}%"
                    for pair in zip(each.predicted, each.measured, strict=True)
                ),
                ",".join(dict.fromkeys(each.bottlenecks)),
            )
            for each in predictions
        ),
        frozenset(
            n for n, each in enumerate(predictions) if abs(each.error_percent) > ERROR_PERCENT_MAX
        ),
    )


def _error_percent(predicted: float, measured: float) -> float:
    return 100 * (predicted / measured - 1)


if __name__ == "__main__":
    sys.exit(main())
