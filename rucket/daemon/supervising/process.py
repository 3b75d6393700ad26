"""The supervisor's handle on a child process: forking, reading its reports, signaling and reaping.

The supervisor imports the children's code once and then forks, so children start instantly and
share the memory that holds the code. Forking is safe because the supervisor has a single thread and
no event loop, metrics or open database, and no import creates any of these. A child closes all
descriptors except its own and never returns into the supervisor's code.
"""

from __future__ import annotations

import gc
import importlib
import os
import signal
import sys
import traceback
from functools import partial
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.config.settings import ENVIRONMENT_PREFIX
from rucket.daemon.children.child import run_child
from rucket.daemon.children.handshake import DETACHED, LINE_SIZE_BYTES_MAX, ExitCode
from rucket.daemon.children.process_control import (
    close_descriptors_except,
    exit_with_parent,
    keep_freed_memory,
    scrub_environment,
)
from rucket.daemon.children.stuck_readers import detach_if_reading, reap_detached, reap_later
from rucket.daemon.sharing.siblings import SIBLINGS
from rucket.runtime.activity import ACTIVITY

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable

    from rucket.daemon.children.child import ChildSpec

_READ_SIZE_BYTES: Final = 4096
_READS_MAX: Final = 16

_COLLECTOR_THRESHOLDS: Final = (10_000, 20, 20)


def prepare_children(modules: Iterable[str]) -> None:
    """Prepares this process for forking children.

    The children inherit the imported modules, the memory tuning of `tune_memory`, and an
    environment from which the settings have been removed.
    """
    scrub_environment(ENVIRONMENT_PREFIX)
    gc.disable()  # the collector would repeatedly scan all modules during the imports
    for module in modules:
        importlib.import_module(module)
    tune_memory()
    gc.enable()


def tune_memory() -> None:
    """Reduces memory management overhead in this process and its children. Call after all imports.

    glibc is configured to keep freed memory. Imported modules are frozen, because the cyclic
    garbage collector would otherwise write to them and break copy-on-write sharing. The collector
    also runs less often. With the default thresholds, it takes an eighth of a gateway's time,
    although reference counting frees almost all per-request objects.
    """
    keep_freed_memory()
    gc.freeze()
    gc.set_threshold(*_COLLECTOR_THRESHOLDS)


class ForkedProcess:
    """A forked process.

    Args:
        main: runs in the child, and receives the pipe through which the child reports.
        held_descriptors: the descriptors that stay open for the life of the child.

    Attributes:
        output_descriptor: becomes readable when the child reports something or exits.
        has_closed_pipe: whether the child's pipe has reached end of file.

    Raises:
        OSError: the system lacks the resources for another process.
    """

    def __init__(self, main: Callable[[int], ExitCode], held_descriptors: Collection[int]) -> None:
        supervisor_pid = os.getpid()
        self.output_descriptor, supervisor_pipe = os.pipe()
        # Block signals until the child has reset its handlers. Otherwise, a signal to the child
        # would be reported to the supervisor.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        try:
            self.pid = os.fork()
            if self.pid == 0:
                _child_main(main, supervisor_pid, mask, supervisor_pipe, held_descriptors)
        except OSError:
            os.close(self.output_descriptor)
            raise
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            os.close(supervisor_pipe)
        os.set_blocking(self.output_descriptor, False)
        self._exit_code: int | None = None
        self._unfinished_line = b""
        self.has_closed_pipe = False

    def read_lines(self) -> list[bytes]:
        """Returns the complete lines that have arrived since the last call."""
        lines: list[bytes] = []
        for _ in range(_READS_MAX):
            try:
                data = os.read(self.output_descriptor, _READ_SIZE_BYTES)
            except BlockingIOError:
                break
            if not data:
                self.has_closed_pipe = True
                break
            *complete_lines, rest = (self._unfinished_line + data).split(b"\n")
            self._unfinished_line = rest[:LINE_SIZE_BYTES_MAX]
            lines += complete_lines
        if DETACHED in lines and self._exit_code is None:
            self._exit_code = ExitCode.DRAINED
            reap_later(self.pid)
        return lines

    def exit_code(self) -> int | None:
        """Reaps the process and returns its exit code, which is negative if a signal killed it.
        Returns None if the process is still running.
        """
        reap_detached()
        if self._exit_code is None:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            if pid != 0:
                self._exit_code = os.waitstatus_to_exitcode(status)
        return self._exit_code

    def abandon(self) -> None:
        """Treats a process that is exiting, but is stuck on a disk, as killed."""
        if self.exit_code() is None:
            self._exit_code = -signal.SIGKILL
            reap_later(self.pid)

    def send_signal(self, number: signal.Signals) -> None:
        """Sends a signal to the process. Does nothing if the process has exited."""
        if self.exit_code() is None:
            os.kill(self.pid, number)

    def close(self) -> None:
        """Closes the pipe. Call this after the process has been reaped."""
        os.close(self.output_descriptor)


class ChildProcess(ForkedProcess):
    """A forked server process.

    Args:
        held_descriptor: a descriptor that stays open for the life of the child. This is the data
            directory lock, which is therefore held until the last process exits. The gateways of a
            machine with parity are exempt (`rucket.daemon.children.stuck_readers`).
    """

    def __init__(self, spec: ChildSpec, held_descriptor: int) -> None:
        held = SIBLINGS.descriptors_of(spec.name)
        if spec.role != "gateway" or SIBLINGS.machine is None:
            held.add(held_descriptor)
        super().__init__(partial(run_child, spec), held)


def _child_main(
    main: Callable[[int], ExitCode],
    supervisor_pid: int,
    signal_mask: set[int | signal.Signals],
    supervisor_pipe: int,
    held_descriptors: Collection[int],
) -> NoReturn:
    """Runs the child after the fork and exits without returning to the caller."""
    code = ExitCode.OPERATING_ERROR
    try:
        exit_with_parent(supervisor_pid)
        signal.pthread_sigmask(signal.SIG_SETMASK, signal_mask)
        wakeups = ACTIVITY.descriptors.values()
        close_descriptors_except({0, 1, 2, supervisor_pipe, *held_descriptors, *wakeups})
        code = main(supervisor_pipe)
    except BaseException:  # noqa: BLE001 -- the top-level handler of the process
        traceback.print_exc()
    finally:
        try:
            sys.stdout.flush()
            if code is ExitCode.DRAINED:
                detach_if_reading(supervisor_pipe, held_descriptors)
        finally:
            os._exit(code)
