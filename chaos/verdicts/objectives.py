"""Measures the data loss (RPO) and the downtime (RTO) that clients of a failed region saw."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from rucket_platform.histories.availability import recovery_s

if TYPE_CHECKING:
    from collections.abc import Sequence

    from chaos.scenario import Event
    from rucket_platform.histories.availability import Attempt
    from rucket_platform.histories.versions import VersionWrite


def rpo_s(unreplicated: Sequence[VersionWrite], failed_s: float) -> float:
    """Return the age of the oldest unreplicated write when its region failed.

    A region that accepted a write after `failed_s` evidently failed later.
    """
    if not unreplicated:
        return 0.0
    failed_s = max(failed_s, *(write.ended_s for write in unreplicated))
    return failed_s - min(write.ended_s for write in unreplicated)


def rto_s(attempts: Sequence[Attempt], event: Event) -> float:
    """Return the time from the start of a fault's injection until clients were served again.

    Service resumes when no more requests fail, every request that the fault caught has ended, and a
    new write has succeeded. The result is infinite if that did not happen before the repair.
    """
    active_s = max(event.start_s, event.active_s)
    during = [attempt for attempt in attempts if attempt.started_s < event.repair_start_s]
    writes_s = [
        attempt.ended_s
        for attempt in during
        if attempt.name == "PutObject" and attempt.started_s >= active_s and not attempt.error
    ]
    resumed_s = max(
        event.start_s + recovery_s(during, event.start_s),
        min(writes_s, default=math.inf),
        *(attempt.ended_s for attempt in during if attempt.started_s < active_s),
    )
    return resumed_s - event.start_s if resumed_s < event.repair_start_s else math.inf
