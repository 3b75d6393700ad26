"""Which handshakes show that a node has not run with a database."""

import pytest

from rucket.cluster.consensus.messages import Handshake
from rucket.cluster.log.awaited_nodes import AwaitedNodes
from rucket.cluster.log.consensus_state import forget_cluster
from rucket.disk.os_disk import OsDisk


@pytest.fixture
def awaited(tmp_path):
    return AwaitedNodes(OsDisk(), str(tmp_path / "consensus"))


def test_only_a_node_with_its_own_metadata_counts_as_present(awaited):
    handshakes = {
        "intact": Handshake("intact/1", (), 9),
        "empty": Handshake("empty/1", (), 0),
        "lost": Handshake("lost/1", (), 1, had_data=True),
    }

    assert "metadata: down, empty, lost." in awaited.problem([*handshakes, "down"], handshakes)
    assert awaited.problem(["intact"], handshakes) == ""


def test_a_node_that_leaves_its_cluster_stops_waiting(awaited, tmp_path):
    awaited.save(["one", "two"])

    forget_cluster(OsDisk(), str(tmp_path / "consensus"))

    assert awaited.load() is None
