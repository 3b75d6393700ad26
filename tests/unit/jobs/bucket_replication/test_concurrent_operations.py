"""The concurrent operations of bucket replication stop after a local failure."""

import asyncio
from types import SimpleNamespace

import pytest

from rucket.jobs.bucket_replication.sender import run_all
from rucket.ports.database import DatabaseUnavailableError


async def test_no_operation_starts_after_a_local_failure_in_any_worker():
    tasks = SimpleNamespace(spawn=lambda work, _name: asyncio.create_task(work))
    sender = SimpleNamespace(context=SimpleNamespace(tasks=tasks), concurrency_max=2)
    has_failed, finished = asyncio.Event(), []

    async def copy():
        finished.append(await has_failed.wait())

    async def fail():
        has_failed.set()
        raise DatabaseUnavailableError("the connection is lost")

    with pytest.raises(DatabaseUnavailableError):
        await run_all(sender, [copy, fail, copy])
    assert len(finished) == 1
