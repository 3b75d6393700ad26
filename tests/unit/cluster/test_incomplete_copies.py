"""Re-encoding after the loss of nodes, while another node cannot store its fragments."""

import pytest

from rucket.cluster import stripe_layout
from rucket.cluster.blobs.census import Census
from rucket.cluster.members import Members, holders_of, slots_of
from rucket.cluster.placement import Policy
from rucket.cluster.slots import node_of
from rucket.model.records import ClusterNode
from rucket.runtime.system import SystemRandom
from rucket.store.blobs.blob_ids import new_coded_blob_id


@pytest.mark.parametrize(
    ("node_count", "is_old_hidden", "is_replaced"),
    [
        pytest.param(8, False, True, id="only the copy survives a node"),
        pytest.param(9, False, True, id="both blobs survive a node"),
        pytest.param(10, False, False, id="equal spare fragments but fewer spare nodes"),
        pytest.param(10, True, False, id="an old fragment may return"),
    ],
)
def test_an_incomplete_copy_must_survive_as_many_nodes_as_a_blob_at_risk(
    monkeypatch, node_count, is_old_hidden, is_replaced
):
    members = Members("node-0", lambda node: node)
    nodes = [ClusterNode(f"node-{number}", "", disk_count=2) for number in range(node_count)]
    members.update(nodes, Policy(is_nested=True, is_per_disk=True))
    old, new = (new_coded_blob_id(0, 8, 4, SystemRandom(), slots) for slots in (1, 4))
    holders = holders_of(members.map, new)
    full = max(holders, key=holders.count)

    def census(blob_id, without):
        slots = enumerate(slots_of(members.map, blob_id))
        return Census(blob_id, {slot: n for n, slot in slots if slot and node_of(slot) != without})

    found = [census(new, full), census(old, full if is_old_hidden else None)]
    monkeypatch.setattr(stripe_layout, "take_census", lambda *_: found)

    assert stripe_layout.StripeLayoutCheck(None, members).is_as_safe(new, old) == is_replaced
