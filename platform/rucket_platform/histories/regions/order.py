"""What a region certainly knew, or may have known, when it received a request.

A rule demands something only on the strength of what is certain, and accepts whatever is possible.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket_platform.histories.regions.calls import QUERIES, SETTING_CHANGES, Call, Effect, Kind
from rucket_platform.histories.regions.schedule import PATIENCE_S

if TYPE_CHECKING:
    from rucket_platform.histories.regions.calls import RegionHistory
    from rucket_platform.histories.regions.schedule import Absence, Schedule

INITIAL: Final = Call(
    Kind.DELETE, "(nothing)", "", started_s=-math.inf, ended_s=-math.inf, status=200
)
"""Stands for the absence of every object and setting before a run."""


class Order:
    """Relates the calls of a history to each other."""

    def __init__(self, history: RegionHistory, schedule: Schedule) -> None:
        self.schedule = schedule
        self._change_times_s = sorted(
            call.started_s for call in history.calls if call.kind not in QUERIES
        )
        self._changes: dict[str, list[Call]] = {}
        for call in history.of_kind(*SETTING_CHANGES):
            self._changes.setdefault(call.subject, []).append(call)
        self._arrivals_s: dict[tuple[Call, str], float] = {}

    # --- what a response says about its own region

    def took_effect(self, call: Call) -> bool:
        """Whether a change certainly took effect in its region. A withdrawal does despite a 503."""
        is_withdrawn = call.effect is Effect.WITHDRAWAL and call.is_unavailable
        return call.is_done or (is_withdrawn and self.is_served(call))

    def may_take_effect(self, call: Call) -> bool:
        """Whether a change can have any effect. A 503 during a known outage has none."""
        is_ordinary = call.kind in SETTING_CHANGES and call.effect is Effect.ORDINARY
        is_turned_down = is_ordinary and call.is_unavailable and self.known_outages(call)
        return not (call.is_refused or is_turned_down)

    def end_s(self, call: Call) -> float:
        """Returns the latest time at which a call can have taken effect in its region."""
        is_open = call.is_unknown and not self.took_effect(call)
        return self.schedule.next_settled_s(call.ended_s) if is_open else call.ended_s

    # --- when a change arrives in a region

    def has_arrived(self, change: Call, region: str, at_s: float) -> bool:
        """Whether a change, if it took effect, had certainly reached a region by some time."""
        if change is INITIAL:
            return True
        if change.ended_s > at_s:
            return False
        if (change, region) not in self._arrivals_s:
            settled_s = self.schedule.next_settled_s(change.ended_s)
            self._arrivals_s[change, region] = min(settled_s, self._promised_s(change, region))
        return self._arrivals_s[change, region] <= at_s

    def may_have_arrived(self, change: Call, region: str, at_s: float) -> bool:
        """Whether a change can have reached a region by some time."""
        return self.has_arrived(change, region, at_s) or self.can_travel(change, region, at_s)

    def can_travel(self, change: Call, region: str, at_s: float) -> bool:
        """Whether the links allowed a change to reach a region by some time."""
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
        error_s = self.schedule.clock_error_during_s(earlier.started_s, self.end_s(later))
        return self.end_s(earlier) + error_s < later.started_s or self.saw(later, earlier)

    def creations(self, change: Call) -> list[Call]:
        """Returns the requests that may have created the bucket or identity of a change."""
        return [
            call
            for subject in (change.subject, change.parent)
            for call in self._changes.get(subject, ())
            if call.effect is Effect.CREATION
            and not call.is_refused
            and call.started_s <= change.ended_s
        ]

    def retries(self, withdrawal: Call) -> list[Call]:
        """Returns the later requests that repeat a withdrawal in its region."""
        return [
            call
            for call in self._same_setting(withdrawal)
            if (call.region, call.value) == (withdrawal.region, withdrawal.value)
            and call.started_s >= withdrawal.ended_s
        ]

    def _promised_s(self, change: Call, region: str) -> float:
        """Returns the time from which a response, or a region's return, implies the arrival."""
        if not self.took_effect(change):
            return math.inf
        if change.region == region:
            return change.ended_s
        times_s = [
            absence.ended_s
            for absence in self.schedule.absences
            if (absence.region, absence.declared_by) == (region, change.region)
            and not absence.has_clients
            and change.ended_s <= absence.ended_s
        ]
        if change.is_done and self._is_confirmed(change, region):
            times_s.append(change.ended_s)
        if change.effect is Effect.WITHDRAWAL:
            times_s += [
                retry.ended_s
                for retry in self.retries(change)
                if retry.status == HTTPStatus.NOT_FOUND and self._is_confirmed(retry, region)
            ]
        return min(times_s, default=math.inf)

    def _is_confirmed(self, change: Call, region: str) -> bool:
        """Whether the success of a change means that it is in force in another region."""
        if change.expected is not None:
            return self.is_healthy(change)
        if change.kind not in SETTING_CHANGES or any(
            it.has_clients for it in self.possible_absences(change, region)
        ):
            return False
        if self.can_confirm(change, region):
            return True
        is_new = any(
            it is change or not self.has_arrived(it, region, change.started_s)
            for it in self.creations(change)
        )
        # A request that changes nothing succeeds, although another region has changed the setting.
        has_rival = any(
            rival.region != change.region
            and rival.value != change.value
            and rival.started_s <= change.ended_s
            and self.may_take_effect(rival)
            and not self.saw(change, rival)
            for rival in self._same_setting(change)
        )
        return not (is_new or has_rival)

    def _same_setting(self, change: Call) -> list[Call]:
        calls = self._changes.get(change.subject, ())
        return [it for it in calls if it.item == change.item and it is not change]

    # --- the faults during a call

    def reaches(self, call: Call, region: str) -> bool:
        """Whether a region was certainly reachable from the region of a call, while it lasted."""
        return self.schedule.is_reachable(call.region, region, call.started_s, call.ended_s)

    def can_confirm(self, call: Call, region: str) -> bool:
        """Whether a region was certainly able to confirm a call."""
        return self.schedule.can_confirm(call.region, region, call.started_s, call.ended_s)

    def is_healthy(self, call: Call) -> bool:
        """Whether no fault can have affected a call."""
        return self.schedule.is_healthy(call.started_s, call.ended_s)

    def is_served(self, call: Call) -> bool:
        """Whether the region of a call certainly served clients while the call lasted."""
        return self.schedule.is_serving(call.region, call.started_s, call.ended_s)

    def possible_absences(self, call: Call, region: str) -> list[Absence]:
        """Returns the declarations by which the region of a call may have left out a region."""
        return [
            it
            for it in self.schedule.possible_absences(call.started_s, call.ended_s)
            if (it.region, it.declared_by) == (region, call.region)
        ]

    def doubtful_peers(self, call: Call) -> list[str]:
        """Returns the regions that a call may have needed, and that may not have confirmed it."""
        return [
            region
            for region in self.schedule.regions
            if not self.can_confirm(call, region)
            and not any(
                it.declared_s <= call.started_s and call.ended_s <= it.ended_s
                for it in self.possible_absences(call, region)
            )
        ]

    def known_outages(self, call: Call) -> list[str]:
        """Returns the regions that a call needed, and that were known to be cut off."""
        return [
            region
            for cut in self.schedule.cuts
            for region in (cut.source, cut.target)
            if cut.is_total
            and cut.separates(call.region, region)
            and cut.started_s + PATIENCE_S <= call.started_s
            and call.ended_s <= cut.ended_s
            and not self.possible_absences(call, region)
        ]

    def quiet_since_s(self, query: Call) -> float | None:
        """Returns when the regions caught up, if nothing has changed or failed from then on."""
        earlier = [at_s for at_s in self.schedule.settled_s if at_s <= query.started_s]
        if not earlier:
            return None
        times_s = self._change_times_s
        is_quiet = bisect_left(times_s, earlier[-1]) == bisect_right(times_s, query.ended_s)
        return earlier[-1] if is_quiet and self.is_healthy(query) else None
