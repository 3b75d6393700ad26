"""A child process, as its supervisor sees it: forked with an order, heard, signalled, reaped.

The supervisor imports the code of children once, and forks them: they start in an instant, and
share the memory that holds the code. That is safe because it has one thread, no event loop, no
metric and no open database, and importing a module of ours or of a library gives it none.

A child closes all descriptors but its own ones, and never returns into the code of the supervisor.
"""

from __future__ import annotations

import gc
import importlib
import os
import signal
import sys
import traceback
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.config.settings import ENVIRONMENT_PREFIX
from rucket.daemon.child import run_child
from rucket.daemon.handshake import LINE_SIZE_BYTES_MAX, ExitCode
from rucket.daemon.process_control import (
    close_descriptors_but,
    end_with_parent,
    forget_variables,
    keep_freed_memory,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.daemon.child import ChildOrder

_READ_SIZE_BYTES: Final = 4096
_READS_MAX: Final = 16

_COLLECTOR_THRESHOLDS: Final = (10_000, 20, 20)


def prepare_children(modules: Iterable[str]) -> None:
    """Makes this process one that children can be forked from.

    They inherit the modules, the memory settings of `spare_memory`, and an environment without
    settings.
    """
    forget_variables(ENVIRONMENT_PREFIX)
    gc.disable()  # it would look at all modules again and again while they are imported
    for module in modules:
        importlib.import_module(module)
    spare_memory()
    gc.enable()


def spare_memory() -> None:
    """Has less done about memory in this process and its children, once all is imported.

    glibc keeps freed memory. The cyclic collector leaves imported modules alone, or it would write
    to all of them and so end the sharing, and runs less often: it cost a gateway an eighth of its
    time, while nearly all objects of a request go by reference count.
    """
    keep_freed_memory()
    gc.collect()
    gc.freeze()
    gc.set_threshold(*_COLLECTOR_THRESHOLDS)


class ChildProcess:
    """A process of the server.

    Args:
        held_descriptor: stays open in the child as long as it lives (the lock on the data
            directory: it stays locked until the last process has gone).

    Attributes:
        output_descriptor: readable when the child has said something, or has ended.
        has_said_all: nothing more will come from it.

    Raises:
        OSError: there are no resources for another process.
    """

    def __init__(self, order: ChildOrder, held_descriptor: int) -> None:
        supervisor_pid = os.getpid()
        self.output_descriptor, to_supervisor = os.pipe()
        # As long as the child has our handlers, a signal for it would count as one for us.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        try:
            self.pid = os.fork()
            if self.pid == 0:
                _live(order, supervisor_pid, mask, to_supervisor, held_descriptor)
        except OSError:
            os.close(self.output_descriptor)
            raise
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            os.close(to_supervisor)
        os.set_blocking(self.output_descriptor, False)
        self._exit_code: int | None = None
        self._unfinished_line = b""
        self.has_said_all = False

    def read_lines(self) -> list[bytes]:
        """The whole lines that have arrived since the last call."""
        lines: list[bytes] = []
        for _ in range(_READS_MAX):
            try:
                data = os.read(self.output_descriptor, _READ_SIZE_BYTES)
            except BlockingIOError:
                break
            if not data:
                self.has_said_all = True
                break
            *whole, rest = (self._unfinished_line + data).split(b"\n")
            self._unfinished_line = rest[:LINE_SIZE_BYTES_MAX]
            lines += whole
        return lines

    def exit_code(self) -> int | None:
        """The exit code, negative for a signal; None while the process runs. Reaps it."""
        if self._exit_code is None:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            if pid != 0:
                self._exit_code = os.waitstatus_to_exitcode(status)
        return self._exit_code

    def send_signal(self, number: signal.Signals) -> None:
        """Signals it; harmless when it has ended."""
        if self.exit_code() is None:
            os.kill(self.pid, number)

    def close(self) -> None:
        """Gives the pipe back, after the process was reaped."""
        os.close(self.output_descriptor)


def _live(
    order: ChildOrder,
    supervisor_pid: int,
    signal_mask: set[int | signal.Signals],
    to_supervisor: int,
    held_descriptor: int,
) -> NoReturn:
    """The whole life of the child. It never returns to the code above on the stack."""
    code = ExitCode.OPERATING_ERROR
    try:
        end_with_parent(supervisor_pid)
        signal.pthread_sigmask(signal.SIG_SETMASK, signal_mask)
        close_descriptors_but({0, 1, 2, to_supervisor, held_descriptor})
        code = run_child(order, to_supervisor)
    except BaseException:  # noqa: BLE001 -- the outermost place of the process
        traceback.print_exc()
    finally:
        try:
            sys.stdout.flush()
        finally:
            os._exit(code)
