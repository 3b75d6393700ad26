"""The blob link under faults. Time, the network and the peer's disk are simulated."""

from __future__ import annotations

import random
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import DeviceError, DeviceUnavailableError
from rucket.model.messages.link_frames import FrameWriter, Lane
from rucket.model.messages.link_messages import WINDOW_BYTES, Read, StorePiece, encode_header
from rucket.model.messages.replica_messages import encode_batch
from rucket.net.cluster import link_session
from rucket.net.cluster.link_client import LAG_S, READ_STALL_S_MAX
from rucket.net.http.server import IDLE_CHECK_INTERVAL_S
from rucket.ports.replicas import never_skip
from rucket.wire.internode import link_server
from tests.unit.net.cluster.link_world import LinkWorld, blob_id

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.replicas import ReplicaUpload

MIB = 1024 * 1024
DATA = random.Random(1).randbytes(4 * MIB)
WAIT_S_MAX = 60.0


@pytest.fixture
def world() -> LinkWorld:
    return LinkWorld()


def _batch(
    world: LinkWorld, number: int, data: bytes = b"small", may_skip: Callable[[], bool] = never_skip
) -> list[bool]:
    ended: list[bool] = []
    world.link.send_batch(encode_batch([(blob_id(number), data)]), ended.append, may_skip, "")
    return ended


def _upload(
    world: LinkWorld, number: int, size_bytes: int | None, *pieces: bytes
) -> tuple[ReplicaUpload, list[bool]]:
    ended: list[bool] = []
    upload = world.link.send(blob_id(number), size_bytes, ended.append, never_skip, "")
    for piece in pieces:
        upload.write(piece)
    return upload, ended


def test_writes_and_reads_share_one_connection(world: LinkWorld) -> None:
    small = _batch(world, 1)
    upload, large = _upload(world, 2, None, DATA[:MIB], DATA[MIB : 3 * MIB])
    upload.finish()
    world.settle()
    reads = [world.link.read(blob_id(number), 2, MIB, "") for number in (1, 2, 3)]
    world.settle()

    assert small == large == [True]
    assert reads[0].result(0) == (5, b"all")
    assert reads[1].result(0) == (3 * MIB, DATA[2 : MIB + 2])
    assert isinstance(reads[2].exception(0), FileNotFoundError)
    assert len(world.served) == 1
    world.assert_nothing_is_held()


def test_a_write_is_confirmed_only_after_the_store_has_returned(world: LinkWorld) -> None:
    world.is_disk_hung = True
    small = _batch(world, 1)
    upload, medium = _upload(world, 2, MIB, DATA[:MIB])
    upload.finish()

    world.wait(2 * link_session.STALL_S_MAX)
    assert small == medium == []
    assert world.link.stalled_s <= 1.0, "keep-alives show that the peer is running"

    world.is_disk_hung = False
    world.settle()
    assert small == medium == [True]


def test_small_requests_overtake_large_uploads(world: LinkWorld) -> None:
    world.store.blobs[blob_id(1)] = b"small"
    uploads = [_upload(world, number, None, DATA[: 3 * MIB])[0] for number in range(10, 15)]
    world.step()
    small, reading = _batch(world, 2), world.link.read(blob_id(1), 0, 5, "")

    while not (small and reading.done()):
        assert world.step()

    assert world.link.queued_bytes > 14 * MIB
    for upload in uploads:
        upload.abort()
    world.assert_nothing_is_held()


@pytest.mark.parametrize("size_bytes", [MIB, 3 * MIB, None])
@pytest.mark.parametrize("has_arrived", [False, True])
def test_a_cancelled_upload_leaves_nothing(
    world: LinkWorld, size_bytes: int | None, *, has_arrived: bool
) -> None:
    upload, ended = _upload(world, 1, size_bytes, DATA[:MIB])
    if has_arrived:
        world.settle()

    upload.abort()

    world.assert_nothing_is_held()
    assert ended == [False]
    assert not world.store.blobs


def test_a_full_disk_fails_the_writes_but_not_the_link(world: LinkWorld) -> None:
    world.store.is_full = True
    small = _batch(world, 1)
    _, large = _upload(world, 2, None, DATA[:MIB], DATA[:MIB])
    world.assert_nothing_is_held()
    world.store.is_full = False
    later = _batch(world, 3)
    world.settle()

    assert (small, large, later) == ([False], [False], [True])
    assert len(world.served) == 1


@pytest.mark.parametrize("kind", ["batch", "upload", "read"])
def test_data_that_is_damaged_in_transit_is_rejected(world: LinkWorld, kind: str) -> None:
    if kind == "read":
        world.store.blobs[blob_id(1)] = DATA[:50_000]
        reading = world.link.read(blob_id(1), 0, 50_000, "")
        world.run_posted()
        world.pipes[0].deliver(1000)
        world.pipes[1].data[9000] ^= 1
        world.settle()
        assert "corrupted in transit" in str(reading.exception(0))
        return
    if kind == "batch":
        ended = _batch(world, 1, DATA[:50_000])
    else:
        upload, ended = _upload(world, 1, 50_000, DATA[:50_000])
        upload.finish()
    world.run_posted()
    world.pipes[0].data[9000] ^= 1

    world.assert_nothing_is_held()
    assert ended == [False]
    assert not world.store.blobs


def test_a_broken_connection_repeats_batches_and_reads_and_fails_uploads(world: LinkWorld) -> None:
    world.store.blobs[blob_id(1)] = b"data"
    _, waiting = _upload(world, 2, None, DATA[:MIB])
    world.settle()
    small, reading = _batch(world, 3), world.link.read(blob_id(1), 0, 4, "")
    world.run_posted()

    world.break_connections()

    world.assert_nothing_is_held()
    assert (waiting, small, reading.result(0).data) == ([False], [True], b"data")


def test_a_request_is_repeated_only_once(world: LinkWorld) -> None:
    ended = _batch(world, 1)
    for _ in range(2):
        world.run_posted()
        world.break_connections()
        for pipe in list(world.pipes):
            pipe.deliver(1)

    world.assert_nothing_is_held()
    assert ended == [False]


@pytest.mark.parametrize(
    ("error", "is_down"), [(ConnectionRefusedError(), True), (DeviceError("503"), False)]
)
def test_a_failed_dial_fails_the_requests_and_later_requests_dial_again(
    world: LinkWorld, error: Exception, *, is_down: bool
) -> None:
    world.dial_error = error
    ended, reading = _batch(world, 1), world.link.read(blob_id(1), 0, 1, "")
    world.settle()
    assert ended == [False]
    assert isinstance(reading.exception(0), DeviceUnavailableError)
    assert world.is_unreachable == is_down

    world.dial_error, world.is_unreachable = None, False
    ended = _batch(world, 1)
    world.settle()
    assert ended == [True]


def test_a_frozen_peer_fails_reads_quickly_and_writes_later(world: LinkWorld) -> None:
    world.is_frozen = True
    ended = _batch(world, 1)
    reads = [world.link.read(blob_id(1), 0, 4 * MIB, "") for _ in range(20)]

    world.wait(READ_STALL_S_MAX + 0.5)
    assert all(isinstance(each.exception(0), DeviceUnavailableError) for each in reads)
    world.wait(link_session.STALL_S_MAX)
    assert ended == [False]

    world.is_frozen = False
    ended = _batch(world, 2)
    world.assert_nothing_is_held()
    assert ended == [True]


def test_a_read_from_a_hung_disk_times_out(world: LinkWorld) -> None:
    world.is_disk_hung = True
    reading = world.link.read(blob_id(2), 0, 1, "")

    world.wait(link_server.READ_S_MAX + 0.5)

    assert isinstance(reading.exception(0), DeviceUnavailableError)


def test_a_lagging_peer_is_skipped_and_its_queue_stays_bounded(
    world: LinkWorld, caplog: pytest.LogCaptureFixture
) -> None:
    world.is_frozen = True
    queued = [_batch(world, number, DATA) for number in range(WINDOW_BYTES // len(DATA))]
    world.wait(LAG_S)

    skipped = [_batch(world, number, DATA, lambda: True) for number in range(10, 20)]

    assert skipped == [[False]] * 10
    assert caplog.text.count("node peer has not confirmed a write for 1.0 s") == 1
    assert world.link.queued_bytes < WINDOW_BYTES + MIB
    world.is_frozen = False
    world.assert_nothing_is_held()
    assert queued == [[True]] * 4


@pytest.mark.parametrize("recovers", [True, False])
def test_a_writer_that_needs_the_peer_waits_until_it_recovers_or_is_down(
    world: LinkWorld, *, recovers: bool
) -> None:
    for number in range(WINDOW_BYTES // len(DATA)):
        _batch(world, number, DATA)
    world.run_posted()
    world.now_s += LAG_S
    with ThreadPoolExecutor(2) as threads:
        asked: Future[None] = Future()

        def may_skip() -> bool:
            if not asked.done():
                asked.set_result(None)
            return False

        writing = threads.submit(_batch, world, 9, b"waits", may_skip)
        asked.result(WAIT_S_MAX)
        assert not writing.done()
        world.settle() if recovers else world.mark_down(OSError())
        ended = writing.result(WAIT_S_MAX)

    world.assert_nothing_is_held()
    assert ended == [recovers]


def test_unfinished_uploads_never_fill_the_window(world: LinkWorld) -> None:
    """Their writers may need a thread that another writer occupies while it waits for space."""
    uploads = []
    for number in range(WINDOW_BYTES // MIB + 4):
        uploads.append(_upload(world, number, MIB, DATA[:MIB]))
        world.settle()
        assert world.link.queued_bytes < WINDOW_BYTES

    for upload, _ in uploads:
        upload.finish()
    world.assert_nothing_is_held()
    assert all(ended == [True] for _, ended in uploads)


def test_a_server_that_is_short_of_memory_stops_reading(
    world: LinkWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(world.service, "memory_bytes_max", MIB)
    world.is_disk_hung = True
    ended = [_batch(world, number, DATA[:MIB]) for number in range(8)]
    world.wait(15)
    assert world.service.reserved_bytes < 2 * MIB

    world.is_disk_hung = False
    world.assert_nothing_is_held()
    assert ended == [[True]] * 8


def test_a_stopping_server_finishes_uploads_and_new_requests_go_elsewhere(world: LinkWorld) -> None:
    upload, large = _upload(world, 1, None, DATA[:MIB])
    world.settle()
    world.served[0].stop()
    world.settle()

    small = _batch(world, 2)
    upload.finish()

    world.assert_nothing_is_held()
    assert large == small == [True]
    assert [pipe.is_open for pipe in world.pipes] == [False, False, True, True]


def test_an_upload_survives_a_slow_client_and_an_unused_link_closes(world: LinkWorld) -> None:
    upload, ended = _upload(world, 1, None, b"first")
    world.wait(3 * link_server.IDLE_S_MAX)
    upload.finish()
    world.wait(link_session.IDLE_S_MAX + 1)

    assert ended == [True]
    assert not any(pipe.is_open for pipe in world.pipes)


def test_the_upload_of_a_vanished_client_is_discarded(world: LinkWorld) -> None:
    _upload(world, 1, None, b"first")
    world.settle()

    for now_s in (0.0, link_server.IDLE_S_MAX + 1):
        world.served[0].check(now_s)

    world.assert_nothing_is_held()


@pytest.mark.parametrize(
    "requests",
    [
        [(Read(number, blob_id(2), 0, 4 * MIB), b"") for number in range(100)],
        [(StorePiece(1, 1, blob_id(1), 2), b"too long")],
        [(StorePiece(1, 1, blob_id(1), 7 * 1024**3), b"too large")],
        [(StorePiece(1, 1, blob_id(1), 2, crc=0), b"")],
        [(StorePiece(2, 1, blob_id(1), None, crc=0), b"")],
    ],
)
def test_a_client_that_breaks_the_rules_stores_and_holds_nothing(
    world: LinkWorld, requests: list[tuple[Read | StorePiece, bytes]]
) -> None:
    world.link.ping(lambda _: None)
    world.settle()
    frames = FrameWriter()
    for header, body in requests:
        frames.add(Lane.BULK, (encode_header(header), body))

    world.served[0].received(memoryview(b"".join(frames.take())))

    assert world.service.reserved_bytes <= link_server.LINK_BYTES_MAX + 5 * MIB
    world.assert_nothing_is_held()
    assert not world.store.blobs


@pytest.mark.parametrize("seed", range(40))
def test_random_faults_end_every_request_once_and_confirm_only_stored_data(
    world: LinkWorld, seed: int
) -> None:
    chance = random.Random(seed)
    writes: dict[int, tuple[bytes, list[bool]]] = {}
    unfinished: list[tuple[ReplicaUpload, list[bytes]]] = []
    reads = []

    def begin(number: int) -> None:
        data = DATA[number : number + chance.choice([0, 1, 5000, 300_000])]
        if chance.random() < 0.4:
            writes[number] = data, _batch(world, number, data)
            return
        upload, ended = _upload(world, number, chance.choice([None, len(data)]))
        cut = chance.choice([0, len(data) // 3])
        writes[number] = data, ended
        unfinished.append((upload, [data[cut:], data[:cut]]))

    def go_on() -> None:
        upload, pieces = each = chance.choice(unfinished)
        if pieces and chance.random() < 0.95:
            upload.write(pieces.pop())
        else:
            upload.abort() if pieces else upload.finish()
            unfinished.remove(each)

    def fail() -> None:
        world.store.is_full = chance.random() < 0.2
        world.is_unreachable = False
        chance.choice([world.break_connections, lambda: world.mark_down(OSError()), list, list])()
        if world.served and chance.random() < 0.3:
            world.served[-1].stop()
        world.now_s += chance.choice([0, 0, 3, 40])
        world.link.check()

    for number in range(1500):
        roll = chance.random()
        if roll < 0.03:
            begin(number)
        elif roll < 0.12 and unfinished:
            go_on()
        elif 0.12 <= roll < 0.14 and writes:
            wanted = chance.choice(list(writes))
            reads.append((wanted, world.link.read(blob_id(wanted), 1, MIB, "")))
        elif 0.14 <= roll < 0.145:
            fail()
        elif roll < 0.7 and world.pipes:
            chance.choice(world.pipes[-4:]).deliver(chance.choice([1, 9, 4000, 400_000]))
        else:
            chance.choice([world.run_posted, world.run_tasks, lambda: world.run_disk(seed)])()
    while unfinished:
        go_on()

    world.assert_nothing_is_held()
    for number, (data, ended) in writes.items():
        assert ended in ([True], [False])
        assert world.store.blobs.get(blob_id(number)) in ([data] if ended[0] else [data, None])
    for number, reading in reads:
        data = writes[number][0]
        assert reading.exception(0) or reading.result() == (len(data), data[1:])


def test_an_idle_holder_sends_a_keep_alive_before_the_reader_gives_up() -> None:
    # The first check after a message only restarts the holder's timer.
    assert 2 * IDLE_CHECK_INTERVAL_S + link_server.KEEP_ALIVE_S < READ_STALL_S_MAX
