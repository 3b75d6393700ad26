"""Startup and shutdown code shared by the supervisor's child processes.

Each role is a module with a `ChildMain` named ``main``. Stray output from a child is redirected to
standard error, where the log goes.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import os
import signal
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

import uvloop

from rucket.config.settings import Settings
from rucket.daemon.children.handshake import READY, REFUSED, STOP_SIGNAL, ExitCode, exit_code_of
from rucket.daemon.children.idle_memory import IdleMemory
from rucket.daemon.children.process_control import name_process
from rucket.model.algorithms.cache_scale import CACHE_SCALE
from rucket.model.errors import OperatingError
from rucket.observe.log import get_logger, process_name, set_process_name
from rucket.runtime.activity import ACTIVITY
from rucket.runtime.asyncio_tasks import EssentialTaskFailed
from rucket.store.index.row_versions import RowVersions

if TYPE_CHECKING:
    from rucket.observe.metrics.metric_memory import MetricMemory

_log = get_logger(__name__)


LAST_ROLE = "node"
"""The role that stops last. The other processes depend on it, so it ignores SIGTERM and waits for
the supervisor to stop it.
"""


StopSignal = asyncio.Event
"""A signal that is set once to tell the process to stop."""

type NotifyReady = Callable[[], None]
type ChildMain = Callable[[Settings, RowVersions, StopSignal, NotifyReady], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class ChildSpec:
    """The parameters of a child process.

    Attributes:
        module: the module that contains ``main``.
        name: the name of the process slot, which a replacement process reuses. It is the role,
            followed by a number if the role has several processes.
        row_versions: the shared memory through which the node announces changed index rows.
        metrics: the shared memory that holds the metrics of all processes.
    """

    module: str
    role: str
    name: str
    settings: Settings
    row_versions: RowVersions
    metrics: MetricMemory


def run_child(spec: ChildSpec, supervisor_pipe: int) -> ExitCode:
    """Runs a role in a newly forked process.

    `main` runs on uvloop. It calls `notify_ready()` once it is operational and returns soon after
    `stop` is set. An OperatingError is logged as a single line. CorruptionError,
    UnknownFormatError, DataDirectoryError and ConfigurationError stop the whole server. After any
    other error, the supervisor restarts the process.

    Returns:
        The exit code of the process.
    """
    _redirect_standard_streams()
    name_process(spec.name)
    set_process_name(spec.name)
    spec.metrics.join(spec.name, spec.role)
    CACHE_SCALE.set_percent(spec.settings.server.cache_percent)
    main: ChildMain = importlib.import_module(spec.module).main
    try:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            try:
                runner.run(_with_stop_signal(spec, main, supervisor_pipe))
            except EssentialTaskFailed:
                # Exit immediately, because an orderly shutdown could wait for the task that failed.
                os._exit(ExitCode.OPERATING_ERROR)
    except OperatingError as error:
        code = exit_code_of(error)
        _log.critical(str(error), kind=type(error).__name__)
        if code is not ExitCode.OPERATING_ERROR:
            notify_supervisor(supervisor_pipe, REFUSED + b" ".join(str(error).encode().split()))
        return code
    except Exception:  # noqa: BLE001 -- the top-level handler of the process
        _log.critical("the process is exiting because of an unexpected error", exc_info=True)
        return ExitCode.OPERATING_ERROR
    _log.debug("ended", pid=os.getpid(), role=spec.role)
    return ExitCode.DRAINED


async def _with_stop_signal(spec: ChildSpec, main: ChildMain, supervisor_pipe: int) -> None:
    stop = StopSignal()
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(STOP_SIGNAL, stop.set)
    loop.add_signal_handler(signal.SIGTERM, _ignore_sigterm if spec.role == LAST_ROLE else stop.set)
    ACTIVITY.join(process_name())
    with contextlib.ExitStack() as stack:
        stack.callback(loop.create_task(IdleMemory().run()).cancel)
        await main(
            spec.settings,
            spec.row_versions,
            stop,
            lambda: notify_supervisor(supervisor_pipe, READY),
        )


def _ignore_sigterm() -> None:
    _log.debug(
        "ignored SIGTERM, because the supervisor will stop this process after all other processes"
    )


def _redirect_standard_streams() -> None:
    """Redirects standard input from /dev/null and standard output to the log."""
    null_descriptor = os.open(os.devnull, os.O_RDONLY)
    os.dup2(null_descriptor, 0)
    os.close(null_descriptor)
    os.dup2(2, 1)


def notify_supervisor(supervisor_pipe: int, line: bytes) -> None:
    """Sends a line of the protocol in `rucket.daemon.children.handshake`."""
    with contextlib.suppress(BrokenPipeError):  # the supervisor died, and SIGKILL will follow
        os.write(supervisor_pipe, line + b"\n")
