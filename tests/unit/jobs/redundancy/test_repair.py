"""The pace and the concurrency of the repair job and its governor, in simulated time."""

import math
from contextlib import closing

import pytest

from rucket.jobs.pacing.governor import INTENSITY_MIN, Governor
from rucket.jobs.pacing.throttle import Throttle
from rucket.jobs.redundancy.repair import RepairJob
from rucket.model.algorithms.latency_histogram import BUCKET_COUNT, bucket_of
from rucket.model.algorithms.work_queue import WorkQueue
from rucket.model.errors import DeviceError
from tests.simulator.process import Process, SimulatedClock, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.threads import SimulatedThreads
from tests.simulator.trace import Trace

MIB = 1024 * 1024
THREAD_COUNT = 8
TRANSFER_S = 0.05
THREAD_MIB_PER_S = 1 / TRANSFER_S


class Node(SimulatedTasks):
    """A node with endless repair work, whose transfers slow down the clients of a peer."""

    def __init__(self, seed=0):
        self.scheduler = Scheduler(seed, Trace())
        self.process = Process(self.scheduler, "maintenance")
        super().__init__(self.process)
        self.queue = WorkQueue()
        self.queue.extend(self._transfer() for _ in range(100))
        self.repaired_bytes = self.running_count = self.poll_count = 0
        self.is_repairing, self.is_urgent = True, False
        self.counts = [0] * BUCKET_COUNT
        self.slowdowns, self.results = [], []

    def _transfer(self):
        while True:
            self.repaired_bytes += MIB
            yield MIB

    def step(self, concurrency=1):
        return self.queue.advance() if concurrency == 1 else 0

    def nodes(self):
        return ["peer", "down"]

    def latencies(self, node):
        self.poll_count += 1
        if node == "down":
            raise DeviceError("no response")
        return self.counts and list(self.counts)

    async def run_blocking(self, work, *arguments):
        result = work(*arguments)
        if result == MIB:
            self.running_count += 1
            await self.sleep(TRANSFER_S)
            self.running_count -= 1
        return result

    def mib_per_s(self, slowdown=None, *, limit=0, budget=0, duration_s=30, has_priority=False):
        clock = SimulatedClock(self.scheduler, "maintenance")
        governor = Governor(self, clock, self, THREAD_COUNT)
        throttle = Throttle(clock, SimulatedThreads(self.process), budget)
        job = RepairJob(
            self, clock, self, governor, throttle, limit, 1.0, has_priority=has_priority
        )

        async def send_requests():
            while slowdown:
                self.slowdowns.append(slowdown(self.running_count))
                for _ in range(8):
                    latency_s = self.scheduler.random.uniform(0.005, 0.01) * self.slowdowns[-1]
                    self.counts[bucket_of("GET", latency_s, 0)] += 1
                self.counts[bucket_of("PUT", 1.0, 0)] += 8
                await self.sleep(0.021)

        async def main():
            tasks = [self.spawn(each, "task") for each in (governor.run(), send_requests())]
            while clock.monotonic_s() < duration_s:
                self.results.append(await job.step())
                await self.sleep(self.results[-1].pause_s)
            for task in tasks:
                task.cancel()
            return self.repaired_bytes / MIB / clock.monotonic_s()

        with closing(self.scheduler):
            return self.scheduler.run(self.process, main())


def severe(running_count):
    return 1 + 10 * running_count


def test_repair_uses_all_threads_without_clients():
    assert Node().mib_per_s() > 0.95 * THREAD_COUNT * THREAD_MIB_PER_S


@pytest.mark.thorough
def test_clients_that_are_not_affected_do_not_hold_repair_back():
    assert Node().mib_per_s(lambda _: 1, duration_s=60) > 0.7 * THREAD_COUNT * THREAD_MIB_PER_S


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(3))
def test_latency_on_another_node_at_most_doubles(seed):
    node = Node(seed)

    rate = node.mib_per_s(lambda running_count: 1 + running_count / 4, duration_s=70)

    assert max(node.slowdowns) <= 2
    assert rate > THREAD_MIB_PER_S


def test_repair_keeps_its_reserved_share_under_any_load():
    assert Node().mib_per_s(severe) == pytest.approx(INTENSITY_MIN * THREAD_MIB_PER_S, rel=0.15)


def test_a_blob_without_a_spare_does_not_yield():
    node = Node()
    node.is_urgent = True

    assert node.mib_per_s(severe, duration_s=5) == pytest.approx(THREAD_COUNT * THREAD_MIB_PER_S)
    assert not any(each.may_yield for each in node.results)


@pytest.mark.thorough
def test_repair_with_priority_ignores_the_clients_but_not_an_explicit_limit():
    rate = Node().mib_per_s(severe, duration_s=5, has_priority=True)
    limited = Node().mib_per_s(severe, limit=10 * MIB, duration_s=5, has_priority=True)

    assert (rate, limited) == pytest.approx((THREAD_COUNT * THREAD_MIB_PER_S, 10))


@pytest.mark.thorough
@pytest.mark.parametrize("is_urgent", [False, True])
@pytest.mark.parametrize("mib_per_s", [0.25, 10, 100])
def test_an_explicit_limit_is_reached_but_not_exceeded(mib_per_s, is_urgent):
    node = Node()
    node.is_urgent = is_urgent

    rate = node.mib_per_s(severe, limit=math.floor(mib_per_s * MIB), duration_s=5)

    assert rate == pytest.approx(mib_per_s)
    assert {each.may_yield for each in node.results} == {not is_urgent}


def test_the_budget_of_all_jobs_limits_an_urgent_repair():
    node = Node()
    node.is_urgent = True

    assert node.mib_per_s(budget=30 * MIB, duration_s=5) == pytest.approx(30)


def test_routine_checks_do_not_poll_other_nodes():
    node = Node()
    node.is_repairing = False

    assert node.mib_per_s(duration_s=5) == pytest.approx(THREAD_MIB_PER_S)
    assert node.poll_count == 0
