"""Fails when a request takes much more work than it did: `make requests-gate`.

Work is counted in calls of functions, Python's and C's. CPU time would say more, but a busy machine
doubles it; the count is the same on every machine. `make bench-gate` compares CPU time.
"""

from __future__ import annotations

import argparse
import io
import json
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

RELEASES = ("6bf55c4", "483398b")
"""The baselines, oldest first. When you add a kind of request, add a commit that measures it."""

DEARER = 3
"""The exit code when a request has become dearer."""

_ROOT = Path(__file__).parents[2]
_MEASURE = """
import asyncio, contextlib, io, json, re, tempfile
from pathlib import Path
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


def compare(
    before: dict[str, float], now: dict[str, float], tolerance: float
) -> tuple[list[str], list[str]]:
    """Returns the report, and the requests that cost too much or cannot be compared."""
    lines: list[str] = []
    dearer: list[str] = []
    for name, count in now.items():
        line = f"{name:<22}{count:>9,.0f} calls"
        if name in before:
            change = count / before[name] - 1
            line += f"  {change:+.0%}"
            if change > tolerance:
                line += f": MORE THAN TOLERATED (+{tolerance:.0%})"
                dearer.append(name)
        else:
            line += "  NO BASELINE: add a commit that measures this request to RELEASES"
            dearer.append(name)
        lines.append(line)
    for name in sorted(before.keys() - now.keys()):
        lines.append(f"{name:<22}NO LONGER MEASURED")
        dearer.append(name)
    return lines, dearer


def main() -> int:
    """Prints the counts; the exit code says whether one has grown too much."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--beside", nargs="+", default=RELEASES, metavar="COMMIT", help="the baselines"
    )
    parser.add_argument("--tolerance", type=float, default=0.2, help="0.1 is a tenth (0.2)")
    options = parser.parse_args()
    releases = []
    for commit in options.beside:
        with tempfile.TemporaryDirectory(prefix="rucket-released-") as name:
            try:
                unpack(commit, Path(name))
            except subprocess.CalledProcessError:
                print(f"{commit} isn't in this clone: git fetch --unshallow", file=sys.stderr)
                return 2
            releases.append(count_calls(Path(name)))
    lines, dearer = compare(earliest_counts(releases), count_calls(_ROOT), options.tolerance)
    print("\n".join(lines))
    return DEARER if dearer else 0


if __name__ == "__main__":
    sys.exit(main())
