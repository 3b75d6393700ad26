"""Only a region's silence makes the region unresponsive, and the caller's own load does not."""

from contextlib import closing, suppress

import pytest

from rucket.model.errors import RegionUnreachableError
from rucket.service.geo.sending.call_queue import THREAD_COUNT, TURN_COUNT
from rucket.service.geo.sending.peers import RESPONSE_TIMEOUT_S, Peer
from tests.simulator.process import Process, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace

FOREVER_S = 1000.0


class Pool(SimulatedTasks):
    """A pool with a limited number of threads. Each call returns the time that it takes."""

    def __init__(self, process, thread_count):
        super().__init__(process)
        self.free_at_s = [0.0] * thread_count

    async def run_blocking(self, work, *arguments):
        now_s, duration_s = self._scheduler.now_s, work(*arguments)
        end_s = max(now_s, min(self.free_at_s)) + duration_s
        self.free_at_s = [*sorted(self.free_at_s)[1:], end_s]
        await self.sleep(end_s - now_s)
        return duration_s


class Region:
    """A region whose calls all go to the first node, until another node has been asked."""

    name = "us"

    def __init__(self, node_count):
        self.node_count = node_count
        self.is_first_node_in_use = True

    def at_other_node(self, _offset, call):
        self.is_first_node_in_use = False
        return call()

    def handshake(self, _region):
        return FOREVER_S


class Gateway:
    def __init__(self, node_count=1):
        self.scheduler = Scheduler(1, Trace())
        self.process = Process(self.scheduler, "gateway")
        self.tasks = SimulatedTasks(self.process)
        pools = [Pool(self.process, count) for count in (32, 32, 64, THREAD_COUNT)]
        self.peer = Peer(Region(node_count), *pools)

    def run(self, main):
        with closing(self.scheduler):
            return self.scheduler.run(self.process, main)

    def start(self, call, durations_s):
        """Starts calls, each of which returns whether it has succeeded."""

        async def attempt(duration_s):
            with suppress(RegionUnreachableError):
                return await call(lambda: duration_s) == duration_s
            return False

        return [self.tasks.spawn(attempt(each), "call") for each in durations_s]

    async def ask(self, durations_s):
        return [await each for each in self.start(self.peer.ask, durations_s)]


def test_transfers_that_occupy_all_threads_do_not_delay_a_question():
    gateway = Gateway()
    peer = gateway.peer

    async def main():
        gateway.start(lambda work: peer.call(peer.messages, 60, work), [30.0] * 2 * TURN_COUNT)
        await gateway.tasks.sleep(1)
        return await gateway.ask([0.1])

    assert gateway.run(main()) == [True]


@pytest.mark.parametrize("round_trip_s", [0.3, RESPONSE_TIMEOUT_S - 0.1])
def test_the_wait_for_a_turn_is_not_part_of_the_timeout(round_trip_s):
    gateway = Gateway()

    assert all(gateway.run(gateway.ask([round_trip_s] * 20 * TURN_COUNT)))


def test_calls_that_hang_at_one_node_do_not_hide_the_other_nodes():
    gateway = Gateway(node_count=3)
    peer = gateway.peer

    def call():
        return FOREVER_S if peer.region.is_first_node_in_use else 0.2

    async def main():
        for pool in (peer.messages, peer.decisions):
            gateway.start(lambda work, pool=pool: peer.call(pool, 60, work), [FOREVER_S] * 32)
        calls = [gateway.tasks.spawn(peer.ask(call), "ask") for _ in range(20 * TURN_COUNT)]
        assert {await each for each in calls} == {0.2}

    gateway.run(main())


def test_all_waiting_calls_end_after_one_timeout_if_the_region_is_silent():
    gateway = Gateway()

    async def main():
        assert not any(await gateway.ask([FOREVER_S] * 20 * TURN_COUNT))
        assert gateway.peer.is_unresponsive

    gateway.run(main())
    assert gateway.scheduler.now_s == pytest.approx(RESPONSE_TIMEOUT_S, abs=0.1)


def test_a_call_that_has_waited_for_its_turn_can_still_time_out():
    gateway = Gateway()

    async def main():
        results = await gateway.ask([*[1.0] * TURN_COUNT, FOREVER_S])
        assert results == [*[True] * TURN_COUNT, False]
        assert gateway.peer.is_unresponsive

    gateway.run(main())
    assert gateway.scheduler.now_s < 2 * RESPONSE_TIMEOUT_S + 0.1


def test_a_long_queue_is_reported_while_it_still_takes_calls():
    gateway = Gateway()

    async def main():
        calls = gateway.start(gateway.peer.ask, [0.1] * 1100)
        await gateway.tasks.sleep(0.05)
        assert gateway.peer.is_busy
        assert all([*await gateway.ask([0.1]), *[await each for each in calls]])
        assert not gateway.peer.is_busy

    gateway.run(main())


def test_no_further_data_is_requested_while_a_late_transfer_continues():
    gateway = Gateway()
    peer = gateway.peer

    async def main():
        assert not await gateway.start(peer.ask_for_data, [10.0])[0]
        assert not peer.may_ask_for_data
        await gateway.tasks.sleep(10)
        assert peer.may_ask_for_data
        assert not peer.is_unresponsive

    gateway.run(main())
