"""Turns the fixed programs for the model of S3, and the races, into checks."""

from __future__ import annotations

import math
import threading
import time
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from rucket_platform.s3model.campaign import Campaign
from rucket_platform.s3model.client import Client
from rucket_platform.s3model.means import Means
from rucket_platform.s3model.model.state import Bucket
from rucket_platform.s3model.protections import PROTECTIONS, RETENTION_EXPIRY, SECOND_ACCOUNT
from rucket_platform.s3model.scripts import file_name, script
from rucket_platform.s3model.selection import FEATURES
from rucket_platform.s3model.steps import Needs
from rucket_platform.verify.race_checks import Races
from rucket_platform.verify.results import Area, Check, Difference, Evidence, Status
from rucket_platform.verify.scratch import Space

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket_platform.s3model.campaign import Outcome
    from rucket_platform.s3model.selection import Feature
    from rucket_platform.tools.progress import Progress
    from rucket_platform.verify.scratch import Scratch
    from rucket_platform.verify.subject import Region

_DELAY_S = 5


@dataclass(frozen=True, slots=True)
class Limits:
    """How long the checks may take.

    Attributes:
        remaining_s: Returns the time until the current phase ends.
        shrink_s: The time that the checks of a phase may spend on shrinking their differences.
        margin_s: The time for the last responses and the scripts, before the phase ends.
    """

    remaining_s: Callable[[], float] = lambda: math.inf
    shrink_s: float = 0
    stops_at_failure: bool = False
    margin_s: float = 0


class S3Checks:
    """The checks of one region. They share two buckets, and can run concurrently."""

    def __init__(
        self,
        region: Region,
        scratch: Scratch,
        progress: Progress,
        limits: Limits | None = None,
        means: Means | None = None,
    ) -> None:
        self._means = means or Means()
        self._region = region
        self._scratch = scratch
        self._progress = progress
        self._limits = limits or Limits()
        self._lock = threading.Lock()
        self._started: Campaign | None = None
        self._scripted: set[str] = set()
        self._idle = threading.Condition()
        self._running_count = 0
        self._shrinking_end_s: float | None = None

    def checks(self) -> list[Check]:
        """Return the checks. Only a store that is not a Rucket stack may lack features."""
        region = self._region.name

        def check(
            area: Area, name: str, run: Callable[[], Evidence], *, is_essential: bool = False
        ) -> Check:
            return Check(area, region, name, run, is_optional=not (region or is_essential))

        def race(*, is_create: bool) -> Evidence:
            return self._races(Needs.ANY).conditional_writes(is_create=is_create)

        return [
            *(
                check(
                    Area.CONDITIONS if feature.is_conditional_write else Area.BEHAVIOR,
                    feature.name,
                    partial(self._check, feature),
                    is_essential=feature.is_essential,
                )
                for feature in FEATURES
            ),
            check(Area.CONDITIONS, "Concurrent creates", partial(race, is_create=True)),
            check(Area.CONDITIONS, "Concurrent updates", partial(race, is_create=False)),
            check(
                Area.BEHAVIOR, "Concurrent overwrites", lambda: self._races(Needs.ANY).overwrites()
            ),
            check(
                Area.BEHAVIOR,
                "Concurrent versions",
                lambda: self._races(Needs.VERSIONED).versions(),
            ),
        ]

    def protection_checks(self) -> list[Check]:
        """Return the checks of protections. Even a stack may lack some, such as encryption."""

        def check(feature: Feature, missing_option: str = "") -> Check:
            def run() -> Evidence:
                if missing_option:
                    return Evidence(f"The check needs {missing_option}.", Status.NOT_APPLICABLE)
                return self._check(feature)

            return Check(Area.PROTECTION, self._region.name, feature.name, run, is_optional=True)

        return [
            *map(check, PROTECTIONS),
            check(SECOND_ACCOUNT, "" if self._means.second else "--second-profile"),
            check(RETENTION_EXPIRY, "" if self._means.may_wait else "--wait-for-expiry"),
        ]

    def last_check(self) -> Check:
        """Return the check that reads everything again. It must run after the other checks."""
        return Check(Area.BEHAVIOR, self._region.name, "Delayed reads", self._revisit)

    def close(self) -> None:
        """Close the connections."""
        if self._started:
            self._started.client.close()

    @property
    def _campaign(self) -> Campaign:
        region, scratch = self._region, self._scratch
        region.connection()
        with self._lock:
            if self._started is None:
                connections = [region.target.connection(endpoint=url) for url in region.responding]
                client = Client(
                    connections, scratch.retries, scratch.stopping, self._means, scratch.watchdog
                )
                self._started = Campaign(client, self._allocate, self._deadline_s)
            return self._started

    def _allocate(self, needs: Needs) -> Bucket:
        if needs.is_exclusive:
            options = {"is_protected": needs.is_protected, "has_lock": needs is Needs.LOCKED}
            return Bucket(self._scratch.bucket(self._region, **options))
        space = self._scratch.space(self._region, versioned=needs is Needs.VERSIONED)
        return Bucket(space.bucket, space.prefix, space.versioning, space.owns_bucket)

    def _deadline_s(self) -> float:
        return time.monotonic() + self._limits.remaining_s() - self._limits.margin_s

    def _races(self, needs: Needs) -> Races:
        place = self._campaign.place(needs)
        space = Space(place.name, place.prefix, place.versioning, place.is_own)
        return Races(self._region, self._scratch, space)

    def _check(self, feature: Feature) -> Evidence:
        def is_final(name: str) -> bool:
            status = self._scratch.requirements.status_of(name)
            return self._limits.stops_at_failure and status is Status.FAILED

        with self._running():
            outcome = self._campaign.run(feature.programs(), is_final)
        return self._evidence(outcome)

    @contextmanager
    def _running(self) -> Iterator[None]:
        with self._idle:
            self._running_count += 1
            self._shrinking_end_s = None
        try:
            yield
        finally:
            with self._idle:
                self._running_count -= 1
                self._idle.notify_all()

    def _start_shrinking(self) -> float:
        """Wait for the other checks, which shrinking would slow down. Return its deadline."""
        with self._idle:
            if self._limits.shrink_s > 0 and not self._limits.stops_at_failure:
                wait_s = min(self._deadline_s() - time.monotonic(), threading.TIMEOUT_MAX)
                self._idle.wait_for(lambda: not self._running_count, max(0, wait_s))
            if self._shrinking_end_s is None:
                self._shrinking_end_s = time.monotonic() + self._limits.shrink_s
            return min(self._deadline_s(), self._shrinking_end_s)

    def _revisit(self) -> Evidence:
        campaign = self._campaign
        if campaign.finished_s is None:  # The user has selected only this check.
            campaign.run(next(iter(FEATURES)).programs())
        wait_s = (campaign.finished_s or 0) + _DELAY_S - time.monotonic()
        self._scratch.stopping.wait(min(wait_s, self._limits.remaining_s() / 3))
        with self._running():
            outcome = campaign.revisit()
        return self._evidence(outcome)

    def _evidence(self, outcome: Outcome) -> Evidence:
        progress = self._progress_of(outcome)
        if not outcome.findings:
            return progress
        failure = replace(self._failure(outcome), is_unfinished=outcome.unfinished_count > 0)
        worst = self._scratch.requirements.status_of(failure.differences[0].name)
        is_partial = progress.status in {Status.UNCHECKED, Status.NOT_SUPPORTED}
        if is_partial and worst is not Status.FAILED:
            # A tolerated difference must not hide that requests were denied or are not implemented.
            return replace(progress, files=failure.files, differences=failure.differences)
        return failure

    @staticmethod
    def _progress_of(outcome: Outcome) -> Evidence:
        """Return the outcome of a check apart from its differences."""
        matched = f"{outcome.request_count:,} responses matched the model of S3."
        if outcome.obstacles:
            return Evidence(outcome.obstacles[0], Status.UNCHECKED)
        if outcome.unsupported:
            return Evidence(outcome.unsupported[0], Status.NOT_SUPPORTED)
        if outcome.unfinished_count:
            text = (
                f"{matched} The time ran out before {outcome.unfinished_count} of "
                f"{outcome.program_count} sequences had finished. Raise --timeout-s."
            )
            status = Status.WARNING if outcome.request_count else Status.UNCHECKED
            return Evidence(text, status, is_unfinished=True)
        return Evidence(matched)

    def _failure(self, outcome: Outcome) -> Evidence:
        deadline_s = self._start_shrinking()
        names = sorted(outcome.findings, key=self._scratch.requirements.urgency)
        found = [outcome.findings[name].difference for name in names]
        files = {}
        for number, difference in enumerate(found):
            with self._lock:
                is_new = difference.name not in self._scripted
                self._scripted.add(difference.name)
            if is_new:
                finding, now_s = outcome.findings[difference.name], time.monotonic()
                status = self._scratch.requirements.status_of(difference.name)
                if now_s < deadline_s and status is not Status.ACCEPTED:
                    self._progress.log(f"shrinking the example of {difference.name}")
                    share_s = (deadline_s - now_s) / (len(found) - number)
                    finding = self._campaign.shrink(finding, now_s + share_s)
                is_virtual = self._region.target.connection().uses_virtual_hosts
                text = script(finding, uses_virtual_hosts=is_virtual)
                files[file_name(difference)] = text.encode()
        first = found[0]
        return Evidence(
            f"{first.text} `{file_name(first)}` in the report's folder reproduces this.",
            Status.FAILED,
            files=files,
            differences=tuple(Difference(one.name, one.text, file_name(one)) for one in found),
        )
