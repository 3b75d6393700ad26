"""A cluster node is ready only while it can serve reads promptly."""

from __future__ import annotations

import asyncio

import pytest

from rucket.model.errors import CommitUnknownError
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.service.health import health_checks
from rucket.service.health.health_checks import WAIT_S_MAX, QuorumHealth
from tests.unit.cluster_fakes import FakeCluster
from tests.unit.fakes import FakeClock


class _Node(FakeCluster):
    """A node whose read barriers complete only when the test allows it."""

    def __init__(self, tasks) -> None:
        super().__init__()
        self.clock = FakeClock()
        self.health = QuorumHealth(self, tasks, self.clock)
        self.barriers: asyncio.Queue[Exception | None] = asyncio.Queue()

    async def read_barrier(self) -> None:
        if error := await self.barriers.get():
            raise error

    async def end_barrier(self, after_s, error=None):
        self.clock.now_ms += round(after_s * 1000)
        self.barriers.put_nowait(error)
        await self.health._barrier.wait(10)

    async def is_ready_with_prompt_barrier(self):
        self.barriers.put_nowait(None)
        return await self.health.has_quorum()


@pytest.fixture
async def node(monkeypatch):
    monkeypatch.setattr(health_checks, "_PROBE_WAIT_S", 0.1)
    tasks = AsyncioTasks(1)
    yield _Node(tasks)
    tasks.close()


async def test_a_new_node_is_not_ready_until_it_has_caught_up(node):
    assert not await node.health.has_quorum()
    await node.end_barrier(after_s=3)
    assert not await node.health.has_quorum()
    await node.end_barrier(after_s=3)

    assert await node.is_ready_with_prompt_barrier()


async def test_a_node_stays_ready_during_an_election(node):
    assert await node.is_ready_with_prompt_barrier()

    assert await node.health.has_quorum()
    await node.end_barrier(after_s=3)
    assert await node.health.has_quorum()


@pytest.mark.parametrize("error", [None, CommitUnknownError("the barrier timed out")])
async def test_a_node_that_lost_its_quorum_must_catch_up_again(node, error):
    assert await node.is_ready_with_prompt_barrier()
    assert await node.health.has_quorum()

    node.clock.now_ms += round(WAIT_S_MAX * 1000)
    assert not await node.health.has_quorum()
    await node.end_barrier(after_s=0, error=error)
    assert not await node.health.has_quorum()

    assert await node.is_ready_with_prompt_barrier()
