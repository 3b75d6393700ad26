"""How jobs run: pauses, retries, leaders and operators."""

from __future__ import annotations

import math
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import TYPE_CHECKING

import pytest

from rucket.jobs.reclaiming.compaction import IDLE_INTERVAL_S, PacedCompaction
from rucket.jobs.regions.expiry import history_job
from rucket.jobs.runner import (
    CORRUPTION_RETRY_S,
    Job,
    Runner,
    RunnerPorts,
    StepResult,
    every,
    no_work,
    until_idle,
)
from rucket.model.errors import CorruptionError, OperatingError, StorageFullError
from rucket.model.jobs.holds import HeldError, Hold, HoldReason
from rucket.ports.cluster import ClusterView
from rucket.ports.jobs import JobName, JobState
from rucket.state.job_controls import pause_job, start_job
from tests.simulator.errors import UnawaitedFailureError
from tests.simulator.process import Process, SimulatedClock, SimulatedRandom, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace
from tests.unit.fakes import FakeClock, FakeCommits, FakeIndex

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterator


class Cluster:
    """Says which node leads."""

    def __init__(self) -> None:
        self.leader = "one"

    async def read_barrier(self) -> None:
        """See `Cluster.read_barrier`."""

    async def view(self) -> ClusterView:
        """See `Cluster.view`."""
        return ClusterView("one", self.leader, 1, is_ready=True, members=())


@dataclass
class Seen:
    """Remembers what a runner says."""

    failed_names: list[str] = field(default_factory=list)
    paused_names: set[str] = field(default_factory=set)
    held_s: dict[str, float] = field(default_factory=dict)

    def held(self, _name: str, reason: str, duration_s: float) -> None:
        """See `JobMetrics.held`."""
        self.held_s[reason] = duration_s

    def begins(self, name: str) -> None:
        """See `JobMetrics.begins`."""

    def succeeded(self, name: str, now_ms: int) -> None:
        """See `JobMetrics.succeeded`."""

    def failed(self, name: str) -> None:
        """See `JobMetrics.failed`."""
        self.failed_names.append(name)

    def paused(self, name: str, *, is_paused: bool) -> None:
        """See `JobMetrics.paused`."""
        (self.paused_names.add if is_paused else self.paused_names.discard)(name)


class World:
    """A process that runs jobs in simulated time.

    Attributes:
        runs_s: when the step of `job` began.
    """

    def __init__(self) -> None:
        self.scheduler = Scheduler(1, Trace())
        self.process = Process(self.scheduler, "maintenance")
        self.tasks = SimulatedTasks(self.process)
        self.index = FakeIndex()
        self.commits = FakeCommits(self.index, FakeClock())
        self.cluster = Cluster()
        self.seen = Seen()
        self.runs_s: list[float] = []
        self.is_saturated = False
        ports = RunnerPorts(
            self.tasks,
            SimulatedClock(self.scheduler, "maintenance", 0),
            SimulatedRandom(self.scheduler, "maintenance"),
            self.index,
            self.cluster,
            self.seen,
            lambda: self.is_saturated,
        )
        self.runner = Runner(ports)

    def step(self, *results: float | Exception) -> Callable[[], Coroutine[None, None, StepResult]]:
        """A step with these results, of which the last one is repeated."""

        async def turn() -> StepResult:
            result = results[min(len(self.runs_s), len(results) - 1)]
            self.runs_s.append(round(self.scheduler.now_s, 1))
            if isinstance(result, Exception):
                raise result
            return StepResult(result, done_count=1)

        return turn

    def run(self, job: Job, scenario: Coroutine[None, None, None]) -> None:
        """Runs a job for as long as `scenario` takes."""

        async def main() -> None:
            tasks = [
                self.tasks.spawn_essential(each, "job")
                for each in (self.runner.run(job), self.runner.follow_switches())
            ]
            await scenario
            for task in tasks:
                task.cancel()

        self.scheduler.run(self.process, main())


@pytest.fixture
def world() -> Iterator[World]:
    """A process, which ends with the test."""
    made = World()
    yield made
    made.scheduler.close()


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("yields", "is_saturated", "step_s", "runs_s"),
    [
        (True, True, 0.2, [0.0, 0.6, 1.2]),
        (True, True, 3.0, [0.0, 3.5, 7.0]),
        (True, False, 0.2, [0.0, 0.3, 0.6]),
        (False, True, 0.2, [0.0, 0.3, 0.6]),
    ],
)
def test_a_job_that_yields_leaves_saturated_processors_to_requests(
    world: World, *, yields: bool, is_saturated: bool, step_s: float, runs_s: list[float]
) -> None:
    """Two thirds of the time, in bounded pauses; with idle processors it keeps its pace."""
    world.is_saturated = is_saturated
    counted = world.step(0.1)

    async def step() -> StepResult:
        turn = await counted()
        await world.tasks.sleep(step_s)
        return turn

    world.run(Job(name="repair", step=step, retry_s=1.0, yields=yields), world.tasks.sleep(8.0))

    assert world.runs_s[:3] == runs_s


def test_a_blocked_job_reports_the_reason_and_no_success(world: World) -> None:
    hold = Hold(HoldReason.REGION_UNAVAILABLE, "a region is down")
    job = Job(name="any", step=world.step(2), retry_s=60, holds=lambda: [hold])
    world.run(job, world.tasks.sleep(1))
    (status,) = world.runner.status()
    assert (status.blocked_by, status.last_success_ms) == ("a region is down", None)


def test_a_job_pauses_for_as_long_as_its_step_says(world: World) -> None:
    """And what it has done is counted."""
    job = Job(name="any", step=world.step(2, 0.5, 3), retry_s=60)
    world.run(job, world.tasks.sleep(8))
    assert world.runs_s == [0, 2, 2.5, 5.5]
    assert world.runner.status()[0].done_count == 4


def test_work_goes_on_at_once_while_it_finds_something(world: World) -> None:
    """Else after its interval."""
    found, times_s = [3, 1, 0, 0], []

    async def work() -> int:
        times_s.append(round(world.scheduler.now_s, 1))
        return found.pop(0)

    job = Job(name="any", step=until_idle(10, work), retry_s=60)
    world.run(job, world.tasks.sleep(15))
    assert times_s == [0, 0, 0, 10]


def test_a_failed_step_is_tried_again_ever_later(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    """Up to a bound; the log says why, once."""
    step = world.step(*[OperatingError("away")] * 8, math.inf)
    job = Job(name="any", part="target", step=step, retry_s=2, retry_s_max=8)
    world.run(job, world.tasks.sleep(100))
    pauses_s = [after - before for before, after in pairwise(world.runs_s)]
    for pause_s, longest_s in zip(pauses_s, [2, 4, *[8] * 6], strict=True):
        assert longest_s / 2 - 0.1 <= pause_s <= longest_s + 0.1
    assert world.seen.failed_names == ["any"] * 8
    assert caplog.messages == ["any target: away; trying again"]
    status = world.runner.status()[0]
    assert (status.state, status.last_error) == (JobState.COMPLETE, "away")


def test_damage_is_an_error_and_the_job_goes_on_much_later(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    """What doesn't need the damaged data is served meanwhile."""
    job = Job(name="any", step=world.step(CorruptionError("a row", "its check"), 0.5), retry_s=2)
    world.run(job, world.tasks.sleep(CORRUPTION_RETRY_S + 0.2))
    assert world.runs_s == [0, CORRUPTION_RETRY_S]
    assert [record.levelname for record in caplog.records] == ["ERROR"]


def test_a_fault_of_ours_ends_the_process(world: World) -> None:
    """Another one begins."""
    job = Job(name="any", step=world.step(ValueError("a slip")), retry_s=2)
    with pytest.raises(UnawaitedFailureError, match="a slip"):
        world.run(job, world.tasks.sleep(5))


def test_the_leader_alone_does_what_one_node_does_for_all(world: World) -> None:
    """Whichever leads, and within a second."""
    stood_by: list[float] = []
    job = Job(
        name="any",
        step=world.step(1),
        retry_s=1,
        leader_only=True,
        stand_by=lambda: stood_by.append(world.scheduler.now_s),
    )

    async def scenario() -> None:
        world.cluster.leader = "two"
        await world.tasks.sleep(10.5)
        assert not world.runs_s
        assert len(stood_by) == 11
        assert world.runner.status()[0].state is JobState.ELSEWHERE
        world.cluster.leader = "one"
        await world.tasks.sleep(2)

    world.run(job, scenario())
    assert world.runs_s == [11, 12]


def test_a_paused_job_rests_until_it_is_resumed(world: World) -> None:
    """Also one that is paused or resumed while it waits for its next run."""
    job = Job(name="any", step=world.step(100), retry_s=1)

    async def switch(*, is_paused: bool) -> None:
        await world.commits.commit(pause_job(bytes([is_paused] * 16), "any", is_paused=is_paused))

    async def scenario() -> None:
        await world.tasks.sleep(50.5)
        await switch(is_paused=True)
        await world.tasks.sleep(200)
        assert world.runs_s == [0]
        assert world.seen.paused_names == {"any"}
        assert world.runner.status()[0].state is JobState.PAUSED
        await switch(is_paused=False)
        await world.tasks.sleep(2)

    world.run(job, scenario())
    assert world.runs_s == [0, 251]
    assert not world.seen.paused_names


def test_a_job_that_was_paused_before_the_start_does_not_begin(world: World) -> None:
    """Not even one step."""
    with pytest.raises(StopIteration):  # it awaits nothing
        world.commits.commit(pause_job(bytes(16), "any", is_paused=True)).send(None)
    world.run(Job(name="any", step=world.step(1), retry_s=1), world.tasks.sleep(5))
    assert not world.runs_s


def test_a_job_that_is_paused_while_it_asks_who_leads_does_not_begin(world: World) -> None:
    """The answer may take its time."""

    async def view() -> ClusterView:
        await world.tasks.sleep(3)
        return ClusterView("one", "one", 1, is_ready=True, members=())

    async def scenario() -> None:
        await world.tasks.sleep(0.5)
        await world.commits.commit(pause_job(bytes(16), "any", is_paused=True))
        await world.tasks.sleep(5)
        assert world.runner.status()[0].state is JobState.PAUSED

    world.cluster.view = view
    world.run(Job(name="any", step=world.step(1), retry_s=1, leader_only=True), scenario())
    assert not world.runs_s


def test_an_operator_has_a_job_run_now(world: World) -> None:
    """Also what the job itself would leave for later."""
    hurried: list[bool] = []

    async def work() -> int:
        world.runs_s.append(round(world.scheduler.now_s, 1))
        return 0

    job = Job(name="any", step=every(1000, work), retry_s=1, run_now=lambda: hurried.append(True))

    async def scenario() -> None:
        for number in (1, 2):
            await world.tasks.sleep(10.5)
            await world.commits.commit(start_job(bytes([number] * 16), "any"))
        await world.tasks.sleep(10.5)

    world.run(job, scenario())
    assert world.runs_s == [0, 11, 21]
    assert len(hurried) == 2


def test_replicas_are_fetched_soon_after_a_disk_has_room_again(world: World) -> None:
    """Another node may be lost next: what this one lacks then would be missing."""
    full_s = 8.0

    class OnFullDisk:
        done_s = 0.0

        def step(self) -> int:
            if world.scheduler.now_s < full_s:
                raise StorageFullError("no room")
            self.done_s = self.done_s or world.scheduler.now_s
            return 0

    repair = OnFullDisk()
    compaction = PacedCompaction(world.tasks, [repair], 1)
    job = Job(name="repair", step=compaction.step, retry_s=5.0)
    world.run(job, world.tasks.sleep(120))
    assert full_s <= repair.done_s < full_s + 10


def test_compaction_resumes_soon_after_a_pass_found_the_disk_full(world: World) -> None:
    """A full node stays unready until a pass removes the segments that deletions have emptied."""
    passes_s: list[float] = []

    class FullAtFirst:
        def step(self) -> int:
            passes_s.append(world.scheduler.now_s)
            if len(passes_s) == 1:
                raise StorageFullError("no space for the live records")
            return 0

    job = PacedCompaction(world.tasks, [FullAtFirst()], 1).job(JobName.COMPACTION)
    world.run(job, world.tasks.sleep(120))
    assert passes_s[1] - passes_s[0] < IDLE_INTERVAL_S + 1


def _holds(world):
    (status,) = world.runner.status()
    return [(each.reason, each.scope, each.command) for each in status.holds]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("error", "state", "command"),
    [
        (StorageFullError("full"), JobState.FAILING, "rucket admin job list"),
        (HeldError(HoldReason.NOT_JOINED, "not joined"), JobState.WAITING, "rucket geo join"),
    ],
)
def test_a_hold_keeps_its_start_across_retries_and_ends_with_a_success(
    world, error, state, command
):
    async def scenario():
        await world.tasks.sleep(25.5)
        (status,) = world.runner.status()
        (hold,) = status.holds
        assert (status.state, hold.scope, hold.command) == (state, "everything", command)
        assert world.seen.held_s == {hold.reason: pytest.approx(25, abs=1)}
        await world.tasks.sleep(10)
        assert (_holds(world), world.seen.held_s) == ([], {hold.reason: 0})

    world.run(Job(name="any", step=world.step(error, error, error, 60), retry_s=10), scenario())


def test_a_pause_is_reported_as_a_hold(world):
    async def scenario():
        await world.commits.commit(pause_job(b"1" * 16, "repair", is_paused=True))
        await world.tasks.sleep(10)
        assert _holds(world) == [("paused", "everything", "rucket admin job resume repair")]
        assert world.seen.held_s["paused"] > 5

    world.run(Job(name=JobName.REPAIR, step=world.step(60), retry_s=10), scenario())


def test_a_failure_within_a_pass_is_visible_and_the_work_still_counts(world):
    failure = Hold(HoldReason.FAILING, "the device is full", "bucket", "key")
    job = Job(name="any", step=world.step(60), retry_s=1, holds=lambda: [failure])
    world.run(job, world.tasks.sleep(5))

    (status,) = world.runner.status()
    assert (status.state, status.last_error) == (JobState.FAILING, "the device is full")
    assert (status.done_count, status.last_success_ms) == (1, None)
    assert _holds(world) == [("failing", "bucket/key", "rucket admin job list")]


def test_a_node_that_loses_the_leadership_drops_its_holds(world):
    async def scenario():
        await world.tasks.sleep(5)
        world.cluster.leader = "two"
        await world.tasks.sleep(5)
        assert (_holds(world), world.seen.held_s) == ([], {"failing": 0})

    step = world.step(StorageFullError("full"))
    world.run(Job(name="any", step=step, retry_s=1, leader_only=True), scenario())


def test_a_new_leader_lists_the_lost_grants_within_seconds(world):
    lost = Hold(HoldReason.CHANGES_LOST, "lost")
    job = replace(
        history_job(None, None, 0), initial_delay_s=0, step=world.step(3600), holds=lambda: [lost]
    )

    async def scenario():
        world.cluster.leader = "two"
        await world.tasks.sleep(5)
        world.cluster.leader = "one"
        await world.tasks.sleep(5)
        assert len(_holds(world)) == 1

    world.run(job, scenario())


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("result", "calls"),
    [
        (no_work(10.0), {"wait inf"}),
        (no_work(10.0, due_s=14.0), {"wait 4.0"}),
        (no_work(10.0, due_s=3.0), set()),
        (StepResult(10.0), set()),
        (StepResult(10.0, done_count=1), {"note"}),
        (StepResult(10.0, is_working=True), {"note"}),
        (OperatingError("the disk is full"), {"note"}),
    ],
)
def test_only_a_job_without_work_waits_for_activity(world, result, calls):
    seen = set()

    async def step():
        if isinstance(result, Exception):
            raise result
        return result

    async def wait_while_quiet(timeout_s):
        seen.add(f"wait {timeout_s}")

    world.tasks.wait_while_quiet = wait_while_quiet
    world.tasks.note_activity = lambda: seen.add("note")
    job = Job(name=JobName.GARBAGE, step=step, retry_s=10.0)

    async def main():
        running = world.tasks.spawn_essential(world.runner.run(job), "job")
        await world.tasks.sleep(25)
        running.cancel()

    world.scheduler.run(world.process, main())

    assert seen == calls
