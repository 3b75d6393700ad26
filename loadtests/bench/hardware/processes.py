"""Measures the CPU time and memory of server processes."""

from contextlib import suppress
from pathlib import Path

import psutil

from loadtests.bench.clients.endpoints import EndpointError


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

    def wakeup_count(self) -> int:
        """Return how often the living threads have gone to sleep."""
        total = 0
        for process in self._processes():
            for status in Path(f"/proc/{process.pid}/task").glob("*/status"):
                with suppress(OSError):
                    total += int(
                        status.read_text().split("\nvoluntary_ctxt_switches:")[1].split()[0]
                    )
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
