"""Runs seeds of the whole product: ``python -m tests.simulation.product 0..300``."""

from __future__ import annotations

import argparse
import gc
import logging
import sys
import traceback
from collections import Counter, defaultdict
from dataclasses import replace
from functools import partial

from rucket_platform.histories.regions.workload import plan as stories
from tests.simulation.product.conflicts import run as conflicts
from tests.simulation.product.features import run as features
from tests.simulation.product.features.overlaps import format_report
from tests.simulation.product.features.plan import Feature, Metadata, Plan
from tests.simulation.product.features.scenarios import SCENARIOS, run_scenario
from tests.simulation.product.features.triage import failure_kind, restricted, shrink
from tests.simulation.product.guarantees import run as guarantees
from tests.simulation.product.transfers import run as transfers
from tests.simulation.product.world.deployment import ProductFailedError
from tests.simulation.seeds import parse_seeds

_COMMAND = "python -m tests.simulation.product"
_OPTIONS = {
    "features": ("shrink", "only", "without", "metadata", "scenario"),
    "guarantees": ("story", "fault"),
}


def _run_features(options, seed, listener):
    if options.scenario:
        return run_scenario(options.scenario, seed, listener)
    kept = frozenset(Feature if options.only is None else options.only)
    plan = restricted(Plan.of(seed, options.metadata), kept.difference(options.without or ()))
    return features.run_seed(seed, plan, listener=listener)


def _run_guarantees(options, seed, listener):
    plan = stories.Plan.of(seed)
    if options.fault:
        plan = replace(plan, rounds=tuple(replace(it, fault=options.fault) for it in plan.rounds))
    plan = replace(plan, stories=tuple(options.story or plan.stories))
    return guarantees.run_seed(seed, plan, listener=listener)


_WORKLOADS = {
    "features": _run_features,
    "conflicts": lambda _, seed, listener: conflicts.run_seed(seed, listener),
    "guarantees": _run_guarantees,
    "transfers": lambda _, seed, listener: transfers.run_seed(seed, listener),
}


def _features(text):
    return [Feature(each) for each in text.split(",") if each]


def _parse_options():
    parser = argparse.ArgumentParser(prog=_COMMAND)
    parser.add_argument("seeds", nargs="?", type=parse_seeds, default=range(20), help="a..b")
    parser.add_argument("--workload", choices=_WORKLOADS, default="features")
    parser.add_argument("--replay", type=int, metavar="SEED", help="run one, and print every step")
    add = parser.add_argument_group("options of the workload `features`").add_argument
    add("--shrink", type=int, metavar="SEED", help="find the features that a failure needs")
    add("--only", type=_features, metavar="A,B", help="switch off all other features")
    add("--without", type=_features, metavar="A,B", help="switch features off")
    add("--metadata", type=Metadata, choices=Metadata, help="`database` gives every seed a cluster")
    add("--scenario", choices=SCENARIOS, metavar="NAME", help="run a directed run")
    add = parser.add_argument_group("options of the workload `guarantees`").add_argument
    add("--story", action="append", choices=stories.STORIES, help="replace each seed's stories")
    add("--fault", type=stories.Fault, choices=stories.Fault, help="use it in every round")
    options = parser.parse_args()
    for workload, names in _OPTIONS.items():
        for name in names:
            if workload != options.workload and getattr(options, name) is not None:
                parser.error(f"--{name} needs --workload {workload}")
    return options


def _replay_command(options, seed):
    words = [_COMMAND, f"--workload {options.workload} --replay {seed}"]
    words += [f"--story {name}" for name in options.story or ()]
    for name in ("only", "without", "metadata", "scenario", "fault"):
        if (value := getattr(options, name)) is not None:
            words.append(f"--{name}={','.join(value) if isinstance(value, list) else value}")
    return " ".join(words)


def _kinds(error):
    return error.kinds if isinstance(error, guarantees.BreachError) else [failure_kind(error)]


def main():
    """Runs the seeds, reports what the successful seeds have covered, and groups the failures."""
    options, say = _parse_options(), partial(print, flush=True)
    is_replay = options.replay is not None
    if is_replay:
        logging.basicConfig(stream=sys.stdout, format="server log: %(message)s")
    else:
        logging.disable()
    if options.shrink is not None:
        return shrink(options.shrink, say, options.metadata)
    pairs, counts, failures = Counter(), Counter(), defaultdict(list)
    for seed in [options.replay] if is_replay else options.seeds:
        gc.collect()
        gc.freeze()  # Each run ends with a collection, which need not scan the modules.
        try:
            result = _WORKLOADS[options.workload](options, seed, print if is_replay else None)
        except ProductFailedError as failure:
            if is_replay:
                traceback.print_exception(failure.error, limit=-4, file=sys.stdout)
            say(f"{failure}\n  Replay it with: {_replay_command(options, seed)}")
            for kind in _kinds(failure.error):
                failures[kind].append(seed)
            continue
        pairs.update(result.pairs)
        counts.update(result.counts)
        say(f"seed {seed}: {result.digest[:12]}, {result.end_s:.0f} s")
    if options.workload == "features" and not is_replay and not options.scenario:
        say(format_report(pairs))
    if counts:
        say("Covered:", ", ".join(f"{name} {count}" for name, count in sorted(counts.items())))
    say(f"{len(set().union(*failures.values()))} failed")
    for kind, seeds in sorted(failures.items(), key=lambda each: -len(each[1])):
        say(f"{len(seeds):>4} {kind}\n     seeds {' '.join(map(str, seeds))}")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
