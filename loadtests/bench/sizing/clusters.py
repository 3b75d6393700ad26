"""Runs `load size` and `load plan` against local clusters whose nodes have a share of a core."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from loadtests.bench.hardware.cpu_groups import CpuGroup
from loadtests.errors import LoadTestError
from loadtests.outcome import FILE_NAME
from loadtests.targets import TEMPORARY_SETTINGS
from rucket_platform.command_line import ExitCode
from rucket_platform.targets.local_cluster import NodeLocation, combined_target, local_cluster
from rucket_platform.targets.target import Target

_LOAD_COMMAND = [sys.executable, "-m", "loadtests"]
_GOAL = ("--rate", "1", "--data", "1GB", "--cached-reads", "1")
"""The commands require a goal, but the capacity does not depend on it."""


class Setup(NamedTuple):
    """The size of a cluster, and the CPU share of each node."""

    node_count: int
    cores: float

    def __str__(self) -> str:
        return f"{self.node_count}x{self.cores:g}"


@contextmanager
def limited_cluster(groups: Sequence[CpuGroup], cores: float, folder: Path) -> Iterator[Target]:
    """Run a cluster with a node in each group. It starts and stops at full speed."""
    # A server that starts with less than a core has one gateway.
    settings = TEMPORARY_SETTINGS | {"server": {"workers": 1}}
    with ExitStack() as stack:
        locations = [NodeLocation(folder / str(n), g.command_prefix) for n, g in enumerate(groups)]
        target = combined_target(stack.enter_context(local_cluster(locations, settings)).start())
        for group in groups:
            stack.callback(group.limit, None)
            group.limit(cores)
            group.prioritize()
        yield target


def measure(
    target: Target, generator: CpuGroup, workload: Path, duration_s: int, report: Path
) -> float:
    """Saturate a cluster with `load size`, and return the requests per second that it served."""
    account = target.accounts[0]
    keys = {
        "AWS_ACCESS_KEY_ID": account.access_key_id,
        "AWS_SECRET_ACCESS_KEY": account.secret_access_key,
        "AWS_SESSION_TOKEN": "",
    }
    arguments = [
        *("size", str(workload), "--duration-s", str(duration_s), "--max-stall-s", "30"),
        *("--endpoint", ",".join(target.endpoints), "--metrics", ",".join(target.metrics)),
        *("--s3-region", target.s3_region),
    ]
    generator.prioritize()
    results = _results_of([*generator.command_prefix, *_LOAD_COMMAND, *arguments], report, keys)
    return float(results["measurement"]["rate"])


def predict(measured: Path, setup: Setup, report: Path) -> tuple[float, str]:
    """Return the capacity and the first bottleneck that `load plan` predicts for a cluster."""
    hardware = ("--nodes", str(setup.node_count), "--cores", str(setup.cores))
    chosen = _results_of([*_LOAD_COMMAND, "plan", str(measured), *hardware], report, {})["chosen"]
    return chosen["capacity"], chosen["bottleneck"]


def _results_of(command: Sequence[str], report: Path, variables: dict[str, str]) -> Any:
    done = subprocess.run(
        [*command, *_GOAL, "--report", str(report)],
        env=os.environ | variables,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    if done.returncode not in (ExitCode.PASSED, ExitCode.FAILED):
        raise LoadTestError(f"the load command exited with {done.returncode}:\n{done.stdout}")
    return json.loads((report / FILE_NAME).read_text())
