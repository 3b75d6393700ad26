"""Placement of several fragments per node."""

import random
from collections import Counter

import pytest

from rucket.cluster.capacity import reencoding, usable_space
from rucket.cluster.erasure import Profile
from rucket.cluster.placement import (
    ClusterMap,
    FragmentsPer,
    Policy,
    Rule,
    nodes_hold_subset,
    shape,
)
from rucket.daemon.membership.cluster_nodes import wants_disks
from rucket.model.identifiers.slot_ids import SLOT_COUNT_MAX, blob_of, slot_ids, slot_of
from rucket.model.records import AgreedPlacement, ClusterNode, PlacementChoice
from rucket.runtime.system import SystemRandom
from rucket.store.blobs import blob_ids

PREFERRED = Profile(8, 4)
PER_NODE = Policy(is_nested=True)
PER_DISK = Policy(is_nested=True, is_per_disk=True)


def map_of(disk_counts, policy=PER_DISK, locations=None):
    nodes = [
        ClusterNode(f"n{n}", "", locations[n] if locations else "", disk_count=count)
        for n, count in enumerate(disk_counts)
    ]
    return ClusterMap(nodes, policy)


@pytest.mark.parametrize(
    ("disk_counts", "profile", "tolerance"),
    [
        ((4, 4, 4), "8+4", (1, 4)),
        ((12, 12, 12), "8+4", (1, 4)),
        ((3, 3, 3), "6+3", (1, 3)),
        ((2, 2, 2), "4+2", (1, 2)),
        ((1, 1, 1), "None", (2, 2)),
        ((2, 1, 1), "2+2", (1, 2)),
        ((4, 4, 2), "6+4", (1, 4)),
        ((1, 1, 1, 1), "2+2", (2, 2)),
        ((4, 4, 4, 4), "8+4", (1, 4)),
        ((2,) * 6, "8+4", (2, 4)),
        ((4,) * 12, "8+4", (4, 4)),
    ],
)
def test_the_profile_follows_the_disks(disk_counts, profile, tolerance):
    cluster_map = map_of(disk_counts)

    chosen = cluster_map.profile_for(PREFERRED)

    assert str(chosen) == profile
    assert cluster_map.tolerance(chosen) == tolerance


def test_enough_nodes_keep_one_fragment_per_node():
    assert map_of((4,) * 12).slot_count_for(PREFERRED) == 1


def test_disks_change_nothing_until_the_cluster_agrees():
    plain, with_disks = map_of((1,) * 5, PER_NODE), map_of((4,) * 5, PER_NODE)

    assert with_disks.profile_for(PREFERRED) == Profile(3, 2)
    for cluster_map in (with_disks, map_of((4,) * 5)):
        for group in range(100):
            assert cluster_map.fragment_holders_in(group, 5) == plain.fragment_holders_in(group, 5)
            assert cluster_map.holders_in(group) == plain.holders_in(group)


@pytest.mark.parametrize("seed", range(40))
def test_no_node_or_zone_gets_more_fragments_than_it_can_lose(seed):
    source = random.Random(seed)
    disk_counts = [source.choice((1, 1, 2, 3, 4, 8, 24)) for _ in range(source.randint(3, 9))]
    zones = [f"zone={n % 3}" for n in range(len(disk_counts))] if seed % 2 else None
    policy = PER_DISK._replace(rule=Rule.ZONE_AWARE if zones else Rule.REPLICATED)
    cluster_map = map_of(disk_counts, policy, zones)

    for profile in cluster_map.profiles_for(source.choice((PREFERRED, Profile(16, 16)))):
        blob_shape = shape(profile.fragment_count, cluster_map.slot_count_for(profile))
        holders = cluster_map.fragment_holders_in(source.randrange(4096), blob_shape)

        assert "" not in holders
        numbers = [int(name[1:]) for name in holders]
        assert all(count <= disk_counts[n] for n, count in Counter(numbers).items())
        domains = Counter(n % 3 if zones else n for n in numbers)
        assert max(domains.values()) <= profile.parity_count


def test_the_conversion_doubles_the_usable_space_of_three_nodes():
    before, after = map_of((4, 4, 4), PER_NODE), map_of((4, 4, 4))
    space = dict.fromkeys(("n0", "n1", "n2"), 1000)

    assert usable_space(before, PREFERRED, space).size_bytes == 1000
    assert usable_space(after, PREFERRED, space).size_bytes == 2000
    assert reencoding(before, after, PREFERRED) == ("replicas", "8+4")
    assert reencoding(after, before, PREFERRED) == ("8+4", "replicas")


def test_three_nodes_with_several_disks_hold_only_a_share():
    choice = PlacementChoice("replicated", 3, is_per_disk=True)

    assert nodes_hold_subset(3, choice, 6)
    assert not nodes_hold_subset(3, choice, 3)
    assert not nodes_hold_subset(3, PlacementChoice("replicated", 3), 6)


@pytest.mark.parametrize(("data_count", "parity_count"), [(2, 2), (8, 4), (16, 16)])
@pytest.mark.parametrize("slot_count", [2, SLOT_COUNT_MAX])
def test_the_files_of_a_blob_sort_directly_after_it(data_count, parity_count, slot_count):
    blob_id = blob_ids.new_coded_blob_id(3, data_count, parity_count, SystemRandom(), slot_count)

    file_ids = slot_ids(blob_id)

    assert sorted({blob_id, *file_ids}) == [blob_id, *file_ids]
    assert [slot_of(each) for each in (blob_id, *file_ids)] == [None, *range(slot_count)]
    assert {blob_of(each) for each in (blob_id, *file_ids)} == {blob_id}
    assert {blob_ids.coding_of(each) for each in file_ids} == {(data_count, parity_count)}


def test_only_a_new_cluster_uses_its_disks_without_being_asked():
    per_node, per_disk = (PlacementChoice("replicated", 3, each) for each in (False, True))
    auto = FragmentsPer.AUTO

    assert wants_disks(auto, AgreedPlacement(), is_new=True)
    assert wants_disks(auto, AgreedPlacement(per_disk), is_new=False)
    assert wants_disks(FragmentsPer.DISK, AgreedPlacement(per_node), is_new=False)
    assert not wants_disks(auto, AgreedPlacement(), is_new=False)
    assert not wants_disks(auto, AgreedPlacement(per_node), is_new=True)
    assert not wants_disks(auto, AgreedPlacement(None, {"old": per_node}), is_new=True)
    assert not wants_disks(FragmentsPer.NODE, AgreedPlacement(per_disk), is_new=True)
