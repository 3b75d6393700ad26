"""The further failures that a cluster survives, and its usable space with unequal disks."""

import itertools
import random
from collections import Counter

import pytest

from rucket.cluster.capacity import usable_space
from rucket.cluster.erasure import Profile
from rucket.cluster.placement import ClusterMap, Policy, shape
from rucket.cluster.tolerance import Margin, NodeCondition, new_layouts, tolerance
from rucket.model.identifiers.slot_ids import StripeLayout
from rucket.model.records import ClusterNode

PREFERRED = Profile(8, 4)
WHOLE = NodeCondition()


def map_of(*disk_counts):
    nodes = [
        ClusterNode(name, "", disk_count=n) for name, n in zip("abcdef", disk_counts, strict=False)
    ]
    return ClusterMap(nodes, Policy(is_nested=True, is_per_disk=True))


def measure(cluster_map, *old_layouts, default=WHOLE, **conditions):
    """A condition of None means that the node is down. The first three nodes are voters."""
    conditions = {node.name: default for node in cluster_map.nodes} | conditions
    up = {name: each for name, each in conditions.items() if each is not None}
    layouts = [*new_layouts(cluster_map, PREFERRED), *old_layouts]
    return tolerance(cluster_map, layouts, up, dict.fromkeys("abc", True))


def test_replicated_objects_limit_the_disks_and_erasure_coded_objects_limit_the_nodes():
    found = measure(map_of(4, 4, 4))

    assert (found.erasure_coded, found.replicated) == (Margin(1, 4), Margin(2, 2))
    assert (found.nodes, found.disks, found.metadata_nodes) == (1, 2, 1)


def test_one_missing_fragment_leaves_no_node_to_spare():
    found = measure(map_of(4, 4, 4), a=NodeCondition(fragment_gap=1))

    assert (found.erasure_coded, found.nodes, found.disks) == (Margin(0, 3), 0, 2)


def test_a_node_that_is_down_leaves_no_disk_to_spare():
    found = measure(map_of(4, 4, 4), c=None)

    assert (found.nodes, found.disks, found.replicated) == (0, 0, Margin(1, 1))


def test_a_disk_with_the_data_directory_takes_its_node_with_it():
    found = measure(map_of(4, 4, 4), default=NodeCondition(shares_metadata_disk=True))

    assert (found.erasure_coded, found.disks) == (Margin(1, 1), 1)


def test_the_quorum_limits_the_disks_only_if_data_disks_hold_the_metadata():
    shared = NodeCondition(shares_metadata_disk=True)

    assert measure(map_of(1, 1, 1)).erasure_coded is None
    assert measure(map_of(1, 1, 1)).disks == 2
    assert measure(map_of(1, 1, 1), default=shared).disks == 1


def test_the_weakest_stored_layout_counts():
    assert measure(map_of(4, 4, 4), StripeLayout(4, 2, 2)).erasure_coded == Margin(1, 2)
    assert measure(map_of(4, 4, 4), StripeLayout(2, 2, 1)).erasure_coded == Margin(1, 1)


@pytest.mark.parametrize("disk_counts", [(2, 2, 2), (3, 2, 1), (2, 2, 1, 1), (1, 1, 1, 1, 1)])
def test_every_combination_of_the_tolerated_failures_leaves_blobs_readable(disk_counts):
    cluster_map, rng = map_of(*disk_counts), random.Random(1)
    (layout,) = new_layouts(cluster_map, PREFERRED)
    blob_shape = shape(layout.data_count + layout.parity_count, layout.slot_count)
    for _ in range(30):
        gaps = {node.name: int(rng.random() < 0.15) for node in cluster_map.nodes}
        conditions = {name: NodeCondition(fragment_gap=gap) for name, gap in gaps.items()}
        margin = measure(cluster_map, **conditions).erasure_coded
        held = Counter(cluster_map.fragment_holders_in(rng.randrange(4096), blob_shape)) - Counter(
            gaps
        )
        spare_count = max(0, held.total() - layout.data_count)

        assert margin.disks <= spare_count
        for lost in itertools.combinations(gaps, margin.nodes):
            assert sum(held[name] for name in lost) <= spare_count


def test_the_smallest_disk_limits_the_space_if_every_disk_gets_a_fragment():
    space = {"a": [100] * 4, "b": [100] * 4, "c": [1000, 100, 100, 10]}

    assert usable_space(map_of(4, 4, 4), PREFERRED, space) == (80, "c")
    assert usable_space(map_of(4, 4, 4), None, space) == (400, "a")
