"""Starts a single server behind a proxy, with a dedicated disk or a fake clock if needed."""

from __future__ import annotations

import shlex
import subprocess
import tempfile
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from chaos.errors import ChaosError
from chaos.scenario import Requirement
from chaos.system.route import fault_proxy
from chaos.system.stage import Environment, Stage
from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.servers.postgres import find_postgres
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.errors import TargetError, WaitTimeout
from rucket_platform.faults.disks import can_mount, small_disk
from rucket_platform.faults.loop_disks import can_throttle, can_use_loop_disk, loop_disk
from rucket_platform.faults.processes import kill_group
from rucket_platform.targets.local_cluster import NodeLocation
from rucket_platform.targets.local_server import local_server
from rucket_platform.targets.reachability import check_reachable
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from chaos.scenario import Scenario
    from rucket_platform.targets.target import Target

_SMALL_DISK_SIZE_BYTES = 96 * 1024 * 1024
_LOOP_DISK_SIZE_BYTES = 512 * 1024 * 1024
_NODE_COUNT_MIN = 3
_START_TIMEOUT_S = 60.0
_FAKE_TIME_LIBRARIES = (
    Path("/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1"),
    Path("/usr/lib/aarch64-linux-gnu/faketime/libfaketime.so.1"),
    Path("/usr/lib64/faketime/libfaketime.so.1"),
)


class _CommandServer:
    """An arbitrary S3 server that is started by a user-supplied command."""

    def __init__(self, command: str, target: Target) -> None:
        self._command = shlex.split(command)
        self._target = target
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> Target:
        """Start the server and wait until it responds."""
        with suppress(TargetError):
            check_reachable(self._target, retry_count=0)
            raise ChaosError(
                f"{self._target.endpoint} responds although --command is not running, so killing "
                "the command would not affect the server. Stop the server, and pass a command that "
                "runs it in the foreground."
            )
        try:
            with interrupts_deferred():  # `stop` must know the process.
                self._process = subprocess.Popen(
                    self._command,
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    start_new_session=True,
                )
        except OSError as error:
            raise ChaosError(f"cannot run {self._command[0]}: {error}") from error
        process = self._process
        last_errors: list[TargetError] = []

        def is_responding() -> bool:
            if process.poll() is not None:
                raise ChaosError(f"{self._command[0]} exited with code {process.returncode}")
            try:
                self._target = check_reachable(self._target, retry_count=0)
            except TargetError as error:
                last_errors[:] = [error]
                return False
            return True

        if not poll(is_responding, timeout_s=_START_TIMEOUT_S):
            raise WaitTimeout(
                f"the server {self._command[0]} was started, but was not ready within "
                f"{_START_TIMEOUT_S:g} s. Last error: {last_errors[0]}"
            )
        return self._with_pid(process.pid)

    def stop(self) -> None:
        """Kill the server and all its child processes."""
        if self._process is not None and self._process.poll() is None:
            kill_group(self._process.pid)
            self._process.wait()

    def _with_pid(self, pid: int) -> Target:
        return replace(self._target, metrics=(), pids=(pid,))


def unmet_requirements(
    scenario: Scenario,
    *,
    has_endpoint: bool,
    has_command: bool,
    host_count: int = 0,
    pod_count: int = 0,
) -> list[Requirement]:
    """Return the scenario's unmet prerequisites.

    Args:
        scenario: The scenario to check.
        has_endpoint: Whether an external server is under test.
        has_command: Whether a command to start the external server was given.
        host_count: The number of hosts available for fault injection.
        pod_count: The number of pods available for fault injection.
    """
    met = {
        Requirement.COMMAND: not has_endpoint or has_command,
        Requirement.OWN_SERVER: not has_endpoint,
        Requirement.CLUSTER: not has_endpoint,
        Requirement.DEPLOYMENT: not has_endpoint,
        Requirement.FRONT: not has_endpoint,
        Requirement.HOSTS: host_count >= _NODE_COUNT_MIN,
        Requirement.PODS: pod_count >= _NODE_COUNT_MIN,
        Requirement.VERSIONS: True,  # Checked against the server when the scenario starts.
    }
    return [
        need
        for need in Requirement
        if need in scenario.needs and not (met[need] if need in met else is_supported(need))
    ]


@cache
def is_supported(need: Requirement) -> bool:
    """Probe whether this machine meets a fault's prerequisite."""
    probes: dict[Requirement, Callable[[], bool]] = {
        Requirement.SMALL_DISK: can_mount,
        Requirement.LOOP_DISK: can_use_loop_disk,
        Requirement.DEVICE_DISK: can_use_loop_disk,
        Requirement.SLOW_DISK: can_throttle,
        Requirement.FAKE_CLOCK: lambda: _fake_time_library() is not None,
        Requirement.POSTGRES: _has_postgres,
    }
    return probes[need]()


def _has_postgres() -> bool:
    try:
        find_postgres()
    except EndpointError:
        return False
    return True


@contextmanager
def server_environment(scenario: Scenario) -> Iterator[Environment]:
    """Set up the directory, disk and clock that a server needs for a scenario."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="rucket-chaos-")))
        disk = loop_device = None
        if Requirement.SMALL_DISK in scenario.needs:
            disk = stack.enter_context(small_disk(_SMALL_DISK_SIZE_BYTES))
        if scenario.needs & {Requirement.LOOP_DISK, Requirement.DEVICE_DISK, Requirement.SLOW_DISK}:
            loop_device = stack.enter_context(loop_disk(_LOOP_DISK_SIZE_BYTES))
        mounted = disk or loop_device
        devices: tuple[Path, ...] = ()
        if loop_device is not None and Requirement.DEVICE_DISK in scenario.needs:
            mounted, devices = disk, (folder / "device", loop_device.directory / "rucket")
        clock_file = folder / "clock" if Requirement.FAKE_CLOCK in scenario.needs else None
        prefix: Sequence[str] = ()
        if clock_file is not None:
            clock_file.write_text("+0s\n", encoding="ascii")
            prefix = _with_fake_clock(clock_file)
        directory = (mounted.directory if mounted is not None else folder) / "own"
        location = NodeLocation(directory, tuple(prefix))
        yield Environment(location, disk, loop_device, clock_file, devices)


@contextmanager
def local_stage(scenario: Scenario, toxiproxy: Path) -> Iterator[Stage]:
    """Start a fresh Rucket server for a scenario."""
    with (
        server_environment(scenario) as environment,
        local_server(
            scenario.settings,
            (),
            environment.location.directory,
            environment.location.command_prefix,
        ) as server,
    ):
        target = server.start()
        with fault_proxy(target.connection(), toxiproxy) as (proxy, route):
            yield Stage(target, (proxy,), server, environment, route=route)


@contextmanager
def external_stage(target: Target, command: str | None, toxiproxy: Path) -> Iterator[Stage]:
    """Use an external server, which is either already running or started with `command`."""
    with ExitStack() as stack:
        server = None
        if command is not None:
            server = _CommandServer(command, target)
            stack.callback(server.stop)
            target = server.start()
        proxy, route = stack.enter_context(fault_proxy(target.connection(), toxiproxy))
        yield Stage(target, (proxy,), server, route=route)


def _fake_time_library() -> Path | None:
    return next((path for path in _FAKE_TIME_LIBRARIES if path.exists()), None)


def _with_fake_clock(clock_file: Path) -> list[str]:
    library = _fake_time_library()
    assert library is not None, "the scenario's requirements were checked earlier"
    return [
        "env",
        f"LD_PRELOAD={library}",
        f"FAKETIME_TIMESTAMP_FILE={clock_file}",
        "FAKETIME_CACHE_DURATION=1",
        # Timeouts use the monotonic clock, which never jumps on a real machine.
        "FAKETIME_DONT_FAKE_MONOTONIC=1",
        "FAKETIME_DISABLE_SHM=1",
    ]
