"""Splits a pass over all blobs into bounded steps that can be rate-limited.

Compaction, draining and replica repair use this module.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

BYTES_PER_STEP: Final = 1024 * 1024


class PassRunner:
    """Runs one pass after another, in steps. If a step fails, the next step starts a new pass.

    Args:
        start_pass: Starts a pass, which yields the bytes read and written for each unit of work.

    Attributes:
        is_complete: Whether the last step completed a pass.
    """

    def __init__(self, start_pass: Callable[[], Iterator[int]]) -> None:
        self.is_complete = False
        self._start_pass = start_pass
        self._running: Iterator[int] | None = None

    def step(self, should_stop: Callable[[], bool] = lambda: False) -> int:
        """Advances the current pass and returns the number of bytes read and written.

        Args:
            should_stop: Returns whether to end the step early, after a unit of work.
        """
        running, self._running = self._running or self._start_pass(), None
        self.is_complete = False
        cost_bytes = 0
        for cost in running:
            cost_bytes += cost
            if cost_bytes >= BYTES_PER_STEP or should_stop():
                self._running = running
                return cost_bytes
        self.is_complete = True
        return cost_bytes
