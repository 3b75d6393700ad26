"""Runs the trials, and lets the checker judge each history.

A slow machine must never look like a breach. A wrong final state counts only if it persists. An
attempt with a failed request proves nothing, and is repeated. Rucket treats a peer that does not
respond within 3 seconds as unreachable, so a breach there must occur twice without such a delay.
That excuse does not cover guarantee 5, which holds in every region that is not declared away.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from rucket_platform.clients.retries import Cause, classify
from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import Call, Kind, RegionHistory
from rucket_platform.histories.regions.checks.checker import find_breaches
from rucket_platform.histories.regions.schedule import Schedule
from rucket_platform.histories.regions.workload.client import SetupError
from rucket_platform.verify.guarantees.catching_up import (
    Markers,
    NotCaughtUp,
    link_problem,
    rucket_statuses,
)
from rucket_platform.verify.guarantees.clocks import measure_clock_error_s

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.verify.guarantees.sites import RealSites
    from rucket_platform.verify.guarantees.trials import Trial

_ROUND_COUNT_MAX: Final = 3
_HEAD_START_S: Final = 0.15
_REACTION_S_MAX: Final = 0.25
"""A request that follows its predecessor later than this has probably missed the race."""

_PASS_COUNT_MIN: Final = 3
_PASS_INTERVAL_S: Final = 0.5
_REACHABLE_S: Final = 2.5
_CLOCK_ERROR_S_MAX: Final = 0.5
"""After a longer pause, most stores have replicated a change, so no request would race with it."""

_WAITING_KINDS: Final = frozenset(
    {Kind.SET_ATTRIBUTE, Kind.COPY, Kind.DELETE_VERSION, Kind.DELETE_BUCKET}
)
_IN_EVERY_REGION: Final = 5
_FAILED_REQUESTS: Final = frozenset({Rule.OBJECT_UNAVAILABLE, Rule.CHANGE_UNAVAILABLE})


@dataclass(slots=True, eq=False)
class Outcome:
    """What is known about one kind of trial in one direction.

    Attributes:
        sightings: The attempts that showed a breach while the links were healthy.
        problem: Why the trial has proved nothing, or an empty string.
        is_unsupported: Whether the problem is that the store lacks or denies a feature.
        clean_count: The number of attempts that exercised the guarantee without a breach.
    """

    kind: type[Trial]
    first: str
    second: str
    sightings: list[tuple[Trial, list[Breach]]] = field(default_factory=list)
    problem: str = "the trial did not run"
    is_unsupported: bool = False
    is_broken: bool = False
    clean_count: int = 0

    @property
    def is_open(self) -> bool:
        """Whether another attempt may help."""
        return bool(self.problem) and not self.is_unsupported


@dataclass(slots=True, eq=False)
class _Attempt:
    outcome: Outcome
    trial: Trial
    schedule: Schedule
    breaches: list[Breach] = field(default_factory=list)
    problem: str = ""
    is_unsupported: bool = False

    def lateness(self) -> str:
        """Return a problem if this process was too slow to race with replication."""
        transcript, (from_s, until_s) = self.trial.transcript, self.schedule.settled_s
        calls = [it for it in transcript.calls if from_s < it.started_s < until_s]
        limit_s = _REACTION_S_MAX + self.schedule.clock_error_s
        is_late = any(
            later.started_s - earlier.ended_s > limit_s and later not in transcript.polled
            for earlier, later in pairwise(calls)
        )
        return "this machine was too busy to send the requests in time" * is_late

    def note_failure(self) -> None:
        """End the attempt if a request has failed, or was refused for an unexpected reason."""
        for call in self.trial.transcript.calls:
            if not (call.is_done or (call.is_refused and call.code in call.refusals)):
                response = f"{call.status or 'no response'} {call.code}".strip()
                self.problem = f"{call.action} got {response}"
                cause = classify(call.status, call.code)
                is_transient = cause in {Cause.THROTTLED, Cause.SERVER_ERROR} or not call.status
                # Other errors of these kinds come from a race, or from a repeated request.
                self.is_unsupported = not is_transient and call.status not in {404, 409}
                return


class Examination:
    """The trials of one run. Each runs between every site and the next.

    Args:
        is_stack: Whether the sites are known to be Rucket, even without access to their status.
        timeout_s: The running time that a change may take to reach every site.
        patience_s: The running time for which a wrong state must persist afterwards.

    Attributes:
        suspension: Why Rucket says that its guarantees are not in force, or an empty string.
    """

    def __init__(
        self,
        sites: RealSites,
        kinds: Sequence[type[Trial]],
        *,
        is_stack: bool,
        timeout_s: float,
        patience_s: float,
    ) -> None:
        self.sites = sites
        self.suspension = ""
        self.patience_s = patience_s
        self._timeout_s = timeout_s
        self._has_peer_timeout = is_stack
        # One attempt can miss a breach. A stack is checked often, so its check must be quick.
        self._clean_count_min = 1 if is_stack else 2
        pairs = list(zip(sites.regions, (*sites.regions[1:], sites.regions[0]), strict=True))
        self.outcomes = [
            Outcome(kind, *pair)
            for kind in kinds
            for pair in (pairs[:1] if kind.is_symmetric and len(pairs) == 2 else pairs)
        ]

    async def run(self, marker_bucket: str) -> None:
        """Fill in the outcomes. The bucket must exist in the first site."""
        markers = Markers(self.sites, marker_bucket, self._timeout_s)
        try:
            await markers.await_bucket()
            await markers.exchange()  # The buckets of trials are hard to delete on broken links.
            await self._survey()
            for _ in range(_ROUND_COUNT_MAX + self._clean_count_min - 1):
                if remaining := await self._runnable(marker_bucket):
                    await self._run_round(remaining, markers)
        except NotCaughtUp as error:
            for outcome in self.outcomes:
                if outcome.is_open:
                    outcome.problem = str(error)

    async def _survey(self) -> None:
        for region, status in (await rucket_statuses(self.sites)).items():
            if report := status.get("guarantees"):
                self._has_peer_timeout = True
                if not report["in_force"]:
                    self.suspension = f"{region} reports that {report['reason']}"
            for peer in status["regions"]:
                if peer.get("away_since_ms") is not None:
                    self.suspension = f"{region} has declared {peer['name']} away"

    async def _runnable(self, bucket: str) -> list[Outcome]:
        """Return the outcomes that need an attempt, and for which the clocks are close enough."""
        remaining = [it for it in self.outcomes if it.is_open]
        timed = [it for it in remaining if it.kind.needs_clocks]
        if timed and not self.sites.clock_error_s:
            error_s = await measure_clock_error_s(self.sites, bucket)
            if error_s > _CLOCK_ERROR_S_MAX:
                for outcome in timed:
                    outcome.problem = f"the clocks may differ by more than {_CLOCK_ERROR_S_MAX} s"
                return [it for it in remaining if it not in timed]
            self.sites.clock_error_s = error_s
        return remaining

    async def _run_round(self, outcomes: Sequence[Outcome], markers: Markers) -> None:
        sites = self.sites
        attempts = [
            _Attempt(
                it,
                it.kind(sites, it.first, it.second, self.patience_s),
                Schedule(sites.regions, sites.delay_s, sites.clock_error_s),
            )
            for it in outcomes
        ]

        def active() -> list[_Attempt]:
            return [it for it in attempts if not it.problem]

        await sites.gather([_run_phase(it, it.trial.set_up) for it in attempts])
        for attempt in await self._persist(active(), markers, self._is_ready):
            attempt.problem = f"its preparations had no effect within {self.patience_s:.0f} s"
            # A store may accept a public policy or ACL, and ignore it.
            attempt.is_unsupported = attempt.trial.permit is not None and not self._has_peer_timeout
        doubt = link_problem(await rucket_statuses(sites), self._timeout_s)
        sites.slowest_s = 0
        await self._act(active())
        acted_s = sites.now_s()
        if self._has_peer_timeout and sites.slowest_s > _REACHABLE_S:
            doubt = f"a request took {sites.slowest_s:.0f} s, so a peer may have been unreachable"
        await self._persist(active(), markers, self._is_final)
        doubt = doubt or link_problem(await rucket_statuses(sites), sites.now_s() - acted_s)
        for attempt in attempts:
            self._conclude(attempt, doubt)

    async def _act(self, attempts: Sequence[_Attempt]) -> None:
        """Start the races one after another, because a store under load would lose them."""
        tasks = []
        for attempt in attempts:
            tasks.append(asyncio.create_task(_run_phase(attempt, attempt.trial.act)))
            await asyncio.wait(tasks[-1:], timeout=_HEAD_START_S)
        for result in await asyncio.gather(*tasks, return_exceptions=True):
            if result is not None:
                raise result

    async def _persist(
        self,
        attempts: list[_Attempt],
        markers: Markers,
        is_done: Callable[[_Attempt], Awaitable[bool]],
    ) -> list[_Attempt]:
        """Let the sites catch up until a condition holds. Return the attempts where it does not."""
        sites, deadline_s, pass_count = self.sites, None, 0
        waiting = list(attempts)

        async def poll(attempt: _Attempt) -> None:
            if await is_done(attempt):
                waiting.remove(attempt)

        while waiting:
            await markers.exchange()
            deadline_s = deadline_s or sites.running_s() + self.patience_s
            pass_count += 1
            is_last = sites.running_s() >= deadline_s and pass_count >= _PASS_COUNT_MIN
            await sites.gather([poll(it) for it in waiting])
            if is_last:
                break
            await sites.sleep(_PASS_INTERVAL_S * bool(waiting))
        return waiting

    async def _is_ready(self, attempt: _Attempt) -> bool:
        trial = attempt.trial
        count = len(trial.transcript.calls)
        results = [await trial.is_ready(region) for region in self.sites.regions]
        trial.transcript.forget_after(count)
        trial.transcript.note_pause(None)
        attempt.schedule.settled_s[:] = [self.sites.now_s()]
        return all(results)

    async def _is_final(self, attempt: _Attempt) -> bool:
        """Inspect the sites in place of any earlier inspection, and run the checker."""
        transcript, settled_s = attempt.trial.transcript, attempt.schedule.settled_s
        if len(settled_s) > 1:
            transcript.forget_after(sum(it.started_s < settled_s[1] for it in transcript.calls))
        settled_s[1:] = [self.sites.now_s()]
        count = len(transcript.calls)
        transcript.note_pause(None)
        for region in self.sites.regions:
            await attempt.trial.inspect(region)
        attempt.problem, attempt.is_unsupported = "", False
        attempt.note_failure()
        attempt.breaches = self._find_breaches(attempt)
        inspection = set(transcript.calls[count:])
        return not attempt.problem and not any(inspection & {*it.calls} for it in attempt.breaches)

    def _find_breaches(self, attempt: _Attempt) -> list[Breach]:
        history, now_s = attempt.trial.transcript.history, self.sites.now_s()
        # A versioned bucket must keep its losers itself, so no list of conflicts can excuse a loss.
        no_conflicts = [
            Call(Kind.LIST_CONFLICTS, "", region, started_s=now_s, ended_s=now_s, status=200)
            for region in self.sites.regions
            if attempt.trial.is_versioned
        ]
        complete = RegionHistory([*history.calls, *no_conflicts], history.contested_names)
        breaches = find_breaches(complete, attempt.schedule)
        return [it for it in breaches if it.rule not in _FAILED_REQUESTS]

    def _conclude(self, attempt: _Attempt, doubt: str) -> None:
        outcome, trial = attempt.outcome, attempt.trial
        # The guarantees allow 503 for the waiting kinds, whose repetition is harmless.
        exchanges = trial.transcript.exchanges
        requests = (
            it.request
            for call in exchanges
            if call.kind not in _WAITING_KINDS
            for it in exchanges[call]
        )
        is_inexcusable = bool(attempt.breaches) and all(
            it.rule.guarantee == _IN_EVERY_REGION for it in attempt.breaches
        )
        doubt = "" if is_inexcusable else doubt
        if any(map(self.sites.may_have_applied_twice, requests)):
            doubt = doubt or "a request was repeated after a 503"
        outcome.problem, outcome.is_unsupported = attempt.problem, attempt.is_unsupported
        if attempt.problem:
            return
        if not attempt.breaches:
            unconfirmed = "a breach occurred once, and not again" * bool(outcome.sightings)
            outcome.problem = unconfirmed or trial.gap() or attempt.lateness()
            outcome.clean_count += not outcome.problem
            if not outcome.problem and outcome.clean_count < self._clean_count_min:
                outcome.problem = "only one attempt was conclusive"
        elif doubt:
            outcome.problem = doubt
        else:
            outcome.sightings.append((trial, attempt.breaches))
            outcome.is_broken = is_inexcusable or len(outcome.sightings) > self._has_peer_timeout
            outcome.problem = "" if outcome.is_broken else "a breach occurred only once"


async def _run_phase(attempt: _Attempt, phase: Callable[[], Awaitable[None]]) -> None:
    try:
        await phase()
    except SetupError as error:
        attempt.problem = str(error)
    attempt.note_failure()
