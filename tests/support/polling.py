"""Waits for a condition in real time. Simulated tests advance their own clocks instead."""

import asyncio
import time

WAIT_S_MAX = 60.0
_FIRST_PAUSE_S = 0.01
_DESCRIPTION = "the condition holds"


def wait_until(
    condition, description=_DESCRIPTION, timeout_s=WAIT_S_MAX, pause_s_max=0.3, *, retry_on=()
):
    """Returns the first true result of `condition`, or fails the test after `timeout_s`.

    Args:
        condition: Is called at least once.
        description: A string for the failure message, or a function that returns one.
        timeout_s: Includes the time that the condition takes.
        pause_s_max: Pauses grow up to this limit, because many conditions run a command that takes
            CPU time from the servers under test.
        retry_on: The exception types that count as a false result.
    """
    started_s = time.perf_counter()
    while True:
        try:
            result = condition()
        except retry_on:
            # A timeout that is raised here shows the condition's exception as its context.
            time.sleep(_next_pause_s(started_s, timeout_s, pause_s_max, description))
            continue
        if result:
            return result
        time.sleep(_next_pause_s(started_s, timeout_s, pause_s_max, description))


async def wait_until_async(condition, description=_DESCRIPTION, timeout_s=WAIT_S_MAX):
    """Like `wait_until`, but lets the event loop run. The condition is a plain function."""
    started_s = time.perf_counter()
    while not (result := condition()):
        await asyncio.sleep(_next_pause_s(started_s, timeout_s, 0.005, description))
    return result


def _next_pause_s(started_s, timeout_s, pause_s_max, description):
    waited_s = time.perf_counter() - started_s
    assert waited_s < timeout_s, (
        f"not within {timeout_s} s: {description() if callable(description) else description}"
    )
    return min(pause_s_max, _FIRST_PAUSE_S + waited_s / 10)
