"""Waits for a condition in real time. Simulated tests advance their own clocks instead."""

import time

WAIT_S_MAX = 60.0


def wait_until(condition, description, timeout_s=WAIT_S_MAX, pause_s_max=0.3):
    """Returns the first true result of `condition`, or fails the test after `timeout_s`.

    The pauses grow with the wait, because many conditions run a command that takes CPU time from
    the servers under test.
    """
    started_s = time.perf_counter()
    while not (result := condition()):
        waited_s = time.perf_counter() - started_s
        assert waited_s < timeout_s, f"not within {timeout_s} s: {description}"
        time.sleep(min(pause_s_max, 0.05 + waited_s / 10))
    return result
