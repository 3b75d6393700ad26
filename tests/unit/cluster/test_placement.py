"""Which nodes keep what."""

from __future__ import annotations

import hashlib
import os
import subprocess
import sys
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.cluster.blobs.replicated_blobs import DEFAULT_PROFILE
from rucket.cluster.placement import (
    DEFAULT_REPLICA_COUNT,
    GROUP_COUNT,
    ClusterMap,
    Policy,
    Rule,
    group_of,
    parse_location,
)
from rucket.cluster.straws import sip_hash
from rucket.model.names import BlobId
from rucket.model.records import ClusterNode, NodeState

IDS = [BlobId(b"\xb1\0" + group.to_bytes(2, "big") + bytes(12)) for group in range(GROUP_COUNT)]

RELEASED_DIGEST = "be16c9b0b4ce512572db6b9595c2f58d5f37f4b914ddd8eee7a1b883c88ff28e"


def _nodes(count: int) -> list[ClusterNode]:
    return [
        ClusterNode(f"node-{number}", "", f"zone={'abc'[number % 3]},rack={number % 6}")
        for number in range(count)
    ]


def _released_nodes(count: int, zone_count: int, rack_count: int) -> list[ClusterNode]:
    """Some of which don't say where they are."""
    places = [
        (f"zone={number % zone_count}" * (number % 5 != 4), f"rack={number % rack_count}")
        for number in range(count)
    ]
    return [
        ClusterNode(f"node-{number}", "", ",".join(filter(None, place)), 1 + number % 3)
        for number, place in enumerate(places)
    ]


def test_placement_without_a_policy_of_the_cluster_is_that_of_released_versions() -> None:
    """Side by side with them, a node that computed other keepers would remove copies that others
    count on.
    """
    digest = hashlib.sha256()
    for counts in ((0, 1, 1), (1, 1, 1), (5, 3, 6), (7, 2, 3), (12, 3, 4), (20, 7, 5)):
        for rule in Rule:
            cluster_map = ClusterMap(_released_nodes(*counts), Policy(rule))
            for blob_id in IDS[::401]:
                digest.update(" ".join(cluster_map.ranked(blob_id)).encode())
                for count in (4, 6, 12):
                    digest.update(" ".join(cluster_map.fragment_holders(blob_id, count)).encode())
    assert digest.hexdigest() == RELEASED_DIGEST


@pytest.mark.skipif(sys.hash_info.algorithm != "siphash13", reason="this Python has another hash")
def test_the_hash_is_siphash_1_3() -> None:
    """As Python's own, with a key of zeros."""
    texts = [bytes(range(length)) for length in range(1, 40)]
    program = f"print([hash(text) % 2**64 for text in {texts}])"
    environment = {**os.environ, "PYTHONHASHSEED": "0"}
    shown = subprocess.check_output([sys.executable, "-c", program], env=environment)
    assert shown.decode().strip() == str([sip_hash(text) for text in texts])


def test_every_node_gets_its_share() -> None:
    """By weight, to a tenth."""
    nodes = [ClusterNode(f"node-{number}", "", weight=1 + number % 2) for number in range(12)]
    counts = Counter(name for blob_id in IDS for name in ClusterMap(nodes).holders(blob_id))
    ratios = [counts[node.name] / node.weight for node in nodes]
    # Who weighs twice as much can't be drawn twice for one blob, and so gets a little less.
    assert max(ratios) / min(ratios) < 1.3


@pytest.mark.parametrize("count", [3, 5, 11])
def test_who_comes_takes_its_share_and_no_more(count: int) -> None:
    """Copies move to it alone; fragments little more than have to."""
    before, after = ClusterMap(_nodes(count)), ClusterMap([*_nodes(count), ClusterNode("new", "")])
    moved = 0
    for blob_id in IDS:
        moved_here = set(after.holders(blob_id)) - set(before.holders(blob_id))
        assert moved_here <= {"new"}
        moved += len(moved_here)
    ideal = len(IDS) * DEFAULT_REPLICA_COUNT / (count + 1)
    assert moved == pytest.approx(ideal, rel=0.1)


def test_fragments_stay_where_they_are_when_another_node_goes() -> None:
    """But for its own, and some that had to give way before."""
    before, after = ClusterMap(_nodes(12)), ClusterMap(_nodes(11))
    pairs = [
        pair
        for blob_id in IDS
        for pair in zip(
            before.fragment_holders(blob_id, 6), after.fragment_holders(blob_id, 6), strict=True
        )
    ]
    assert sum(one != other for one, other in pairs) / len(pairs) < 2 / 12


@given(st.integers(1, 14), st.integers(2, 14), st.sampled_from(Rule), st.sampled_from(IDS))
def test_no_node_has_two_fragments(
    node_count: int, count: int, rule: Rule, blob_id: BlobId
) -> None:
    """And as many have one as can."""
    holders = ClusterMap(_nodes(node_count), Policy(rule)).fragment_holders(blob_id, count)
    named = [name for name in holders if name]
    assert len(holders) == count
    assert len(named) == len(set(named)) == min(node_count, count)


def test_copies_are_in_different_zones_where_there_are_enough() -> None:
    """Racks of the same name in two zones are two."""
    zones = {node.name: parse_location(node.location)["zone"] for node in _nodes(9)}
    cluster_map = ClusterMap(_nodes(9), Policy(Rule.ZONE_AWARE))
    for blob_id in IDS:
        assert len({zones[name] for name in cluster_map.holders(blob_id)}) == 3
    assert cluster_map.profile_for(DEFAULT_PROFILE) is None, "three zones may be lost one by one"
    assert ClusterMap(_nodes(9), Policy(Rule.RACK_AWARE)).profile_for(DEFAULT_PROFILE) == (4, 2)


def test_who_leaves_gets_nothing() -> None:
    """Nor does who has no weight."""
    nodes = [*_nodes(4), ClusterNode("leaving", "", state=NodeState.LEAVING)]
    assert "leaving" not in ClusterMap(nodes).ranked(IDS[0])


@pytest.mark.parametrize("text", ["zone", "zone=", "street=7", "zone=a b"])
def test_what_is_no_location_is_refused(text: str) -> None:
    """With an example."""
    with pytest.raises(ValueError, match="zone=a,rack=7"):
        parse_location(text)


def test_a_group_follows_from_the_random_bytes_of_an_id() -> None:
    """All are reached."""
    assert {group_of(blob_id) for blob_id in IDS} == set(range(GROUP_COUNT))
