"""The command `rucket`, forked from a process that has loaded its modules already.

Loading them is nearly all that a short command does, and most of what starting a server takes. The
process that a test gets is like one of `subprocess`: its own session and descriptors, the test's
child, and `rucket.cli.main` runs to its end. What happens before the modules are loaded, such as
variables that Python itself reads, needs `server.rucket_command`.

    ended = run_rucket("verify", "-d", path)
    assert ended.returncode == 0, ended.stderr
"""

from __future__ import annotations

import atexit
import ctypes
import functools
import gc
import importlib
import inspect
import json
import os
import pkgutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import TYPE_CHECKING

from tests.support.paths import REPOSITORY

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

PR_SET_CHILD_SUBREAPER = 36
PR_GET_CHILD_SUBREAPER = 37
ORDER_SIZE_BYTES_MAX = 1 << 18
POLL_INTERVAL_S = 0.01


def run_rucket(
    *arguments: str, environment: Mapping[str, str] | None = None, cwd: Path | None = None
) -> subprocess.CompletedProcess[str]:
    """Runs a command to its end; `environment` is added to the test's own."""
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        process = ForkedRucket(
            arguments, output.fileno(), errors.fileno(), cwd=cwd, environment=environment
        )
        try:
            code = process.wait()
        finally:
            process.kill()  # a test that has timed out leaves no server behind
        texts = []
        for file in (output, errors):
            file.seek(0)
            texts.append(file.read().decode())
    return subprocess.CompletedProcess(["rucket", *arguments], code, *texts)


class ForkedRucket:
    """`rucket` with `arguments`; standard output and errors go to those descriptors.

    `timers` replaces durations that are no settings, so that a test needn't wait for them: a
    constant (``module.NAME``), or the default of a parameter (``module.Class.method.name``).
    """

    def __init__(
        self,
        arguments: Sequence[str],
        output: int,
        errors: int,
        *,
        cwd: Path | None = None,
        environment: Mapping[str, str] | None = None,
        timers: Mapping[str, float] | None = None,
    ) -> None:
        order = {
            "arguments": arguments,
            "environment": {**os.environ, **(environment or {})},
            "cwd": str(cwd or Path.cwd()),
            "timers": dict(timers or {}),
        }
        self.pid = _fork_server().fork(order, [output, errors])
        self.returncode: int | None = None
        self._lock = threading.Lock()

    def poll(self) -> int | None:
        """As that of `subprocess.Popen`."""
        with self._lock:
            if self.returncode is None:
                pid, status = os.waitpid(self.pid, os.WNOHANG)
                if pid:
                    self.returncode = os.waitstatus_to_exitcode(status)
            return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        """As that of `subprocess.Popen`."""
        end = None if timeout is None else time.perf_counter() + timeout
        while (code := self.poll()) is None:
            if end is not None and time.perf_counter() > end:
                raise subprocess.TimeoutExpired("rucket", timeout or 0)
            time.sleep(POLL_INTERVAL_S)
        return code

    def send_signal(self, number: int) -> None:
        """As that of `subprocess.Popen`."""
        if self.poll() is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        """As that of `subprocess.Popen`."""
        self.send_signal(signal.SIGKILL)


class _ForkServer:
    """The process with the modules. It ends with this one."""

    def __init__(self) -> None:
        self._requests, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            self._process = subprocess.Popen(
                [sys.executable, "-m", "tests.support.forked_rucket", str(theirs.fileno())],
                cwd=REPOSITORY,
                stdin=subprocess.DEVNULL,
                pass_fds=[theirs.fileno()],
                start_new_session=True,
            )
        self._lock = threading.Lock()
        atexit.register(self._close)

    def fork(self, order: Mapping[str, object], descriptors: list[int]) -> int:
        """The id of a new child of this process."""
        with self._lock:
            # Its parent ends at once, so that it becomes ours.
            was_adopting = _is_adopting_orphans()
            _adopt_orphans(wanted=True)
            try:
                socket.send_fds(self._requests, [json.dumps(order).encode()], descriptors)
                answer = self._requests.recv(ORDER_SIZE_BYTES_MAX)
            finally:
                _adopt_orphans(wanted=was_adopting)
        assert answer, "the fork server has ended"
        return int(answer)

    def _close(self) -> None:
        self._requests.close()
        self._process.wait()


@functools.cache
def _fork_server() -> _ForkServer:
    return _ForkServer()


def _is_adopting_orphans() -> bool:
    """A benchmark adopts orphans, so that its servers do not count as other programs."""
    value = ctypes.c_int()
    ctypes.CDLL(None).prctl(PR_GET_CHILD_SUBREAPER, ctypes.byref(value), 0, 0, 0)
    return bool(value.value)


def _adopt_orphans(*, wanted: bool) -> None:
    failed = ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, int(wanted), 0, 0, 0)
    assert not failed, os.strerror(ctypes.get_errno())


def _fork_as_ordered(requests: socket.socket) -> bool:
    """Forks for each order. True in the process that is to be the command, False at the end."""
    while True:
        data, descriptors, _, _ = socket.recv_fds(requests, ORDER_SIZE_BYTES_MAX, 2)
        if not data:
            return False
        reader, writer = os.pipe()
        between = os.fork()
        if not between:
            pid = os.fork()
            if pid:
                os.write(writer, str(pid).encode())
                os._exit(0)
            os.setsid()
            with open(os.devnull) as nothing:  # noqa: PTH123 -- quicker than a path
                os.dup2(nothing.fileno(), 0)
            for number, descriptor in enumerate(descriptors, start=1):
                os.dup2(descriptor, number)
            for descriptor in (*descriptors, reader, writer):
                os.close(descriptor)
            _prepare(**json.loads(data))
            return True
        os.waitpid(between, 0)
        requests.send(os.read(reader, 100))
        for descriptor in (*descriptors, reader, writer):
            os.close(descriptor)


def _prepare(
    arguments: list[str], environment: dict[str, str], cwd: str, timers: dict[str, float]
) -> None:
    os.environ.clear()
    os.environ.update(environment)
    os.chdir(cwd)
    sys.argv = ["rucket", *arguments]
    for path, duration in timers.items():
        _set_timer(path, duration)


def _set_timer(path: str, duration: float) -> None:
    """Fails on a name that doesn't exist, or a renamed timer would go unnoticed."""
    owner_path, _, name = path.rpartition(".")
    owner = pkgutil.resolve_name(owner_path)
    if inspect.ismodule(owner):
        assert hasattr(owner, name), f"there is no constant {path}"
        setattr(owner, name, duration)
        return
    defaults = {
        each.name: each.default
        for each in inspect.signature(owner).parameters.values()
        if each.default is not each.empty and each.kind is not each.KEYWORD_ONLY
    }
    assert name in defaults, f"there is no default of {path}"
    owner.__defaults__ = tuple({**defaults, name: duration}.values())


def _serve(descriptor: int) -> None:
    gc.disable()
    command_line = importlib.import_module("rucket.cli.main")
    # Building the parsers takes longer than most commands.
    typer_main = importlib.import_module("typer.main")
    typer_main.get_command = functools.cache(typer_main.get_command)
    for module in ("rucket.cli.main", *command_line._COMMANDS.values()):
        typer_main.get_command(importlib.import_module(module).app)
    for module in importlib.import_module("rucket.daemon.supervisor").ROLE_MODULES.values():
        importlib.import_module(module)
    importlib.import_module("rucket.daemon.machine.start")
    for modules in importlib.import_module("rucket.daemon.subsystems").SUBSYSTEMS.values():
        for module in modules:
            importlib.import_module(module)
    gc.freeze()
    gc.enable()
    with socket.socket(fileno=descriptor) as requests:
        is_command = _fork_as_ordered(requests)
    if is_command:
        _run_and_exit(command_line.main)


def _run_and_exit(main: Callable[[], None]) -> None:
    """Exits as Python does, but does not free the modules, which would copy all shared memory."""
    try:
        main()
    except SystemExit as ending:
        if not isinstance(ending.code, int):
            raise
        threading._shutdown()
        atexit._run_exitfuncs()
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(ending.code)


if __name__ == "__main__":
    _serve(int(sys.argv[1]))
