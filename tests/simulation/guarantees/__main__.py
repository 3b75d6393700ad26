"""Checks the guarantees between regions: ``python -m tests.simulation.guarantees 0..1000``."""

from __future__ import annotations

import argparse
import logging
import sys
import time
from collections import defaultdict
from dataclasses import replace
from functools import partial

from rucket_platform.histories.regions.workload.plan import STORIES, Fault, Plan
from tests.simulation.guarantees.run import run_seed, run_seeds
from tests.simulation.seeds import parse_seeds

_SEEDS_SHOWN = 20
_say = partial(print, flush=True)


def _parse_options():
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.guarantees")
    parser.add_argument("seeds", nargs="?", type=parse_seeds, default=range(20), help="a..b")
    parser.add_argument(
        "--replay", type=int, metavar="SEED", help="print every request and the servers' logs"
    )
    parser.add_argument(
        "--story", action="append", choices=STORIES, help="replace the stories of each seed"
    )
    parser.add_argument("--fault", type=Fault, choices=Fault, help="use it in every round")
    parser.add_argument("--quiet", action="store_true", help="print only the summary")
    return parser.parse_args()


def _plan(options, seed):
    plan = Plan.of(seed)
    if options.fault:
        plan = replace(plan, rounds=tuple(replace(it, fault=options.fault) for it in plan.rounds))
    return replace(plan, stories=tuple(options.story)) if options.story else plan


def _replay(options):
    lines = []

    def collect_logs(scheduler):
        class Handler(logging.Handler):
            def emit(self, record):
                process = scheduler.current_process
                text = f"log of {process.name if process else 'a server'}: {record.getMessage()}"
                lines.append((scheduler.now_s, f"{scheduler.now_s:.3f} {text}"))

        logging.basicConfig(level=logging.INFO, handlers=[Handler()])

    result = run_seed(options.replay, _plan(options, options.replay), on_start=collect_logs)
    for call in result.history.calls:
        entries = (f"\n        {' '.join(filter(None, entry))}" for entry in call.entries)
        lines.append((call.started_s, f"{call}{''.join(entries)}"))
    lines += [(fault.started_s, str(fault)) for fault in result.schedule.faults]
    lines += [(it, f"{it:.3f} the regions have caught up") for it in result.schedule.settled_s]
    for _, line in sorted(lines, key=lambda each: each[0]):
        _say(line)
    _say(result.description)
    for _, text in result.problems():
        _say(" ", text)
    return 1 if result.problems() else 0


def main():
    """Runs the seeds, and groups their failures by kind."""
    options = _parse_options()
    if options.replay is not None:
        return _replay(options)
    failures = defaultdict(list)
    for seed, result in run_seeds(options.seeds, partial(_plan, options)):
        first_of_kind = dict(reversed(result.problems()))
        for kind in first_of_kind:
            failures[kind].append(seed)
        if not options.quiet:
            _say(result.description, *first_of_kind.values(), sep="\n  ")
    failed = {seed for seeds in failures.values() for seed in seeds}
    _say(
        f"{len(failed)} of {len(options.seeds)} seeds failed, {time.process_time():.0f} CPU seconds"
    )
    for kind, seeds in sorted(failures.items()):
        _say(f"{len(seeds):>4} {kind}\n     seeds {' '.join(map(str, seeds[:_SEEDS_SHOWN]))}")
    if failed:
        stories = "".join(f" --story {name}" for name in options.story or ())
        stories += f" --fault {options.fault}" if options.fault else ""
        _say(f"Replay with: python -m tests.simulation.guarantees --replay {min(failed)}{stories}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
