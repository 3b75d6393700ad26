"""Runs background jobs.

A `Job` is a step function and a schedule. The runner provides everything else: pauses between
steps, retries with backoff, leader-only execution, operator controls, logging, metrics and status.
Before each step, the runner checks whether the job is paused or belongs on another node.

A step that fails with a transient error, such as a node restart or a full disk, is retried.
Corruption is logged as an error and the job is retried after a long pause, while other work
continues. Any other exception is a bug and terminates the process, which is then restarted.

A job reports the work that it leaves undone as holds (`rucket.model.jobs.holds`). The runner treats
a pause and a failure as holds too, so one metric and one alert cover all three.
"""

from __future__ import annotations

import logging
import math
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

from rucket.model.errors import CorruptionError, OperatingError, UnknownFormatError
from rucket.model.handled_errors import release_frames
from rucket.model.jobs.holds import HeldError, Hold, HoldReason
from rucket.ports.jobs import HoldStatus, JobCycle, JobName, JobState, JobStatus
from rucket.ports.tasks import next_change_poll
from rucket.state.job_controls import JobControls, read_job_controls

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence

    from rucket.observe.metrics.job_metrics import JobMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.cluster import Cluster
    from rucket.ports.index import IndexReader
    from rucket.ports.random import Random
    from rucket.ports.tasks import Promise, Tasks

CORRUPTION_RETRY_S: Final = 10 * 60.0
LEADER_POLL_S: Final = 1.0
SWITCHES_POLL_S: Final = 1.0
LOG_REPEAT_INTERVAL_S: Final = 60 * 60.0

YIELD_FACTOR: Final = 2.0
YIELD_S_MAX: Final = 0.5
"""The longest pause for a job that yields CPU time to requests.

The pause is normally `YIELD_FACTOR` times the duration of the step. It is capped because a very
long step must have been waiting for something other than the CPU.
"""

_WAKEABLE_S_MIN: Final = 1.0
"""A pause shorter than this cannot be interrupted. It uses a plain timer, which is cheaper and more
precise.
"""

_MS_PER_S: Final = 1000
_STATES: Final = (HoldReason.PAUSED, HoldReason.FAILING)
"""The holds that `JobStatus.state` already shows."""

_HARMLESS: Final = (HoldReason.PAUSED, HoldReason.PLACEMENT_UNSETTLED)

_logger = logging.getLogger(__name__)


class StepResult(NamedTuple):
    """The result of a step.

    Attributes:
        pause_s: The delay until the next step. `math.inf` means until the next server start.
        done_count: The amount of work done, in the job's unit.
        progress: The completed fraction of the current pass, from 0 to 1, or None if unknown.
        may_yield: Whether `Job.yields` applies to this step.
        is_working: Whether the job is in the middle of its work, which keeps the server active.
        slack_s: How much longer than `pause_s` the next step may wait on a quiet server.
    """

    pause_s: float
    done_count: int = 0
    progress: float | None = None
    may_yield: bool = True
    is_working: bool = False
    slack_s: float = 0.0


class Cycles(NamedTuple):
    """The last and the next cycle of a job whose steps are only parts of a cycle, or polls."""

    last: JobCycle | None = None
    next_ms: int | None = None


type Step = Callable[[], Awaitable[StepResult]]


def no_work(poll_s: float, due_s: float = math.inf) -> StepResult:
    """Returns the result of a step that leaves nothing to do until the next change.

    Args:
        poll_s: The delay until the next step on an active server.
        due_s: The time until the next step is needed even without activity.
    """
    return StepResult(poll_s, slack_s=max(0.0, due_s - poll_s))


def until_idle(
    interval_s: float, work: Callable[[], Awaitable[int]], *, awaits_activity: bool = False
) -> Step:
    """Builds a step from a function that returns the amount of work done.

    The step repeats immediately while there is work, and otherwise after `interval_s`.

    Args:
        awaits_activity: Whether only activity on this server creates work. See `no_work`.
    """

    async def run_step() -> StepResult:
        if count := await work():
            return StepResult(0.0, count)
        return no_work(interval_s) if awaits_activity else StepResult(interval_s)

    return run_step


def every(interval_s: float, work: Callable[[], Awaitable[int]]) -> Step:
    """Builds a step that runs `work` and then always pauses for `interval_s`."""

    async def run_step() -> StepResult:
        return StepResult(interval_s, await work())

    return run_step


@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """A recurring background job.

    Attributes:
        name: The name shown to operators and in metrics and logs. Jobs may share a name if they
            differ in `part`.
        step: Performs a bounded amount of work.
        retry_s: The pause after a failed step.
        part: The target or region that the job works on.
        unit: The unit of `StepResult.done_count`.
        leader_only: Whether the job runs only on the leader, on behalf of the whole cluster.
        yields: Whether the job runs only a third of the time while the node's CPUs are saturated.
            This is for jobs whose rate limit would leave too little CPU for requests.
        initial_delay_s: The delay before the first step.
        retry_s_max: The pause doubles with each consecutive failure, up to this limit. If 0, the
            pause is constant.
        corruption_retry_s: The pause after a step that found corruption.
        leader_poll_s: The interval at which a follower checks whether it has become the leader.
        prepare: Runs once on each node, before the first step.
        stand_by: Called while another node is the leader.
        run_now: Schedules all postponed work to run immediately. Called when an operator starts the
            job.
        holds: Returns the work that the job is leaving undone. A step that ends with a hold does
            not count as a success. A hold with the reason `FAILING` makes the step a failure.
        is_periodic: Whether each step is a complete cycle, and the pause after it is the schedule.
        cycles: Reports the cycles of a scheduled job that is not periodic in that sense.
    """

    name: JobName
    step: Step
    retry_s: float
    part: str = ""
    unit: str = ""
    leader_only: bool = False
    yields: bool = False
    initial_delay_s: float = 0.0
    retry_s_max: float = 0.0
    corruption_retry_s: float = CORRUPTION_RETRY_S
    leader_poll_s: float = LEADER_POLL_S
    prepare: Callable[[], Awaitable[None]] | None = None
    stand_by: Callable[[], None] = lambda: None
    run_now: Callable[[], None] = lambda: None
    holds: Callable[[], Iterable[Hold]] = tuple
    is_periodic: bool = False
    cycles: Callable[[], Cycles] | None = None

    @property
    def title(self) -> str:
        """The name of the job, followed by the target or region that it works on, if any."""
        return f"{self.name} {self.part}".rstrip()


@dataclass(frozen=True, slots=True)
class RunnerPorts:
    """The dependencies of a runner.

    Attributes:
        index: Provides the operators' pause and start requests.
        cluster: Identifies the leader. None for a standalone server.
        is_saturated: Returns whether the node's CPUs have no idle time. Does not block.
    """

    tasks: Tasks
    clock: Clock
    random: Random
    index: IndexReader
    cluster: Cluster | None
    observer: JobMetrics
    is_saturated: Callable[[], bool] = lambda: False


class RateLimitedErrorReporter:
    """Logs a job's errors, suppressing repeats of the same error."""

    def __init__(self, name: str, clock: Clock) -> None:
        self._name = name
        self._clock = clock
        self._last_logged: tuple[str, float] = ("", 0.0)

    def report(self, error: OperatingError) -> None:
        """Logs an error, unless the same error was logged within `LOG_REPEAT_INTERVAL_S`.

        Corruption is logged at error level, and everything else as a warning.
        """
        text, now_s = str(error), self._clock.monotonic_s()
        reported, reported_s = self._last_logged
        if text != reported or now_s - reported_s >= LOG_REPEAT_INTERVAL_S:
            self._last_logged = text, now_s
            is_damage = isinstance(error, (CorruptionError, UnknownFormatError))
            level = logging.ERROR if is_damage else logging.WARNING
            _logger.log(level, "%s: %s; trying again", self._name, text)


class _JobRun:
    """A job and its runtime state."""

    def __init__(self, job: Job, clock: Clock) -> None:
        self.job = job
        self.error_reporter = RateLimitedErrorReporter(job.title, clock)
        self.retry_s = job.retry_s
        self.state = JobState.WAITING
        self.is_prepared = False
        self.is_requested = False  # An operator has requested a run that has not started yet.
        self.wakeup: Promise[None] | None = None
        self.done_count = 0
        self.progress: float | None = None
        self.last_success_ms: int | None = None
        self.last_error = ""
        self.last_error_ms: int | None = None
        self.next_run_ms: int | None = None
        self.last_cycle: JobCycle | None = None
        self.cycle_count = 0  # The work that was done since the last pause.
        self.stopped_by: Hold | None = None  # The hold or error that ended the last step.
        self.holds: dict[tuple[HoldReason, str], HoldStatus] = {}

    def update_holds(self, now_ms: int) -> None:
        """Collects the current holds. A hold keeps its start time while its keys change."""
        found: list[Hold] = []
        if self.state is JobState.PAUSED:
            found.append(Hold(HoldReason.PAUSED, "an operator or a recovery has paused the job"))
        elif self.state is not JobState.ELSEWHERE:
            found += self.job.holds()
            found += () if self.stopped_by is None else (self.stopped_by,)
        previous, self.holds = self.holds, {}
        for hold in found:
            place = hold.reason, hold.bucket
            since_ms = min(previous[place].since_ms, now_ms) if place in previous else now_ms
            command = hold.reason.command(self.job.name)
            self.holds[place] = HoldStatus(hold.reason, hold.scope, since_ms, hold.detail, command)

    @property
    def is_troubled(self) -> bool:
        """Whether the job is failing, or is held by something other than an operator or a timer."""
        return any(reason not in _HARMLESS for reason, _ in self.holds)

    def wake(self) -> None:
        """Interrupts the current pause."""
        if self.wakeup is not None:
            self.wakeup.set_result(None)

    def count_work(self, result: StepResult, now_ms: int) -> None:
        """Records a step. A run of steps without a pause is a cycle, unless it was only a poll."""
        self.done_count += result.done_count
        self.cycle_count += result.done_count
        if result.pause_s and not result.is_working:
            if self.cycle_count or (self.job.is_periodic and not [*self.job.holds()]):
                done = f"{self.cycle_count:,} {self.job.unit or 'items'}"
                self.last_cycle = JobCycle(now_ms, done if self.cycle_count else "nothing to do")
            self.cycle_count = 0

    def status(self) -> JobStatus:
        """Returns the status that operators see."""
        last_cycle, next_cycle_ms = self.last_cycle, None
        success_ms, run_ms = self.last_success_ms, self.next_run_ms
        if self.job.cycles is not None:
            last_cycle, next_cycle_ms = self.job.cycles()
            success_ms, run_ms = last_cycle.finished_ms if last_cycle else None, next_cycle_ms
        elif self.job.is_periodic:
            next_cycle_ms = run_ms
        if self.state in (JobState.PAUSED, JobState.ELSEWHERE):
            next_cycle_ms = None
        return JobStatus(
            self.job.name,
            self.state,
            self.job.part,
            self.job.leader_only,
            self.done_count,
            self.job.unit,
            self.progress,
            success_ms,
            self.last_error,
            self.last_error_ms,
            run_ms,
            next((each.detail for each in self.holds.values() if each.reason not in _STATES), ""),
            tuple(self.holds.values()),
            last_cycle,
            next_cycle_ms,
            is_scheduled=self.job.is_periodic or self.job.cycles is not None,
        )


class Runner:
    """Runs the jobs of a process."""

    def __init__(self, ports: RunnerPorts) -> None:
        self._ports = ports
        self._runs: list[_JobRun] = []
        self._switches: JobControls | None = None
        self._reported_holds: set[tuple[JobName, HoldReason]] = set()

    def run(self, job: Job) -> Coroutine[None, None, NoReturn]:
        """Returns a coroutine that runs a job forever. Spawn it as an essential task."""
        run = _JobRun(job, self._ports.clock)
        self._runs.append(run)
        self._ports.observer.begins(job.name)
        return self._run(run)

    def status(self) -> Sequence[JobStatus]:
        """Returns the status of all jobs, in the order in which they were started."""
        return [run.status() for run in self._runs]

    def start_now(self, *names: JobName) -> None:
        """Starts jobs on this node, as if an operator had started them."""
        for run in self._runs:
            if run.job.name in names:
                run.is_requested = True
                run.wake()
                self._ports.tasks.note_activity()

    async def follow_switches(self) -> NoReturn:
        """Runs forever, applying the operators' requests to pause, resume and start jobs."""
        error_reporter = RateLimitedErrorReporter("jobs", self._ports.clock)
        while True:
            try:
                self._check_switches()
            except OperatingError as error:
                error_reporter.report(error)
            self._report_holds()
            await next_change_poll(self._ports.tasks, SWITCHES_POLL_S)

    def _report_holds(self) -> None:
        now_ms = self._ports.clock.wall_ms()
        ages_ms = dict.fromkeys(self._reported_holds, 0)
        for run in self._runs:
            run.update_holds(now_ms)
            for (reason, _), hold in run.holds.items():
                series = run.job.name, reason
                ages_ms[series] = max(ages_ms.get(series, 0), now_ms - hold.since_ms)
        for series, age_ms in sorted(ages_ms.items()):
            self._ports.observer.held(*series, age_ms / _MS_PER_S)
        self._reported_holds = {series for series, age_ms in ages_ms.items() if age_ms}

    def _check_switches(self) -> None:
        with self._ports.index.snapshot() as snapshot:
            switches = read_job_controls(snapshot)
        previous, self._switches = self._switches, switches
        for run in self._runs:
            name = run.job.name
            is_paused = name in switches.paused
            if previous is None or is_paused != (name in previous.paused):
                self._ports.observer.paused(name, is_paused=is_paused)
                run.wake()
            # Ignore manual starts that were requested before this process began.
            if previous is not None and switches.starts.get(name) != previous.starts.get(name):
                run.is_requested = True
                run.wake()

    def _is_paused(self, run: _JobRun) -> bool:
        return self._switches is not None and run.job.name in self._switches.paused

    async def _run(self, run: _JobRun) -> NoReturn:
        await self._pause(run, run.job.initial_delay_s)
        while True:
            result = await self._run_once(run)
            run.update_holds(self._ports.clock.wall_ms())
            if result.is_working or result.done_count or run.is_troubled:
                self._ports.tasks.note_activity()
            await self._pause(run, result.pause_s)
            if result.slack_s and not (run.holds or run.is_requested):
                await self._ports.tasks.wait_while_quiet(result.slack_s)

    async def _run_once(self, run: _JobRun) -> StepResult:
        """Runs a step unless the job is paused or belongs on another node."""
        job = run.job
        is_requested, run.is_requested = run.is_requested, False
        try:
            if self._switches is None:
                self._check_switches()
            if self._is_paused(run):
                run.state = JobState.PAUSED
                return StepResult(math.inf)
            if job.prepare is not None and not run.is_prepared:
                await job.prepare()
                run.is_prepared = True
            if job.leader_only and not await self._is_leader():
                run.state, run.stopped_by = JobState.ELSEWHERE, None
                job.stand_by()
                return no_work(job.leader_poll_s)
            if self._is_paused(run):  # The job was paused during the leader check.
                return StepResult(0.0)
            run.state = JobState.RUNNING
            if is_requested:
                job.run_now()
            result = await self._step(job)
        except HeldError as error:
            run.state, run.stopped_by = JobState.WAITING, error.hold
            run.error_reporter.report(error)
            release_frames(error)
            return StepResult(self._retry_s(run, error))
        except OperatingError as error:
            run.stopped_by = Hold(HoldReason.FAILING, str(error))
            self._record_failure(run, str(error))
            run.error_reporter.report(error)
            release_frames(error)
            return StepResult(self._retry_s(run, error))
        self._record_result(run, result)
        return result

    def _record_result(self, run: _JobRun, result: StepResult) -> None:
        run.retry_s, run.stopped_by = run.job.retry_s, None
        run.count_work(result, self._ports.clock.wall_ms())
        run.progress = result.progress
        if result.pause_s:
            run.state = JobState.COMPLETE if result.pause_s == math.inf else JobState.WAITING
        holds = list(run.job.holds())
        if failures := [each.detail for each in holds if each.reason is HoldReason.FAILING]:
            self._record_failure(run, failures[0])
        elif not holds:
            run.last_success_ms = success_ms = self._ports.clock.wall_ms()
            if run.job.cycles is not None:
                last = run.job.cycles().last
                success_ms = 0 if last is None else last.finished_ms
            self._ports.observer.succeeded(run.job.name, success_ms)

    def _record_failure(self, run: _JobRun, error: str) -> None:
        run.state, run.last_error = JobState.FAILING, error
        run.last_error_ms = self._ports.clock.wall_ms()
        self._ports.observer.failed(run.job.name)

    async def _step(self, job: Job) -> StepResult:
        now_s = self._ports.clock.monotonic_s
        started_s = now_s()
        result = await job.step()
        if not (job.yields and result.may_yield and self._ports.is_saturated()):
            return result
        yielded_s = min(YIELD_FACTOR * (now_s() - started_s), YIELD_S_MAX)
        return result._replace(pause_s=max(result.pause_s, yielded_s))

    async def _is_leader(self) -> bool:
        """Returns whether this node runs the leader-only jobs."""
        if self._ports.cluster is None:
            return True
        view = await self._ports.cluster.view()
        return view.leader == view.node

    def _retry_s(self, run: _JobRun, error: OperatingError) -> float:
        job = run.job
        if isinstance(error, (CorruptionError, UnknownFormatError)):
            return job.corruption_retry_s
        if not job.retry_s_max:
            return job.retry_s
        pause_s = run.retry_s * self._ports.random.uniform(0.5, 1.0)
        run.retry_s = min(2 * run.retry_s, job.retry_s_max)
        return pause_s

    async def _pause(self, run: _JobRun, pause_s: float) -> None:
        """Waits for `pause_s`, or until an operator pauses, resumes or starts the job."""
        tasks, clock = self._ports.tasks, self._ports.clock
        has_changed = self._is_paused(run) != (run.state is JobState.PAUSED)
        if run.is_requested or has_changed:  # An operator acted during the step.
            pause_s = 0.0
        if pause_s < _WAKEABLE_S_MIN:
            await tasks.sleep(pause_s)
            return
        run.wakeup = tasks.promise()
        run.next_run_ms = None
        if pause_s == math.inf:
            await run.wakeup
        else:
            run.next_run_ms = clock.wall_ms() + round(pause_s * _MS_PER_S)
            with suppress(TimeoutError):
                await tasks.within(pause_s, run.wakeup)
        run.wakeup = run.next_run_ms = None
