"""Runs compilers and installers, and cleans up their child processes and temporary files."""

from __future__ import annotations

import os
import signal
import subprocess
import tempfile
import threading
from contextlib import contextmanager
from typing import TYPE_CHECKING, NoReturn

import psutil

from rucket_platform.command_line import interrupts_deferred
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence
    from pathlib import Path

_EXIT_TIMEOUT_S = 10.0
_TERMINATION_SIGNALS = (signal.SIGTERM, signal.SIGHUP)


@contextmanager
def build_process(
    command: Sequence[str | Path],
    *,
    directory: Path | None = None,
    environment: Mapping[str, str] | None = None,
) -> Iterator[subprocess.Popen[str]]:
    """Run `command` for the duration of the block, with stderr merged into stdout.

    On exit, the command's processes are killed and its temporary files are deleted. This also
    happens after Ctrl-C or a terminal hangup.

    Args:
        directory: The working directory. Defaults to the current directory.
        environment: The complete environment. Defaults to the environment of this process.
    """
    with (
        _termination_as_interrupt(),
        tempfile.TemporaryDirectory(prefix="rucket-build-") as scratch,
    ):
        process = None
        try:
            with interrupts_deferred():
                process = subprocess.Popen(
                    command,
                    cwd=directory,
                    env={**(environment or os.environ), "TMPDIR": scratch, "GOTMPDIR": scratch},
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.STDOUT,
                    text=True,
                    errors="replace",
                    # A separate process group allows the children to be killed too.
                    start_new_session=True,
                )
            yield process
        finally:
            if process is not None:
                _kill_group(process)


def run_build(command: Sequence[str | Path], *, timeout_s: float) -> tuple[int, str]:
    """Run `command` to completion, and return its exit code and combined output.

    Raises:
        OSError: The command could not be started.
        subprocess.TimeoutExpired: The command timed out and was killed.
    """
    with build_process(command) as process:
        text, _ = process.communicate(timeout=timeout_s)
        return process.returncode, text


def _kill_group(process: subprocess.Popen[str]) -> None:
    assert process.stdout is not None
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        # Wait for the children, which could otherwise write to the directory while it is deleted.
        poll(lambda: not _is_group_running(process.pid), timeout_s=_EXIT_TIMEOUT_S)
    process.stdout.close()


def _is_group_running(group: int) -> bool:
    # Signal 0 cannot be used, because it also finds zombies if PID 1 does not reap them.
    return any(
        process.info["status"] != psutil.STATUS_ZOMBIE and _group_of(process.pid) == group
        for process in psutil.process_iter(["status"])
    )


def _group_of(pid: int) -> int | None:
    try:
        return os.getpgid(pid)
    except ProcessLookupError:
        return None


@contextmanager
def _termination_as_interrupt() -> Iterator[None]:
    """Convert unhandled SIGTERM and SIGHUP to `KeyboardInterrupt`, so that cleanup code runs."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    unhandled = [
        number for number in _TERMINATION_SIGNALS if signal.getsignal(number) is signal.SIG_DFL
    ]
    for number in unhandled:
        signal.signal(number, _interrupt)
    try:
        yield
    finally:
        for number in unhandled:
            signal.signal(number, signal.SIG_DFL)


def _interrupt(*_: object) -> NoReturn:
    raise KeyboardInterrupt
