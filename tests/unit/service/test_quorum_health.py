"""Whether a node of several counts as ready."""

from __future__ import annotations

import asyncio

from rucket.model.errors import CommitUnknownError
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.service.health_checks import WAIT_S_MAX, QuorumHealth
from tests.unit.cluster_fakes import FakeCluster
from tests.unit.fakes import FakeClock


class _SilentRegion(FakeCluster):
    """Others who hear nothing of what they are asked, until somebody says so."""

    def __init__(self) -> None:
        super().__init__()
        self.answer: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def read_barrier(self) -> None:
        await self.answer


async def test_a_node_that_nobody_hears_isnt_ready() -> None:
    """Though not at once: an election takes a while, too. Then until somebody answers."""
    clock, region, tasks = FakeClock(), _SilentRegion(), AsyncioTasks(1)
    pulse = QuorumHealth(region, tasks, clock)

    assert pulse.has_quorum()
    clock.now_ms += round(WAIT_S_MAX * 1000)
    assert not pulse.has_quorum()

    region.answer.set_exception(CommitUnknownError("no answer in time"))
    await asyncio.sleep(0.01)
    assert not pulse.has_quorum()

    region.answer = asyncio.get_running_loop().create_future()
    region.answer.set_result(None)
    await asyncio.sleep(0.01)
    assert pulse.has_quorum()
    tasks.close()
