"""Runs the Locust master in this process and the workers in child processes.

Importing Locust monkey-patches the standard library for greenlets. Import this module only in a
command that runs a load test, and before opening any connection.
"""

from __future__ import annotations

import math
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import gevent
from locust import LoadTestShape
from locust.env import Environment

from loadtests.errors import LoadTestError
from loadtests.plan import Plan
from loadtests.recording import Recording
from loadtests.shapes import REPORT_LAG_S
from loadtests.users import PROFILES
from loadtests.worker_context import MESSAGE_KEY
from rucket_platform.child_process import child_process
from rucket_platform.substrates.ports import find_free

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from locust.runners import MasterRunner

    from loadtests.shapes import Shape
    from rucket_platform.targets.target import Target

_HOST = "127.0.0.1"
_WORKER_START_TIMEOUT_S = 60.0
_SPAWN_PER_S = 100
_POLL_S = 0.2
_LOOK_BACK_S = 3
_STOP_TIMEOUT_S = 30


@dataclass(slots=True)
class SwarmResult:
    """The raw results of a run.

    Attributes:
        start_s: The time at which the first user started, on the monotonic clock.
    """

    recording: Recording
    users: list[tuple[float, int]]
    start_s: float
    duration_s: float


def run_swarm(
    target: Target,
    *,
    bucket: str,
    profile: str,
    shape: Shape,
    worker_count: int,
    show_status: Callable[[str], None],
) -> SwarmResult:
    """Run a load test to completion. `shape` sets the number of simulated users over time.

    Raises:
        LoadTestError: The workers did not start, or a worker exited during the run.
    """
    (port,) = find_free(_HOST, 1)
    environment = Environment(user_classes=[PROFILES[profile]], stop_timeout=_STOP_TIMEOUT_S)
    recording = Recording()

    @environment.events.worker_report.add_listener  # type: ignore[untyped-decorator]
    def on_worker_report(client_id: str, data: dict[str, Any]) -> None:
        del client_id
        if MESSAGE_KEY in data:
            recording.add(Recording.from_plain(data[MESSAGE_KEY]))

    runner = environment.create_master_runner(_HOST, port)
    account = target.accounts[0]
    plan = Plan(
        profile=profile,
        endpoints=target.endpoints,
        s3_region=target.s3_region,
        bucket=bucket,
        master_port=port,
        started_at_s=time.time(),
        access_key_id=account.access_key_id,
        secret_access_key=account.secret_access_key,
        authority=target.authority,
    )
    with _workers(plan, worker_count) as workers:
        _wait_for_workers(runner, workers, worker_count)
        run = _ShapeDriver(runner, environment, shape, recording, workers)
        try:
            return run.execute(plan.started_at_s, show_status)
        finally:
            runner.quit()


class _ShapeDriver:
    """Runs a load test, adjusting the number of users to follow the load shape."""

    def __init__(
        self,
        runner: MasterRunner,
        environment: Environment,
        shape: Shape,
        recording: Recording,
        workers: list[subprocess.Popen[bytes]],
    ) -> None:
        self._runner = runner
        self._environment = environment
        self._shape = shape
        self._recording = recording
        self._workers = workers

    def execute(self, started_at_s: float, show_status: Callable[[str], None]) -> SwarmResult:
        start_s = time.monotonic()
        # Workers count seconds from the plan's start, but the report counts from the first user.
        offset_s = time.time() - started_at_s
        adaptor = _Adaptor(self._shape, start_s)
        self._environment.shape_class = adaptor
        adaptor.runner = self._runner
        self._runner.start_shape()
        users: list[tuple[float, int]] = []

        def throughput(first_s: int, last_s: int) -> float:
            found = self._recording.totals(offset_s + first_s, offset_s + last_s)
            return sum(operation.latency.count for operation in found.values()) / (last_s - first_s)

        while not adaptor.is_over:
            gevent.sleep(_POLL_S)
            self._check_workers()
            run_time_s = time.monotonic() - start_s
            users.append((round(run_time_s, 1), self._runner.user_count))
            until_s = math.floor(run_time_s - REPORT_LAG_S)
            recent_rate = throughput(until_s - _LOOK_BACK_S, until_s)
            errors = self._recording.error_count
            self._shape.observe(throughput)
            show_status(f"{self._runner.user_count} users, {recent_rate:,.0f}/s, {errors} errors")
        duration_s = time.monotonic() - start_s
        self._runner.stop()
        gevent.sleep(2 * _POLL_S)
        return SwarmResult(_shifted(self._recording, offset_s), users, start_s, duration_s)

    def _check_workers(self) -> None:
        for worker in self._workers:
            if worker.poll() is not None:
                raise LoadTestError(
                    f"a worker exited with code {worker.returncode} in the middle of the run"
                )


class _Adaptor(LoadTestShape):
    """Adapts a `Shape` to Locust's `LoadTestShape` interface."""

    def __init__(self, shape: Shape, start_s: float) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._shape = shape
        self._start_s = start_s
        self.is_over = False

    def tick(self) -> tuple[int, float] | None:
        users = self._shape.users_at(time.monotonic() - self._start_s)
        if users is None:
            self.is_over = True
            return None
        return users, _SPAWN_PER_S


def _shifted(recording: Recording, offset_s: float) -> Recording:
    """Shift a recording so that second 0 is when the first user started."""
    shift = int(offset_s)
    return Recording(
        {second - shift: found for second, found in recording.by_second.items()},
        recording.wrong_bytes,
    )


@contextmanager
def _workers(plan: Plan, count: int) -> Iterator[list[subprocess.Popen[bytes]]]:
    with ExitStack() as stack:
        workers = []
        for number in range(count):
            command = [sys.executable, "-m", "loadtests.worker", str(number)]
            worker = stack.enter_context(
                child_process(command, _stop, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
            )
            workers.append(worker)
            assert worker.stdin is not None
            worker.stdin.write(plan.to_json().encode())
            worker.stdin.close()
        yield workers


def _stop(worker: subprocess.Popen[bytes]) -> None:
    worker.terminate()
    try:
        worker.wait(_STOP_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        worker.kill()


def _wait_for_workers(
    runner: MasterRunner, workers: list[subprocess.Popen[bytes]], worker_count: int
) -> None:
    deadline_s = time.monotonic() + _WORKER_START_TIMEOUT_S
    while len(runner.clients.ready) < worker_count:
        if any(worker.poll() is not None for worker in workers):
            raise LoadTestError("a worker exited before the run began")
        if time.monotonic() > deadline_s:
            raise LoadTestError(f"workers did not start within {_WORKER_START_TIMEOUT_S:.0f} s")
        gevent.sleep(_POLL_S)
