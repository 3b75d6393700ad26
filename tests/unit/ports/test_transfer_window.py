"""The number of concurrent transfers follows the speed of the link."""

from contextlib import closing

import pytest

from rucket.ports.tasks import for_each_concurrently
from rucket.ports.transfer_window import TRANSFERS_MAX, TRANSFERS_MIN, TransferWindow
from rucket.runtime.asyncio_tasks import AsyncioTasks

MIB = 1024 * 1024


class Link:
    def __init__(self, tasks):
        self.tasks, self.window = tasks, TransferWindow(tasks, self)
        self.now_s = 0.0

    def monotonic_s(self):
        return self.now_s

    async def peak_of(self, count, size_bytes, duration_s):
        running = peak = 0

        async def transfer(_):
            nonlocal running, peak
            async with self.window.transfer(size_bytes):
                running += 1
                peak, end_s = max(peak, running), self.now_s + duration_s
                await self.tasks.sleep(0)
                self.now_s = max(self.now_s, end_s)
                running -= 1

        await for_each_concurrently(self.tasks, range(count), transfer, 200)
        return peak


@pytest.fixture
async def link():
    with closing(AsyncioTasks(1)) as tasks:
        yield Link(tasks)


async def test_fast_transfers_widen_the_window_and_slow_transfers_narrow_it(link):
    assert await link.peak_of(500, 1024, duration_s=0.1) == TRANSFERS_MAX

    await link.peak_of(100, MIB, duration_s=30)

    assert await link.peak_of(100, MIB, duration_s=30) == TRANSFERS_MIN


async def test_large_transfers_are_limited_by_their_bytes(link):
    assert await link.peak_of(500, 4 * MIB, duration_s=0.1) == 16


async def test_a_cancelled_transfer_frees_its_place(link):
    async def wait_forever():
        async with link.window.transfer(4 * MIB):
            await link.tasks.promise()

    waiting = [link.tasks.spawn(wait_forever(), "wait") for _ in range(3 * TRANSFERS_MIN)]
    await link.tasks.sleep(0)
    for task in waiting:
        task.cancel()

    assert await link.tasks.within(10, link.peak_of(500, 4 * MIB, duration_s=0.1)) == 16
