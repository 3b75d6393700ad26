"""Runs the cluster simulator, and prints how many runs reached each situation.

::

    python -m tests.simulation.cluster 0..300                     seeded runs
    python -m tests.simulation.cluster --scenario all 0..5        every scenario with five seeds
    python -m tests.simulation.cluster --replay 17                one run with its trace
"""

from __future__ import annotations

import argparse
import itertools
import logging
import sys
import time
from collections import Counter

from tests.simulation.cluster.run import ClusterFailedError, run_seed
from tests.simulation.cluster.scenarios import SCENARIOS
from tests.simulation.cluster.situations import Situation
from tests.simulation.seeds import parse_seeds


def main(arguments: list[str] | None = None) -> int:
    """Returns 1 if a run fails."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.cluster")
    parser.add_argument("seeds", nargs="?", type=parse_seeds, default=range(20), help="a..b")
    parser.add_argument("--replay", type=int, metavar="SEED", help="run one seed with its trace")
    parser.add_argument("--scenario", choices=["all", *SCENARIOS], help="run a directed scenario")
    options = parser.parse_args(arguments)
    seeds, listener = (options.seeds, None) if options.replay is None else ([options.replay], print)
    scenarios = list(SCENARIOS) if options.scenario == "all" else [options.scenario]
    totals: Counter[Situation] = Counter()
    failed_count, started_s = 0, time.process_time()
    for scenario, seed in itertools.product(scenarios, seeds):
        try:
            report = run_seed(seed, scenario, listener=listener)
        except ClusterFailedError as error:
            print(error, flush=True)
            failed_count += 1
        else:
            print(report, flush=True)
            totals.update(report.reached.keys())
    run_count = len(scenarios) * len(seeds)
    if run_count > 1:
        print("\nPassed runs that reached each situation:")
        for situation in Situation:
            print(f"{totals[situation]:6}  {situation}{'' if totals[situation] else ' (never)'}")
    print(
        f"{failed_count} failed of {run_count}, in {time.process_time() - started_s:.0f} s of CPU"
    )
    return 1 if failed_count else 0


if __name__ == "__main__":
    logging.disable()  # The nodes log every injected fault.
    sys.exit(main())
