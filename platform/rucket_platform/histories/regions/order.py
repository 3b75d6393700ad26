"""What a region certainly knew, or may have known, when it received a request.

A rule demands something only on the strength of what is certain, and accepts whatever is possible.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from typing import TYPE_CHECKING, Final

from rucket_platform.histories.regions.calls import QUERIES, Call, Kind

if TYPE_CHECKING:
    from rucket_platform.histories.regions.calls import RegionHistory
    from rucket_platform.histories.regions.schedule import Schedule

INITIAL: Final = Call(
    Kind.DELETE, "(nothing)", "", started_s=-math.inf, ended_s=-math.inf, status=200
)
"""Stands for the absence of every object and setting before a run."""

_SYNCHRONOUS: Final = frozenset({Kind.SET, Kind.CREATE_BUCKET, Kind.DELETE_BUCKET})


class Order:
    """Relates the calls of a history to each other."""

    def __init__(self, history: RegionHistory, schedule: Schedule) -> None:
        self.schedule = schedule
        self._change_times_s = sorted(
            call.started_s for call in history.calls if call.kind not in QUERIES
        )

    def has_arrived(self, change: Call, region: str, at_s: float) -> bool:
        """Whether a change, if it took effect, had certainly reached a region by some time."""
        if change is INITIAL or self.schedule.next_settled_s(change.ended_s) <= at_s:
            return True
        if not change.is_done or change.ended_s > at_s:
            return False
        return change.region == region or (
            change.kind in _SYNCHRONOUS and self.reaches(change, region)
        )

    def may_have_arrived(self, change: Call, region: str, at_s: float) -> bool:
        """Whether a change can have reached a region by some time."""
        if self.has_arrived(change, region, at_s):
            return True
        return self.schedule.earliest_arrival_s(change.region, region, change.started_s) <= at_s

    def saw(self, call: Call, change: Call) -> bool:
        """Whether a change had certainly reached the region of a call before the call started."""
        return call is not INITIAL and self.has_arrived(change, call.region, call.started_s)

    def may_have_seen(self, call: Call, change: Call) -> bool:
        """Whether a change can have reached the region of a call before the call took effect."""
        return call is not INITIAL and self.may_have_arrived(change, call.region, self.end_s(call))

    def precedes(self, earlier: Call, later: Call) -> bool:
        """Whether two changes must take effect in this order, despite the clock error."""
        if earlier is later:
            return False
        is_apart = self.end_s(earlier) + self.schedule.clock_error_s < later.started_s
        return is_apart or self.saw(later, earlier)

    def end_s(self, call: Call) -> float:
        """Returns the latest time at which a call can have taken effect in its region."""
        return self.schedule.next_settled_s(call.ended_s) if call.is_unknown else call.ended_s

    def reaches(self, call: Call, region: str) -> bool:
        """Whether a region was certainly reachable from the region of a call, while it lasted."""
        return self.schedule.is_reachable(call.region, region, call.started_s, call.ended_s)

    def is_healthy(self, call: Call) -> bool:
        """Whether all regions were certainly reachable while a call lasted."""
        return self.schedule.is_healthy(call.started_s, call.ended_s)

    def quiet_since_s(self, query: Call) -> float | None:
        """Returns when the regions caught up, if nobody has changed anything from then on."""
        earlier = [at_s for at_s in self.schedule.settled_s if at_s <= query.started_s]
        if not earlier:
            return None
        times_s = self._change_times_s
        is_quiet = bisect_left(times_s, earlier[-1]) == bisect_right(times_s, query.ended_s)
        return earlier[-1] if is_quiet else None
