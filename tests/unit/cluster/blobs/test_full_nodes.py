"""Writes avoid full nodes."""

from __future__ import annotations

import random
from contextlib import suppress

import pytest

from rucket.cluster.blobs.repair_backlog import ClusterRepairBacklog
from rucket.cluster.blobs.replicated_blobs import Redundancy
from rucket.cluster.blobs.widening import WideningPolicy
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import StorageFullError, WriteQuorumError
from rucket.model.messages.node_space import AMPLE_BYTES, advertised_bytes
from rucket.net.cluster import peer_liveness
from rucket.ports.cluster import NodeReport
from rucket.runtime.system import SystemClock
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.blobs.devices import device_space
from tests.support.polling import wait_until
from tests.unit.cluster.loopback_cluster import WAIT_S_MAX, read, running_cluster, write

MIB = 1024 * 1024
SMALL, LARGE = (random.Random(0).randbytes(size) for size in (100_000, 2 * MIB))


@pytest.fixture
def full(monkeypatch):
    """The names of the nodes whose disks are full."""
    names = set()
    monkeypatch.setattr(
        OsDisk, "free_bytes", lambda _, path: 0 if names & set(path.split("/")) else 1 << 40
    )
    monkeypatch.setattr(device_space, "FREE_BYTES_AGE_S_MAX", 0.0)
    monkeypatch.setattr(peer_liveness, "HEARTBEAT_S", 0.0)
    return names


def _set_full(cluster, full, *numbers):
    """Fills the given nodes, and waits until the heartbeats of node 0 have reported that."""
    full.clear()
    full.update(f"node-{number}" for number in numbers)

    def is_known():
        cluster.members[0].peers[0]._watch.check()
        for peer in cluster.clients[0]:
            peer.check(None)
        return all((peer.name in full) == (not peer.space_bytes) for peer in cluster.clients[0])

    wait_until(is_known, timeout_s=WAIT_S_MAX)


def _wait_for_holders(cluster, blob_id, expected):
    def holders():
        found = set()
        for number, node in enumerate(cluster.nodes):
            with suppress(FileNotFoundError):
                node.own.open(blob_id).close()
                found.add(number)
        return found

    wait_until(lambda: holders() == expected, timeout_s=WAIT_S_MAX)


def test_replicas_go_to_the_nodes_with_free_space(tmp_path, full):
    with running_cluster(tmp_path, 5) as cluster:
        _set_full(cluster, full, 3, 4)
        blobs = cluster.blobs[0]

        streamed = [write(blobs, data) for data in (SMALL, LARGE, LARGE, LARGE)]
        unsized = write(blobs, LARGE, is_sized=False)
        for blob_id in (*streamed, unsized, *blobs.store_all("STANDARD", [SMALL] * 5)):
            _wait_for_holders(cluster, blob_id, {0, 1, 2})

        _set_full(cluster, full)
        _wait_for_holders(cluster, write(blobs, LARGE), {0, 1, 2, 3, 4})


@pytest.mark.parametrize("number", [0, 3])
@pytest.mark.slow
def test_a_blob_stays_erasure_coded_if_one_holder_is_full(tmp_path, full, number):
    with running_cluster(tmp_path, 5) as cluster:
        _set_full(cluster, full, number)

        blob_id = write(cluster.blobs[0], LARGE)

        assert coding_of(blob_id) == (3, 2)
        _wait_for_holders(cluster, blob_id, {0, 1, 2, 3, 4} - {number})
        assert read(cluster.blobs[number], blob_id) == LARGE


@pytest.mark.slow
def test_a_node_is_avoided_only_for_blobs_that_do_not_fit(tmp_path):
    with running_cluster(tmp_path, 3) as cluster:
        peer = cluster.clients[0][1]
        peer._watch.remove(peer)
        peer.space_bytes = MIB

        _wait_for_holders(cluster, write(cluster.blobs[0], SMALL), {0, 1, 2})
        _wait_for_holders(cluster, write(cluster.blobs[0], LARGE), {0, 1})


def test_a_full_node_stores_its_clients_blobs_on_other_nodes(tmp_path, full):
    with running_cluster(tmp_path, 5) as cluster:
        _set_full(cluster, full, 0, 4)
        blobs = cluster.blobs[0]

        written = [(write(blobs, data), data) for data in (b"", SMALL, LARGE)]
        written += zip(blobs.store_all("STANDARD", [SMALL, b"x"]), [SMALL, b"x"], strict=True)

        for blob_id, data in written:
            _wait_for_holders(cluster, blob_id, {1, 2, 3})
            assert read(blobs, blob_id) == data


def test_a_skipped_local_replica_does_not_count_toward_the_quorum(tmp_path, full):
    with running_cluster(tmp_path, 3) as cluster:
        _set_full(cluster, full, 0)
        writer = cluster.blobs[0].create("STANDARD", None)
        full.add("node-2")

        with pytest.raises(WriteQuorumError):
            writer.write(SMALL)
            writer.finish()
        writer.abort()


@pytest.mark.slow
def test_writes_fail_and_nodes_are_not_writable_without_a_quorum_of_free_space(tmp_path, full):
    with running_cluster(tmp_path, 3) as cluster:
        backlog = ClusterRepairBacklog(cluster.members[0], NodeReport, dict, cluster.nodes[0].own)
        _set_full(cluster, full, 0, 1)

        assert backlog.writable_nodes() == {"node-2"}
        with pytest.raises(StorageFullError):
            write(cluster.blobs[0], SMALL)

        _set_full(cluster, full, 1, 2)
        assert backlog.writable_nodes() == {"node-0"}
        with pytest.raises(WriteQuorumError):
            write(cluster.blobs[0], SMALL)


@pytest.mark.slow
def test_widening_starts_again_when_space_returns(tmp_path, full):
    with running_cluster(tmp_path, 5) as cluster:
        widening = WideningPolicy(cluster.members[0], Redundancy(), SystemClock(), 0, None)
        before = widening.stable_period()

        _set_full(cluster, full, 3, 4)
        assert widening.stable_period() is None

        _set_full(cluster, full)
        assert widening.stable_period() not in (None, before)


@pytest.mark.parametrize("space_bytes", [-5, 0, 1, 1000, 3 * MIB + 1, 1 << 50])
def test_advertised_space_is_rounded_down_by_at_most_a_quarter(space_bytes):
    exact_bytes = min(max(space_bytes, 0), AMPLE_BYTES)

    assert 0.75 * exact_bytes <= advertised_bytes(space_bytes) <= exact_bytes
