"""Checks that this load generator and MinIO's warp measure the same on a saturated server."""

from __future__ import annotations

import shutil
import statistics
import subprocess
import tempfile
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.hardware.cpu_groups import cpu_groups
from loadtests.bucket import run_bucket
from loadtests.errors import LoadTestError
from loadtests.execution import LoadTest, executed
from loadtests.shapes import Steady
from loadtests.thresholds import TOTAL
from loadtests.verdict import generator_bottleneck, judge
from loadtests.warp import WarpRequest, read_warp_log, warp_environment, warp_options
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
        if shutil.which(self.warp) is None:
            raise LoadTestError(f"the calibration needs the program {self.warp}. Install it.")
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
        connection = target.connection()
        with (
            tempfile.TemporaryDirectory() as folder,
            run_bucket(connection, Workload(), self.progress) as bucket,
        ):
            log = Path(folder) / "run"
            command = [
                *(self.warp, operation, *warp_options(connection, bucket.name, log), "--quiet"),
                *(f"--obj.size={size_bytes}", f"--concurrent={_CONCURRENCY}"),
                # By default, warp signs chunks, which is different work for the server.
                *(f"--duration={self.duration_s}s", "--disable-sha256-payload"),
                *([f"--objects={_OBJECTS}"] if operation == "get" else []),
            ]
            done = subprocess.run(
                command,
                env=warp_environment(connection),
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=self.duration_s + _WARP_SETUP_S_MAX,
                check=False,
            )
            if done.returncode:
                raise LoadTestError(f"{self.warp} failed: {(done.stderr or done.stdout)[-500:]}")
            requests = read_warp_log(log)
        return self._warp_figures([one for one in requests if one.operation == operation.upper()])

    def _warp_figures(self, requests: list[WarpRequest]) -> _Figures:
        """Evaluate warp's request log over the same interval as a run of the harness."""
        warm_up_s = Steady(_CONCURRENCY, self.duration_s).warm_up_s
        start_s = min((request.end_s - request.duration_s for request in requests), default=0)
        durations_ms = [
            1000 * request.duration_s
            for request in requests
            if warm_up_s <= request.end_s - start_s < self.duration_s
        ]
        if not durations_ms:
            raise LoadTestError("warp completed no request. Raise --duration-s.")
        throughput = len(durations_ms) / (self.duration_s - warm_up_s)
        return _Figures(throughput, statistics.median(durations_ms))
