"""Runs programs against one store, each below a prefix of its own."""

from __future__ import annotations

import threading
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count
from typing import TYPE_CHECKING

from rucket_platform.s3model import sites
from rucket_platform.s3model.client import Stopped
from rucket_platform.s3model.execution import Execution, settling_pauses_s
from rucket_platform.s3model.model.state import Bucket, Site
from rucket_platform.s3model.parallel import in_parallel
from rucket_platform.s3model.shrinking import shrink
from rucket_platform.s3model.steps import Needs, Program, Step, Together
from rucket_platform.s3model.ways import put

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rucket_platform.s3model.client import Client
    from rucket_platform.s3model.execution import Finding
    from rucket_platform.s3model.steps import Action

_WIDTH = 8
_ATTEMPTS_MAX = 6
_SAME_FAILURES_MAX = 3
# Amazon's default quota was 100 buckets for many years.
_SHRINKING_BUCKETS_MAX = 16


@dataclass(slots=True)
class Outcome:
    """The combined result of several executions. See `Execution` for the attributes."""

    findings: dict[str, Finding] = field(default_factory=dict)
    unsupported: list[str] = field(default_factory=list)
    obstacles: list[str] = field(default_factory=list)
    request_count: int = 0
    program_count: int = 0
    unfinished_count: int = 0

    def add(self, execution: Execution) -> None:
        """Take over what an execution has recorded since the last call."""
        for name, finding in execution.findings.items():
            if name not in self.findings or len(finding.trace) < len(self.findings[name].trace):
                self.findings[name] = finding
        self.unsupported += execution.unsupported
        self.obstacles += execution.obstacles
        self.request_count += execution.request_count
        self.program_count += 1
        self.unfinished_count += execution.is_out_of_time
        execution.unsupported, execution.obstacles, execution.request_count = [], [], 0


class Campaign:
    """Runs programs, and keeps their state for `revisit`. Threads may share it.

    Args:
        allocate: Returns a new bucket or prefix without objects, which the caller removes later.
            It is called once for `ANY` and `VERSIONED`, and for every other program.
        deadline_s: Returns the monotonic time after which no request is sent.
    """

    def __init__(
        self, client: Client, allocate: Callable[[Needs], Bucket], deadline_s: Callable[[], float]
    ) -> None:
        self.client = client
        self._allocate = allocate
        self._deadline_s = deadline_s
        self._numbers = count(1)
        self._locks = {needs: threading.Lock() for needs in Needs}
        self._places: dict[Needs, Bucket | Exception] = {}
        self._shrinking_buckets = count()
        self._finished: list[Execution] = []
        self._site: Site | None = None

    @property
    def finished_s(self) -> float | None:
        """The monotonic time when the last program ended that `revisit` will continue."""
        return max((execution.finished_s for execution in self._finished), default=None)

    def run(
        self, programs: Iterable[Program], is_final: Callable[[str], bool] = lambda _: False
    ) -> Outcome:
        """Run programs concurrently.

        Args:
            is_final: Returns whether a difference with this name makes the others unnecessary.
        """
        outcome, lock, is_over = Outcome(), threading.Lock(), threading.Event()

        def run_one(program: Program) -> None:
            for execution in self._settled_attempts(
                program, lambda: 0 if is_over.is_set() else self._deadline_s()
            ):
                with lock:
                    outcome.add(execution)
                if execution.is_intact:
                    self._finished.append(execution)
                if any(map(is_final, execution.findings)):
                    is_over.set()

        in_parallel([partial(run_one, program) for program in programs], _WIDTH)
        return outcome

    def revisit(self) -> Outcome:
        """Continue the finished programs with their later actions, and report what is new."""
        executions, self._finished = self._finished, []
        known = [set(execution.findings) for execution in executions]
        runs = [partial(one.run_later, self._deadline_s) for one in executions]
        in_parallel(runs, 2 * _WIDTH)
        outcome = Outcome()
        for execution, names in zip(executions, known, strict=True):
            for name in names:
                del execution.findings[name]
            outcome.add(execution)
        return outcome

    def shrink(self, finding: Finding, deadline_s: float) -> Finding:
        """Reduce a finding until the monotonic time `deadline_s`."""

        def replay(actions: Sequence[Action]) -> Finding | None:
            is_exclusive = finding.program.needs.is_exclusive
            if is_exclusive and next(self._shrinking_buckets) >= _SHRINKING_BUCKETS_MAX:
                return None
            execution = self._execution(replace(finding.program, actions=actions))
            execution.run(actions, lambda: deadline_s)
            if (failed := execution.failed_write) is not None:
                execution.findings.setdefault(failed.difference.name, failed)
            # The difference is already confirmed, so the replay need not wait for settings.
            name = finding.difference.name
            return execution.findings.get(name) or execution.doubts.get(name, (0, None))[1]

        return shrink(finding, replay, deadline_s)

    def _settled_attempts(
        self, program: Program, deadline_s: Callable[[], float]
    ) -> list[Execution]:
        """Run a program, and repeat it if a difference may be due to a recent change of settings.

        Each further run waits longer after the changes that preceded the differences. If some
        differences remain in doubt, the last run waits for the full time after every change.
        """
        if program.needs is Needs.TEMPORARY and not self.place(Needs.ANY).is_own:
            return []
        executions = self._attempts(program, deadline_s)
        levels_s = settling_pauses_s(self.client)
        pauses_s: defaultdict[int, float] = defaultdict(float)
        pending: set[tuple[str, int]] = set()
        for number in range(len(levels_s) + 2):
            last, known = executions[-1], {name for one in executions for name in one.findings}
            pending = {one for one in pending | last.doubted_changes if one[0] not in known}
            if not pending or last.is_out_of_time:
                break
            repeated, changes = program, {change for _, change in pending}
            firsts = [doubt for name, doubt in last.doubts.items() if name not in known]
            if number == 0 and len(levels_s) == 1:
                # In a fast store, a difference is probably real, and one occurrence confirms it.
                changes = {change for change, _ in firsts}
                if last.is_intact:
                    repeated = _leading_to([finding for _, finding in firsts])
            for change in changes:
                longer_s = (one for one in levels_s if one > pauses_s[change])
                pauses_s[change] = next(longer_s, levels_s[-1])
            if number > len(levels_s):
                pauses_s = defaultdict(lambda: levels_s[-1])
            pending = {one for one in pending if one[1] not in changes}
            executions += self._attempts(repeated, deadline_s, pauses_s.__getitem__)
        if executions[-1].is_out_of_time and not self.client.is_amazon:
            _report_unconfirmed(executions)
        return executions

    def _attempts(
        self,
        program: Program,
        deadline_s: Callable[[], float],
        pause_after_s: Callable[[int], float] = lambda _: 0,
    ) -> list[Execution]:
        """Run a program, and start again if a write fails with an uncertain result."""
        executions: list[Execution] = []
        positions: list[int] = []
        while len(executions) < _ATTEMPTS_MAX:
            executions.append(execution := self._execution(program))
            execution.pause_after_s = pause_after_s
            execution.run(program.actions, deadline_s)
            if (failed := execution.failed_write) is None:
                return executions
            positions.append(len(failed.trace))
            if positions.count(positions[-1]) >= _SAME_FAILURES_MAX:
                break
        last, failed = executions[-1], executions[-1].failed_write
        assert failed is not None
        is_lasting = positions.count(positions[-1]) >= _SAME_FAILURES_MAX
        if is_lasting and failed.trace[-1].response.status == 503:  # type: ignore[union-attr]
            # This status normally means an outage, but Garage also returns it for a long key.
            is_lasting = bool(program.alias) and self._accepts_ordinary_write(deadline_s)
            name = f"{failed.difference.name}/{program.alias}"
            failed = replace(failed, difference=replace(failed.difference, name=name))
        if is_lasting:
            last.findings.setdefault(failed.difference.name, failed)
        else:
            last.obstacles.append(f"{failed.difference.text} Writes fail too often.")
        return executions

    def _accepts_ordinary_write(self, deadline_s: Callable[[], float]) -> bool:
        control = self._execution(Program([put("k")]))
        control.run(control.program.actions, deadline_s)
        return control.bucket.current(f"{control.bucket.prefix}k") is not None

    def _execution(self, program: Program) -> Execution:
        number = next(self._numbers)
        if program.needs.is_protected:
            return Execution(self.client, self._protected_buckets(program), program, number)
        if program.needs is Needs.EXCLUSIVE:
            return Execution(self.client, self._allocate(program.needs), program, number)
        place = self.place(Needs.VERSIONED if program.needs is Needs.VERSIONED else Needs.ANY)
        bucket = Bucket(place.name, f"{place.prefix}{number}/", place.versioning, place.is_own)
        return Execution(self.client, bucket, program, number)

    def _protected_buckets(self, program: Program) -> Bucket:
        """Return a new bucket, with a neighbor if the program uses one."""
        buckets = [self._allocate(program.needs)]
        groups = (one.steps if isinstance(one, Together) else [one] for one in program.actions)
        if any(isinstance(one, Step) and one.is_elsewhere for group in groups for one in group):
            buckets.append(self._allocate(Needs.PROTECTED))
            buckets[0].neighbor, buckets[1].neighbor = buckets[1], buckets[0]
        if program.needs is Needs.LOCKED:
            buckets[0].versioning, buckets[0].settings.has_lock = "Enabled", True
        with self._locks[Needs.PROTECTED], suppress(Stopped):
            if self._site is None:
                self._site = sites.discover(self.client, buckets[0].name, self._deadline_s())
        for bucket in buckets:
            bucket.is_protected, bucket.site = True, self._site or Site()
        return buckets[0]

    def place(self, needs: Needs) -> Bucket:
        """Return the bucket and prefix that all programs with these needs share."""
        with self._locks[needs]:
            if needs not in self._places:
                try:
                    self._places[needs] = self._allocate(needs)
                except Exception as error:  # noqa: BLE001 -- every program reports it
                    self._places[needs] = error
            if isinstance(place := self._places[needs], Exception):
                raise place
            return place


def _report_unconfirmed(executions: Sequence[Execution]) -> None:
    known = {name for one in executions for name in one.findings}
    doubts = [
        doubt for one in executions for name, doubt in one.doubts.items() if name not in known
    ]
    if doubts:
        text = "The time ran out before a second run could confirm this. Raise --timeout-s."
        executions[-1].obstacles.append(f"{doubts[0][1].difference.text} {text}")


def _leading_to(findings: Sequence[Finding]) -> Program:
    """Return a program up to its last finding, without the reads of unrelated keys."""
    longest = max(findings, key=lambda finding: len(finding.actions))
    keys = {one.key for finding in findings if isinstance(one := finding.actions[-1], Step)}
    actions = [
        one
        for one in longest.actions
        if not (isinstance(one, Step) and one.is_read) or one.tolerance or one.key in keys
    ]
    return replace(longest.program, actions=actions, later=())
