"""A process frees reference cycles even if it creates too few objects to start the collector."""

import asyncio
import gc
import weakref

from rucket.daemon.cycle_collection import collect_cycles


class Transfer:
    def __init__(self):
        self.cycle = self


def test_a_cycle_in_the_oldest_generation_is_freed():
    async def run():
        transfer, freed = Transfer(), asyncio.Event()
        weakref.finalize(transfer, freed.set)
        gc.collect()
        del transfer
        assert not freed.is_set()
        task = asyncio.create_task(collect_cycles(0.01))
        await asyncio.wait_for(freed.wait(), 60)
        task.cancel()

    asyncio.run(run())
