"""Reads that wait for what was acknowledged before them."""

from __future__ import annotations

import asyncio

from rucket.cluster.log.read_barriers import RESPONSE_S_MAX, ReadBarriers
from rucket.runtime.asyncio_tasks import AsyncioTasks

INDEX = 7


def test_an_answer_that_is_late_counts() -> None:
    """Else nobody reads while every answer takes longer than it should, as with slow disks."""

    async def read() -> list[bool]:
        barriers = ReadBarriers(AsyncioTasks(1), bytes(4))
        first = asyncio.ensure_future(barriers.wait())
        await asyncio.sleep(0)
        assert barriers.start_request_if_due(10.0)
        number = barriers.number
        second = asyncio.ensure_future(barriers.wait())
        await asyncio.sleep(0)
        assert not barriers.start_request_if_due(10.0 + RESPONSE_S_MAX)
        assert barriers.start_request_if_due(10.1 + RESPONSE_S_MAX)

        barriers.on_response(number, INDEX)
        barriers.on_applied(INDEX)
        await asyncio.sleep(0)
        done = [first.done(), second.done()]
        barriers.on_response(barriers.number, INDEX)
        barriers.on_applied(INDEX)
        await asyncio.gather(first, second)
        return done

    assert asyncio.run(read()) == [True, False]


def test_an_answer_to_the_process_before_counts_for_nobody() -> None:
    """It says what was committed before that ended, and others have written since."""

    async def read() -> bool:
        before = ReadBarriers(AsyncioTasks(1), b"then")
        waiting = asyncio.ensure_future(before.wait())
        await asyncio.sleep(0)
        assert all(before.start_request_if_due(now_s) for now_s in (10.0, 20.0, 30.0))
        waiting.cancel()
        barriers = ReadBarriers(AsyncioTasks(1), b"now!")
        waiting = asyncio.ensure_future(barriers.wait())
        await asyncio.sleep(0)
        assert barriers.start_request_if_due(10.0)

        barriers.on_response(before.number, INDEX)
        barriers.on_applied(INDEX)
        await asyncio.sleep(0)
        return waiting.done()

    assert not asyncio.run(read())
