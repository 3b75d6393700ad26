"""A stalled, full or dead node does not stop garbage collection, and frees its own space."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from rucket.cluster.gc_watermark import NO_READERS, cluster_watermark, node_watermark
from rucket.cluster.members import Members
from rucket.jobs.reclaiming.missed_deletions import DEVICE_RETRY_S, SETTLED_S, MissedDeletions
from rucket.model.errors import DeviceUnavailableError, LogPositionLostError
from rucket.model.names import BlobId
from rucket.model.records import ClusterNode
from rucket.model.watermark import Watermark
from rucket.ports.log import LogEntry
from rucket.runtime.system_threads import SystemThreads
from rucket.service.data.open_readers import OpenReaders
from rucket.service.garbage.gc_watermark import publish_watermark_periodically
from rucket.service.s3.ingest import applied_hlc
from rucket.state.commands import DeleteObject, ForgetGarbage, encode_command
from rucket.state.rows import applied_position
from tests.unit.fakes import FakeClock
from tests.unit.service.world import World
from tests.unit.state.applied_log import an_id, metadata

LEASE_S = 60.0
SETTLE_S = 15.0


class _Node:
    """A simulated node with one gateway process that publishes its floor."""

    def __init__(self, barrier: str) -> None:
        self.barrier = barrier
        self.world = World()
        self.gateway = replace(self.world.gateway, cluster=self, readers=OpenReaders(LEASE_S))
        self._published: Watermark | None = None
        self.watermark = node_watermark(self.world.index, lambda: self._published, SystemThreads())
        publishing = publish_watermark_periodically(self.gateway, self, lambda _: None)
        self.world.tasks.spawn(publishing, "floor")

    def publish(self, watermark: Watermark) -> None:
        self._published = watermark

    async def read_barrier(self) -> None:
        if self.barrier == "fails":
            raise DeviceUnavailableError("no free space")
        if self.barrier == "hangs":
            await self.world.tasks.promise()

    def wait(self, seconds: float) -> None:
        async def sleep() -> None:
            await self.world.tasks.sleep(seconds)

        self.world.run(sleep())


@pytest.mark.parametrize("barrier", ["fails", "hangs"])
def test_a_stalled_node_holds_no_garbage_until_it_recovers(barrier: str) -> None:
    """Its floor applies again as soon as its index advances, even before the next publication."""
    node = _Node(barrier)
    stalled_hlc = applied_hlc(node.gateway)
    node.wait(SETTLE_S)
    assert node.watermark().hlc == NO_READERS

    node.world.make_bucket("another")

    assert node.watermark().hlc == stalled_hlc + 1


def test_an_idle_node_keeps_its_floor() -> None:
    """It may begin a read at any time."""
    node = _Node("passes")
    node.wait(2 * LEASE_S)

    assert node.watermark().hlc == applied_hlc(node.gateway)


def test_a_dormant_period_does_not_count_as_a_stall() -> None:
    node = _Node("passes")
    node.world.process.activity.start(SETTLE_S, may_be_dormant=True)
    node.wait(3 * LEASE_S)
    assert node.world.tasks.is_dormant()

    node.barrier = "fails"
    with node.gateway.readers.begin():
        node.world.tasks.note_activity()
        node.wait(SETTLE_S)

        assert node.watermark().hlc == applied_hlc(node.gateway)


def test_reads_on_a_stalled_node_hold_garbage_for_one_lease() -> None:
    """Local reads that keep beginning do not extend the lease."""
    node = _Node("fails")

    async def scenario() -> list[int]:
        floors = []
        await node.world.tasks.sleep(2)
        for seconds in (LEASE_S - SETTLE_S, 2 * SETTLE_S):
            node.gateway.readers.begin()
            await node.world.tasks.sleep(seconds)
            floors.append(node.watermark().hlc)
        return floors

    assert node.world.run(scenario()) == [applied_hlc(node.gateway), NO_READERS]


def test_a_slow_read_on_a_stalled_node_protects_only_its_blobs() -> None:
    node, blob_id = _Node("fails"), BlobId(an_id(1))
    node.wait(2)
    with node.gateway.readers.begin_long() as read:
        read.pin(metadata(), [blob_id])
        node.wait(SETTLE_S)

        assert node.watermark() == Watermark(NO_READERS, applied_hlc(node.gateway), (blob_id,))


class _Peer:
    """Another node, which is unreachable while its floor is None."""

    name = "b"

    def __init__(self, floor: int | None) -> None:
        self.floor = floor

    def watermark(self) -> Watermark:
        if self.floor is None:
            raise DeviceUnavailableError("unreachable")
        return Watermark.at(self.floor)


def _members(peer: _Peer, *, is_out: bool) -> Members:
    members = Members("a", lambda _: peer)
    members.update([ClusterNode("a", "a:1"), ClusterNode("b", "b:1", is_out=is_out)])
    return members


def test_a_node_that_is_out_counts_only_while_it_responds() -> None:
    """A new leader does not wait for it either."""
    peer = _Peer(None)
    lowest = cluster_watermark(
        lambda: Watermark.at(70), _members(peer, is_out=True), FakeClock(), LEASE_S
    )
    assert lowest().hlc == 70

    peer.floor = 50

    assert lowest().hlc == 50


def test_an_idle_period_does_not_count_against_an_unreachable_node() -> None:
    peer, now_s, awake_s = _Peer(50), 0.0, 0.0
    clock, members = SimpleNamespace(monotonic_s=lambda: now_s), _members(peer, is_out=False)
    lowest = cluster_watermark(lambda: Watermark.at(70), members, clock, LEASE_S, lambda: awake_s)
    assert lowest().hlc == 50

    peer.floor, now_s = None, 2 * LEASE_S
    assert lowest().hlc == 50

    awake_s = LEASE_S
    assert lowest().hlc == 70


def test_a_node_that_becomes_unreachable_after_a_stall_is_waited_for() -> None:
    """It may have recovered and begun reads in between."""
    peer = _Peer(50)
    lowest = cluster_watermark(
        lambda: Watermark.at(70), _members(peer, is_out=False), FakeClock(), LEASE_S
    )
    floors = []
    for peer.floor in (50, NO_READERS, None):
        floors.append(lowest().hlc)

    assert floors == [50, 70, 50]


@pytest.mark.parametrize("has_same_history", [True, False])
@pytest.mark.parametrize("is_current", [True, False])
def test_a_node_repeats_the_deletions_in_the_log(is_current, has_same_history):
    """A node that cannot catch up also reads the records of a peer, and commits nothing."""
    world = World()
    for name in ("second", "third"):
        world.make_bucket(name)
    applied, hlc = world.gateway.index.read(applied_position)
    first_hlc = hlc - applied + (not has_same_history)
    missed, later, alive = (BlobId(an_id(number)) for number in range(3))
    world.blobs.finished.update(dict.fromkeys((missed, later, alive), b"data"))
    commands = {
        3: ForgetGarbage(an_id(3), (missed,)),
        4: DeleteObject(an_id(4), 1, "key"),
        5: ForgetGarbage(an_id(5), (later,)),
    }

    def read(after: int, *_: int) -> list[LogEntry]:
        if after + 1 < min(commands):
            raise LogPositionLostError(after, min(commands))
        return [LogEntry(after + 1, first_hlc + after + 1, encode_command(commands[after + 1]))]

    def unreachable(_: int) -> list[LogEntry]:
        raise DeviceUnavailableError("unreachable")

    peers = [SimpleNamespace(read_log=unreachable), SimpleNamespace(read_log=read)]
    log = SimpleNamespace(read=read)
    job = MissedDeletions(world.gateway, log, lambda: peers, lambda: is_current)
    command_count = len(world.commits.commands)
    for _ in commands:
        world.run(job.step())

    follows_peer = has_same_history and not is_current
    assert set(world.blobs.finished) == ({alive} if follows_peer else {later, alive})
    assert len(world.commits.commands) == command_count


def test_a_restarted_node_repeats_only_the_deletions_of_its_last_minutes():
    world, saved, read_after = World(), [0], []
    bookmark = SimpleNamespace(read=lambda: saved[-1], write=saved.append)

    def read(after, applied, _size_bytes):
        read_after.append(after)
        command = encode_command(DeleteObject(an_id(4), 1, "key"))
        return [LogEntry(number + 1, 0, command) for number in range(after, applied)]

    def start():
        log = SimpleNamespace(read=read)
        job = MissedDeletions(world.gateway, log, tuple, lambda: True, bookmark)
        world.run(job.step())
        return job

    job = start()
    (first,) = read_after
    world.run(world.gateway.tasks.sleep(SETTLED_S + 1))
    world.make_bucket("second")
    world.run(job.step())
    settled = read_after[-1]
    start()
    assert first == 0 < settled == read_after[-1]

    saved.append(1_000_000)  # The log has been replaced by a shorter one.
    start()
    assert read_after[-1] == 0


def test_deletions_that_a_device_missed_are_repeated_when_it_is_available_again(monkeypatch):
    world, saved, read_after = World(), [0], []
    for name in ("second", "third"):
        world.make_bucket(name)
    blob_ids = [BlobId(an_id(number)) for number in range(3)]
    world.blobs.finished.update(dict.fromkeys(blob_ids, b"data"))

    def read(after, *_):
        read_after.append(after)
        return [LogEntry(after + 1, 0, encode_command(ForgetGarbage(an_id(9), (blob_ids[after],))))]

    def refuse(_):
        raise DeviceUnavailableError("the device does not respond")

    def run_after_a_pause():
        world.run(world.gateway.tasks.sleep(max(DEVICE_RETRY_S, SETTLED_S) + 1))
        for _ in blob_ids:
            world.run(job.step())

    bookmark = SimpleNamespace(read=lambda: saved[-1], write=saved.append)
    job = MissedDeletions(world.gateway, SimpleNamespace(read=read), tuple, lambda: True, bookmark)
    with monkeypatch.context() as patch:
        patch.setattr(world.blobs, "delete_local", refuse)
        for _ in range(3):
            run_after_a_pause()
    assert read_after == [0, 1, 2]
    assert set(saved) == {0}

    run_after_a_pause()
    assert not world.blobs.finished
