"""The time during which this process has run, against which peers and disks are judged.

`rucket.net.cluster.peer_watch` supplies the ticks. In a process without peers, all time counts.
"""

from __future__ import annotations

import time
from typing import Final, override

from rucket.model.algorithms.liveness import RunningTime
from rucket.runtime.system import SystemClock

RUNNING_TIME: Final = RunningTime(time.monotonic)


class RunningClock(SystemClock):
    """A clock for timeouts. Its monotonic time must not be compared with that of another clock."""

    @override
    def monotonic_s(self) -> float:
        return RUNNING_TIME.now_s()
