"""Garbage goes when nobody can read it any more."""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rucket.jobs.reclaiming import garbage
from rucket.jobs.reclaiming.garbage import GarbageCollector, remove_orphans
from rucket.model.errors import DeviceError
from rucket.model.hlc import LOGICAL_BITS
from rucket.model.names import BlobId
from rucket.model.watermark import Watermark
from rucket.ports.index import IndexReader, Row, Snapshot, Table
from rucket.service.data.reading import ByteSpan, ContentStream
from rucket.service.garbage.gc_watermark import publish_watermark
from rucket.service.s3.objects import Deletion, delete_object, open_object
from rucket.state.rows import applied_position
from tests.unit.service.actions import finder, put
from tests.unit.service.payloads import MIB, content
from tests.unit.service.world import World

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.service.data.reading import Piece
    from rucket.service.s3.objects import OpenObject


@pytest.fixture
def world() -> World:
    return World()


class _Floor:
    """What other processes say."""

    def __init__(self) -> None:
        self.hlc: int | None = None
        self.pinned: tuple[BlobId, ...] = ()

    def publish(self, watermark: Watermark) -> None:
        self.hlc, self.pinned = watermark.hlc, watermark.pinned

    def lowest(self) -> Watermark | None:
        return None if self.hlc is None else Watermark(self.hlc, 0, self.pinned)


def _applied(world: World) -> int:
    with world.index.snapshot() as snapshot:
        return applied_position(snapshot)[1]


async def _put_and_delete(world: World, key: str) -> None:
    await put(world, key, content(5000))
    await delete_object(world.gateway, world.bucket, Deletion(key))


def test_what_died_above_a_floor_stays(world: World) -> None:
    """What died at or below it goes; so does the rest when the floor rises."""
    floor = _Floor()
    collector = GarbageCollector(world.gateway, floor.lowest)
    world.run(_put_and_delete(world, "first"))
    floor.hlc = _applied(world)
    world.run(_put_and_delete(world, "second"))

    assert world.run(collector.step()) == 1
    assert world.run(collector.step()) == 0
    assert len(world.blobs.finished) == 1
    floor.hlc = _applied(world)
    assert world.run(collector.step()) == 1
    assert not world.blobs.finished


def test_nothing_is_looked_at_again_while_the_floor_stands(world: World) -> None:
    """However much garbage waits, a slow reader costs no scans."""
    floor = _Floor()
    floor.hlc = _applied(world)
    collector = GarbageCollector(world.gateway, floor.lowest)
    for number in range(5):
        world.run(_put_and_delete(world, f"key-{number}"))
    world.run(collector.step())
    commands = len(world.commits.commands)

    for _ in range(3):
        assert world.run(collector.step()) == 0

    assert len(world.commits.commands) == commands
    assert len(world.blobs.finished) == 5


@pytest.mark.thorough
def test_more_than_a_batch_goes_in_one_pass(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Batch by batch, past what has to stay."""
    monkeypatch.setattr(garbage, "_BATCH_SIZE", 50)
    floor = _Floor()
    floor.hlc = 0
    collector = GarbageCollector(world.gateway, floor.lowest)

    async def fill() -> None:
        for number in range(110):
            await _put_and_delete(world, f"key-{number}")

    world.run(fill())
    assert world.run(collector.step()) == 0
    floor.hlc = None
    removed = [world.run(collector.step()) for _ in range(4)]

    assert removed == [50, 50, 10, 0]


def test_a_long_read_of_many_blobs_is_never_cut_by_garbage(world: World) -> None:
    """An object of three parts, read slowly, deleted meanwhile, with the collector always at it;
    afterwards the garbage is gone.
    """
    floor = _Floor()
    collector = GarbageCollector(world.gateway, floor.lowest)
    data = content(9 * MIB)

    async def scenario() -> bytes:
        world.put_of_blobs("key", [data[: 3 * MIB], data[3 * MIB : 6 * MIB], data[6 * MIB :]])
        await publish_watermark(world.gateway, floor)
        opened: OpenObject = await world.open("key")
        await delete_object(world.gateway, world.bucket, Deletion("key"))
        pieces: list[Piece] = []
        assert isinstance(opened.body, ContentStream)
        async for piece in opened.body:
            pieces.append(piece)
            await publish_watermark(world.gateway, floor)
            await put(world, "other", b"%d" % len(pieces))
            while await collector.step():
                pass
        await world.close(opened)
        return b"".join(pieces)

    assert world.run(scenario()) == data
    assert len(world.blobs.finished) == 3
    world.run(publish_watermark(world.gateway, floor))
    assert world.run(collector.step()) == 3
    assert not world.blobs.finished


def test_without_the_floor_that_read_would_be_cut(world: World) -> None:
    """The test above can fail."""
    collector = GarbageCollector(world.gateway, lambda: None)

    async def scenario() -> None:
        world.put_of_blobs("key", [content(3 * MIB), content(3 * MIB)])
        opened = await world.open("key")
        await delete_object(world.gateway, world.bucket, Deletion("key"))
        await collector.step()
        await world.close(opened)

    world.run(scenario())

    assert [BlobId(blob_id) for blob_id in world.blobs.finished] == []


class _CountedIndex(IndexReader):
    """An `IndexReader` that counts how often the rows of objects are read from the first one on."""

    def __init__(self, index: IndexReader) -> None:
        self._index = index
        self.search_count = 0

    @contextmanager
    def snapshot(self) -> Iterator[_CountedSnapshot]:
        """See `IndexReader.snapshot`."""
        with self._index.snapshot() as snapshot:
            yield _CountedSnapshot(self, snapshot)


class _CountedSnapshot:
    def __init__(self, index: _CountedIndex, snapshot: Snapshot) -> None:
        self._index = index
        self._snapshot = snapshot
        self.get = snapshot.get
        self.get_with_attachment = snapshot.get_with_attachment
        self.scan_with_attachments = snapshot.scan_with_attachments

    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        if table is Table.OBJECTS and not start:
            self._index.search_count += 1
        return self._snapshot.scan(table, start, stop, limit)


@pytest.mark.thorough
@pytest.mark.parametrize(("candidates_max", "searches"), [(100_000, 1), (4000, 2)])
def test_orphans_are_searched_for_once(world: World, candidates_max: int, searches: int) -> None:
    """Not once for each few of them; only what doesn't fit into memory takes another search."""
    world.run(put(world, "key", content(5000)))
    (kept,) = world.blobs.finished
    for number in range(6000):
        world.blobs.finished[BlobId(number.to_bytes(16, "big"))] = b"nobody's"
    index = _CountedIndex(world.index)
    gateway = replace(world.gateway, index=index)

    removed = world.run(remove_orphans(gateway, candidates_max))

    assert removed == 6000
    assert list(world.blobs.finished) == [kept]
    assert index.search_count == searches


def test_a_failing_device_is_reported_until_its_garbage_is_removed(world, monkeypatch):
    def fail(*_):
        raise DeviceError("the device is read-only")

    collector = GarbageCollector(world.gateway, lambda: None)
    world.run(_put_and_delete(world, "key"))
    with monkeypatch.context() as patch:
        patch.setattr(garbage.blob_deletion, "remove", fail)
        assert [world.run(collector.step()) for _ in range(2)] == [0, 0]
    assert [each.reason for each in collector.holds()] == ["failing"]

    assert (world.run(collector.step()), collector.holds()) == (1, [])


def test_a_slow_download_keeps_only_the_blobs_of_its_range(world):
    floor = _Floor()
    collector = GarbageCollector(world.gateway, floor.lowest)
    world.put_of_blobs("key", [content(2 * MIB, salt=number) for number in range(4)])
    blob_ids = list(world.blobs.finished)

    async def collect():
        await publish_watermark(world.gateway, floor)
        while await collector.step():
            pass

    async def scenario():
        span = ByteSpan(3 * MIB, 3 * MIB)
        opened = await open_object(world.gateway, finder(world, "key"), lambda _: span)
        await _put_and_delete(world, "key")
        await _put_and_delete(world, "unrelated")
        await collect()
        await collect()  # The horizon has passed the collector's own commit and now stands still.
        assert list(world.blobs.finished) == blob_ids[1:3]
        data = b"".join([bytes(piece) async for piece in opened.body])
        assert data == content(2 * MIB, salt=1)[MIB:] + content(2 * MIB, salt=2)
        await world.close(opened)
        await collect()

    world.run(scenario())
    assert not world.blobs.finished


def test_garbage_that_stays_pinned_is_reported_as_a_hold(world, monkeypatch):
    floor = _Floor()
    collector = GarbageCollector(world.gateway, floor.lowest)
    world.run(_put_and_delete(world, "key"))
    monkeypatch.setattr(garbage, "physical_ms_of", lambda hlc: hlc * 3_600_000)
    world.make_bucket("an-hour-later")
    floor.hlc, floor.pinned = _applied(world), tuple(world.blobs.finished)

    assert [world.run(collector.step()) for _ in range(2)] == [0, 0]
    assert [each.detail for each in collector.holds()] == [
        "downloads or copies still need 1 deleted blobs"
    ]


def test_a_long_read_is_reported_as_a_hold(world):
    floor = _Floor()
    collector = GarbageCollector(world.gateway, floor.lowest)
    world.run(_put_and_delete(world, "key"))
    floor.hlc = _applied(world) - (3_600_000 << LOGICAL_BITS)
    assert world.run(collector.step()) == 0
    assert [each.reason for each in collector.holds()] == ["reads-open"]

    floor.hlc = None
    assert (world.run(collector.step()), collector.holds()) == (1, [])


def test_garbage_is_removed_from_all_devices_at_once(world, monkeypatch):
    world.put_of_blobs("key", [content(100, salt=number) for number in range(4)])
    world.run(delete_object(world.gateway, world.bucket, Deletion("key")))
    devices = {blob_id: number for number, blob_id in enumerate(world.blobs.finished)}
    monkeypatch.setattr(world.blobs, "device_of", devices.get)

    async def seek_slowly(_device, deletion):
        await world.tasks.sleep(10)
        return await deletion

    monkeypatch.setattr(world.tasks, "await_device", seek_slowly)
    started_s = world.gateway.clock.monotonic_s()

    assert world.run(GarbageCollector(world.gateway, lambda: None).step()) == 4
    assert world.gateway.clock.monotonic_s() - started_s < 30  # `run` adds ten seconds.


@pytest.mark.thorough
def test_a_step_releases_as_many_deferred_blobs_as_it_can_remove(world):
    world.put_of_blobs("key", [content(10, salt=number) for number in range(450)])
    world.run(delete_object(world.gateway, world.bucket, Deletion("key")))

    world.run(GarbageCollector(world.gateway, lambda: None).step())

    assert not world.blobs.finished


@pytest.mark.parametrize(("count", "hours"), [(0, 1), (10, 1), (35, 3.5), (5000, 7 * 24)])
def test_a_larger_store_is_searched_for_orphans_less_often(world, monkeypatch, count, hours):
    monkeypatch.setattr(garbage, "_BLOBS_PER_ORPHAN_INTERVAL", 10)
    monkeypatch.setattr(garbage, "ORPHAN_AGE_MS_MIN", 1 << 60)
    for number in range(count):
        world.blobs.finished[BlobId(number.to_bytes(16, "big"))] = b"data"

    assert world.run(garbage.orphans_job(world.gateway).step()).pause_s == hours * 3600
