"""The common start and end of the processes that a supervisor forks.

The work of a process is a module with a `ChildMain` of the name ``main``. Anything it prints by
mistake goes to standard error, as the log does.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import os
import signal
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TypeAlias

import uvloop

from rucket.config.settings import Settings
from rucket.daemon.handshake import READY, REFUSED, STOP_SIGNAL, ExitCode, exit_code_of
from rucket.daemon.process_control import name_process
from rucket.model.errors import OperatingError
from rucket.observe.log import get_logger, name_log_lines
from rucket.observe.metric_files import join_metric_files
from rucket.runtime.asyncio_tasks import EssentialTaskFailed
from rucket.store.index.row_stamps import RowStamps

_log = get_logger(__name__)


LAST_ROLE = "node"
"""The others need it until they have ended, so that it ends when the supervisor says so."""


StopSignal: TypeAlias = asyncio.Event
"""Set when the process shall end, once."""

NotifyReady: TypeAlias = Callable[[], None]
ChildMain: TypeAlias = Callable[[Settings, RowStamps, StopSignal, NotifyReady], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class ChildOrder:
    """The order for a child process.

    Attributes:
        module: has the ``main``.
        name: the role, with a number where there are several: the name of its slot, which the
            process that replaces it will have as well.
        row_stamps: the node's announcements of changed index rows.
        metrics_directory: where processes leave their metrics; empty where there are none.
    """

    module: str
    role: str
    name: str
    settings: Settings
    row_stamps: RowStamps
    metrics_directory: str


def run_child(order: ChildOrder, to_supervisor: int) -> ExitCode:
    """Carries out an order, in a process that was forked for it.

    `main` runs on uvloop. It calls `notify_ready()` when it does its work, and returns soon after
    `stop` is set. An OperatingError that it raises is logged as one line; CorruptionError,
    UnknownFormatError, DataDirectoryError and ConfigurationError end the whole server, after
    anything else the process is started again.

    Returns:
        The exit code of the process.
    """
    _leave_standard_streams()
    name_process(order.name)
    name_log_lines(order.name)
    join_metric_files(order.metrics_directory, order.name, order.role)
    main: ChildMain = importlib.import_module(order.module).main
    try:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            try:
                runner.run(_with_stop_signal(order, main, to_supervisor))
            except EssentialTaskFailed:
                # At once: to end the other tasks in order may wait for the very thing that failed.
                os._exit(ExitCode.OPERATING_ERROR)
    except OperatingError as error:
        code = exit_code_of(error)
        _log.critical(str(error), kind=type(error).__name__)
        if code is not ExitCode.OPERATING_ERROR:
            _tell(to_supervisor, REFUSED + b" ".join(str(error).encode().split()))
        return code
    except Exception:  # noqa: BLE001 -- the outermost place of the process
        _log.critical("the process ends by a defect", exc_info=True)
        return ExitCode.OPERATING_ERROR
    _log.debug("ended", pid=os.getpid(), role=order.role)
    return ExitCode.DRAINED


async def _with_stop_signal(order: ChildOrder, main: ChildMain, to_supervisor: int) -> None:
    stop = StopSignal()
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(STOP_SIGNAL, stop.set)
    loop.add_signal_handler(signal.SIGTERM, _ignore if order.role == LAST_ROLE else stop.set)
    await main(order.settings, order.row_stamps, stop, lambda: _tell(to_supervisor, READY))


def _ignore() -> None:
    _log.debug("ignored a signal: this process ends last")


def _leave_standard_streams() -> None:
    """A child has no input, and its output belongs into the log."""
    nothing = os.open(os.devnull, os.O_RDONLY)
    os.dup2(nothing, 0)
    os.close(nothing)
    os.dup2(2, 1)


def _tell(to_supervisor: int, line: bytes) -> None:
    with contextlib.suppress(BrokenPipeError):  # it is gone; the signal for that is on its way
        os.write(to_supervisor, line + b"\n")
