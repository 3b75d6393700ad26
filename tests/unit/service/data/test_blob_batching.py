"""Small bodies of many requests, written by one call."""

from __future__ import annotations

import asyncio
import threading
from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import DeviceUnavailableError, StorageFullError
from rucket.observe.tracing.traces import SpanQueue, Tracer
from rucket.ports.spans import CURRENT_SPAN, begin_span
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.context_tasks import ContextTasks
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.service.data.blob_batching import BATCH_COUNT_MAX, BlobBatcher
from tests.simulator.errors import Cancelled
from tests.unit.fake_blobs import FakeBlobs
from tests.unit.service.world import World

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.disk import Buffer


async def _store(world: World, small: BlobBatcher, bodies: list[bytes]) -> list[bytes | str]:
    """What each of them has become: its bytes, or the name of the error."""

    async def one(body: bytes) -> bytes | str:
        try:
            return world.blobs.finished[await small.store("STANDARD", body)]
        except (StorageFullError, DeviceUnavailableError) as error:
            return type(error).__name__

    tasks = [world.tasks.spawn(one(body), "request") for body in bodies]
    return [await task for task in tasks]


@pytest.mark.parametrize("seed", range(10))
def test_those_that_come_meanwhile_are_written_together(seed: int) -> None:
    """All are written before one is finished: its sync is the others', too."""
    world = World(seed)
    calls: list[str] = []
    world.blobs.before = calls.append
    small = BlobBatcher(world.blobs, world.tasks)
    bodies = [b"%d" % number for number in range(20)]

    assert world.run(_store(world, small, bodies)) == bodies

    ends_of_batches = [
        number
        for number, call in enumerate(calls)
        if call == "finish" and calls[number + 1 : number + 2] != ["finish"]
    ]
    assert len(ends_of_batches) == 2


@pytest.mark.parametrize("failing_call", ["create", "write", "finish"])
def test_a_batch_that_cant_be_written_fails_as_a_whole(failing_call: str) -> None:
    """Those after it are written."""
    world = World()
    has_failed = False

    def refuse_once(call: str) -> None:
        nonlocal has_failed
        if call == failing_call and world.blobs.finished and not has_failed:
            has_failed = True
            raise StorageFullError(call)

    small = BlobBatcher(world.blobs, world.tasks)
    world.blobs.before = refuse_once

    async def store_twice() -> list[bytes | str]:
        first = await _store(world, small, [b"%d" % number for number in range(10)])
        return first + await _store(world, small, [b"later"])

    stored = world.run(store_twice())

    assert set(stored) > {"StorageFullError", b"later"}
    assert sorted(world.blobs.finished.values()) == sorted(
        body for body in stored if isinstance(body, bytes)
    )
    assert not world.blobs.open_writers


def test_storage_classes_are_written_apart() -> None:
    """Each goes where its class does."""
    world = World()
    small = BlobBatcher(world.blobs, world.tasks)

    async def store() -> list[BlobId]:
        names = ["STANDARD", "GLACIER", "STANDARD", "GLACIER", "STANDARD"]
        tasks = [world.tasks.spawn(small.store(name, name.encode()), name) for name in names]
        return [await task for task in tasks]

    for blob_id in world.run(store()):
        assert world.blobs.storage_classes[blob_id].encode() == world.blobs.finished[blob_id]


@pytest.mark.parametrize("seed", range(30))
def test_a_cancelled_request_leaves_its_blob_nowhere(seed: int) -> None:
    """At whatever moment, and the others' blobs are there."""
    world = World(seed)
    small = BlobBatcher(world.blobs, world.tasks)

    async def cancel_one() -> bool:
        others = world.tasks.spawn(_store(world, small, [b"a", b"b"]), "others")
        task = world.tasks.spawn(small.store("STANDARD", b"cancelled"), "request")
        await world.tasks.sleep(0.0002 * seed)
        task.cancel()
        assert await others == [b"a", b"b"]
        try:
            await task
        except Cancelled:
            return True
        return False

    was_cancelled = world.run(cancel_one())

    assert (b"cancelled" in world.blobs.finished.values()) != was_cancelled
    assert not world.blobs.open_writers


class _TwoDevices(FakeBlobs):
    """Blobs that go to device 0, which hangs until it `may_go_on`, unless that is crowded."""

    def __init__(self) -> None:
        super().__init__()
        self.may_go_on = threading.Event()

    def device_for(self, storage_class: str, busy_devices: Collection[int] = ()) -> int:
        """See `Blobs.device_for`."""
        del storage_class
        return 1 if 0 in busy_devices else 0

    def store_all(
        self, storage_class: str, bodies: Sequence[Buffer], device: int | None = None
    ) -> list[BlobId]:
        """See `Blobs.store_all`."""
        if device == 0:
            self.may_go_on.wait()
        return super().store_all(storage_class, bodies)


def test_no_device_waits_for_another() -> None:
    """While one hangs, only so many wait for it as are written together, and as many behind them;
    the others go elsewhere.
    """
    blobs = _TwoDevices()

    async def store_some() -> int:
        small = BlobBatcher(blobs, AsyncioTasks(2))
        stored = [asyncio.ensure_future(small.store("STANDARD", b"first"))]
        await asyncio.sleep(0.01)
        stored += [
            asyncio.ensure_future(small.store("STANDARD", b"%d" % number)) for number in range(200)
        ]
        await asyncio.wait(stored[1 + BATCH_COUNT_MAX :])
        done_count = sum(each.done() for each in stored)
        blobs.may_go_on.set()
        await asyncio.gather(*stored)
        return done_count

    assert asyncio.run(store_some()) == 200 - BATCH_COUNT_MAX


class _TracedBlobs(FakeBlobs):
    """Each call of `store_all` is a span."""

    def store_all(
        self, storage_class: str, bodies: Sequence[Buffer], device: int | None = None
    ) -> list[BlobId]:
        """See `Blobs.store_all`."""
        del device
        with begin_span("write", bodies=len(bodies)):
            return super().store_all(storage_class, bodies)


def test_a_batch_is_in_the_traces_of_its_own_requests() -> None:
    """Of all that are traced, and not in that of the request which came first."""
    queue = SpanQueue()
    tracer = Tracer(SystemClock(), SystemRandom(), queue, 1.0)

    async def store_some() -> list[str]:
        small = BlobBatcher(_TracedBlobs(), ContextTasks(2))

        async def store(*, is_traced: bool) -> str:
            span = tracer.begin_request("request", "", may_start_trace=True)
            assert span is not None
            if is_traced:
                CURRENT_SPAN.set(span)
            await small.store("STANDARD", b"body")
            return span.trace_id

        first = asyncio.ensure_future(store(is_traced=True))
        await asyncio.sleep(0)  # it is being written, and the others gather
        await asyncio.sleep(0)
        others = [store(is_traced=is_traced) for is_traced in (True, False, True)]
        return await asyncio.gather(first, *others)

    first, second, _, fourth = asyncio.run(store_some())

    assert [(span.trace_id, span.attributes["bodies"]) for span in queue.peek(9)] == [
        (first, 1),
        (second, 3),
        (fourth, 3),
    ]
