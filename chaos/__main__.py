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

from chaos.cluster_stage import MEMBER_COUNTS, changing_cluster_stage, own_cluster_stage
from chaos.deployment_stage import own_deployment_stage
from chaos.errors import ChaosError
from chaos.execution import RunResult, play
from chaos.presentation import plan_lines, report_files, summary
from chaos.scenario import Need
from chaos.scenarios import CLUSTER_NAMES, SCENARIOS
from chaos.server_stage import can_meet, foreign_stage, own_stage, unmet_needs
from chaos.stage import Stage
from rucket_platform.command_line import ExitCode, run_command
from rucket_platform.errors import PlatformError
from rucket_platform.invocation import harness_command
from rucket_platform.reports.folder import check_folder, write_folder
from rucket_platform.targets.choice import add_options, endpoint_target
from rucket_platform.targets.reach import check_reachable
from rucket_platform.targets.stack import stack_hosts, stack_pods, stack_target
from rucket_platform.tools.progress import Progress
from rucket_platform.tools.toxiproxy import ensure_toxiproxy

if TYPE_CHECKING:
    from collections.abc import Sequence

    from chaos.scenario import Scenario
    from rucket_platform.targets.target import Target

_ALL = "all"
_BUSY_SHARE = 3.0


def main(arguments: Sequence[str] | None = None) -> int:
    """Return 0 if every scenario passes, 1 if any fails, or 2 if there is no verdict."""
    return run_command(_parser(), arguments)


def _list(_: argparse.Namespace) -> int:
    width = max(len(CLUSTER_NAMES.get(scenario.name, scenario.name)) for scenario in SCENARIOS)
    for scenario in SCENARIOS:
        print(f"{CLUSTER_NAMES.get(scenario.name, scenario.name):{width}}  {scenario.about}")
        if scenario.name in CLUSTER_NAMES:
            print(f"{'':{width}}  also named {scenario.name}")
        unmet = unmet_needs(scenario, has_endpoint=False, has_command=False)
        for need in sorted(scenario.needs):
            note = ": not available here, so the scenario would be skipped" if need in unmet else ""
            print(f"{'':{width}}  needs {need}{note}")
    return 0


def _run(options: argparse.Namespace) -> int:
    progress = Progress(Console(stderr=True))
    chosen = _chosen(options.scenarios)
    if options.short:
        chosen = [_shortened(scenario) for scenario in chosen]
    check_folder(options.report)
    target = _foreign_target(options, progress)
    deployed = _deployed_stage(target, options, chosen, progress)
    breaks_networks = not all(scenario.breaks_stack or scenario.rebalance for scenario in chosen)
    toxiproxy = ensure_toxiproxy(progress) if breaks_networks else Path()
    seeds = options.seed or _seeds(str(random.SystemRandom().getrandbits(32)))
    started = datetime.now(UTC).isoformat(timespec="seconds")
    started_s = time.monotonic()
    evaluated = []
    has_failed = False
    for seed in seeds:
        for scenario in chosen:
            drawn = _drawn(scenario, seed, options.members)
            if len(seeds) > 1:
                drawn = replace(drawn, name=f"{scenario.name} (seed {seed})")
            try:
                one = _evaluated(drawn, target, deployed, options, toxiproxy, seed, progress)
            except PlatformError as error:
                if len(seeds) == 1:
                    raise
                has_failed = True  # The results of the remaining runs are still useful.
                one = RunResult(
                    drawn, seed, skipped=f"the run ended without a pass or fail result: {error}"
                )
            evaluated.append(one)
            _print_status(one)
    name = target.name if target is not None else "Rucket"
    files = report_files(name, started, time.monotonic() - started_s, evaluated)
    # Print the summary first, in case writing the report fails.
    text = f"seed {seeds[0]}" if len(seeds) == 1 else f"seeds {seeds[0]} to {seeds[-1]}"
    print(f"{summary(evaluated)} ({text})", flush=True)
    write_folder(options.report, files)
    progress.say(f"report: {options.report / 'index.html'}")
    if all(one.skipped for one in evaluated):
        raise ChaosError(
            "none of the selected scenarios can be run against this target. Run the `list` "
            "command to see their requirements."
        )
    if not all(one.passed for one in evaluated if not one.skipped):
        return ExitCode.FAILED
    return ExitCode.UNJUDGED if has_failed else ExitCode.PASSED


def _drawn(scenario: Scenario, seed: int, member_count: int) -> Scenario:
    """Generate the scenario's faults from `seed` if the scenario is randomized."""
    if scenario.draw is None:
        return scenario
    return scenario.draw(scenario, seed, member_count, can_meet)


def _shortened(scenario: Scenario) -> Scenario:
    """Return the short form of the scenario, if it has one."""
    if scenario.rebalance is None:
        return scenario
    return replace(scenario, rebalance=scenario.rebalance.shortened())


def _chosen(names: Sequence[str]) -> list[Scenario]:
    known = {scenario.name: scenario for scenario in SCENARIOS}
    known |= {new: replace(known[old], name=new) for old, new in CLUSTER_NAMES.items()}
    if unknown := [name for name in names if name not in known and name != _ALL]:
        raise ChaosError(f"unknown scenario {unknown[0]}. Choose from: {', '.join(known)}")
    if _ALL in names:
        # Host and pod scenarios run only when they are named explicitly.
        return [one for one in SCENARIOS if not one.breaks_stack or one.name in names]
    return [known[name] for name in names]


def _foreign_target(options: argparse.Namespace, progress: Progress) -> Target | None:
    if options.stack is not None:
        target = stack_target(options.stack, options.region, progress)
    elif options.endpoint is not None:
        target = endpoint_target(options.endpoint, options.s3_region, options.users)
    elif options.command is not None:
        raise ChaosError(
            "--command requires --endpoint, which is the address of the server that the command "
            "starts"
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
    hosts = stack_hosts(options.stack, options.region, progress) if Need.HOSTS in needs else ()
    pods = stack_pods(options.stack, options.region, progress) if Need.PODS in needs else ()
    keeping = [host.plan.host.name for host in hosts if host.keeps_data]
    keeping += [pod.name for pod in pods if pod.keeps_data]
    if keeping and not options.yes:
        _confirm(options.stack, keeping)
    return Stage(target, (), hosts=hosts, pods=pods)


def _confirm(stack: str, hosts: Sequence[str]) -> None:
    """Ask the user to confirm fault injection on a stack whose stack file sets `data: keep`.

    Raises:
        ChaosError: The user did not confirm, or stdin is not a terminal.
    """
    about = (
        f"stack {stack} keeps its data (data: keep), and faults would be injected on "
        f"{', '.join(hosts)}"
    )
    if not sys.stdin.isatty():
        raise ChaosError(f"{about}. Pass --yes to confirm")
    print(
        f"{about}. The scenarios kill processes, fill a disk and restart a node.", file=sys.stderr
    )
    if input("Type the name of the stack to continue: ").strip() != stack:
        raise ChaosError(
            "the name that you typed does not match the stack's name, so no fault was injected"
        )


def _evaluated(
    scenario: Scenario,
    target: Target | None,
    deployed: Stage | None,
    options: argparse.Namespace,
    toxiproxy: Path,
    seed: int,
    progress: Progress,
) -> RunResult:
    command = options.command
    unmet = unmet_needs(
        scenario,
        has_endpoint=target is not None,
        has_command=command is not None,
        host_count=len(deployed.hosts) if deployed else 0,
        pod_count=len(deployed.pods) if deployed else 0,
    )
    if unmet:
        return RunResult(scenario, seed, skipped=f"needs {'; '.join(unmet)}")
    usually = "1 to 4 min" if scenario.rebalance else f"{scenario.duration_s + 8:.0f} s"
    if scenario.draw is not None:
        for line in (f"{scenario.name}: fault plan for seed {seed}", *plan_lines(scenario)):
            progress.say(line)
    with ExitStack() as stack:
        stack.enter_context(progress.step(scenario.name, usually=usually))
        if Need.DEPLOYMENT in scenario.needs:
            stage = stack.enter_context(own_deployment_stage(scenario, toxiproxy))
        elif scenario.rebalance is not None:
            stage = stack.enter_context(changing_cluster_stage(scenario, scenario.rebalance))
        elif Need.CLUSTER in scenario.needs:
            count = max(options.members, scenario.member_count_min)
            stage = stack.enter_context(own_cluster_stage(scenario, toxiproxy, count))
        elif scenario.breaks_stack:
            assert deployed is not None, "a stack has hosts or pods"
            stage = deployed
        elif target is None:
            stage = stack.enter_context(own_stage(scenario, toxiproxy))
        else:
            stage = stack.enter_context(foreign_stage(target, command, toxiproxy))
        return play(scenario, stage, seed, progress)


def _print_status(one: RunResult) -> None:
    if one.skipped:
        print(f"SKIPPED {one.scenario.name}: {one.skipped}")
        return
    print(f"{'passed' if one.passed else 'FAILED'} {one.scenario.name}", flush=True)
    if one.scenario.breaks_stack:
        for event in one.events:
            back_s = event.end_s - event.mending_s
            print(f"    {event.name}: the node was ready {back_s:.1f} s after the repair began")
    for verdict in one.verdicts:
        if verdict.promise == "recovery" and one.scenario.breaks_stack and verdict.kept:
            print(
                f"    all requests were succeeding again {verdict.seen} after the fault", flush=True
            )
        if not verdict.kept:
            for problem in verdict.problems:
                print(f"    {verdict.promise}: {problem}", flush=True)
    if not one.passed and one.busy_share > _BUSY_SHARE:
        print(
            f"    the machine was busy ({one.busy_share:.0f} runnable processes per core), so "
            "the timings may be inaccurate"
        )


def _seeds(text: str) -> range:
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
        help="shorten the rebalancing scenarios by using fewer objects and not waiting for "
        "surplus replicas to be deleted",
    )
    run.add_argument(
        "--seed",
        type=_seeds,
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
