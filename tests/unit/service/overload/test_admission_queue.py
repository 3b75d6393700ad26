"""Admission under simulated load, with a CPU that all started requests share."""

from collections import defaultdict
from contextlib import closing, suppress

import pytest

from rucket.model.errors import SlowDown
from rucket.service.overload.admission_queue import AdmissionQueue
from tests.simulator.process import Process, SimulatedClock, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace

CAPACITY_PER_S = 100
STEPS = 2


class Gateway:
    def __init__(self):
        self.scheduler = Scheduler(0, Trace())
        self.process = Process(self.scheduler, "gateway")
        self.tasks = SimulatedTasks(self.process)
        clock = SimulatedClock(self.scheduler, "")
        self.now_s = clock.monotonic_s
        self.queue = AdmissionQueue(self.tasks, clock, 512, self.is_cpu_bound)
        self.served_s, self.shed_s = defaultdict(list), defaultdict(list)
        self.waited_s = defaultdict(list)
        self.cpu_free_s, self.is_starved = 0.0, False

    def is_cpu_bound(self):
        return self.is_starved or self.cpu_free_s > self.now_s()

    async def request(
        self, user, cpu_s=1 / CAPACITY_PER_S, idle_s=0.0, *, is_large=False, **options
    ):
        started_s = self.now_s()
        try:
            ticket = self.queue.try_enter(started_s) or await self.queue.enter(user, **options)
        except SlowDown:
            self.shed_s[user].append(self.now_s() - started_s)
            return
        try:
            self.queue.identify(ticket, user)
            if is_large:
                await self.queue.await_upload_turn(ticket)
                self.waited_s[user].append(self.now_s() - started_s)
            for _ in range(STEPS if cpu_s else 0):
                self.cpu_free_s = max(self.cpu_free_s, self.now_s()) + cpu_s / STEPS
                await self.tasks.sleep(self.cpu_free_s - self.now_s())
            await self.tasks.sleep(idle_s)
        finally:
            self.queue.leave(ticket)
        self.served_s[user].append(self.now_s() - started_s)

    async def offer(self, user, rate_per_s, count, delay_s=0.0, **options):
        """Sends requests at a fixed rate. `user` may contain `{}` for the request's number."""
        started_s, requests = self.now_s() + delay_s, []
        for number in range(count):
            await self.tasks.sleep(max(started_s + number / rate_per_s - self.now_s(), 0))
            requests.append(self.tasks.spawn(self.request(user.format(number), **options), "one"))
        for request in requests:
            await request

    def run(self, *loads):
        async def run_all():
            started_s = self.now_s()
            for task in [self.tasks.spawn(load, "load") for load in loads]:
                await task
            elapsed_s = self.now_s() - started_s
            await self.tasks.sleep(2)
            return elapsed_s

        return self.scheduler.run(self.process, run_all())


@pytest.fixture
def gateway():
    gateway = Gateway()
    with closing(gateway.scheduler):
        yield gateway


def quantile(values, share):
    return sorted(values)[int(share * len(values))]


@pytest.mark.thorough
@pytest.mark.parametrize(("factor", "refusal_s"), [(2, 1.3), (10, 0.01)])
def test_overload_is_refused_while_the_rest_is_served_at_full_speed(gateway, factor, refusal_s):
    rate_per_s = factor * CAPACITY_PER_S
    elapsed_s = gateway.run(gateway.offer("ann", rate_per_s, 6 * rate_per_s))

    assert len(gateway.served_s["ann"]) > 0.95 * CAPACITY_PER_S * elapsed_s
    assert max(gateway.served_s["ann"]) < 2
    assert quantile(gateway.shed_s["ann"], 0.5) < refusal_s


@pytest.mark.thorough
def test_a_large_flood_is_detected_before_its_requests_have_waited_for_a_second(gateway):
    gateway.run(gateway.offer("ann", 1500, 3000))

    assert max(gateway.shed_s["ann"]) < 0.8


@pytest.mark.thorough
def test_a_slow_server_does_not_accumulate_started_requests_while_it_sheds(gateway):
    gateway.run(gateway.offer("ann", 100, 3000, cpu_s=0.1))

    assert max(gateway.served_s["ann"][-50:]) < 4


@pytest.mark.thorough
def test_a_flood_from_many_users_is_shed_too(gateway):
    gateway.run(gateway.offer("user-{}", 500, 2000))

    assert gateway.shed_s
    assert max(max(each) for each in gateway.served_s.values()) < 2


@pytest.mark.thorough
def test_no_user_starves_among_many_steady_users(gateway):
    async def repeat(user):
        while gateway.now_s() < end_s:
            await gateway.request(user)

    end_s = gateway.now_s() + 8
    gateway.run(*(repeat(f"user-{number}") for number in range(40)))

    assert not gateway.shed_s
    assert max(max(each) for each in gateway.served_s.values()) < 1


@pytest.mark.thorough
def test_shedding_ends_with_the_flood(gateway):
    gateway.run(gateway.offer("ann", 1000, 2000))
    gateway.shed_s.clear()
    gateway.run(gateway.offer("ann", 1e6, 500, cpu_s=0.002))

    assert not gateway.shed_s


@pytest.mark.thorough
def test_a_burst_of_one_second_is_not_shed_even_beyond_the_limit_for_concurrency(gateway):
    gateway.run(gateway.offer("ann", 1e6, 1000, cpu_s=0.001))

    assert len(gateway.served_s["ann"]) == 1000


@pytest.mark.thorough
def test_a_starved_server_sheds_nothing_while_few_requests_wait(gateway):
    gateway.run(gateway.offer("ann", 1e6, 128, cpu_s=0.2))

    assert len(gateway.served_s["ann"]) == 128
    assert max(gateway.served_s["ann"]) > 20


@pytest.mark.thorough
def test_slow_clients_and_a_stalled_backend_are_not_overload(gateway):
    gateway.run(gateway.offer("ann", 1e6, 450, cpu_s=0, idle_s=10))

    assert len(gateway.served_s["ann"]) == 450
    assert max(gateway.served_s["ann"]) < 10.5


@pytest.mark.thorough
def test_slow_clients_are_not_shed_while_their_arrival_keeps_a_starved_cpu_busy(gateway):
    async def starve():
        gateway.is_starved = True
        await gateway.tasks.sleep(1.5)
        gateway.is_starved = False

    gateway.run(starve(), gateway.offer("ann", 600, 450, cpu_s=0, idle_s=10))

    assert len(gateway.served_s["ann"]) == 450


@pytest.mark.thorough
def test_long_transfers_do_not_block_the_same_users_other_requests(gateway):
    gateway.is_starved = True
    gateway.run(
        gateway.offer("ann", 1e6, 100, cpu_s=0, idle_s=30), gateway.offer("ann", 1, 1, delay_s=3)
    )

    assert min(gateway.served_s["ann"]) < 0.1


@pytest.mark.thorough
def test_a_light_user_is_neither_shed_nor_queued_behind_a_flood(gateway):
    gateway.run(gateway.offer("ann", 1000, 6000), gateway.offer("bob", 5, 25, delay_s=1))

    assert len(gateway.served_s["bob"]) == 25
    assert quantile(gateway.served_s["bob"], 0.8) < 5 / CAPACITY_PER_S


@pytest.mark.thorough
def test_two_floods_get_equal_shares(gateway):
    gateway.run(gateway.offer("ann", 1000, 5000), gateway.offer("bob", 200, 1000))

    assert len(gateway.served_s["bob"]) > 0.7 * len(gateway.served_s["ann"])


@pytest.mark.thorough
def test_an_administrator_does_not_wait_behind_their_own_flood(gateway):
    gateway.run(
        gateway.offer("root", 1000, 3000, idle_s=0.5),
        gateway.offer("root", 5, 5, delay_s=2, cpu_s=0, is_administrator=True),
    )

    assert sorted(gateway.served_s["root"])[4] < 0.01


@pytest.mark.thorough
def test_cancelled_requests_release_everything(gateway):
    async def cancel_all():
        requests = [gateway.tasks.spawn(gateway.request("ann"), "one") for _ in range(300)]
        await gateway.tasks.sleep(0.7)
        for request in requests:
            request.cancel()
        for request in requests:
            with suppress(BaseException):
                await request

    gateway.run(cancel_all())
    gateway.run(gateway.offer("bob", 1e6, 470, cpu_s=0, idle_s=5))

    assert len(gateway.served_s["bob"]) == 464


def test_large_uploads_on_a_scarce_cpu_finish_one_after_another(gateway):
    elapsed_s = gateway.run(gateway.offer("ann", 1e6, 32, cpu_s=0.5, is_large=True))

    assert len(gateway.served_s["ann"]) == 32
    assert elapsed_s < 17
    assert quantile(gateway.served_s["ann"], 0.25) < 6


def test_large_uploads_from_slow_clients_all_start_while_the_cpu_has_spare_time(gateway):
    gateway.run(gateway.offer("ann", 1e6, 60, cpu_s=0, idle_s=5, is_large=True))

    assert max(gateway.waited_s["ann"]) < 0.5


def test_stalled_uploads_delay_only_their_users_uploads_and_for_a_limited_time(gateway):
    gateway.is_starved = True
    gateway.run(
        gateway.offer("ann", 1e6, 30, cpu_s=0, idle_s=30, is_large=True),
        gateway.offer("ann", 1, 1, delay_s=2),
        gateway.offer("bob", 1, 1, delay_s=2, is_large=True),
    )

    assert [round(each) for each in gateway.waited_s["ann"]] == [0] * 4 + [10] * 4 + [20] * 22
    assert max(gateway.served_s["ann"][0], *gateway.served_s["bob"]) < 0.1


def test_cancelled_uploads_give_up_their_turns_and_their_places_in_the_queue(gateway):
    async def abandon():
        requests = (gateway.request("ann", 0, 30, is_large=True) for _ in range(12))
        started = [gateway.tasks.spawn(each, "upload") for each in requests]
        await gateway.tasks.sleep(1)
        for task in started:
            task.cancel()

    gateway.is_starved = True
    gateway.run(abandon(), gateway.offer("ann", 1e6, 4, delay_s=2, idle_s=1, is_large=True))

    assert max(gateway.served_s["ann"]) < 1.2
