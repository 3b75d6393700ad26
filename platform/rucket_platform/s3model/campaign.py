"""Runs programs against one store, each below a prefix of its own."""

from __future__ import annotations

import sys
import threading
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count
from typing import TYPE_CHECKING

from rucket_platform.s3model import sites
from rucket_platform.s3model.client import Stopped
from rucket_platform.s3model.execution import Execution, in_parallel
from rucket_platform.s3model.model.state import Bucket, Site
from rucket_platform.s3model.shrinking import shrink
from rucket_platform.s3model.steps import Needs, Step, Together

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Iterable, Sequence

    from rucket_platform.s3model.client import Client
    from rucket_platform.s3model.execution import Finding
    from rucket_platform.s3model.steps import Action, Program

_WIDTH = 8
_ATTEMPTS_MAX = 6
_SAME_FAILURES_MAX = 3
_SETTLED_RUNS_MAX = 3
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

        The second run waits after the changes that preceded the differences. If other differences
        are then in doubt, the third run waits after every change.
        """
        if program.needs is Needs.TEMPORARY and not self.place(Needs.ANY).is_own:
            return []
        executions, run_count = self._attempts(program, deadline_s), 1
        while True:
            last, known = executions[-1], {name for one in executions for name in one.findings}
            runs = executions if last.is_out_of_time else [last]
            doubts = [
                doubt for one in runs for name, doubt in one.doubts.items() if name not in known
            ]
            if doubts and last.is_out_of_time and not self.client.is_amazon:
                text = "The time ran out before a second run could confirm this. Raise --timeout-s."
                last.obstacles.append(f"{doubts[0][1].difference.text} {text}")
            if not doubts or last.is_out_of_time or run_count == _SETTLED_RUNS_MAX:
                return executions
            if last.is_intact:
                program = _leading_to([finding for _, finding in doubts])
            run_count += 1
            settled = (
                range(sys.maxsize)
                if run_count == _SETTLED_RUNS_MAX
                else {change for change, _ in doubts}
            )
            executions += self._attempts(program, deadline_s, settled)

    def _attempts(
        self, program: Program, deadline_s: Callable[[], float], settled: Container[int] = ()
    ) -> list[Execution]:
        """Run a program, and start again if a write fails with an uncertain result."""
        executions: list[Execution] = []
        positions: list[int] = []
        while len(executions) < _ATTEMPTS_MAX:
            executions.append(execution := self._execution(program))
            execution.settled = settled
            execution.run(program.actions, deadline_s)
            if (failed := execution.failed_write) is None:
                return executions
            positions.append(len(failed.trace))
            if positions.count(positions[-1]) >= _SAME_FAILURES_MAX:
                break
        last = executions[-1]
        assert last.failed_write is not None
        response = last.failed_write.trace[-1].response  # type: ignore[union-attr]
        if positions.count(positions[-1]) < _SAME_FAILURES_MAX or response.status == 503:
            last.obstacles.append(f"{last.failed_write.difference.text} Writes fail too often.")
        else:
            last.findings.setdefault(last.failed_write.difference.name, last.failed_write)
        return executions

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
