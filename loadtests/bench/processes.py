"""Measures the CPU time and memory of server processes, and starts a server for benchmarks."""

import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import psutil

from loadtests.bench.endpoints import Endpoint, EndpointError

LOOPBACK = "127.0.0.1"
READY_TIMEOUT_S = 120.0  # Allows for a heavily loaded machine.
STOP_TIMEOUT_S = 30.0
LOG_TAIL_LINES = 30

CONFIG = """\
[server]
bind = "{host}:{port}"
[storage]
data_dir = "{data_dir}"
[metrics]
enabled = true
bind = "{host}"
port = {metrics_port}
"""


class ProcessTree:
    """A set of processes and their descendants. Their total CPU time never decreases."""

    def __init__(self, *pids: int) -> None:
        try:
            self._roots = [psutil.Process(pid) for pid in pids]
        except psutil.NoSuchProcess as error:
            raise EndpointError(f"there is no process with PID {error.pid}") from error

    def cpu_s(self) -> float:
        """Return the total user and system time, including processes that have exited."""
        total = 0.0
        for process in self._processes():
            try:
                times = process.cpu_times()
            except psutil.NoSuchProcess:
                continue
            total += times.user + times.system + times.children_user + times.children_system
        return total

    def pss_bytes(self) -> int:
        """Return the total proportional set size (PSS), which counts shared pages once."""
        total = 0
        for process in self._processes():
            try:
                total += process.memory_full_info().pss
            except psutil.NoSuchProcess:
                continue
        return total

    def _processes(self) -> list[psutil.Process]:
        return [
            process for root in self._roots for process in (root, *root.children(recursive=True))
        ]


@contextmanager
def local_rucket(data_dir: Path | None) -> Iterator[tuple[Endpoint, int]]:
    """Start `rucket serve` with default settings on free ports, and yield its endpoint and PID.

    The data is stored in a new directory under `data_dir` (or the temporary directory). The new
    directory is deleted on exit.

    Raises:
        EndpointError: The server exited or was not ready in time. The message includes the end
            of its log.
    """
    if data_dir is not None:
        data_dir.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="rucket-bench-", dir=data_dir) as name:
        directory = Path(name)
        port, metrics_port = free_port(), free_port()
        config = directory / "rucket.toml"
        config.write_text(
            CONFIG.format(
                host=LOOPBACK, port=port, metrics_port=metrics_port, data_dir=directory / "data"
            )
        )
        log = directory / "server.log"
        with log.open("wb") as output:
            process = subprocess.Popen(
                [str(rucket_program()), "serve", "-c", str(config)],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                cwd=directory,
                start_new_session=True,
            )
        try:
            _wait_ready(process, port, log)
            yield Endpoint("rucket", LOOPBACK, port, "rucket", "rucket123"), process.pid
        finally:
            _stop(process)


def rucket_program() -> Path:
    """Return the path of the `rucket` command in the current Python environment."""
    return Path(sys.executable).with_name("rucket")


def _wait_ready(process: subprocess.Popen[bytes], port: int, log: Path) -> None:
    deadline = time.monotonic() + READY_TIMEOUT_S
    while time.monotonic() < deadline:
        if process.poll() is not None:
            break
        if _is_ready(port):
            return
        time.sleep(0.05)
    lines = log.read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:]
    state = (
        "was not ready in time"
        if process.poll() is None
        else f"exited with code {process.returncode}"
    )
    raise EndpointError("\n".join([f"`rucket serve` {state}. Its log ends with:", *lines]))


def _is_ready(port: int) -> bool:
    connection = HTTPConnection(LOOPBACK, port, timeout=2)
    try:
        connection.request("GET", "/minio/health/ready")
        return connection.getresponse().status == 200
    except (OSError, HTTPException):
        return False
    finally:
        connection.close()


def _stop(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        process.send_signal(signal.SIGTERM)
    try:
        process.wait(STOP_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        os.kill(process.pid, signal.SIGKILL)
        process.wait()


def free_port() -> int:
    """Return a port that was free at the time of the call."""
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as bound:
        bound.bind((LOOPBACK, 0))
        return int(bound.getsockname()[1])
