"""A stall belongs to the device that a thread waits for, whichever pool runs that thread."""

import asyncio
import threading

from rucket.runtime import worker_threads
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.device_waits import DeviceWaits
from rucket.runtime.system_threads import SystemThreads
from tests.support.polling import wait_until

HEALTHY, HUNG = 1, 2


def test_a_pool_keeps_working_while_all_of_its_threads_wait_for_another_device(monkeypatch):
    monkeypatch.setattr(worker_threads, "_STUCK_S", 0.0)
    monkeypatch.setattr(worker_threads, "_INSPECTION_INTERVAL_S", 0.01)
    thawed, entered = threading.Event(), []

    async def run():
        tasks = AsyncioTasks(2)
        waits = DeviceWaits(tasks.stalled_s)

        def write():
            with SystemThreads().away_from_device(), waits.waiting_for(HUNG, writes=True):
                entered.append(threading.get_ident())
                thawed.wait()

        stuck = [tasks.spawn(tasks.run_on_device(HEALTHY, write), "write") for _ in range(5)]
        try:
            await tasks.run_blocking(wait_until, lambda: len(entered) == len(stuck))
            assert await tasks.run_on_device(HEALTHY, int) == 0
            assert waits.stalled_s(HEALTHY) == 0 < waits.stalled_s(HUNG)
        finally:
            thawed.set()
            await asyncio.gather(*stuck)
            tasks.close()
        assert waits.stalled_s(HUNG) == 0

    asyncio.run(run())


def test_a_pool_still_counts_its_own_stalled_call_after_a_thread_has_been_away():
    thawed, entered = threading.Event(), threading.Event()

    def write():
        with SystemThreads().away_from_device():
            pass
        entered.set()
        thawed.wait()

    async def run():
        tasks = AsyncioTasks(1)
        stuck = tasks.spawn(tasks.run_on_device(HUNG, write), "write")
        try:
            await tasks.run_blocking(entered.wait)
            assert DeviceWaits(tasks.stalled_s).stalled_s(HUNG) > 0
        finally:
            thawed.set()
            await stuck
            tasks.close()

    asyncio.run(run())
