"""Run chaos scenarios against a server and verify its guarantees."""

from __future__ import annotations

import argparse
import random
import sys
import time
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from chaos.drills import DRILLS
from chaos.errors import ChaosError
from chaos.execution import RunResult
from chaos.presentation import overall_verdict, report_files
from chaos.scenario import Requirement
from chaos.scenarios import CLUSTER_NAMES, SCENARIOS
from chaos.session import Session
from chaos.stages.cluster_stage import MEMBER_COUNTS
from chaos.stages.server_stage import is_supported, unmet_requirements
from chaos.tailoring import with_node, with_objectives
from rucket_platform.command_line import ExitCode, run_command
from rucket_platform.errors import PlatformError
from rucket_platform.invocation import harness_command
from rucket_platform.reports.folder import check_folder, write_folder
from rucket_platform.targets.selection import add_options
from rucket_platform.tools.progress import Progress

if TYPE_CHECKING:
    from collections.abc import Sequence

    from chaos.scenario import Scenario

_ALL = "all"
_OBJECTIVE_S_MAX = 240
"""The limit of --max-rto-s. A fault on a deployed stack clears itself after five minutes."""
_BUSY_LOAD_PER_CORE = 3.0


def main(arguments: Sequence[str] | None = None) -> int:
    """Return 0 if every scenario passes, 1 if any fails, or 2 if there is no verdict."""
    return run_command(_parser(), arguments)


def _list(_: argparse.Namespace) -> int:
    width = max(len(CLUSTER_NAMES.get(scenario.name, scenario.name)) for scenario in SCENARIOS)
    for scenario in SCENARIOS:
        print(f"{CLUSTER_NAMES.get(scenario.name, scenario.name):{width}}  {scenario.description}")
        if scenario.name in CLUSTER_NAMES:
            print(f"{'':{width}}  also named {scenario.name}")
        if CLUSTER_NAMES.get(scenario.name, scenario.name) in DRILLS:
            print(f"{'':{width}}  with --stack, runs against the deployed nodes instead")
        unmet = unmet_requirements(scenario, has_endpoint=False, has_command=False)
        for need in sorted(scenario.needs):
            note = ": not available here, so the scenario would be skipped" if need in unmet else ""
            print(f"{'':{width}}  needs {need}{note}")
    return 0


def _run(options: argparse.Namespace) -> int:
    progress = Progress(Console(stderr=True))
    chosen = _tailored(_select_scenarios(options.scenarios), options)
    check_folder(options.report)
    session = Session(options, chosen, progress)
    if (nodes := session.persistent_nodes(chosen)) and not options.yes:
        _confirm(options.stack, nodes)
    seeds = options.seed or _parse_seeds(str(random.SystemRandom().getrandbits(32)))
    started = datetime.now(UTC).isoformat(timespec="seconds")
    started_s = time.monotonic()
    results = []
    for seed in seeds:
        for scenario in chosen:
            planned = _with_random_faults(scenario, seed, options.members)
            if len(seeds) > 1:
                planned = replace(planned, name=f"{scenario.name} (seed {seed})")
            try:
                result = session.run(planned, seed)
            except PlatformError as error:
                if len(seeds) * len(chosen) == 1 or _follows_interrupt(error):
                    raise
                # The results of the other runs are still useful.
                reason = f"the run could not be evaluated because of an error: {error}"
                result = RunResult(planned, seed, skipped=reason, is_error=True)
            results.append(result)
            _print_status(result)
    verdict = overall_verdict(results, allow_skips=options.allow_skips)
    # Print the summary first, in case writing the report fails.
    text = f"seed {seeds[0]}" if len(seeds) == 1 else f"seeds {seeds[0]} to {seeds[-1]}"
    print(f"{verdict.sentence} ({text})", flush=True)
    files = report_files(
        session.name,
        started,
        time.monotonic() - started_s,
        results,
        product=session.product,
        allow_skips=options.allow_skips,
    )
    write_folder(options.report, files)
    progress.log(f"report: {options.report / 'index.html'}")
    if verdict.exit_code == ExitCode.UNJUDGED:
        raise ChaosError(_reason_for_no_verdict(results))
    return verdict.exit_code


def _follows_interrupt(error: BaseException | None) -> bool:
    """Return whether an error occurred during the cleanup after an interrupt."""
    return error is not None and (
        isinstance(error, KeyboardInterrupt) or _follows_interrupt(error.__context__)
    )


def _reason_for_no_verdict(results: Sequence[RunResult]) -> str:
    if errors := [result for result in results if result.is_error]:
        return f"{errors[0].scenario.name}: {errors[0].skipped}"
    if all(result.skipped for result in results):
        return (
            "none of the selected scenarios can be run against this target. Run the `list` "
            "command to see their requirements."
        )
    return "some of the requested scenarios did not run. Pass --allow-skips to accept that."


def _tailored(chosen: list[Scenario], options: argparse.Namespace) -> list[Scenario]:
    """Apply the options to the scenarios, and refuse an option that would have no effect."""
    if options.stack is not None:
        # `all` never includes a drill.
        named = {CLUSTER_NAMES.get(name, name) for name in options.scenarios} & DRILLS.keys()
        chosen = [
            replace(DRILLS[name], name=scenario.name)
            if (name := CLUSTER_NAMES.get(scenario.name, scenario.name)) in named
            else scenario
            for scenario in chosen
        ]
    if options.node is not None:
        aimed = [with_node(scenario, options.node, options.members) for scenario in chosen]
        if not any(aimed):
            raise ChaosError("--node needs a scenario whose faults hit one node, such as host-kill")
        chosen = [new or old for new, old in zip(aimed, chosen, strict=True)]
    if (options.max_rpo_s, options.max_rto_s) != (None, None):
        if not any(Requirement.FRONT in scenario.needs for scenario in chosen):
            raise ChaosError("--max-rpo-s and --max-rto-s need region-lost or region-lost-alone")
        chosen = [with_objectives(one, options.max_rpo_s, options.max_rto_s) for one in chosen]
    return [_shortened(scenario) for scenario in chosen] if options.short else chosen


def _with_random_faults(scenario: Scenario, seed: int, member_count: int) -> Scenario:
    """Generate the scenario's faults from `seed` if the scenario is randomized."""
    if scenario.generate_faults is None:
        return scenario
    return scenario.generate_faults(scenario, seed, member_count, is_supported)


def _shortened(scenario: Scenario) -> Scenario:
    """Return the short form of the scenario, if it has one."""
    if scenario.rebalance is None:
        return scenario
    return replace(scenario, rebalance=scenario.rebalance.shortened())


def _select_scenarios(names: Sequence[str]) -> list[Scenario]:
    known = {scenario.name: scenario for scenario in SCENARIOS}
    known |= {new: replace(known[old], name=new) for old, new in CLUSTER_NAMES.items()}
    if unknown := [name for name in names if name not in known and name != _ALL]:
        raise ChaosError(f"unknown scenario {unknown[0]}. Choose from: {', '.join(known)}")
    if _ALL in names:
        # Host and pod scenarios run only when they are named explicitly.
        return [
            scenario
            for scenario in SCENARIOS
            if not scenario.targets_stack or scenario.name in names
        ]
    return [known[name] for name in dict.fromkeys(names)]


def _confirm(stack: str, hosts: Sequence[str]) -> None:
    """Ask the user to confirm fault injection on a stack whose stack file sets `data: keep`.

    Raises:
        ChaosError: The user did not confirm, or stdin is not a terminal.
    """
    warning = (
        f"stack {stack} keeps its data (data: keep), and faults would be injected on "
        f"{', '.join(hosts)}"
    )
    if not sys.stdin.isatty():
        raise ChaosError(f"{warning}. Pass --yes to confirm")
    print(
        f"{warning}. The scenarios can kill and restart nodes, cut links and fill disks.",
        file=sys.stderr,
    )
    print("Type the name of the stack to continue: ", end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().strip() != stack:
        raise ChaosError(
            "the name that you typed does not match the stack's name, so no fault was injected"
        )


def _print_status(result: RunResult) -> None:
    if result.skipped:
        print(
            f"{'ERROR' if result.is_error else 'SKIPPED'} {result.scenario.name}: {result.skipped}"
        )
        return
    print(f"{'passed' if result.passed else 'FAILED'} {result.scenario.name}", flush=True)
    for finding in result.findings:
        if not finding.works:
            print(f"    left out: {finding}")
    if result.scenario.targets_stack and Requirement.DEPLOYMENT not in result.scenario.needs:
        for event in result.events:
            ready_after_s = event.end_s - event.repair_start_s
            print(
                f"    {event.name}: the node took {ready_after_s:.1f} s to become ready during "
                "recovery"
            )
    for verdict in result.verdicts:
        if verdict.figures:
            print(f"    {verdict.observed}", flush=True)
        if verdict.guarantee == "recovery" and result.scenario.targets_stack and verdict.passed:
            print(
                f"    recovery time after the fault: {verdict.observed}",
                flush=True,
            )
        if not verdict.passed:
            for problem in verdict.problems:
                print(f"    {verdict.guarantee}: {problem}", flush=True)
    if not result.passed and result.load_per_core > _BUSY_LOAD_PER_CORE:
        print(
            f"    the machine was busy ({result.load_per_core:.0f} runnable processes per core), "
            "so the timings may be inaccurate"
        )


def _parse_seeds(text: str) -> range:
    """Parse a single seed (`7`) or an inclusive range of seeds (`1..50`)."""
    first, dots, last = text.partition("..")
    with suppress(ValueError):
        if seeds := range(int(first), int(last if dots else first) + 1):
            return seeds
    raise argparse.ArgumentTypeError(
        f"{text} is not a valid seed or range. Use a number such as 7 or a range such as 1..50."
    )


def _parse_objective(text: str) -> float:
    with suppress(ValueError):
        if 0 <= float(text) <= _OBJECTIVE_S_MAX:
            return float(text)
    raise argparse.ArgumentTypeError(f"{text} is not a number from 0 to {_OBJECTIVE_S_MAX}")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=harness_command("chaos", "chaos"), description=__doc__)
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    listing = commands.add_parser("list", help="list the scenarios and what each scenario verifies")
    listing.set_defaults(run=_list)
    run = commands.add_parser("run", help="run scenarios")
    run.set_defaults(run=_run)
    run.add_argument(
        "scenarios",
        nargs="+",
        metavar="SCENARIO",
        help="scenario names, or `all`. Scenarios that inject faults into the nodes of a "
        "deployed stack run only if you name them explicitly",
    )
    run.add_argument("--report", metavar="DIR", type=Path, default=Path("dist/chaos"))
    run.add_argument(
        "--members",
        type=int,
        choices=MEMBER_COUNTS,
        default=MEMBER_COUNTS[0],
        help="number of nodes in cluster scenarios (%(default)s)",
    )
    run.add_argument(
        "--short",
        action="store_true",
        help=(
            "shorten the rebalancing scenarios: use fewer objects, and do not wait for surplus "
            "replicas to be deleted"
        ),
    )
    run.add_argument(
        "--seed",
        type=_parse_seeds,
        metavar="N[..M]",
        help="seed for the workload and for random faults. A range such as 1..50 runs once per "
        "seed",
    )
    run.add_argument(
        "--node",
        metavar="NAME",
        help="target of the faults that hit one node: a node's name, `leader` or `follower`",
    )
    for flag, meaning in (
        ("--max-rpo-s", "age of the oldest write that a lost region may not have replicated"),
        ("--max-rto-s", "time that clients may need to fail over from a lost region"),
    ):
        run.add_argument(flag, metavar="SECONDS", type=_parse_objective, help=meaning)
    run.add_argument(
        "--conditional-writes",
        choices=("auto", "on", "off"),
        default="auto",
        help="`auto` probes servers other than Rucket, and omits the conditions that do not work",
    )
    run.add_argument(
        "--canary",
        action="store_true",
        help="also run the canary of `rucketctl watch`, and fail if it reports damage",
    )
    run.add_argument(
        "--allow-skips",
        action="store_true",
        help="do not exit with 2 if the target or this machine cannot run some of the scenarios",
    )
    add_options(run)
    run.add_argument(
        "--yes",
        action="store_true",
        help="do not ask for confirmation before injecting faults into a stack with `data: keep`",
    )
    run.add_argument(
        "--command",
        metavar="COMMAND",
        help="command that starts the server at --endpoint. Required by scenarios that restart "
        "the server",
    )
    return parser


if __name__ == "__main__":
    sys.exit(main())
