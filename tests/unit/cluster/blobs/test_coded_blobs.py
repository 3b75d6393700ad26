"""Large blobs in fragments, on five nodes: three have the bytes, two the rest."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest

from rucket.cluster.blobs.census import stored_fragment_number
from rucket.cluster.blobs.replicated_blobs import DurabilityLevel, Redundancy
from rucket.model.errors import CorruptionError, DeviceUnavailableError, WriteQuorumError
from rucket.store.blobs.blob_ids import coding_of
from tests.support.polling import wait_until
from tests.unit.cluster.loopback_cluster import WAIT_S_MAX, Cluster, read, running_cluster, write

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from rucket.model.names import BlobId

MIB = 1024 * 1024


@pytest.fixture
def five(tmp_path: Path) -> Iterator[Cluster]:
    with running_cluster(tmp_path, 5) as made:
        yield made


def _data(size_bytes: int) -> bytes:
    return random.Random(size_bytes).randbytes(size_bytes)


def _numbers(made: Cluster, blob_id: BlobId) -> list[int | None]:
    return [stored_fragment_number(node.own, blob_id) for node in made.nodes]


def _spread(made: Cluster, data: bytes) -> BlobId:
    """A blob of which every node has its fragment."""
    blob_id = write(made.blobs[0], data)
    wait_until(lambda: None not in _numbers(made, blob_id), timeout_s=WAIT_S_MAX)
    return blob_id


@pytest.mark.parametrize("size_bytes", [MIB, 3 * MIB, 5 * MIB + 7])
def test_each_node_has_one_fragment(five: Cluster, size_bytes: int) -> None:
    """Of a third of the size, and all read the same, from wherever they begin."""
    data = _data(size_bytes)
    blob_id = _spread(five, data)

    assert coding_of(blob_id) == (3, 2)
    holders = five.members[0].map.fragment_holders(blob_id, 5)
    assert _numbers(five, blob_id) == [holders.index(node.name) for node in five.nodes]
    for node in five.nodes:
        reader = node.own.open(blob_id)
        assert reader.size_bytes == pytest.approx(size_bytes / 3, rel=0.001)
        reader.close()
    for blobs in five.blobs:
        assert read(blobs, blob_id) == data
        reader = blobs.open(blob_id)
        start = size_bytes // 2 - 10
        assert reader.read(start, 1000) == data[start : start + 1000]
        assert reader.read_cached(start, 10) == data[start : start + 10]
        reader.close()


def test_small_blobs_are_copied(five: Cluster) -> None:
    """To two others; this node has one itself, whatever it is called."""
    for number in range(20):
        data = _data(1000 + number)
        blob_id = write(five.blobs[number % 5], data)
        assert coding_of(blob_id) is None
        held = [len(node.own.list_ids(None, 99)) for node in five.nodes]
        assert read(five.blobs[0], blob_id) == data
    wait_until(
        lambda: sum(len(node.own.list_ids(None, 99)) for node in five.nodes) == 60,
        timeout_s=WAIT_S_MAX,
    )
    assert all(held)


def test_two_nodes_can_be_lost_and_a_third_can_not(five: Cluster) -> None:
    """Then it is said who would be needed."""
    data = _data(4 * MIB)
    blob_id = _spread(five, data)

    five.nodes[1].stop()
    five.nodes[2].stop()
    assert read(five.blobs[0], blob_id) == data
    five.nodes[3].stop()

    with pytest.raises(DeviceUnavailableError, match=r"only 2 of 3 .* node-3"):
        read(five.blobs[0], blob_id)


def test_while_too_few_nodes_are_there_blobs_are_copied(five: Cluster) -> None:
    """Three of five."""
    for node, client in zip(five.nodes[3:], five.clients[0][2:], strict=True):
        node.stop()
        client.liveness.probe()
    data = _data(2 * MIB)

    blob_id = write(five.blobs[0], data)

    assert coding_of(blob_id) is None
    assert read(five.blobs[1], blob_id) == data


def test_a_damaged_fragment_is_done_without(five: Cluster) -> None:
    """The own one, and another one that isn't there."""
    data = _data(4 * MIB)
    blob_id = _spread(five, data)
    path = next(five.nodes[0].directory.rglob(blob_id.hex()))
    content = bytearray(path.read_bytes())
    content[200_000] ^= 1
    path.write_bytes(content)
    five.nodes[1].own.delete(blob_id)

    assert read(five.blobs[0], blob_id) == data
    for node in five.nodes[2:4]:
        node.own.delete(blob_id)
    with pytest.raises(CorruptionError, match="only"):
        read(five.blobs[0], blob_id)


def test_what_is_given_up_or_deleted_leaves_nothing(five: Cluster) -> None:
    """On no node."""
    writer = five.blobs[0].create("STANDARD", 3 * MIB)
    writer.write(_data(2 * MIB))
    writer.abort()
    blob_id = _spread(five, _data(MIB))
    five.blobs[2].delete(blob_id)

    wait_until(
        lambda: not any(node.own.list_ids(None, 9) for node in five.nodes), timeout_s=WAIT_S_MAX
    )


def test_levels_say_how_many_are_waited_for(tmp_path: Path) -> None:
    """All of them, for what has to be durable."""
    levels = {"STANDARD": DurabilityLevel.DURABLE, "ONEZONE_IA": DurabilityLevel.LOCAL}
    with running_cluster(tmp_path, 5, Redundancy(levels=levels)) as made:
        blob_id = write(made.blobs[0], _data(MIB))
        assert None not in _numbers(made, blob_id)

        made.nodes[4].stop()
        made.clients[0][3].liveness.probe()
        assert coding_of(write(made.blobs[0], _data(MIB))) is None

        for node, client in zip(made.nodes[1:4], made.clients[0], strict=False):
            node.stop()
            client.liveness.probe()
        with pytest.raises(WriteQuorumError, match="Fewer than"):
            made.blobs[0].store_all("STANDARD", [b"x"])
        assert made.blobs[0].store_all("ONEZONE_IA", [b"x"])
