"""Where the next client goes."""

import logging
from typing import TYPE_CHECKING, cast

import pytest

from rucket_platform.front.regions import Node, Region, Regions

if TYPE_CHECKING:
    from rucket_platform.front.relay import RelayConnection


def node(port: int, *, is_fit: bool = True) -> Node:
    return Node(f"http://127.0.0.1:{port}", "127.0.0.1", port, is_healthy=is_fit)


def ports(regions: Regions) -> list[int]:
    return [candidate.port for candidate in regions.candidates()]


def test_the_nearest_region_with_a_fit_node_comes_first() -> None:
    """Nodes that aren't fit are the last resort, the nearest of them first."""
    near, also_near, far = node(1, is_fit=False), node(2), node(3)
    regions = Regions((Region("near", (near, also_near)), Region("far", (far,))))

    assert ports(regions) == [2, 3, 1]
    also_near.mark_unhealthy()
    assert ports(regions) == [3, 1, 2]


def test_a_region_that_is_just_back_is_left_alone_for_a_while() -> None:
    """Unless there is no other one; one that was never gone has nothing to catch up on."""
    now_s = [0.0]
    near, far = node(1), node(2)
    regions = Regions((Region("near", (near,)), Region("far", (far,))), 60, lambda: now_s[0])

    regions.report_changes()
    assert ports(regions) == [1, 2]
    for near.is_healthy in (False, True):
        regions.report_changes()
    assert ports(regions) == [2, 1]
    far.is_healthy = False
    assert ports(regions) == [1, 2]
    far.is_healthy = True
    now_s[0] = 60

    assert ports(regions) == [1, 2]


def test_clients_are_spread_over_the_nodes_of_a_region() -> None:
    """Whoever serves fewest is next, also while many connect at once."""
    nodes = (node(1), node(2), node(3))
    regions = Regions((Region("eu", nodes),))

    for number in range(7):
        regions.track_connection(regions.candidates()[0], cast("RelayConnection", number))
    assert sorted(len(one.connections) for one in nodes) == [2, 2, 3]
    nodes[1].connections.clear()

    assert ports(regions)[0] == 2


def test_one_check_that_differs_changes_nothing() -> None:
    """Two in a row do; only a refused connection and the first check of all count at once."""
    one = node(1, is_fit=False)

    seen = []
    for is_ready in (True, False, True, False, False, True, False, True, True):
        one.record_check(is_ready=is_ready)
        seen.append(one.is_healthy)
    assert seen == [True, True, True, True, False, False, False, False, True]
    one.mark_unhealthy()

    assert not one.is_healthy


def test_a_line_of_log_tells_that_a_region_goes_or_comes(caplog: pytest.LogCaptureFixture) -> None:
    """Once each, and not while another of its nodes serves."""
    caplog.set_level(logging.INFO)
    nodes = (node(1), node(2))
    regions = Regions((Region("eu", nodes),))

    for changed, is_ready in ((0, False), (1, False), (1, True), (0, True)):
        nodes[changed].is_healthy = is_ready
        regions.report_changes()

    assert [record.getMessage() for record in caplog.records] == [
        "region eu is up",
        "region eu is down: none of its nodes is ready",
        "region eu is up",
    ]
