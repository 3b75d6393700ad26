"""A blob on nodes that a reader has not yet heard of is unavailable, and not lost."""

from contextlib import closing

import pytest

from rucket.cluster.blobs.replicated_blobs import DurabilityLevel, Redundancy
from rucket.model.errors import CorruptionError, DataDirectoryError, DeviceUnavailableError
from rucket.model.records import ClusterNode
from tests.unit.cluster.loopback_cluster import read, running_cluster, write

_REPLICATED, _CODED = b"data", bytes(2_000_000)


@pytest.fixture
def cluster(tmp_path):
    with running_cluster(tmp_path, 4, Redundancy(level=DurabilityLevel.DURABLE)) as made:
        made.members[0].read_nodes = lambda: [ClusterNode(it.name, it.name) for it in made.nodes]
        yield made


@pytest.mark.parametrize("data", [_REPLICATED, _CODED], ids=["replicated", "coded"])
@pytest.mark.parametrize("has_local_copy", [False, True])
def test_a_blob_is_unavailable_until_its_nodes_are_known(cluster, data, has_local_copy):
    blob_id = write(cluster.blobs[0], data)
    if not has_local_copy:
        cluster.nodes[0].own.delete(blob_id)
    cluster.set_nodes(["node-0"])

    if has_local_copy and data == _REPLICATED:
        assert read(cluster.blobs[0], blob_id) == data
    else:
        with pytest.raises(DeviceUnavailableError, match=r"just joined.*node-1, node-2, node-3"):
            read(cluster.blobs[0], blob_id)

    cluster.set_nodes(node.name for node in cluster.nodes)
    assert read(cluster.blobs[0], blob_id) == data


def test_a_reader_does_not_count_nodes_that_became_known_after_it_was_opened(cluster):
    blob_id = write(cluster.blobs[0], _CODED)
    cluster.set_nodes(["node-0"])

    with closing(cluster.blobs[0].open(blob_id)) as reader:
        cluster.set_nodes(node.name for node in cluster.nodes)
        with pytest.raises(DeviceUnavailableError):
            reader.read(0, 1)


def test_an_outage_does_not_read_the_index(cluster):
    blob_id = write(cluster.blobs[0], _CODED)
    cluster.members[0].read_nodes = pytest.fail
    for node in cluster.nodes[1:]:
        node.stop()

    with pytest.raises(DeviceUnavailableError, match="cannot be reached"):
        read(cluster.blobs[0], blob_id)


def _fail():
    raise DataDirectoryError("there is no index")


@pytest.mark.parametrize("has_index", [True, False])
def test_a_loss_is_reported_if_no_further_node_is_known(cluster, has_index):
    blob_id = write(cluster.blobs[0], _CODED)
    if not has_index:
        cluster.members[0].read_nodes = _fail

    for node in cluster.nodes[1:]:
        node.own.delete(blob_id)
    with pytest.raises(CorruptionError):
        read(cluster.blobs[0], blob_id)

    cluster.nodes[0].own.delete(blob_id)
    with pytest.raises(FileNotFoundError):
        read(cluster.blobs[0], blob_id)
