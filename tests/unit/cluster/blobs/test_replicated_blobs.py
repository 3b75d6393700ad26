"""Blobs of which every member of a cluster has a copy."""

from __future__ import annotations

import random
import socket
import threading
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from rucket.cluster.blobs.replicated_blobs import DurabilityLevel, Redundancy, ReplicatedBlobs
from rucket.cluster.placement import Policy
from rucket.model.errors import DeviceUnavailableError, WriteQuorumError
from rucket.net.cluster.link_client import SYNC_TIMEOUT_S
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.store.blobs.blob_ids import new_file_blob_id
from rucket.store.blobs.files.file_blobs import FileBlobWriter
from rucket.store.blobs.packed.packed_blobs import PackedBlobWriter
from tests.support.polling import wait_until
from tests.unit.cluster.loopback_cluster import (
    HOST,
    WAIT_S_MAX,
    Cluster,
    Node,
    client_of,
    members_of,
    read,
    running_cluster,
    write,
)

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable, Iterator

CLOCK = SystemClock()
MIB = 1024 * 1024


@pytest.fixture
def three(tmp_path: Path) -> Iterator[Cluster]:
    with running_cluster(tmp_path) as made:
        yield made


def _data(size_bytes: int) -> bytes:
    return random.Random(size_bytes).randbytes(size_bytes)


def _has(node: Node, blob_id: bytes, data: bytes) -> bool:
    with suppress(FileNotFoundError):
        return read(node.own, blob_id) == data
    return False


@pytest.mark.parametrize("size_bytes", [0, 1, 3, 70_000, 5 * MIB + 7])
@pytest.mark.parametrize("is_sized", [True, False])
def test_every_member_gets_a_copy(three: Cluster, size_bytes: int, *, is_sized: bool) -> None:
    """Whatever its size, and whether that is known beforehand."""
    data = _data(size_bytes)

    blob_id = write(three.blobs[0], data, is_sized=is_sized)

    assert sum(_has(node, blob_id, data) for node in three.nodes) >= 2
    wait_until(lambda: all(_has(node, blob_id, data) for node in three.nodes), timeout_s=WAIT_S_MAX)


@pytest.mark.parametrize("size_bytes", [300_000, MIB, 3 * MIB])
def test_a_blob_is_on_its_way_to_others_before_it_is_written_here(
    three: Cluster, size_bytes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """So that they write it at the same time as a device of this node."""
    events: list[str] = []

    def noted(what: str, call: Callable[..., Any]) -> Callable[..., Any]:
        def note(*arguments: Any) -> Any:
            events.append(what)
            return call(*arguments)

        return note

    for kind in (PackedBlobWriter, FileBlobWriter):
        monkeypatch.setattr(kind, "write", noted("written", kind.write))
    for client in three.clients[0]:
        monkeypatch.setattr(client, "send", noted("sent", client.send))
    data = _data(size_bytes)

    blob_id = write(three.blobs[0], data)

    assert events[:2] == ["sent", "sent"]
    wait_until(lambda: all(_has(node, blob_id, data) for node in three.nodes), timeout_s=WAIT_S_MAX)


def test_small_blobs_go_together(three: Cluster) -> None:
    """Also more than fit into a request."""
    bodies = [_data(size) for size in (1, 70_000, MIB)] + [_data(MIB - 1)] * 17

    blob_ids = three.blobs[1].store_all("STANDARD", bodies)

    for blob_id, data in zip(blob_ids, bodies, strict=True):
        wait_until(
            lambda i=blob_id, d=data: all(_has(node, i, d) for node in three.nodes),
            timeout_s=WAIT_S_MAX,
        )


def test_a_cluster_bears_the_loss_of_one_node(three: Cluster) -> None:
    """It reads what that one has written, and writes."""
    data = _data(3 * MIB)
    before = write(three.blobs[0], data)
    wait_until(lambda: all(_has(node, before, data) for node in three.nodes), timeout_s=WAIT_S_MAX)
    three.nodes[0].stop()

    during = write(three.blobs[1], data)
    small = three.blobs[1].store_all("STANDARD", [b"small"])[0]

    for blobs in three.blobs[1:]:
        assert read(blobs, before) == read(blobs, during) == data
        assert read(blobs, small) == b"small"


def test_without_a_majority_nothing_is_written(three: Cluster) -> None:
    """And nothing is left of it."""
    three.nodes[1].stop()
    three.nodes[2].stop()

    for _ in range(2):  # the second time, it is known
        with pytest.raises(WriteQuorumError, match="Fewer than 2 of 3 nodes"):
            write(three.blobs[0], _data(2 * MIB))
        with pytest.raises(WriteQuorumError, match="Fewer than 2 of 3 nodes"):
            three.blobs[0].store_all("STANDARD", [b"small"])

    assert three.nodes[0].own.list_ids(None, 10) == []


def test_who_lacks_a_blob_reads_that_of_another(three: Cluster) -> None:
    """Where it is missing, and where it is damaged from some place on."""
    data = _data(9 * MIB + 1)
    blob_id = write(three.blobs[0], data)
    wait_until(lambda: all(_has(node, blob_id, data) for node in three.nodes), timeout_s=WAIT_S_MAX)
    three.nodes[0].own.delete(blob_id)
    with Path(three.nodes[1].files.path(blob_id)).open("r+b") as file:
        file.seek(5 * MIB)
        file.write(b"damage")

    assert read(three.blobs[0], blob_id) == data
    assert read(three.blobs[1], blob_id) == data


def test_missing_is_what_all_lack(three: Cluster) -> None:
    """As long as one doesn't answer, it may have it."""
    blob_id = new_file_blob_id(0, three.nodes[0].files._random)

    with pytest.raises(FileNotFoundError):
        three.blobs[0].open(blob_id)
    three.nodes[2].stop()
    with pytest.raises(DeviceUnavailableError, match="node-2"):
        three.blobs[0].open(blob_id)


def test_a_deleted_blob_goes_everywhere(three: Cluster) -> None:
    """So that its room is free on every node."""
    blob_ids = [*three.blobs[0].store_all("STANDARD", [b"a", b"b"]), write(three.blobs[0], b"c")]
    wait_until(
        lambda: all(len(node.own.list_ids(None, 9)) == 3 for node in three.nodes),
        timeout_s=WAIT_S_MAX,
    )

    for blob_id in blob_ids:
        three.blobs[2].delete(blob_id)

    wait_until(
        lambda: not any(node.own.list_ids(None, 9) for node in three.nodes), timeout_s=WAIT_S_MAX
    )


def test_an_aborted_blob_leaves_nothing(three: Cluster) -> None:
    """Neither here nor where it was on its way to."""
    writer = three.blobs[0].create("STANDARD", 4 * MIB)
    writer.write(_data(2 * MIB))
    writer.abort()

    blob_id = write(three.blobs[0], b"next")

    wait_until(
        lambda: all(_has(node, blob_id, b"next") for node in three.nodes), timeout_s=WAIT_S_MAX
    )
    assert all(len(node.own.list_ids(None, 9)) == 1 for node in three.nodes)


def _shake_hands(listening: socket.socket, tls: ssl.SSLContext) -> None:
    """With whoever connects, and leaves it at that until the socket is shut down."""
    taken = []
    with suppress(OSError):
        while True:
            taken.append(tls.wrap_socket(listening.accept()[0], server_side=True))
    for each in taken:
        each.close()


@pytest.mark.parametrize("shakes_hands", [False, True])
def test_a_member_that_hangs_costs_one_short_wait(three: Cluster, *, shakes_hands: bool) -> None:
    """It takes connections, and says nothing."""
    node, other = three.nodes[:2]
    with socket.create_server((HOST, 0)) as silent:
        shaking = threading.Thread(target=_shake_hands, args=(silent, node.tls[0]))
        if shakes_hands:
            shaking.start()
        port = silent.getsockname()[1]
        clients = [client_of("silent", port, node.tls[1]), other.client()]
        members = members_of(node.name, clients)
        blobs = ReplicatedBlobs(node.own, members, SystemThreads(), SystemRandom(), SystemClock())
        data = _data(12 * MIB)
        began_s = CLOCK.monotonic_s()
        try:
            blob_ids = [write(blobs, data)]
            first_s = CLOCK.monotonic_s() - began_s
            wait_until(lambda: clients[0].is_unreachable, timeout_s=WAIT_S_MAX)
            node.own.delete(blob_ids[0])
            assert read(blobs, blob_ids[0]) == data
            blobs.store_all("STANDARD", [b"small"])
        finally:
            for client in clients:
                client.close()
            silent.shutdown(socket.SHUT_RDWR)
            if shakes_hands:
                shaking.join(WAIT_S_MAX)
    assert first_s < SYNC_TIMEOUT_S, "the request must not wait for the peer's response"


@pytest.mark.parametrize(
    ("copy_count", "level", "away_count", "is_taken"),
    [
        (2, DurabilityLevel.DURABLE, 1, True),
        (3, DurabilityLevel.DURABLE, 1, False),
        (2, DurabilityLevel.REPLICATED, 2, False),
        (5, DurabilityLevel.REPLICATED, 2, True),
        (5, DurabilityLevel.REPLICATED, 3, False),
        (5, DurabilityLevel.LOCAL, 4, True),
    ],
)
def test_a_level_asks_for_its_part_of_the_copies_there_are_to_be(
    tmp_path: Path, copy_count: int, level: DurabilityLevel, away_count: int, *, is_taken: bool
) -> None:
    """More than half, or all; on three nodes or, for five copies, on five."""
    with running_cluster(tmp_path, max(3, copy_count), Redundancy(level, fragments=None)) as made:
        names = [node.name for node in made.nodes]
        made.set_nodes(names, policy=Policy(replica_count=copy_count, is_nested=True))
        for node in made.nodes[-away_count:]:
            node.stop()
        # A node is known to be away once something has failed.
        with suppress(DeviceUnavailableError):
            write(made.blobs[0], b"first")
        with nullcontext() if is_taken else pytest.raises(DeviceUnavailableError):
            blob_id = write(made.blobs[0], b"data")
            assert read(made.blobs[0], blob_id) == b"data"
