"""Runs jobs: work that no request waits for.

::

    paused? ── leader only, and another node leads? ── step ──> pause ──> paused? …
                                                        └── failed ──> longer pause

A `Job` is a step and its schedule. All else is written here once: the pause between steps, retries
with back-off, the choice of the node in a cluster, the switches of operators, the log, metrics and
status.

A step that fails for a reason that passes (a node restarts, a disk is full) is tried again. Damage
is reported as an error, and work without the damaged data goes on; the job tries again after a long
pause. Any other exception is a fault of ours, and ends the process: another one begins.
"""

from __future__ import annotations

import logging
import math
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn, TypeAlias

from rucket.model.errors import CorruptionError, OperatingError, UnknownFormatError
from rucket.ports.jobs import JobName, JobState, JobStatus
from rucket.state.job_notes import JobSwitches, job_switches

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine, Sequence

    from rucket.observe.job_metrics import JobMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.cluster import Cluster
    from rucket.ports.index import IndexReader
    from rucket.ports.random import Random
    from rucket.ports.tasks import Promise, Tasks

AFTER_DAMAGE_S: Final = 10 * 60.0
LEADER_LOOK_S: Final = 1.0
SWITCHES_LOOK_S: Final = 1.0
REMINDER_S: Final = 60 * 60.0

YIELD_FACTOR: Final = 2.0
YIELD_S_MAX: Final = 0.5
"""A job that yields pauses so many times as long as its step took, up to this: a longer step has
waited for something else than a processor."""

_WAKEABLE_S_MIN: Final = 1.0
"""Shorter pauses aren't cut short: a timer alone costs less, and is more exact."""

_MS_PER_S: Final = 1000

_logger = logging.getLogger(__name__)


class Turn(NamedTuple):
    """The result of a step.

    Attributes:
        pause_s: how long there is nothing to do; `math.inf`: until the next start of the server.
        done_count: how much it has done, in the job's unit.
        progress: the share of the present round that is done, 0 to 1; None if that isn't known.
    """

    pause_s: float
    done_count: int = 0
    progress: float | None = None


Step: TypeAlias = "Callable[[], Awaitable[Turn]]"


def paced(step: Callable[[], Awaitable[float]]) -> Step:
    """Makes a step of work that returns its pause."""

    async def turn() -> Turn:
        return Turn(await step())

    return turn


def while_found(interval_s: float, work: Callable[[], Awaitable[int]]) -> Step:
    """Makes a step of work that returns how much it has done: it goes on at once while it finds
    something to do, else after `interval_s`.
    """

    async def turn() -> Turn:
        count = await work()
        return Turn(0.0 if count else interval_s, count)

    return turn


def every(interval_s: float, work: Callable[[], Awaitable[int]]) -> Step:
    """Makes a step of work that returns how much it has done, and has a pause each time."""

    async def turn() -> Turn:
        return Turn(interval_s, await work())

    return turn


@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """Work that is done again and again.

    Attributes:
        name: for operators, metrics and the log. Several jobs may share it, each with a part.
        step: does a bounded piece of work.
        retry_s: the pause after a failed step.
        part: the target or region that it works on.
        unit: of `Turn.done_count`.
        is_leaders: whether the leader does it for all nodes of a cluster.
        yields: whether it works a third of the time while the node's processors are saturated. For
            a job whose rate is more than they can do beside requests.
        first_pause_s: before the first step.
        retry_s_max: after each further failure the pause doubles, up to this; 0: it stays the same.
        after_damage_s: the pause after a step that found damage.
        leader_look_s: the interval at which a node that doesn't lead looks whether it does now.
        prepare: is done once, on each node, before all else.
        stand_by: is called while another node leads.
        hurry: makes all postponed work due; called when an operator starts the job.
    """

    name: JobName
    step: Step
    retry_s: float
    part: str = ""
    unit: str = ""
    is_leaders: bool = False
    yields: bool = False
    first_pause_s: float = 0.0
    retry_s_max: float = 0.0
    after_damage_s: float = AFTER_DAMAGE_S
    leader_look_s: float = LEADER_LOOK_S
    prepare: Callable[[], Awaitable[None]] | None = None
    stand_by: Callable[[], None] = lambda: None
    hurry: Callable[[], None] = lambda: None

    @property
    def title(self) -> str:
        """Name and part."""
        return f"{self.name} {self.part}".rstrip()


@dataclass(frozen=True, slots=True)
class RunnerPorts:
    """The ports of a runner.

    Attributes:
        index: shows the switches of operators.
        cluster: says which node leads; None for a server on its own.
        is_saturated: whether the node's processors have no idle time. Doesn't block.
    """

    tasks: Tasks
    clock: Clock
    random: Random
    index: IndexReader
    cluster: Cluster | None
    observer: JobMetrics
    is_saturated: Callable[[], bool] = lambda: False


class PassingTrouble:
    """Says in the log why a job can't go on: once, and not at each try."""

    def __init__(self, name: str, clock: Clock) -> None:
        self._name = name
        self._clock = clock
        self._told: tuple[str, float] = ("", 0.0)

    def tell(self, error: OperatingError) -> None:
        """The job couldn't go on. The same is said again after `REMINDER_S`. Damage is an error,
        and all else a warning.
        """
        text, now_s = str(error), self._clock.monotonic_s()
        told, told_s = self._told
        if text != told or now_s - told_s >= REMINDER_S:
            self._told = text, now_s
            is_damage = isinstance(error, (CorruptionError, UnknownFormatError))
            level = logging.ERROR if is_damage else logging.WARNING
            _logger.log(level, "%s: %s; trying again", self._name, text)


class _Run:
    """A job, and its status."""

    def __init__(self, job: Job, clock: Clock) -> None:
        self.job = job
        self.trouble = PassingTrouble(job.title, clock)
        self.retry_s = job.retry_s
        self.state = JobState.WAITING
        self.is_prepared = False
        self.is_wanted = False  # an operator has started it, and no step has begun since
        self.woken: Promise[None] | None = None
        self.done_count = 0
        self.progress: float | None = None
        self.last_success_ms: int | None = None
        self.last_error = ""
        self.last_error_ms: int | None = None
        self.next_run_ms: int | None = None

    def wake(self) -> None:
        """Ends the pause."""
        if self.woken is not None:
            self.woken.set_result(None)

    def status(self) -> JobStatus:
        """For operators."""
        return JobStatus(
            self.job.name,
            self.state,
            self.job.part,
            self.job.is_leaders,
            self.done_count,
            self.job.unit,
            self.progress,
            self.last_success_ms,
            self.last_error,
            self.last_error_ms,
            self.next_run_ms,
        )


class Runner:
    """Runs the jobs of a process."""

    def __init__(self, ports: RunnerPorts) -> None:
        self._ports = ports
        self._runs: list[_Run] = []
        self._switches: JobSwitches | None = None

    def run(self, job: Job) -> Coroutine[None, None, NoReturn]:
        """A coroutine that does a job for ever; to be spawned as essential."""
        run = _Run(job, self._ports.clock)
        self._runs.append(run)
        self._ports.observer.begins(job.name)
        return self._run(run)

    def status(self) -> Sequence[JobStatus]:
        """The status of all jobs, in the order in which they were begun."""
        return [run.status() for run in self._runs]

    async def follow_switches(self) -> NoReturn:
        """Has jobs pause, go on and start as operators say, for ever."""
        trouble = PassingTrouble("jobs", self._ports.clock)
        while True:
            try:
                self._look_at_switches()
            except OperatingError as error:
                trouble.tell(error)
            await self._ports.tasks.sleep(SWITCHES_LOOK_S)

    def _look_at_switches(self) -> None:
        with self._ports.index.snapshot() as snapshot:
            switches = job_switches(snapshot)
        before, self._switches = self._switches, switches
        for run in self._runs:
            name = run.job.name
            is_paused = name in switches.paused
            if before is None or is_paused != (name in before.paused):
                self._ports.observer.paused(name, is_paused=is_paused)
                run.wake()
            # A start by hand from before this process has had its turn.
            if before is not None and switches.starts.get(name) != before.starts.get(name):
                run.is_wanted = True
                run.wake()

    def _is_paused(self, run: _Run) -> bool:
        return self._switches is not None and run.job.name in self._switches.paused

    async def _run(self, run: _Run) -> NoReturn:
        await self._pause(run, run.job.first_pause_s)
        while True:
            await self._pause(run, await self._turn(run))

    async def _turn(self, run: _Run) -> float:
        """Does a step if it is time for one; returns how long to pause."""
        job, now_ms = run.job, self._ports.clock.wall_ms
        is_wanted, run.is_wanted = run.is_wanted, False
        try:
            if self._switches is None:
                self._look_at_switches()
            if self._is_paused(run):
                run.state = JobState.PAUSED
                return math.inf
            if job.prepare is not None and not run.is_prepared:
                await job.prepare()
                run.is_prepared = True
            if job.is_leaders and not await self._is_leading():
                run.state = JobState.ELSEWHERE
                job.stand_by()
                return job.leader_look_s
            if self._is_paused(run):  # since it began to ask
                return 0.0
            run.state = JobState.RUNNING
            if is_wanted:
                job.hurry()
            turn = await self._step(job)
        except OperatingError as error:
            run.state, run.last_error, run.last_error_ms = JobState.FAILING, str(error), now_ms()
            self._ports.observer.failed(job.name)
            run.trouble.tell(error)
            return self._retry_s(run, error)
        run.retry_s = job.retry_s
        run.done_count += turn.done_count
        run.progress = turn.progress
        run.last_success_ms = now_ms()
        self._ports.observer.succeeded(job.name, run.last_success_ms)
        if turn.pause_s:
            run.state = JobState.COMPLETE if turn.pause_s == math.inf else JobState.WAITING
        return turn.pause_s

    async def _step(self, job: Job) -> Turn:
        now_s = self._ports.clock.monotonic_s
        began_s = now_s()
        turn = await job.step()
        if not (job.yields and self._ports.is_saturated()):
            return turn
        yielded_s = min(YIELD_FACTOR * (now_s() - began_s), YIELD_S_MAX)
        return turn._replace(pause_s=max(turn.pause_s, yielded_s))

    async def _is_leading(self) -> bool:
        """Whether this node does the job for all."""
        if self._ports.cluster is None:
            return True
        view = await self._ports.cluster.view()
        return view.leader == view.node

    def _retry_s(self, run: _Run, error: OperatingError) -> float:
        job = run.job
        if isinstance(error, (CorruptionError, UnknownFormatError)):
            return job.after_damage_s
        if not job.retry_s_max:
            return job.retry_s
        pause_s = run.retry_s * self._ports.random.uniform(0.5, 1.0)
        run.retry_s = min(2 * run.retry_s, job.retry_s_max)
        return pause_s

    async def _pause(self, run: _Run, pause_s: float) -> None:
        """Waits, unless an operator wants the job to do something else."""
        tasks, clock = self._ports.tasks, self._ports.clock
        has_changed = self._is_paused(run) != (run.state is JobState.PAUSED)
        if run.is_wanted or has_changed:  # since the step began
            pause_s = 0.0
        if pause_s < _WAKEABLE_S_MIN:
            await tasks.sleep(pause_s)
            return
        run.woken = tasks.promise()
        run.next_run_ms = None
        if pause_s == math.inf:
            await run.woken
        else:
            run.next_run_ms = clock.wall_ms() + round(pause_s * _MS_PER_S)
            with suppress(TimeoutError):
                await tasks.within(pause_s, run.woken)
        run.woken = run.next_run_ms = None
