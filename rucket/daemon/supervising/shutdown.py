"""Shuts down the server's processes in order and within a time limit.

The gateways stop first, because their requests need the node, and the node stops last. Each role
has its own share of the shutdown timeout, so a stuck request cannot prevent a clean node shutdown.
"""

from __future__ import annotations

import signal
from typing import TYPE_CHECKING, Final

from rucket.daemon.children.handshake import STOP_SIGNAL
from rucket.observe.log import get_logger

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.daemon.supervising.process_slot import ProcessSlot
    from rucket.ports.clock import Clock

STOP_ORDER: Final = (("gateway", 0.7), ("maintenance", 0.15), ("node", 0.15))
"""The order in which processes are stopped, and the fraction of the timeout for each role.

Gateways get slightly more than the time allowed for requests in flight
(`ServerSettings.gateway_drain_timeout_s`).
"""

KILL_WAIT_S: Final = 5.0
"""A process that survives SIGKILL for this long is blocked on a device and is abandoned."""

_log = get_logger(__name__)


class Shutdown:
    """Stops the processes in `slots`. The timeout starts when this object is created.

    Args:
        timeout_s: the total time for all processes.
    """

    def __init__(self, slots: Sequence[ProcessSlot], clock: Clock, timeout_s: float) -> None:
        self._slots = slots
        self._clock = clock
        self._timeout_s = timeout_s
        self._give_up_at = clock.monotonic_s() + timeout_s + KILL_WAIT_S
        self._stage = -1
        self._stage_ends_at = 0.0
        self._killed: list[ProcessSlot] = []

    @property
    def next_deadline(self) -> float:
        """The deadline for the next call to `advance`."""
        return min(self._stage_ends_at, self._give_up_at)

    def advance(self) -> bool:
        """Advances the shutdown. Call this whenever a process exits or a deadline passes.

        Returns:
            Whether the shutdown is complete.
        """
        now = self._clock.monotonic_s()
        if now >= self._give_up_at:
            self._abandon(self._running_slots())
        elif now >= self._stage_ends_at:
            self._abandon([slot for slot in self._running_slots() if slot in self._killed])
        if not self._running_slots():
            return True
        while self._stage < 0 or not self._running_slots(STOP_ORDER[self._stage][0]):
            self._enter_next_stage(now)
        if now >= self._stage_ends_at:
            self._kill(self._running_slots(STOP_ORDER[self._stage][0]))
        return False

    def expedite(self) -> None:
        """Kills all processes in response to a second signal."""
        self._kill(self._running_slots())

    def _running_slots(self, role: str | None = None) -> list[ProcessSlot]:
        return [
            slot for slot in self._slots if slot.process is not None and role in {None, slot.role}
        ]

    def _abandon(self, slots: Sequence[ProcessSlot]) -> None:
        """Stops waiting for processes, so that the remaining roles can still stop cleanly."""
        if slots:
            names = [slot.name for slot in slots]
            _log.critical(
                "some processes cannot be killed because they are stuck in disk I/O", places=names
            )
            self._slots = [slot for slot in self._slots if slot not in slots]

    def _enter_next_stage(self, now: float) -> None:
        self._stage += 1
        role, share = STOP_ORDER[self._stage]
        self._stage_ends_at = now + share * self._timeout_s
        self._killed = []
        for slot in self._running_slots(role):
            slot.signal(STOP_SIGNAL)

    def _kill(self, slots: Sequence[ProcessSlot]) -> None:
        _log.warning("killing processes", places=[slot.name for slot in slots])
        self._killed = list(slots)
        self._stage_ends_at = self._clock.monotonic_s() + KILL_WAIT_S
        for slot in slots:
            slot.signal(signal.SIGKILL)
