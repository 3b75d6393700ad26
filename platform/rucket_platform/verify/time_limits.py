"""The time limits of a run.

With `--timeout-s`, each phase gets a share of that real time. Otherwise, the phases have no limits
of their own, and only a generous amount of running time bounds the checks.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

from rucket_platform.clients.watchdog import SILENCE_S

OVERALL_S = 3600


@dataclass(frozen=True, slots=True)
class TimeLimits:
    """The limits in seconds. The defaults apply without `--timeout-s`.

    Attributes:
        overall_s: The running time of all checks, apart from s3-tests.
        reading_s: The time for reading the stack's state or the credentials.
        model_s: The protections and the behavior together.
        checks_s: The time from the start of the command until the end of the checks.
        convergence_s: How long replication or a repair may take.
        margin_s: The time for the last responses and the scripts, before a phase ends.
        stop_s: How long the cleanup waits for the requests of abandoned checks.
        cleanup_idle_s: How long the cleanup continues without progress.
    """

    overall_s: float = OVERALL_S
    reading_s: float = 300
    access_s: float = math.inf
    protection_s: float = math.inf
    behavior_s: float = math.inf
    model_s: float = math.inf
    checks_s: float = math.inf
    convergence_s: float = 30
    margin_s: float = 0
    stop_s: float = 5
    cleanup_idle_s: float = SILENCE_S


def time_limits(timeout_s: float | None, load_s: float) -> TimeLimits:
    """Return the limits for the values of `--timeout-s` and `--load-s`."""
    if timeout_s is None:
        return TimeLimits(OVERALL_S + load_s)
    # The remainder is for starting Python and writing the report.
    return TimeLimits(
        overall_s=math.inf,
        reading_s=0.25 * timeout_s,
        access_s=0.12 * timeout_s,
        protection_s=0.33 * timeout_s,
        behavior_s=0.5 * timeout_s,
        model_s=0.62 * timeout_s,
        checks_s=0.78 * timeout_s,
        convergence_s=timeout_s / 6,
        margin_s=0.04 * timeout_s,
        stop_s=0.03 * timeout_s,
        cleanup_idle_s=0.13 * timeout_s,
    )
