"""The layout of one machine keeps its promise for every number of disks."""

from __future__ import annotations

from collections import Counter
from itertools import combinations

import pytest

from rucket.cluster.blobs.replicated_blobs import DurabilityLevel
from rucket.cluster.log.voters import target_voter_count
from rucket.cluster.machine_layout import (
    DISK_COUNT_MAX,
    DISK_COUNT_MIN,
    MachineLayout,
    grown_layout,
    layout_for,
)
from rucket.cluster.placement import DEFAULT_REPLICA_COUNT, ClusterMap, Policy, shape
from rucket.model.records import ClusterNode

_COUNTS = range(DISK_COUNT_MIN, DISK_COUNT_MAX + 1)
_HISTORIES = [
    *((count, count) for count in (*range(3, 19), 24, 33, 64)),
    *((3, 4), (3, 5), (3, 12), (4, 5), (4, 6), (4, 8), (5, 6), (6, 7), (7, 9), (8, 12), (16, 20)),
]
"""The number of disks with which a store is created, and the number after it has grown."""


def _map_of(layout: MachineLayout, *, is_per_disk: bool) -> ClusterMap:
    nodes = [
        ClusterNode(name, "", weight=len(disks), disk_count=len(disks))
        for name, disks in layout.nodes.items()
    ]
    return ClusterMap(nodes, Policy(is_nested=True, is_per_disk=is_per_disk))


def test_the_layouts_of_existing_stores_do_not_change() -> None:
    found = [f"{len(each.nodes)}:{each.profile}" for each in map(layout_for, range(3, 17))]

    assert " ".join(found) == (
        "3:2+1 3:2+2 3:3+2 5:3+3 6:4+3 5:4+4 5:5+4 5:6+4 6:7+4 6:8+4 7:9+4 7:10+4 8:11+4 8:12+4"
    )
    assert layout_for(5).nodes == {"node-1": (0, 3), "node-2": (1, 4), "node-3": (2,)}


@pytest.mark.parametrize("count", _COUNTS)
def test_acknowledged_metadata_and_replicas_survive_the_promised_failures(count: int) -> None:
    layout = layout_for(count)
    tolerated_count = 2 if count >= 6 else 1
    voter_count = target_voter_count(len(layout.nodes))
    majority = voter_count // 2 + 1
    is_durable = layout.level is DurabilityLevel.DURABLE
    replica_count = DEFAULT_REPLICA_COUNT if is_durable else DEFAULT_REPLICA_COUNT // 2 + 1

    assert sorted(disk for disks in layout.nodes.values() for disk in disks) == [*range(count)]
    assert layout.tolerated_count == tolerated_count
    assert voter_count - tolerated_count >= majority > tolerated_count
    assert len(layout.nodes) - tolerated_count >= replica_count > tolerated_count


@pytest.mark.parametrize("is_per_disk", [True, False], ids=["per disk", "before agreement"])
@pytest.mark.parametrize(("first_count", "count"), _HISTORIES)
def test_large_blobs_stay_readable_whichever_disks_fail(
    first_count: int, count: int, *, is_per_disk: bool
) -> None:
    layout = layout_for(first_count)
    layout = grown_layout(layout, count) if count > first_count else layout
    cluster_map = _map_of(layout, is_per_disk=is_per_disk)
    profile = cluster_map.profile_for(layout.profile)
    if is_per_disk:
        assert profile == layout.profile
    if profile is None:
        return  # The blobs are replicated.
    blob_shape = shape(profile.fragment_count, cluster_map.slot_count_for(profile))

    for group in range(0, 4096, 512):
        shares = Counter(cluster_map.fragment_holders_in(group, blob_shape))
        assert all(shares[name] <= len(disks) for name, disks in layout.nodes.items())
        for failed in combinations(range(count), layout.tolerated_count):
            remaining = sum(
                max(0, shares[name] - len(set(disks) & set(failed)))
                for name, disks in layout.nodes.items()
                if disks[0] not in failed
            )
            assert remaining >= profile.data_count, failed


@pytest.mark.parametrize("count", _COUNTS)
def test_blobs_written_during_a_failure_tolerate_as_many_nodes_afterwards(count: int) -> None:
    layout = layout_for(count)
    cluster_map = _map_of(layout, is_per_disk=True)

    for profile in cluster_map.profiles_for(layout.profile):
        assert cluster_map.tolerance(profile).node_count >= layout.tolerated_count, profile


@pytest.mark.parametrize("first_count", [3, 4, 5, 6, 7, 8, 12, 16, 24])
def test_growth_lowers_neither_the_tolerance_nor_the_space(first_count: int) -> None:
    first = layout_for(first_count)
    for step in (1, 2, 5):
        before = first
        for count in range(first_count + step, DISK_COUNT_MAX + 1, step):
            after = grown_layout(before, count)

            assert after.tolerated_count >= before.tolerated_count
            assert after.profile.parity_count >= before.profile.parity_count
            assert after.usable_disk_count >= before.usable_disk_count
            assert len(after.nodes) <= 8
            for name, disks in before.nodes.items():
                assert after.nodes[name][: len(disks)] == disks
            before = after


def test_two_more_disks_double_the_space_of_four() -> None:
    assert grown_layout(layout_for(4), 6).usable_disk_count == 2 * layout_for(4).usable_disk_count
