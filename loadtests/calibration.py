"""Checks that this load generator and MinIO's warp measure the same on a saturated server."""

from __future__ import annotations

import csv
import os
import shutil
import statistics
import subprocess
import tempfile
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.hardware.cpu_groups import cpu_groups
from loadtests.bucket import run_bucket
from loadtests.errors import LoadTestError
from loadtests.execution import LoadTest, executed
from loadtests.shapes import Steady
from loadtests.thresholds import TOTAL
from loadtests.verdict import generator_bottleneck, judge
from loadtests.worker_processes import Placement
from loadtests.workload import KIB, MIB, Workload
from rucket_platform.reports.content import Table
from rucket_platform.targets.local_server import local_server

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.targets.target import Target
    from rucket_platform.tools.progress import Progress

TOLERANCE_PERCENT = 15
_CASES = {"GET 4 KiB": ("get", 4 * KIB), "PUT 4 KiB": ("put", 4 * KIB), "GET 1 MiB": ("get", MIB)}
_OBJECTS = _CONCURRENCY = 32
_WARP_SETUP_S_MAX = 300


class _Figures(NamedTuple):
    throughput: float
    p50_ms: float


@dataclass(frozen=True, slots=True)
class Calibration:
    """Alternates both tools against a temporary Rucket server that may use `cores` of CPU time."""

    warp: str
    cores: float
    duration_s: int
    rounds: int
    progress: Progress

    def run(self) -> Table:
        """Return the medians of all rounds. The failed rows are outside the tolerance.

        Raises:
            LoadTestError: A prerequisite is missing, or a measurement failed.
        """
        for program in (self.warp, "zstd"):
            if shutil.which(program) is None:
                raise LoadTestError(f"the calibration needs the program {program}. Install it.")
        rows = []
        with self._slow_server() as target:
            for name, case in _CASES.items():
                pairs = [
                    (self._run_harness(target, name, *case), self._run_warp(target, *case))
                    for _ in range(self.rounds)
                ]
                for index, figure in enumerate(_Figures._fields):
                    own = statistics.median(pair[0][index] for pair in pairs)
                    warp = statistics.median(pair[1][index] for pair in pairs)
                    rows.append((name, figure, own, warp, round(100 * (own / warp - 1), 1)))
        failed = frozenset(n for n, row in enumerate(rows) if abs(row[-1]) > TOLERANCE_PERCENT)
        return Table("", ("case", "figure", "harness", "warp", "difference %"), tuple(rows), failed)

    @contextmanager
    def _slow_server(self) -> Iterator[Target]:
        settings: dict[str, dict[str, int]] = {
            "logging": {"log_requests": False},
            "server": {"workers": 1},
        }
        try:
            with (
                cpu_groups(1) as (group,),
                local_server(settings, command_prefix=group.command_prefix) as server,
            ):
                target = server.start()
                group.limit(self.cores)
                try:
                    # Sampling would load the server during the runs of only one tool.
                    yield replace(target, metrics=(), pids=())
                finally:
                    group.limit(None)
        except EndpointError as error:
            raise LoadTestError(str(error)) from error

    def _run_harness(self, target: Target, name: str, operation: str, size_bytes: int) -> _Figures:
        mix = (("create" if operation == "put" else operation, 1),)
        workload = Workload((((size_bytes, size_bytes), 1),), mix, _OBJECTS)
        test = LoadTest(name, workload, Placement(), {}, _CONCURRENCY, self.duration_s)
        with executed(test, target, self.progress) as outcome:
            pass
        if problems := judge(outcome).problems:
            raise LoadTestError(f"{name} failed: {problems[0]}")
        if generator_bottleneck(outcome):
            raise LoadTestError("the server is not the bottleneck. Lower --server-cores.")
        figures = outcome.figures()[TOTAL]
        return _Figures(figures["throughput"], figures["p50_ms"])

    def _run_warp(self, target: Target, operation: str, size_bytes: int) -> _Figures:
        account = target.accounts[0]
        keys = {
            "WARP_ACCESS_KEY": account.access_key_id,
            "WARP_SECRET_KEY": account.secret_access_key,
        }
        with (
            tempfile.TemporaryDirectory() as folder,
            run_bucket(target.connection(), Workload(), self.progress) as bucket,
        ):
            command = [
                *(self.warp, operation, f"--host={urlsplit(target.endpoint).netloc}"),
                *(f"--bucket={bucket.name}", f"--region={target.s3_region}", "--noclear"),
                *(f"--obj.size={size_bytes}", f"--concurrent={_CONCURRENCY}", "--quiet"),
                *(f"--duration={self.duration_s}s", "--full", f"--benchdata={folder}/run"),
                # By default, warp signs chunks, which is different work for the server.
                "--disable-sha256-payload",
                *([f"--objects={_OBJECTS}"] if operation == "get" else []),
            ]
            self._output(command, keys)
            log = self._output(["zstd", "-dc", str(Path(folder) / "run.csv.zst")], {})
        rows = csv.DictReader(log.splitlines(), delimiter="\t")
        return self._warp_figures([row for row in rows if row["op"] == operation.upper()])

    def _warp_figures(self, requests: list[dict[str, str]]) -> _Figures:
        """Evaluate warp's request log over the same interval as a run of the harness."""
        if not requests or any(request["error"] for request in requests):
            raise LoadTestError("warp recorded failed requests, or no requests at all")
        warm_up_s = Steady(_CONCURRENCY, self.duration_s).warm_up_s
        start = min(datetime.fromisoformat(request["start"]) for request in requests)
        durations_ms = []
        for request in requests:
            end_s = (datetime.fromisoformat(request["end"]) - start).total_seconds()
            if warm_up_s <= end_s < self.duration_s:
                durations_ms.append(int(request["duration_ns"]) / 1e6)
        throughput = len(durations_ms) / (self.duration_s - warm_up_s)
        return _Figures(throughput, statistics.median(durations_ms))

    def _output(self, command: list[str], variables: dict[str, str]) -> str:
        done = subprocess.run(
            command,
            env={"PATH": os.environ.get("PATH", os.defpath), "HOME": str(Path.home()), **variables},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=self.duration_s + _WARP_SETUP_S_MAX,
            check=False,
        )
        if done.returncode:
            raise LoadTestError(f"{command[0]} failed: {(done.stderr or done.stdout)[-500:]}")
        return done.stdout
