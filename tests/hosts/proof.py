"""`make hosts-proof`: what clients notice while operators change and lose the hosts of two regions.

Ten machines run here, and clients with boto3's own retries use both regions all the while. In the
end every acknowledged version is read in both, and their listings are compared.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from chaos.execution import run_scenario
from chaos.scenario import Hypothesis, Load, PlannedFault, Requirement, Scenario
from chaos.system.stage import Stage
from rucket_platform.command_line import ExitCode, positive_int, run_command
from rucket_platform.errors import FaultError, PlatformError
from rucket_platform.reports.folder import check_folder, write_folder
from tests.hosts.deployment import build_release
from tests.hosts.figures import figures_of, steps_report, summary_lines, with_steps
from tests.hosts.fleet import MACHINE_COUNT, PROGRESS, Fleet
from tests.hosts.machines import Machines, missing_programs

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from contextlib import AbstractContextManager

    from chaos.scenario import Event
    from rucket_platform.histories.availability import Attempt
    from tests.kubernetes.fleet import PodFleet

STEPS = ("grow", "upgrade", "rollback", "reboot", "lose", "cut")
_CLIENT_COUNT = 4
_UNLIMITED_S = 1e6


@dataclass
class Step:
    """One thing that is done to the fleet: a fault for `chaos`.

    Attributes:
        act: What is done.
        repair: What is done after the step's duration.
        recover: Returns when all is well again.
        problem: What went wrong. The next step comes all the same.
    """

    name: str
    act: Callable[[], None]
    repair: Callable[[], None]
    recover: Callable[[], None]
    problem: str = field(default="", init=False)

    def begin(self, _: Stage) -> None:
        """Do it."""
        self._do(self.act)

    def end(self, _: Stage) -> None:
        """Put it right, and wait for the fleet."""
        self._do(self.repair)
        self._do(self.recover)

    def _do(self, action: Callable[[], None]) -> None:
        try:
            with PROGRESS.step(f"{self.name}: {action.__name__}", typical_duration="minutes"):
                action()
        except (PlatformError, AssertionError) as error:
            self.problem = self.problem or str(error)
            PROGRESS.log(f"{self.name}: {error}")


def _steps(fleet: Fleet | PodFleet, options: argparse.Namespace) -> dict[str, tuple[Step, float]]:
    """All there are, and how long each lasts until it is put right."""

    def nothing() -> None:
        """Return."""

    planned = {
        "grow": (fleet.grow, nothing, 0.0),
        "upgrade": (fleet.upgrade, nothing, 0.0),
        "rollback": (fleet.roll_back, nothing, 0.0),
        "reboot": (fleet.reboot, nothing, 0.0),
        "lose": (fleet.lose, fleet.replace, options.lost_s),
        "cut": (fleet.cut, fleet.join, options.cut_s),
    }
    return {
        name: (Step(name, act, repair, fleet.await_recovery), lasts_s)
        for name, (act, repair, lasts_s) in planned.items()
    }


def _scenario(steps: Sequence[tuple[Step, float]], options: argparse.Namespace) -> Scenario:
    faults, at_s = [], options.calm_s
    for step, lasts_s in steps:
        faults.append(PlannedFault(step, at_s, lasts_s))
        at_s += lasts_s + options.calm_s
    return Scenario(
        f"{options.substrate}-proof",
        "Machines are added, upgraded, rebooted, lost and cut off: clients notice nothing.",
        tuple(faults),
        duration_s=at_s,
        needs=frozenset({Requirement.DEPLOYMENT}),
        load=Load(
            client_count=_CLIENT_COUNT,
            key_count=16,
            sizes_bytes=(100, 9_000, 100_000),
            is_versioned=True,
            has_metadata=True,
            pause_s_max=2 * _CLIENT_COUNT / options.rate,
            has_retries=True,
        ),
        hypothesis=Hypothesis(
            baseline_success_share_min=1.0,
            fault_success_share_min=1.0,
            recovery_s_max=_UNLIMITED_S,
            convergence_max_s=300.0,
            overlap_min=0.0,
        ),
    )


def _notify(event: Event, attempts: Sequence[Attempt]) -> None:
    """Say at once what a step has cost: a run that is cut off has no table."""
    told = figures_of(event, attempts).items()
    PROGRESS.log(", ".join(f"{name} {value}" for name, value in told))


@contextmanager
def _fleet(directory: Path, log: Path) -> Iterator[Fleet]:
    missing = missing_programs()
    if os.getuid() != 0 or missing:
        raise FaultError(f"ten machines take root here, and {', '.join(missing) or 'nothing else'}")
    build_release()
    machines = Machines(directory / "machines", MACHINE_COUNT)
    try:
        yield Fleet(directory, machines, log)
    finally:
        machines.close()


def _run(options: argparse.Namespace) -> int:
    check_folder(options.report)
    log = options.report.with_suffix(".log")
    log.parent.mkdir(parents=True, exist_ok=True)
    log.unlink(missing_ok=True)
    started = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    with (
        tempfile.TemporaryDirectory(prefix="rucket-proof-") as name,
        options.make_fleet(Path(name), log) as fleet,
    ):
        known = _steps(fleet, options)
        chosen = [known[step] for step in options.steps]
        scenario = _scenario(chosen, options)
        with fleet.entrances() as target:
            judged = run_scenario(scenario, Stage(target, ()), options.seed, PROGRESS, _notify)
    problems = {step.name: step.problem for step, _ in chosen if step.problem}
    judged = with_steps(judged, problems)
    write_folder(options.report, steps_report(judged, started, options.substrate))
    print("\n".join(summary_lines(judged)))
    return ExitCode.PASSED if judged.passed else ExitCode.FAILED


def proof_parser(
    substrate: str,
    description: str,
    make_fleet: Callable[[Path, Path], AbstractContextManager[Fleet | PodFleet]],
) -> argparse.ArgumentParser:
    """The command line of a proof; `make_fleet` gets a directory, and a file for a log."""
    prog = f"python -m tests.{substrate}.proof"
    parser = argparse.ArgumentParser(prog=prog, description=description)
    parser.set_defaults(run=_run, substrate=substrate, make_fleet=make_fleet)
    parser.add_argument(
        "--steps",
        nargs="+",
        choices=STEPS,
        default=STEPS,
        metavar="STEP",
        help=f"which, in their order: {' '.join(STEPS)} (all)",
    )
    seconds = {
        "--cut-s": (600, "how long the regions are cut apart"),
        "--lost-s": (60, "how long a lost host isn't replaced"),
        "--calm-s": (30, "between two steps"),
    }
    for name, (usual_s, about) in seconds.items():
        parser.add_argument(
            name,
            type=positive_int,
            default=usual_s,
            metavar="SECONDS",
            help=f"{about} (%(default)g)",
        )
    parser.add_argument(
        "--rate",
        type=positive_int,
        default=5,
        help="requests a second of all clients (%(default)g)",
    )
    parser.add_argument("--seed", type=int, default=1, help="of the clients' choices (%(default)s)")
    parser.add_argument(
        "--report", metavar="DIR", type=Path, default=Path(f"dist/{substrate}-proof")
    )
    return parser


if __name__ == "__main__":
    sys.exit(run_command(proof_parser("hosts", __doc__, _fleet), None))
