"""Down to where a process reads."""

from __future__ import annotations

from typing import TYPE_CHECKING

from hypothesis import given
from hypothesis import strategies as st

from rucket.model.errors import StorageFullError
from rucket.model.names import BlobId
from rucket.model.watermark import Watermark
from rucket.service.data.open_readers import OpenReaders
from rucket.service.garbage.gc_watermark import publish_watermark
from tests.unit.service.actions import put
from tests.unit.service.payloads import MIB, content
from tests.unit.service.world import World
from tests.unit.state.applied_log import metadata

if TYPE_CHECKING:
    from rucket.service.data.open_readers import ReadEpoch

_LEASE_S_MAX = 10.0


@given(st.lists(st.one_of(st.just("begin"), st.integers(0, 5), st.just("rise")), max_size=60))
def test_no_floor_is_above_what_an_open_reader_may_see(steps: list[str | int]) -> None:
    """Whatever begins and ends when; a reader takes its snapshot after it has begun."""
    readers = OpenReaders()
    applied_hlc = 100
    open_reads: list[tuple[ReadEpoch, int]] = []
    for step in steps:
        applied_hlc += 1
        if step == "begin":
            open_reads.append((readers.begin(), applied_hlc))
        elif step == "rise":
            watermark_hlc = readers.raise_watermark(applied_hlc, 0.0).hlc
            assert all(watermark_hlc <= seen for _, seen in open_reads)
            assert open_reads or watermark_hlc == applied_hlc
        elif isinstance(step, int) and step < len(open_reads):
            open_reads.pop(step)[0].end()

    for epoch, _ in open_reads:
        epoch.end()
    assert readers.raise_watermark(applied_hlc, 0.0).hlc == applied_hlc


def test_a_reader_counts_for_a_bounded_time() -> None:
    """Garbage can't be kept for ever by a client that reads a byte an hour."""
    readers = OpenReaders(_LEASE_S_MAX)
    readers.raise_watermark(10, 99.0)
    slow = readers.begin()
    readers.raise_watermark(10, 100.0)

    assert readers.raise_watermark(20, 100.0 + _LEASE_S_MAX - 1).hlc == 10
    assert readers.raise_watermark(30, 100.0 + _LEASE_S_MAX).hlc == 30
    slow.end()


def test_a_read_that_wakes_the_server_gets_its_whole_lease() -> None:
    readers = OpenReaders(_LEASE_S_MAX)
    readers.raise_watermark(10, 0.0)

    with readers.begin():
        assert readers.raise_watermark(20, 5 * _LEASE_S_MAX).hlc == 10
        assert readers.raise_watermark(30, 6 * _LEASE_S_MAX - 1).hlc == 10


@given(st.lists(st.tuples(st.sampled_from(["begin", "pin", "end", "rise"]), st.integers(0, 3))))
def test_each_open_read_is_protected_by_the_timestamp_or_by_its_pins(steps):
    readers, reads = OpenReaders(), []
    for applied_hlc, (action, number) in enumerate(steps, 1):
        chosen = reads[number % len(reads)] if reads else None
        if action == "begin":
            reads.append([readers.begin_long(), applied_hlc, None])
        elif action == "pin" and chosen and chosen[2] is None:
            chosen[2] = [BlobId(bytes([each]) * 16) for each in (number, number, number + 1)]
            chosen[0].pin(metadata(), chosen[2])
        elif action == "end" and chosen:
            reads.remove(chosen)
            chosen[0].end()
        elif action == "rise":
            watermark = readers.raise_watermark(applied_hlc, 0.0)
            unpinned = [seen_hlc for _, seen_hlc, pins in reads if pins is None]
            assert watermark.hlc <= min(unpinned) if unpinned else watermark.hlc == applied_hlc
            assert all(watermark.oldest_hlc <= seen_hlc for _, seen_hlc, _ in reads)
            assert set(watermark.pinned) == {each for *_, pins in reads for each in pins or ()}


def test_pins_expire_with_the_lease_of_their_read() -> None:
    readers, blob_id = OpenReaders(_LEASE_S_MAX), BlobId(bytes(16))
    with readers.begin_long() as early, readers.begin_long() as late:
        early.pin(metadata(), [blob_id])
        assert readers.raise_watermark(10, 0.0).pinned == (blob_id,)
        assert readers.raise_watermark(20, _LEASE_S_MAX) == Watermark.at(20)
        late.pin(metadata(), [blob_id])
        assert readers.raise_watermark(30, _LEASE_S_MAX) == Watermark.at(30)


class _Lease:
    def __init__(self) -> None:
        self.floors: list[Watermark] = []
        self.is_broken = False

    def publish(self, watermark: Watermark) -> None:
        if self.is_broken:
            raise StorageFullError("full")
        self.floors.append(watermark)


def test_a_stream_pins_its_blobs_until_it_is_closed() -> None:
    """What is read at once doesn't; a publication that fails is made up for by the next."""
    world = World()
    lease = _Lease()

    async def scenario() -> None:
        await put(world, "key", content(3 * MIB))
        await publish_watermark(world.gateway, lease)
        opened = await world.open("key")
        await put(world, "other", b"x")
        await publish_watermark(world.gateway, lease)
        await world.close(opened)
        lease.is_broken = True
        await publish_watermark(world.gateway, lease)
        lease.is_broken = False
        await publish_watermark(world.gateway, lease)

    world.run(scenario())

    before, during, after = lease.floors
    assert before.hlc == during.oldest_hlc < during.hlc
    assert during.pinned == tuple(world.blobs.finished)
    assert after == Watermark.at(during.hlc)
