"""Run chaos scenarios against a server and verify its guarantees."""

from __future__ import annotations

import argparse
import random
import sys
import time
from contextlib import ExitStack, suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from chaos.cluster_stage import MEMBER_COUNTS, changing_cluster_stage, local_cluster_stage
from chaos.deployment_stage import local_deployment_stage
from chaos.errors import ChaosError
from chaos.execution import RunResult, run_scenario
from chaos.presentation import plan_lines, report_files, summary
from chaos.scenario import Requirement
from chaos.scenarios import CLUSTER_NAMES, SCENARIOS
from chaos.server_stage import external_stage, is_supported, local_stage, unmet_requirements
from chaos.stage import Stage
from rucket_platform.command_line import ExitCode, run_command
from rucket_platform.errors import PlatformError
from rucket_platform.invocation import harness_command
from rucket_platform.reports.folder import check_folder, write_folder
from rucket_platform.targets.reachability import check_reachable
from rucket_platform.targets.selection import add_options, endpoint_target
from rucket_platform.targets.stack import stack_hosts, stack_pods, stack_target
from rucket_platform.tools.progress import Progress
from rucket_platform.tools.toxiproxy import ensure_toxiproxy

if TYPE_CHECKING:
    from collections.abc import Sequence

    from chaos.scenario import Scenario
    from rucket_platform.targets.target import Target

_ALL = "all"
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
        unmet = unmet_requirements(scenario, has_endpoint=False, has_command=False)
        for need in sorted(scenario.needs):
            note = ": not available here, so the scenario would be skipped" if need in unmet else ""
            print(f"{'':{width}}  needs {need}{note}")
    return 0


def _run(options: argparse.Namespace) -> int:
    progress = Progress(Console(stderr=True))
    chosen = _select_scenarios(options.scenarios)
    if options.short:
        chosen = [_shortened(scenario) for scenario in chosen]
    check_folder(options.report)
    target = _external_target(options, progress)
    deployed = _deployed_stage(target, options, chosen, progress)
    needs_proxy = not all(scenario.targets_stack or scenario.rebalance for scenario in chosen)
    toxiproxy = ensure_toxiproxy(progress) if needs_proxy else Path()
    seeds = options.seed or _parse_seeds(str(random.SystemRandom().getrandbits(32)))
    started = datetime.now(UTC).isoformat(timespec="seconds")
    started_s = time.monotonic()
    results = []
    has_failed = False
    for seed in seeds:
        for scenario in chosen:
            planned = _with_random_faults(scenario, seed, options.members)
            if len(seeds) > 1:
                planned = replace(planned, name=f"{scenario.name} (seed {seed})")
            try:
                result = _run_or_skip(planned, target, deployed, options, toxiproxy, seed, progress)
            except PlatformError as error:
                if len(seeds) == 1:
                    raise
                has_failed = True  # The results of the remaining runs are still useful.
                result = RunResult(
                    planned,
                    seed,
                    skipped=f"the run could not be evaluated because of an error: {error}",
                )
            results.append(result)
            _print_status(result)
    name = target.name if target is not None else "Rucket"
    files = report_files(name, started, time.monotonic() - started_s, results)
    # Print the summary first, in case writing the report fails.
    text = f"seed {seeds[0]}" if len(seeds) == 1 else f"seeds {seeds[0]} to {seeds[-1]}"
    print(f"{summary(results)} ({text})", flush=True)
    write_folder(options.report, files)
    progress.log(f"report: {options.report / 'index.html'}")
    if all(result.skipped for result in results):
        raise ChaosError(
            "none of the selected scenarios can be run against this target. Run the `list` "
            "command to see their requirements."
        )
    if not all(result.passed for result in results if not result.skipped):
        return ExitCode.FAILED
    return ExitCode.UNJUDGED if has_failed else ExitCode.PASSED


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
    return [known[name] for name in names]


def _external_target(options: argparse.Namespace, progress: Progress) -> Target | None:
    if options.stack is not None:
        target = stack_target(options.stack, options.region, progress)
    elif options.endpoint is not None:
        target = endpoint_target(options.endpoint, options.s3_region, options.users)
    elif options.command is not None:
        raise ChaosError(
            "--command requires --endpoint. Set --endpoint to the address of the server that the "
            "command starts."
        )
    else:
        return None
    if options.command is None:
        check_reachable(target)
    return target


def _deployed_stage(
    target: Target | None,
    options: argparse.Namespace,
    chosen: Sequence[Scenario],
    progress: Progress,
) -> Stage | None:
    """Return a stage for the deployed stack.

    If the stack file sets `data: keep`, the user must first confirm the fault injection.
    """
    if target is None or options.stack is None:
        return None
    needs = {need for scenario in chosen for need in scenario.needs}
    hosts = (
        stack_hosts(options.stack, options.region, progress) if Requirement.HOSTS in needs else ()
    )
    pods = stack_pods(options.stack, options.region, progress) if Requirement.PODS in needs else ()
    persistent_nodes = [host.plan.host.name for host in hosts if host.keeps_data]
    persistent_nodes += [pod.name for pod in pods if pod.keeps_data]
    if persistent_nodes and not options.yes:
        _confirm(options.stack, persistent_nodes)
    return Stage(target, (), hosts=hosts, pods=pods)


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
        f"{warning}. The scenarios kill processes, fill a disk and restart a node.", file=sys.stderr
    )
    if input("Type the name of the stack to continue: ").strip() != stack:
        raise ChaosError(
            "the name that you typed does not match the stack's name, so no fault was injected"
        )


def _run_or_skip(
    scenario: Scenario,
    target: Target | None,
    deployed: Stage | None,
    options: argparse.Namespace,
    toxiproxy: Path,
    seed: int,
    progress: Progress,
) -> RunResult:
    command = options.command
    unmet = unmet_requirements(
        scenario,
        has_endpoint=target is not None,
        has_command=command is not None,
        host_count=len(deployed.hosts) if deployed else 0,
        pod_count=len(deployed.pods) if deployed else 0,
    )
    if unmet:
        return RunResult(scenario, seed, skipped=f"needs {'; '.join(unmet)}")
    typical_duration = "1 to 4 min" if scenario.rebalance else f"{scenario.duration_s + 8:.0f} s"
    if scenario.generate_faults is not None:
        for line in (f"{scenario.name}: fault plan for seed {seed}", *plan_lines(scenario)):
            progress.log(line)
    with ExitStack() as stack:
        stack.enter_context(progress.step(scenario.name, typical_duration=typical_duration))
        if Requirement.DEPLOYMENT in scenario.needs:
            stage = stack.enter_context(local_deployment_stage(scenario, toxiproxy))
        elif scenario.rebalance is not None:
            stage = stack.enter_context(changing_cluster_stage(scenario, scenario.rebalance))
        elif Requirement.CLUSTER in scenario.needs:
            count = max(options.members, scenario.member_count_min)
            stage = stack.enter_context(local_cluster_stage(scenario, toxiproxy, count))
        elif scenario.targets_stack:
            assert deployed is not None, "a stack has hosts or pods"
            stage = deployed
        elif target is None:
            stage = stack.enter_context(local_stage(scenario, toxiproxy))
        else:
            stage = stack.enter_context(external_stage(target, command, toxiproxy))
        return run_scenario(scenario, stage, seed, progress)


def _print_status(result: RunResult) -> None:
    if result.skipped:
        print(f"SKIPPED {result.scenario.name}: {result.skipped}")
        return
    print(f"{'passed' if result.passed else 'FAILED'} {result.scenario.name}", flush=True)
    if result.scenario.targets_stack:
        for event in result.events:
            ready_after_s = event.end_s - event.repair_start_s
            print(
                f"    {event.name}: the node took {ready_after_s:.1f} s to become ready during "
                "recovery"
            )
    for verdict in result.verdicts:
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
        help="scenario names, or `all`. The host-* and pod-* scenarios inject faults into a "
        "deployed stack, and run only if you name them explicitly",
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
