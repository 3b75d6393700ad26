"""The loop that the supervisors of a server and of a machine share.

The loop waits for signals, reports and exits. Each supervisor decides which processes should run,
which exits are fatal, and in which order the processes stop.
"""

from __future__ import annotations

import os
import select
import signal
import socket
from abc import ABC, abstractmethod
from contextlib import AbstractContextManager, ExitStack, nullcontext, suppress
from typing import TYPE_CHECKING, Final

from rucket.daemon.children.handshake import ExitCode
from rucket.daemon.supervising.process_slot import ProcessSlot, describe_exit, exited_cleanly
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.observe.log import get_logger
from rucket.runtime.activity import ACTIVITY

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rucket.config.settings import Settings
    from rucket.ports.clock import Clock


DUPLICATE_SIGNAL_S: Final = 1.0
"""A second signal within this time is treated as a duplicate, because ``timeout`` signals the
server and then its whole process group.
"""

_log = get_logger(__name__)


class Supervision[SlotT: ProcessSlot](ABC):
    """Runs a process in each slot.

    Args:
        announce: called once, when the server first becomes ready.

    Attributes:
        was_signalled: whether SIGTERM or SIGINT has arrived. If so, the server must not restart.
    """

    def __init__(self, clock: Clock, slots: Sequence[SlotT], announce: Callable[[], None]) -> None:
        self._clock = clock
        self._slots = slots
        self._announce = announce
        self._is_announced = False
        self._stopping_since: float | None = None
        self._failure: OperatingError | None = None
        self._had_unclean_exit = False
        self._wakeups: list[int] = []  # Eventfds that also end a wait.
        self.was_signalled = False

    def run(self) -> ExitCode:
        """Runs the processes until a stop signal arrives or the server fails.

        Returns:
            DRAINED, or OPERATING_ERROR if a process had to be killed.

        Raises:
            OperatingError: the server cannot start or cannot continue.
        """
        with ExitStack() as stack:
            for slot in self._slots:
                stack.callback(slot.kill, 0.0)
            signals = _receive_signals(stack)
            self._prepare(stack)
            while not self._advance():
                self._wait(signals)
                with suppress(BlockingIOError):
                    self._handle_signals(signals.recv(4096))
                self._reap()
        if self._failure is not None:
            raise self._failure
        return ExitCode.OPERATING_ERROR if self._had_unclean_exit else ExitCode.DRAINED

    @abstractmethod
    def _prepare(self, stack: ExitStack) -> None:
        """Sets up what the processes inherit."""

    @abstractmethod
    def _advance(self) -> bool:
        """Starts or stops the processes that are due. Returns whether the server has stopped."""

    @abstractmethod
    def _wait_s(self) -> float | None:
        """Returns the time until the next deadline, or None if there is no deadline."""

    @abstractmethod
    def _handle_exit(self, slot: SlotT, code: int) -> None:
        """Calls `_record_exit`, and stops the server if it cannot run without the process."""

    @abstractmethod
    def _stop_processes(self, now: float) -> None:
        """Begins an orderly shutdown."""

    @abstractmethod
    def _kill_processes(self, now: float) -> None:
        """Ends the shutdown early, in response to a second signal."""

    def _wait(self, signals: socket.socket) -> None:
        waiting, wait_s = select.poll(), self._wait_s()
        for descriptor in (signals.fileno(), *self._wakeups):
            waiting.register(descriptor, select.POLLIN)
        for slot in self._slots:
            if slot.process is not None and not slot.process.has_closed_pipe:
                waiting.register(slot.process.output_descriptor, select.POLLIN)
        for descriptor, _ in waiting.poll(None if wait_s is None else wait_s * 1000):
            if descriptor in self._wakeups:
                os.eventfd_read(descriptor)

    def _handle_signals(self, signal_numbers: bytes) -> None:
        now = self._clock.monotonic_s()
        for number in signal_numbers:  # SIGCHLD only wakes the loop.
            if number == signal.SIGHUP:
                _log.info("ignored SIGHUP: settings are read only when the server starts")
            elif number in (signal.SIGTERM, signal.SIGINT):
                self.was_signalled = True
                if self._stopping_since is None:
                    _log.info("shutting down", signal=signal.Signals(number).name)
                    self._begin_shutdown()
                elif now >= self._stopping_since + DUPLICATE_SIGNAL_S:
                    self._kill_processes(now)

    def _start(self, slot: SlotT, start: Callable[[float], None]) -> None:
        try:
            start(self._clock.monotonic_s())
        except OSError as error:
            _log.error("cannot start a process", place=slot.name, reason=str(error))
            self._handle_exit(slot, ExitCode.OPERATING_ERROR)
        else:
            _log.debug("started a process", place=slot.name, pid=slot.pid)

    def _announce_once(self) -> None:
        if not self._is_announced:
            self._is_announced = True
            self._announce()

    def _reap(self) -> None:
        for slot in self._slots:
            self._watch(slot)

    def _watch(self, slot: SlotT) -> None:
        if slot.process is None:
            return
        was_ready = slot.is_ready
        code = slot.poll(self._clock.monotonic_s())
        if slot.is_ready and not was_ready and self._is_announced and self._stopping_since is None:
            _log.info("a process is ready", place=slot.name, pid=slot.pid)
        if code is not None:
            self._handle_exit(slot, code)

    def _record_exit(self, slot: SlotT, code: int) -> bool:
        """Schedules the slot's next start. Returns whether the server is meant to keep running."""
        slot.record_exit(self._clock.monotonic_s(), code)
        if self._stopping_since is not None and not exited_cleanly(code):
            self._had_unclean_exit = True
            _log.warning(
                "a process did not shut down cleanly", place=slot.name, how=describe_exit(code)
            )
        return self._stopping_since is None

    def _fail(self, code: int, message: str) -> None:
        kind = ConfigurationError if code == ExitCode.CONFIGURATION_ERROR else OperatingError
        self._failure = kind(message)
        self._begin_shutdown()

    def _begin_shutdown(self) -> None:
        self._stopping_since = self._clock.monotonic_s()
        self._stop_processes(self._stopping_since)


def track_activity(settings: Settings, processes: Iterable[str]) -> AbstractContextManager[None]:
    """Lets the named processes become idle together, as far as the kind of server allows."""
    if settings.database.is_enabled:  # The database changes without an event on this server.
        return nullcontext()
    has_remote_peers = (
        settings.cluster.is_enabled or settings.geo.is_enabled or settings.machine.peer_bind
    )
    return ACTIVITY.shared(processes, may_be_dormant=not has_remote_peers)


def _receive_signals(stack: ExitStack) -> socket.socket:
    """Routes signal numbers to a socket, using no-op handlers.

    Once `stack` is closed, further signals are ignored, because the process is about to exit.
    """
    receiver, sender = socket.socketpair()
    for end in (receiver, sender):
        stack.enter_context(end)
        end.settimeout(0)
    previous = signal.set_wakeup_fd(sender.fileno(), warn_on_full_buffer=False)
    stack.callback(signal.set_wakeup_fd, previous)
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGCHLD):
        signal.signal(number, lambda *_: None)
        final_handler = signal.SIG_DFL if number == signal.SIGCHLD else signal.SIG_IGN
        stack.callback(signal.signal, number, final_handler)
    return receiver
