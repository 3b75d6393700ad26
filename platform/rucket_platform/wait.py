"""Polls for a condition with a timeout."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from rucket_platform.errors import WaitTimeout

if TYPE_CHECKING:
    from collections.abc import Callable

_FIRST_PAUSE_S = 0.02
_LONGEST_PAUSE_S = 0.25


def poll(
    condition: Callable[[], bool], *, timeout_s: float, pause_s_max: float = _LONGEST_PAUSE_S
) -> bool:
    """Return True as soon as `condition` holds, or False after `timeout_s`.

    The condition is checked at least once, and then at increasing intervals.
    """
    deadline = time.monotonic() + timeout_s
    pause_s = _FIRST_PAUSE_S
    while not condition():
        if time.monotonic() >= deadline:
            return False
        time.sleep(pause_s)
        pause_s = min(pause_s * 1.5, pause_s_max)
    return True


def wait_until(condition: Callable[[], bool], *, timeout_s: float, description: str) -> None:
    """Return as soon as `condition` holds.

    Args:
        condition: The check to poll, at increasing intervals.
        timeout_s: The maximum time to wait.
        description: Completes the error message "timed out after N s waiting for …".

    Raises:
        WaitTimeout: The condition was not met in time.
    """
    if not poll(condition, timeout_s=timeout_s):
        raise WaitTimeout(f"timed out after {timeout_s:g} s waiting for {description}")
