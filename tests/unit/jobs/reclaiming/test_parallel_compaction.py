"""The automatic compaction rate grows with the number and the speed of the devices."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from rucket.jobs.pacing.throttle import Throttle
from rucket.jobs.reclaiming.compaction import IDLE_INTERVAL_S
from rucket.jobs.reclaiming.parallel_compaction import ParallelCompaction
from rucket.model.errors import StorageFullError
from rucket.runtime.system_threads import SystemThreads

MIB = 1 << 20


class _World:
    """A clock and tasks in which concurrent blocking calls take the same `step_s`."""

    def __init__(self, step_s):
        self.now_s, self._step_s = 0.0, step_s

    def monotonic_s(self):
        return self.now_s

    def spawn(self, coroutine, _name):
        return asyncio.ensure_future(coroutine)

    async def run_blocking(self, work):
        end_s = self.now_s + self._step_s
        await asyncio.sleep(0)
        self.now_s = max(self.now_s, end_s)
        return work()

    def run_round(self, devices, shared_bytes_per_s=0):
        throttle = Throttle(self, SystemThreads(), shared_bytes_per_s)
        job = ParallelCompaction(self, self, devices, throttle)

        async def run():
            while (pause_s := (await job.step()).pause_s) != IDLE_INTERVAL_S:
                self.now_s += pause_s

        asyncio.run(run())


def _device(size_mib):
    steps = [0] + [MIB] * size_mib
    return SimpleNamespace(step=steps.pop, steps=steps)


@pytest.mark.parametrize(
    ("device_count", "step_s", "shared_bytes_per_s", "mib_per_s"),
    [(1, 0.001, 0, 500), (12, 0.001, 0, 6000), (12, 0.02, 0, 384), (12, 0.001, 64 * MIB, 64)],
)
def test_the_rate_follows_the_devices(device_count, step_s, shared_bytes_per_s, mib_per_s):
    world = _World(step_s)

    world.run_round([_device(50) for _ in range(device_count)], shared_bytes_per_s)

    assert device_count * 50 / world.now_s == pytest.approx(mib_per_s, rel=0.1)


def test_a_full_device_does_not_delay_the_others():
    def fail():
        raise StorageFullError("full")

    healthy = _device(5)

    with pytest.raises(StorageFullError):
        _World(0.001).run_round([SimpleNamespace(step=fail), healthy])

    assert not healthy.steps
