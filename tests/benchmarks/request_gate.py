"""Fails when a request takes much more work than it did: `make requests-gate`.

Work is counted in calls of functions, Python's and C's. CPU time would say more, but a busy machine
doubles it. `make bench-gate` compares CPU time. On a busy machine, timers add some calls. A failed
comparison is therefore repeated, with the lowest count of each request in every tree.
"""

from __future__ import annotations

import io
import json
import subprocess
import sys
import tarfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.results import Result, table_of
from tests.benchmarks.limits import gate_result

if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence

RELEASES = ("6bf55c4", "483398b")
"""The baselines, oldest first. When you add a kind of request, add a commit that measures it."""

RECORDED = {
    "Cached GET": 123.0,
    "Cached GET, guarded": 136.0,
    "Cached GET 64 KiB": 198.0,
    "Uncached immediate GET": 262.0,
    "Uncached immediate HEAD, guarded": 291.0,
}
"""The baselines of the requests that no release measures yet."""

_ROUND_COUNT_MAX = 3
_ROOT = Path(__file__).parents[2]
_MEASURE = """
import asyncio, contextlib, io, json, os, re, tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
if not hasattr(os, "RWF_NOWAIT"):  # The baselines need it, and all trees must take the same path.
    os.RWF_NOWAIT, preadv = 8, os.preadv
    os.preadv = lambda descriptor, buffers, offset, _flags=0: preadv(descriptor, buffers, offset)
from tests.benchmarks.request_path import cases, measure
SCALE = 0.25
profiles = io.StringIO()
with tempfile.TemporaryDirectory(prefix="rucket-requests-") as name:
    with contextlib.redirect_stdout(profiles):
        costs = asyncio.run(measure(Path(name), scale=SCALE, round_count=1, profiles=True))
bodies = dict.fromkeys([1024, 65536, 1048576], b"")
counts = {case.name: case.count for case in cases(bodies, SCALE)}
totals = re.findall(r"^ +([0-9]+) function calls", profiles.getvalue(), re.M)
print(json.dumps({
    cost.workload: int(total) / counts[cost.workload]
    for cost, total in zip(costs, totals, strict=True)
}))
"""


def unpack(commit: str, directory: Path) -> None:
    """Puts the files of a commit there.

    Raises:
        subprocess.CalledProcessError: this clone hasn't got it.
    """
    command = ["git", "-C", str(_ROOT), "archive", commit, "rucket", "tests", "loadtests"]
    with tarfile.open(fileobj=io.BytesIO(subprocess.check_output(command))) as archive:
        archive.extractall(directory)


def count_calls(tree: Path) -> dict[str, float]:
    """How many functions a request of each kind calls in that tree."""
    counts: dict[str, float] = json.loads(
        subprocess.check_output([sys.executable, "-c", _MEASURE], cwd=tree)
    )
    return counts


def earliest_counts(releases: list[dict[str, float]]) -> dict[str, float]:
    """Takes each count from the oldest release that has it, so that small increases add up."""
    return {name: count for counts in reversed(releases) for name, count in counts.items()}


def lowest_counts(rounds: Sequence[dict[str, float]]) -> dict[str, float]:
    """Returns the lowest count of each request in several measurements of one tree."""
    return {name: min(counts[name] for counts in rounds) for name in rounds[0]}


def compare(before: dict[str, float], now: dict[str, float], tolerance: float) -> Result:
    """Fails if a request costs too much or cannot be compared."""
    rows = []
    for name in now | before:
        change, problem = None, ""
        if name not in before:
            problem = "NO BASELINE: add a commit that measures this request to RELEASES"
        elif name not in now:
            problem = "NO LONGER MEASURED"
        elif (change := now[name] / before[name] - 1) > tolerance:
            problem = "MORE THAN TOLERATED"
        percent = None if change is None else f"{change:+.0%}"
        rows.append(
            {"Request": name, "Calls": now.get(name), "Change": percent, "Problem": problem}
        )
    table = table_of("Function calls", rows, (bool(row["Problem"]) for row in rows))
    limit = f"A request may make {tolerance:.0%} more calls than in its baseline."
    return gate_result("Cost of requests", [table], limit)


def _benchmark(options: argparse.Namespace, folder: Path) -> Result:
    trees = []
    for number, commit in enumerate(options.beside):
        try:
            unpack(commit, folder / str(number))
        except subprocess.CalledProcessError as error:
            raise EndpointError(
                f"This clone does not have commit {commit}. Run `git fetch --unshallow`."
            ) from error
        trees.append(folder / str(number))
    rounds = []
    while True:
        with ThreadPoolExecutor() as pool:
            rounds.append(list(pool.map(count_calls, [*trees, _ROOT])))
        *releases, now = map(lowest_counts, zip(*rounds, strict=True))
        result = compare(earliest_counts([*releases, RECORDED]), now, options.tolerance)
        if not result.exit_code or len(rounds) == _ROUND_COUNT_MAX:
            return result


if __name__ == "__main__":
    parser = Benchmark("tests.benchmarks.request_gate", __doc__)
    parser.add_argument(
        "--beside", nargs="+", default=RELEASES, metavar="COMMIT", help="the baselines"
    )
    parser.add_argument(
        "--tolerance", type=float, default=0.2, help="allowed increase (default: 0.2, or 20%%)"
    )
    sys.exit(parser.run(_benchmark))
