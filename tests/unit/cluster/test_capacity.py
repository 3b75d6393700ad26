"""The usable capacity of a cluster, and the re-encoding that a change of its nodes causes."""

from __future__ import annotations

import pytest

from rucket.cluster.capacity import reencoding, usable_space
from rucket.cluster.erasure import Profile
from rucket.cluster.placement import ClusterMap, Policy
from rucket.model.records import ClusterNode

DEFAULT = Profile(8, 4)


def _map(*weights):
    nodes = [ClusterNode(f"n{number}", "", weight=it) for number, it in enumerate(weights)]
    return ClusterMap(nodes, Policy(is_nested=True))


def _space(*sizes):
    return {f"n{number}": size for number, size in enumerate(sizes)}


def test_the_smallest_node_is_the_limit_if_every_node_holds_a_fragment():
    space = _space(1000, 1000, 1000, 100, 120)

    assert usable_space(_map(10, 10, 10, 1, 1), DEFAULT, space) == (300, "n3")
    assert usable_space(_map(1, 1, 1), DEFAULT, _space(500, 400, 600)) == (400, "n1")


def test_weights_count_if_there_are_more_nodes_than_holders():
    space = _space(1000, 1000, 1000, 100, 100)

    unweighted = usable_space(_map(1, 1, 1, 1, 1), None, space)
    weighted = usable_space(_map(10, 10, 10, 1, 1), None, space)

    assert unweighted.size_bytes == pytest.approx(100 / 0.6, rel=0.1)
    assert weighted.size_bytes > 2 * unweighted.size_bytes


def test_the_capacity_is_unknown_if_a_node_has_not_reported():
    assert usable_space(_map(1, 1, 1), DEFAULT, _space(1, 1)) is None


@pytest.mark.parametrize(
    ("before", "after", "preferred", "expected"),
    [
        (3, 4, DEFAULT, ("replicas", "2+2")),
        (4, 5, DEFAULT, ("2+2", "3+2")),
        (5, 4, DEFAULT, ("3+2", "2+2")),
        (4, 3, DEFAULT, ("2+2", "replicas")),
        (12, 13, DEFAULT, None),
        (13, 12, DEFAULT, None),
        (4, 5, None, None),
    ],
)
def test_a_change_of_the_profile_rewrites_large_objects(before, after, preferred, expected):
    assert reencoding(_map(*[1] * before), _map(*[1] * after), preferred) == expected
