"""A write is acknowledged only by nodes that will still exist when its blob is needed."""

from types import SimpleNamespace

import pytest

from rucket.cluster.blobs.census import take_census
from rucket.cluster.blobs.replicated_blobs import DurabilityLevel, Redundancy
from rucket.cluster.members import LEAVING_GRACE_S, Members
from rucket.model.errors import WriteQuorumError
from rucket.model.records import ClusterNode, NodeState
from rucket.store.blobs.devices.device_flags import DeviceFlag
from tests.unit.cluster.loopback_cluster import running_cluster, write

MIB = 1024 * 1024


@pytest.mark.parametrize(
    ("level", "up_count"), [(DurabilityLevel.LOCAL, 0), (DurabilityLevel.REPLICATED, 1)]
)
def test_a_leaving_node_does_not_count_its_own_replica(tmp_path, level, up_count):
    with running_cluster(tmp_path, 4, Redundancy(level)) as cluster:
        names = [node.name for node in cluster.nodes]
        cluster.set_nodes(names, leaving=names[:1])
        write(cluster.blobs[0], b"accepted")
        for node in cluster.nodes[1 + up_count :]:
            node.stop()

        with pytest.raises(WriteQuorumError):
            write(cluster.blobs[0], b"refused")


def test_an_upload_fails_if_its_holders_have_left_meanwhile(tmp_path):
    with running_cluster(tmp_path, 6) as cluster:
        writer = cluster.blobs[0].create("STANDARD", 2 * MIB)
        writer.write(bytes(2 * MIB))
        names = [node.name for node in cluster.nodes]
        cluster.set_nodes(names, leaving=names[3:])

        with pytest.raises(WriteQuorumError):
            writer.finish()


def test_a_node_counts_for_a_short_time_after_it_has_begun_to_leave():
    clock = SimpleNamespace(monotonic_s=lambda: 100.0)
    nodes = [ClusterNode("a", "a"), ClusterNode("b", "b")]
    leaving = [nodes[0], ClusterNode("b", "b", state=NodeState.LEAVING)]
    running, started_later = (Members("a", lambda node: node, clock=clock) for _ in range(2))
    running.update(nodes)
    running.update(leaving)
    started_later.update(leaving)

    assert running.count_staying({"a", "b"}) == 2
    assert started_later.count_staying({"a", "b"}) == 1

    clock.monotonic_s = lambda: 100.0 + LEAVING_GRACE_S
    running.update([*leaving, ClusterNode("c", "c")])
    assert running.count_staying({"a", "b"}) == 1


def test_a_cached_segment_of_a_lost_device_provides_no_redundancy(tmp_path):
    with running_cluster(tmp_path) as cluster:
        node = cluster.nodes[0]
        (blob_id,) = node.own.store_all("STANDARD", [b"packed"])
        node.own.open(blob_id).close()
        node.marks.set_flag(0, DeviceFlag.LOST, str(node.directory), "unmounted")

        for asking, members in zip(cluster.nodes, cluster.members, strict=True):
            assert take_census(asking.own, members, [blob_id])[0].fragment_numbers == {}
