"""Erasure-coded writes and streamed reads over the real blob link, in virtual time."""

from __future__ import annotations

from contextlib import closing
from functools import partial
from types import SimpleNamespace

import pytest

from rucket.cluster.blobs.coded_blobs import open_coded
from rucket.cluster.erasure import Coder
from rucket.cluster.fragments import open_fragments, sibling_disks
from rucket.cluster.fragments.hedge_delay import HEDGE_AFTER_S, HEDGE_AFTER_S_MAX, HedgeDelay
from rucket.model.errors import (
    CorruptionError,
    DeviceUnavailableError,
    OperatingError,
    OverloadedError,
)
from rucket.model.messages.link_messages import CALL_COST_BYTES
from rucket.model.records import ClusterNode
from rucket.ports.blob_streams import BlobRange
from rucket.service.data.blob_span import BlobSpan
from rucket.service.data.streamed_spans import StreamedSpans
from tests.simulation.product.faults import HOLDER_FAULTS
from tests.simulation.product.transfers.limits import PAGE_BYTES, STRIPE_BYTES, small_stripes
from tests.simulation.product.transfers.one_machine import OneMachine
from tests.simulation.product.transfers.run import run_seed
from tests.simulation.product.transfers.world import TransferWorld


@pytest.fixture(autouse=True)
def _small_stripes():
    with small_stripes():
        yield


@pytest.fixture
def world():
    created = TransferWorld(memory_bytes=256 * STRIPE_BYTES)
    yield created
    created.check_nothing_is_held()


def store(world, stripe_count=40):
    data = world.random.randbytes(stripe_count * STRIPE_BYTES)
    return BlobRange(world.write(data), 0, len(data), len(data)), data


@pytest.mark.parametrize("seeds", [range(20), pytest.param(range(20, 400), marks=pytest.mark.slow)])
def test_every_range_is_read_correctly_despite_faults(seeds):
    for seed in seeds:
        run_seed(seed)


def test_files_are_closed_if_a_disk_starts_to_hang_after_the_last_read():
    run_seed(486072437)


@pytest.mark.parametrize("fault", ["dies", "freezes", "is partitioned", "has a hung disk"])
def test_a_node_that_fails_mid_stream_delays_the_read_only_once(world, fault):
    whole, data = store(world)
    node = world.remote_holders(whole.blob_id)[0]

    assert world.run(world.read(whole, on_part=partial(HOLDER_FAULTS[fault], node))) == data

    assert 0 < node.link.transferred_bytes < len(data) / 8
    assert world.scheduler.now_s < 2 * HEDGE_AFTER_S


def test_equally_slow_nodes_are_not_hedged_but_a_frozen_node_still_is(world):
    whole, data = store(world)
    slow_s = 2 * HEDGE_AFTER_S

    async def read_slowly(read, *arguments):
        await world.tasks.sleep(slow_s)
        read(*arguments)

    for node in world.members.peers:
        node.read_fragment = lambda *arguments, read=node.read_fragment: world.tasks.spawn(
            read_slowly(read, *arguments), "slow disk"
        )
    assert world.run(world.read(whole)) == data
    before_bytes, started_s = world.transferred_bytes, world.scheduler.now_s

    assert world.run(world.read(whole)) == data
    assert world.transferred_bytes - before_bytes < 1.15 * len(data)

    healthy_s, started_s = world.scheduler.now_s - started_s, world.scheduler.now_s
    HOLDER_FAULTS["freezes"](world.remote_holders(whole.blob_id)[0])
    assert world.run(world.read(whole)) == data
    assert world.scheduler.now_s - started_s < healthy_s + 2 * HEDGE_AFTER_S_MAX


def test_a_healthy_read_neither_decodes_nor_reopens_fragments(world, monkeypatch):
    whole, data = store(world)
    monkeypatch.delattr(Coder, "decode")
    monkeypatch.delattr(Coder, "rebuild")

    assert world.run(world.read(whole)) == data

    assert sorted(node.open_count for node in world.nodes.values()) == [0, 0, 1, 1, 1, 1]


@pytest.mark.parametrize("is_shuffled", [False, True])
def test_a_small_range_transfers_only_its_bytes(world, is_shuffled):
    whole, data = store(world)
    if is_shuffled:
        world.shuffle(whole.blob_id)
        world.run(world.read(whole))

    for offset in range(10, STRIPE_BYTES, STRIPE_BYTES // 4):
        before = world.transferred_bytes
        found = world.run(world.read(whole._replace(offset=offset, size_bytes=200)))
        assert found == data[offset : offset + 200]
        assert world.transferred_bytes - before < 300


def test_fragments_that_are_damaged_in_different_stripes_are_readable(world):
    whole, data = store(world)
    for number, node in enumerate(world.nodes.values()):
        node.damaged_offset = number * world.coder.full_piece_size_bytes

    assert world.run(world.read(whole)) == data
    assert read_in_a_thread(world, whole) == data


def test_damage_in_the_last_header_leaves_the_other_stripes_of_a_fragment_usable(world):
    whole, data = store(world, 5)
    for node, stripe in zip(world.remote_holders(whole.blob_id), (4, 4, 0, 0), strict=False):
        node.damaged_offset = stripe * world.coder.full_piece_size_bytes

    assert world.run(world.read(whole)) == data
    for offset in range(10, len(data), STRIPE_BYTES // 4):
        found = world.run(world.read(whole._replace(offset=offset, size_bytes=200)))
        assert found == data[offset : offset + 200]


@pytest.mark.parametrize("stripe_count", [1, 4])
def test_an_outage_that_ends_before_the_client_needs_the_data_is_harmless(world, stripe_count):
    parts, contents = zip(*(store(world, stripe_count) for _ in range(24)), strict=True)
    data = bytearray()

    async def read_with_an_outage():
        with closing(world.streams.open(parts)) as stream:
            while len(data) < sum(map(len, contents)):
                # The first part is consumed, so this call starts to read further ahead.
                is_outage = len(data) == len(contents[0])
                for node in world.members.peers:
                    node.is_unreachable = is_outage
                data.extend(await stream.read())
                await world.tasks.sleep(0.05)

    world.run(read_with_an_outage())

    assert data == b"".join(contents)


def test_fragments_on_nodes_that_only_the_index_knows_are_unavailable(world):
    whole, data = store(world)
    nodes = [ClusterNode(name, name) for name in world.nodes]
    world.members.read_nodes = lambda: nodes
    world.members.update(nodes[:3])

    with pytest.raises(DeviceUnavailableError, match="n3, n4, n5"):
        world.run(world.read(whole))

    world.members.update(nodes)
    assert world.run(world.read(whole)) == data


def read_in_a_thread(world, whole):
    reader = open_coded(
        whole.blob_id,
        world.coder,
        world.local,
        world.members.peers,
        HedgeDelay(world.clock),
        world.budget,
    )
    with closing(reader):
        return reader.read(0, whole.size_bytes)


def test_background_reads_request_runs_and_bypass_a_stalled_node(world):
    whole, data = store(world)
    world.members.peers[0].is_partitioned = True

    assert read_in_a_thread(world, whole) == data

    assert world.members.peers[1].open_count <= 11


@pytest.mark.parametrize(
    ("fault", "count", "error"),
    [
        ("dies", 3, DeviceUnavailableError),
        ("freezes", 3, DeviceUnavailableError),
        ("has a hung disk", 3, DeviceUnavailableError),
        ("loses its fragments", 3, CorruptionError),
        ("loses its fragments", 6, FileNotFoundError),
    ],
)
def test_too_few_fragments_end_the_read_with_the_cause(world, fault, count, error):
    whole, _ = store(world)
    for node in list(world.nodes.values())[-count:]:
        HOLDER_FAULTS[fault](node)

    with pytest.raises(error):
        world.run(world.read(whole))


@pytest.mark.parametrize(("offset", "size_bytes"), [(0, 1002), (1000, 2), (5000, 2), (0, 9000)])
def test_padding_is_never_returned(world, offset, size_bytes):
    with pytest.raises(CorruptionError):
        world.run(world.read(BlobRange(world.write(b"x" * 1001), offset, size_bytes)))


def test_encrypted_chunks_reach_the_cipher_whole(world):
    whole, data = store(world, 5)
    offsets = []
    opener = SimpleNamespace(open=lambda offset, sealed: offsets.append(offset) or sealed)
    span = BlobSpan(whole.blob_id, 700, len(data) - 700, opener, len(data), 700)

    assert world.run(StreamedSpans(world.streams, [span, span]).read_all()) == data[700:] * 2

    assert {offset % 700 for offset in offsets} == {0}


def test_fragments_are_written_in_runs_of_whole_pages_and_keep_their_format(world):
    whole, data = store(world)
    starts = range(0, len(data), STRIPE_BYTES)
    stripes = [world.coder.encode(data[start : start + STRIPE_BYTES]) for start in starts]

    stored = {node.blobs[whole.blob_id] for node in world.nodes.values()}
    assert stored == set(map(b"".join, zip(*stripes, strict=True)))
    sizes = [len(run) for (run,) in world.members.peers[0].chunks[:-1]]
    assert {size % PAGE_BYTES for size in sizes} == {0}
    assert min(sizes) >= STRIPE_BYTES


@pytest.mark.parametrize("surplus_bytes", [-STRIPE_BYTES, -1, 1])
def test_a_blob_of_another_size_than_announced_is_not_stored(world, surplus_bytes):
    writer = world.start_write(9 * STRIPE_BYTES)
    writer.write(bytes(9 * STRIPE_BYTES + surplus_bytes))

    with pytest.raises(OperatingError, match="was announced with"):
        writer.finish()
    writer.abort()

    assert not any(node.blobs for node in world.nodes.values())
    assert world.memory.transfer_bytes == 0


def test_stalled_readers_leave_memory_for_uploads_and_do_not_block_other_reads(world):
    whole, data = store(world)
    streams = []
    for _ in range(200):
        streams.append(world.streams.open([whole]))
        world.run(streams[-1].read())

    assert world.memory.transfer_bytes == world.memory.size_bytes_max * 3 / 4
    assert not world.memory.is_full
    assert world.run(world.read(whole)) == data
    assert not any(node.service.reserved_bytes for node in world.nodes.values())
    for stream in streams:
        stream.close()


def test_a_slow_reader_gives_up_its_read_ahead(world):
    whole, _ = store(world, 12)
    held = []

    world.run(
        world.read(whole, pause_s=1, on_part=lambda: held.append(world.memory.transfer_bytes))
    )

    assert (held[0], held[-10]) == (8 * STRIPE_BYTES, 0)


def test_a_node_reads_no_data_for_a_gateway_that_has_stopped_receiving(world):
    whole, _ = store(world)
    node, results = world.members.peers[0], []
    node.cached_share = 1
    request = partial(node.read_fragment, whole.blob_id, 0, 20_000, results.append)
    request()
    world.run(world.tasks.sleep(0.1))
    node.link._server.other.set_reading(enabled=False)

    for _ in range(100):
        request()
        world.run(world.tasks.sleep(0.01))

    assert 0 < node.service.reserved_bytes <= 100 * CALL_COST_BYTES


def test_the_number_of_open_fragments_is_limited(world, monkeypatch):
    monkeypatch.setattr(open_fragments, "OPEN_COUNT_MAX", 2)

    world.run(world.read(*[store(world, 1)[0] for _ in range(10)]))
    world.run(world.tasks.sleep(0.1))

    assert max(len(node.readers) for node in world.nodes.values()) == 2


def test_a_machine_reads_its_disks_without_the_network_and_soon_closes_the_files(world):
    machine, (whole, data) = OneMachine(world), store(world)

    assert world.run(world.read(whole)) == data

    assert (set(machine.results), world.transferred_bytes) == ({"ok"}, 0)
    world.run(world.tasks.sleep(2 * sibling_disks.OPEN_S_MAX))
    assert not any(node.readers for node in world.members.peers)


DIRECT_FAULTS = [
    ("no_disk", lambda machine, name: machine.set_failed(name)),
    ("no_disk", lambda machine, name: machine.board.forget_node(name)),
    ("missing", lambda machine, name: machine.errors.update({name: FileNotFoundError()})),
    ("damaged", lambda machine, name: machine.errors.update({name: CorruptionError("a", "b")})),
    ("failed", lambda machine, name: machine.errors.update({name: OverloadedError("busy")})),
]


@pytest.mark.parametrize(("reason", "fault"), DIRECT_FAULTS)
def test_a_failed_direct_read_is_counted_and_repeated_by_the_owner(world, reason, fault):
    machine, (whole, data) = OneMachine(world), store(world)
    owner, *others = world.remote_holders(whole.blob_id)
    for node in others[-2:]:
        node.mark_down(None)  # No parity can hide a missing fallback.
    fault(machine, owner.name)

    assert world.run(world.read(whole)) == data

    assert set(machine.results) == {"ok", reason}
    assert owner.link.transferred_bytes == world.transferred_bytes > 0


def test_the_working_disk_of_a_stopped_node_is_read(world):
    machine, (whole, data) = OneMachine(world), store(world)
    stopped, *others = world.remote_holders(whole.blob_id)
    for node in others[:2]:
        HOLDER_FAULTS["loses its fragments"](node)
    machine.fail_metadata_disk(stopped.name)
    stopped.is_unreachable = True

    assert world.run(world.read(whole)) == data


def test_a_hung_disk_of_the_machine_is_bypassed_then_avoided_and_can_be_replaced(world):
    machine, (whole, data) = OneMachine(world), store(world, 4)
    owner = world.remote_holders(whole.blob_id)[0]
    owner.cached_share = 1
    world.run(world.read(whole))
    (reader,) = owner.readers
    reader.read_cached = lambda *_: pytest.fail("the event loop touched a hung disk")
    owner.hung_devices.add(0)

    def seconds_to_read():
        started_s = world.clock.monotonic_s()
        assert world.run(world.read(whole)) == data
        return world.clock.monotonic_s() - started_s

    assert HEDGE_AFTER_S <= seconds_to_read() < HEDGE_AFTER_S_MAX
    machine.stalled_s = 5.0
    assert seconds_to_read() < HEDGE_AFTER_S
    machine.mount(owner.name, generation=2)
    assert seconds_to_read() < HEDGE_AFTER_S
    assert owner.open_count == 2
    del reader.read_cached
