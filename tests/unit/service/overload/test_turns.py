"""Taking turns between users."""

import asyncio

from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.service.overload.turns import Turns


async def test_users_alternate_and_a_cancelled_waiter_blocks_nobody():
    turns, order = Turns(AsyncioTasks(1)), []

    async def step(name):
        async with turns.turn(name[0]):
            order.append(name)

    tasks = [asyncio.create_task(step(name)) for name in ("a0", "a1", "a2", "a3", "a4", "b1")]
    await asyncio.sleep(0)
    tasks[0].cancel()
    tasks[2].cancel()
    await asyncio.wait(tasks)

    assert order == ["a1", "b1", "a3", "a4"]
