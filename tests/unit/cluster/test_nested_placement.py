"""Copies and fragments over hosts in racks in zones."""

from __future__ import annotations

from collections import Counter
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.cluster.blobs.replicated_blobs import DEFAULT_PROFILE
from rucket.cluster.erasure import Profile, profile_for
from rucket.cluster.placement import GROUP_COUNT, LEVELS, ClusterMap, Policy, Rule, parse_location
from rucket.model.names import BlobId
from rucket.model.records import ClusterNode

IDS = [BlobId(b"\xb1\0" + group.to_bytes(2, "big") + bytes(12)) for group in range(GROUP_COUNT)]
SOME_IDS = IDS[::16]
ZONE_AWARE = Policy(Rule.ZONE_AWARE, is_nested=True)

locations = st.tuples(
    st.sampled_from(["zone=a", "zone=b", "zone=c", "zone=d"]),
    st.sampled_from(["rack=1", "rack=2", "rack=3", ""]),
    st.sampled_from(["host=x", "host=y", ""]),
).map(lambda parts: ",".join(filter(None, parts)))
topologies = st.lists(locations, min_size=1, max_size=20).map(
    lambda places: [
        ClusterNode(f"node-{number}", "", place, 1 + number % 3)
        for number, place in enumerate(places)
    ]
)


def _racks(*node_counts: int, rack_count: int = 2) -> list[ClusterNode]:
    """So many nodes in each zone."""
    return [
        ClusterNode(f"node-{zone}-{number}", "", f"zone={zone},rack={number % rack_count}")
        for zone, count in enumerate(node_counts)
        for number in range(count)
    ]


def _domains(nodes: list[ClusterNode]) -> dict[str, tuple[str, ...]]:
    """Where each node is, the largest failure domain first."""
    found: dict[str, tuple[str, ...]] = {}
    for node in nodes:
        location, path = parse_location(node.location), [node.name]
        for level in reversed(LEVELS[1:]):
            path.append(f"{level}={location[level]}" if level in location else path[-1])
        found[node.name] = (*reversed(path[1:]),)
    return found


def _check_even(nodes: list[ClusterNode], chosen: list[str]) -> None:
    """No failure domain has two more than another one beside it that has room."""
    domains = _domains(nodes)
    for depth in range(len(LEVELS)):
        sizes = Counter((*domains[node.name], node.name)[: depth + 1] for node in nodes)
        counts = Counter((*domains[name], name)[: depth + 1] for name in chosen)
        for domain, size in sizes.items():
            beside = [counts[other] for other in sizes if other[:-1] == domain[:-1]]
            assert counts[domain] == size or counts[domain] >= max(beside) - 1


@given(topologies, st.sampled_from(SOME_IDS), st.integers(2, 5))
def test_copies_are_spread_evenly_at_each_level(
    nodes: list[ClusterNode], blob_id: BlobId, copy_count: int
) -> None:
    """And so are those that the next nodes have instead."""
    cluster_map = ClusterMap(nodes, Policy(Rule.ZONE_AWARE, copy_count, is_nested=True))
    ranked = list(cluster_map.ranked(blob_id))
    assert sorted(ranked) == sorted(node.name for node in nodes)
    assert cluster_map.holders(blob_id) == ranked[:copy_count]
    for count in range(len(nodes) + 1):
        _check_even(nodes, ranked[:count])


@given(topologies, st.sampled_from(SOME_IDS), st.integers(2, 24))
def test_fragments_are_spread_evenly_at_each_level(
    nodes: list[ClusterNode], blob_id: BlobId, count: int
) -> None:
    """No node has two, and as many have one as can."""
    holders = ClusterMap(nodes, ZONE_AWARE).fragment_holders(blob_id, count)
    named = [name for name in holders if name]
    assert len(holders) == count
    assert len(named) == len(set(named)) == min(len(nodes), count)
    _check_even(nodes, named)


@given(topologies, st.sampled_from(SOME_IDS))
def test_the_loss_of_a_zone_leaves_enough_fragments(
    nodes: list[ClusterNode], blob_id: BlobId
) -> None:
    """Wherever there are several zones, and for less room than copies take."""
    cluster_map = ClusterMap(nodes, ZONE_AWARE)
    profile = cluster_map.profile_for(DEFAULT_PROFILE)
    if profile is None:
        return
    assert cluster_map.can_place(profile)
    assert profile.fragment_count < 3 * profile.data_count
    zones = {name: path[0] for name, path in _domains(nodes).items()}
    holders = cluster_map.fragment_holders(blob_id, profile.fragment_count)
    shares = Counter(zones[name] for name in holders)
    if len(set(zones.values())) > 1:
        assert profile.fragment_count - max(shares.values()) >= profile.data_count


@pytest.mark.parametrize(
    ("node_counts", "profile"),
    [
        ((4, 4, 4), "8+4"),
        ((5, 5, 5), "8+4"),
        ((3, 3, 3), "6+3"),
        ((2, 2, 2), "4+2"),
        ((6, 6), "4+4"),
        ((2, 2), "2+2"),
        ((1, 1, 1), None),
        ((9, 1), None),
        ((12,), "8+4"),
    ],
)
def test_fragments_need_no_zone_for_each(node_counts: tuple[int, ...], profile: str | None) -> None:
    """As many lie in one as may be lost. In a single zone, racks are what may be."""
    found = ClusterMap(_racks(*node_counts, rack_count=3), ZONE_AWARE).profile_for(DEFAULT_PROFILE)
    assert (None if found is None else str(found)) == profile


@given(st.integers(1, 40), st.integers(2, 16), st.integers(2, 16))
def test_nodes_that_are_lost_one_by_one_have_the_fragments_they_had(
    node_count: int, data_count: int, parity_count: int
) -> None:
    """Whatever was asked for."""
    wanted = Profile(data_count, parity_count)
    nodes = [ClusterNode(f"node-{number}", "") for number in range(node_count)]
    found = ClusterMap(nodes, Policy(is_nested=True)).profile_for(wanted)
    assert found == profile_for(wanted, node_count)


def test_who_wants_more_copies_gets_more_parity() -> None:
    """Fragments bear the loss of as many nodes, and take less room still."""
    nodes = [ClusterNode(f"node-{number}", "") for number in range(6)]
    profiles = {
        copy_count: ClusterMap(nodes, Policy(Rule.REPLICATED, copy_count, True)).profile_for(  # noqa: FBT003
            DEFAULT_PROFILE
        )
        for copy_count in (2, 3, 4, 5)
    }
    assert profiles == {2: (4, 2), 3: (4, 2), 4: (3, 3), 5: (2, 4)}


def test_two_copies_share_no_rack_while_others_are_free() -> None:
    """Two zones of three racks have room for three copies in different ones."""
    nodes = _racks(6, 6, rack_count=3)
    domains = _domains(nodes)
    cluster_map = ClusterMap(nodes, ZONE_AWARE)
    for blob_id in IDS[::4]:
        holders = cluster_map.holders(blob_id)
        assert len({domains[name][0] for name in holders}) == 2
        assert len({domains[name][:2] for name in holders}) == 3


@pytest.mark.parametrize(
    ("node_counts", "share_max"), [((4, 4, 4), 0.11), ((10, 10, 10), 0.05), ((3, 3, 3, 3), 0.11)]
)
def test_a_node_that_comes_moves_little(node_counts: tuple[int, ...], share_max: float) -> None:
    """Of copies and of fragments."""
    nodes = _racks(*node_counts)
    before = ClusterMap(nodes, ZONE_AWARE)
    after = before.with_nodes([*nodes, ClusterNode("new", "", "zone=0,rack=0")])
    copies = fragments = 0
    for blob_id in SOME_IDS:
        copies += len(set(after.holders(blob_id)) - set(before.holders(blob_id)))
        pairs = zip(
            before.fragment_holders(blob_id, 12), after.fragment_holders(blob_id, 12), strict=True
        )
        fragments += sum(one != other for one, other in pairs)
    assert copies / (3 * len(SOME_IDS)) < share_max
    assert fragments / (12 * len(SOME_IDS)) < share_max


@pytest.mark.parametrize(
    ("rule", "location"), [(Rule.REPLICATED, "zone={},rack=1"), (Rule.ZONE_AWARE, "zone={}")]
)
def test_a_cluster_that_goes_over_to_it_moves_only_what_lies_together(
    rule: Rule, location: str
) -> None:
    """Nothing, where no failure domain has others in it."""
    nodes = [
        ClusterNode(f"node-{number}", "", location.format(number % 5), 1 + number % 2)
        for number in range(11)
    ]
    before = ClusterMap(nodes, Policy(rule))
    after = ClusterMap(nodes, Policy(rule, is_nested=True))
    for blob_id in SOME_IDS:
        assert before.ranked(blob_id) == after.ranked(blob_id)
        for count in (5, 12) if rule is Rule.REPLICATED else (3,):
            holders = before.fragment_holders(blob_id, count)
            assert holders == after.fragment_holders(blob_id, count)


def test_nodes_get_their_share_by_weight() -> None:
    """In racks that are alike, to a fifth."""
    nodes = [
        ClusterNode(f"node-{number}", "", f"rack={number % 4}", 1 + number // 4 % 2)
        for number in range(16)
    ]
    cluster_map = ClusterMap(nodes, Policy(Rule.RACK_AWARE, is_nested=True))
    copies = Counter(name for each in IDS[::2] for name in cluster_map.holders(each))
    fragments = Counter(name for each in IDS[::2] for name in cluster_map.fragment_holders(each, 4))
    for counts in (copies, fragments):
        ratios = sorted(counts[node.name] / node.weight for node in nodes)
        assert ratios[-1] / ratios[0] < 1.2


def test_a_level_that_a_location_leaves_out_is_the_next_smaller_one() -> None:
    """A rack without a zone is lost as a whole, too."""
    nodes = [ClusterNode(f"node-{number}", "", f"rack={number // 2}") for number in range(6)]
    cluster_map = ClusterMap(nodes, ZONE_AWARE)
    for blob_id in SOME_IDS:
        racks = [int(name[-1]) // 2 for name in cluster_map.holders(blob_id)]
        assert all(one != other for one, other in pairwise(sorted(racks)))
