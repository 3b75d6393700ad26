"""Clients receive clear wording for the rejection messages that are stored in the index."""

import pytest

from rucket.model.errors import RegionNeedsNode, S3Error
from rucket.model.records import ClusterNode
from rucket.service.commits import committed
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.commands import ChangeClusterNode
from rucket.state.outcomes import Rejected
from rucket.state.rules import cluster_rules
from rucket.state.rules.entity_rules import UNSTORABLE
from tests.unit.fakes import FakeIndex


def _client_message(rejected):
    with pytest.raises(S3Error) as raised:
        committed(rejected)
    assert raised.value.code == rejected.code
    return raised.value.message


@pytest.mark.parametrize(
    ("extra_nodes", "stored", "shown"),
    [
        (
            [],
            "Without a, 2 nodes would be left; a cluster needs 3. Add another one first.",
            "Removing node a would leave 2 nodes, but a cluster needs 3. Add another node first.",
        ),
        (
            [ClusterNode("d", "")],
            (
                "Without a, 2 nodes would be left; a cluster needs 3. Start d first; a node counts "
                "some seconds after its start."
            ),
            (
                "Removing node a would leave 2 nodes, but a cluster needs 3. Start d first. A new "
                "node takes a few seconds to join the cluster."
            ),
        ),
        (
            [ClusterNode("d", "", has_joined=True, may_vote=False)],
            (
                "a is one of 3 voters, and no other node may become a voter. Add a node that may "
                "vote first."
            ),
            (
                "Node a is one of 3 voters, and no other node is eligible to replace it. Add a "
                "node with `rucket cluster add-node --voter` first."
            ),
        ),
    ],
)
def test_a_refused_removal_keeps_its_stored_text_and_is_reworded(extra_nodes, stored, shown):
    nodes = [ClusterNode(name, "", has_joined=True) for name in "abc"] + extra_nodes

    assert cluster_rules.node_removal_refusal(nodes, nodes[0], NEWEST_CLUSTER_VERSION) == stored
    assert _client_message(Rejected(RegionNeedsNode.code, stored)) == shown


def test_the_node_limit_mentions_removed_nodes(monkeypatch):
    monkeypatch.setattr(cluster_rules, "CLUSTER_NODES_MAX", 0)
    command = ChangeClusterNode(bytes(16), "a", address="10.0.0.1:9002")

    rejected = cluster_rules.change_node(command, 1, FakeIndex())

    assert "limit of 0 nodes, which includes removed nodes" in _client_message(rejected)


def test_an_unsupported_record_asks_to_finalize_the_upgrade():
    assert "finalize it" in _client_message(UNSTORABLE)


def test_other_messages_are_unchanged():
    message = "User with name a already exists."

    assert _client_message(Rejected("EntityAlreadyExists", message)) == message
