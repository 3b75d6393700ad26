"""Wakes the replicated log, so that the log can check its timers.

Messages and commands wake the log directly. An idle log therefore needs ticks only to send
heartbeats and to notice that heartbeats have stopped.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NoReturn

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.consensus.engine import Timing
    from rucket.ports.clock import Clock
    from rucket.ports.tasks import Task, Tasks

TICK_S: Final = 0.03
IDLE_AFTER_S: Final = 1.0


class Ticker:
    """Calls `wake` every `TICK_S`, or less often while the log is idle."""

    def __init__(
        self, tasks: Tasks, clock: Clock, timing: Timing, wake: Callable[[], None]
    ) -> None:
        self._tasks, self._clock, self._timing, self._wake = tasks, clock, timing, wake
        self._position: object = None
        self._active_s = 0.0
        self._interval_s = TICK_S
        self._task: Task[None] | None = None

    def start(self) -> None:
        """Starts ticking. An earlier sleep is abandoned."""
        if self._task is not None:
            self._task.cancel()
        self._task = self._tasks.spawn_essential(self._run(), "consensus-clock")

    def adapt(self, position: object, *, is_waiting: bool, is_leader: bool) -> None:
        """Chooses the interval after a step of the log.

        Args:
            position: A value that changes whenever the log makes progress.
            is_waiting: Whether the node waits for something, such as a commit or a late heartbeat.
        """
        now_s, previous_s, timing = self._clock.monotonic_s(), self._interval_s, self._timing
        if position != self._position:
            self._position, self._active_s = position, now_s
            self._tasks.note_activity()
        if is_waiting or now_s - self._active_s < IDLE_AFTER_S:
            self._interval_s = TICK_S
        elif is_leader:
            self._interval_s = timing.heartbeat_s + TICK_S
        else:
            # The first tick after a late heartbeat must precede the election timeout.
            self._interval_s = max(TICK_S, timing.election_s - 2 * timing.heartbeat_s)
        if self._interval_s < previous_s:
            self.start()

    async def _run(self) -> NoReturn:
        while True:
            await self._tasks.sleep(self._interval_s)
            self._wake()
