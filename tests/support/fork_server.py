"""Runs Python programs in forks of a process that has already loaded their modules.

Loading the modules is nearly all that a short program does. The process that a test gets is like
one of `subprocess`: it is the test's child, and has its own session and descriptors. Variables that
Python or a module reads while it starts have no effect.

A *loader*, such as `package.module:function`, imports the modules and returns the program's main
function. Each loader has its own fork server.
"""

from __future__ import annotations

import atexit
import ctypes
import functools
import gc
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
from typing import TYPE_CHECKING, Any

from tests.support.paths import REPOSITORY

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

PR_SET_CHILD_SUBREAPER = 36
PR_GET_CHILD_SUBREAPER = 37
ORDER_SIZE_BYTES_MAX = 1 << 18
POLL_INTERVAL_S = 0.01


def run_forked(
    loader: str,
    command: Sequence[str],
    *,
    environment: Mapping[str, str] | None = None,
    cwd: Path | None = None,
) -> subprocess.CompletedProcess[str]:
    """Runs a program to its end. `environment` is added to the test's own."""
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        process = ForkedProcess(
            loader, command, output.fileno(), errors.fileno(), cwd=cwd, environment=environment
        )
        try:
            code = process.wait()
        finally:
            process.kill()  # a test that has timed out leaves no server behind
        texts = []
        for file in (output, errors):
            file.seek(0)
            texts.append(file.read().decode())
    return subprocess.CompletedProcess(list(command), code, *texts)


class ForkedProcess:
    """A program whose `sys.argv` is `command`. Its main function receives the `options`."""

    def __init__(
        self,
        loader: str,
        command: Sequence[str],
        output: int,
        errors: int,
        *,
        cwd: Path | None = None,
        environment: Mapping[str, str] | None = None,
        **options: object,
    ) -> None:
        order = {
            "command": command,
            "environment": {**os.environ, **(environment or {})},
            "cwd": str(cwd or Path.cwd()),
            "options": options,
        }
        self.pid = _fork_server(loader).fork(order, [output, errors])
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

    def __init__(self, loader: str) -> None:
        self._requests, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            self._process = subprocess.Popen(
                [sys.executable, "-m", "tests.support.fork_server", str(theirs.fileno()), loader],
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
def _fork_server(loader: str) -> _ForkServer:
    return _ForkServer(loader)


def _is_adopting_orphans() -> bool:
    """A benchmark adopts orphans, so that its servers do not count as other programs."""
    value = ctypes.c_int()
    ctypes.CDLL(None).prctl(PR_GET_CHILD_SUBREAPER, ctypes.byref(value), 0, 0, 0)
    return bool(value.value)


def _adopt_orphans(*, wanted: bool) -> None:
    failed = ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, int(wanted), 0, 0, 0)
    assert not failed, os.strerror(ctypes.get_errno())


def _fork_as_ordered(requests: socket.socket) -> dict[str, Any] | None:
    """Forks for each order. Returns the order in the new process, and None at the end."""
    while True:
        data, descriptors, _, _ = socket.recv_fds(requests, ORDER_SIZE_BYTES_MAX, 2)
        if not data:
            return None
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
            return json.loads(data)
        os.waitpid(between, 0)
        requests.send(os.read(reader, 100))
        for descriptor in (*descriptors, reader, writer):
            os.close(descriptor)


def _run_and_exit(main: Callable[..., None], order: dict[str, Any]) -> None:
    """Exits as Python does, but does not free the modules, which would copy all shared memory."""
    os.environ.clear()
    os.environ.update(order["environment"])
    os.chdir(order["cwd"])
    sys.argv, code = order["command"], 0
    try:
        main(**order["options"])
    except SystemExit as ending:
        if not isinstance(ending.code, int):
            raise
        code = ending.code
    threading._shutdown()
    atexit._run_exitfuncs()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


def _serve(descriptor: int, loader: str) -> None:
    gc.disable()
    main = pkgutil.resolve_name(loader)()
    gc.freeze()
    gc.enable()
    with socket.socket(fileno=descriptor) as requests:
        order = _fork_as_ordered(requests)
    if order is not None:
        _run_and_exit(main, order)


if __name__ == "__main__":
    _serve(int(sys.argv[1]), sys.argv[2])
