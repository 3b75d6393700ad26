"""The limits that the reclaimer sets for SQLite's WAL on a full disk."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.store.space_budget import SpaceBudget
from rucket.store.space_reclaimer import SpaceReclaimer

KIB = 1024


@pytest.mark.parametrize(("free_kib", "wal_kib"), [(1000, 0), (400, 600), (0, 1000)])
async def test_sqlite_uses_half_of_the_last_space_until_the_log_needs_that_space(
    tmp_path, free_kib, wal_kib
):
    limits, budget = [], SpaceBudget(free_kib * KIB, 64 * KIB * KIB)
    space = SimpleNamespace(disk=OsDisk(), checkpoints=str(tmp_path), budget=lambda: budget)
    index = SimpleNamespace(
        wal_size_bytes=wal_kib * KIB, count_pages=lambda: 0, limit_wal=limits.append
    )
    with closing(AsyncioTasks(1)) as tasks:
        reclaimer = SpaceReclaimer(space, index, tasks)
        await reclaimer.is_flush_due(1)
        assert limits == [500 * KIB]

        reclaimer.note_log_shortage()

        assert await reclaimer.is_flush_due(1)
        assert not await reclaimer.is_flush_due(1)
        assert limits == [500 * KIB, 0, 500 * KIB]
