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


def started(*regions: Region, **options) -> Regions:
    found = Regions(regions, active=regions[0], **options)
    found.report_changes()
    return found


def set_health(regions: Regions, changed: Node, *states: str) -> None:
    for state in states:
        changed.is_healthy = state == "up"
        regions.report_changes()


def test_clients_use_one_region_until_it_has_no_healthy_node() -> None:
    near, also_near, far = node(1, is_fit=False), node(2), node(3)
    regions = started(Region("near", (near, also_near)), Region("far", (far,)))

    assert ports(regions) == [2, 1]
    set_health(regions, also_near, "down")
    assert ports(regions) == [3]


def test_readiness_alone_does_not_bring_clients_back() -> None:
    near, far = node(1), node(2)
    regions = started(Region("near", (near,)), Region("far", (far,)))

    set_health(regions, near, "down", "up")
    assert ports(regions) == [2]
    set_health(regions, far, "down")
    assert ports(regions) == [1]


def test_clients_stay_in_their_region_while_all_regions_are_down() -> None:
    near, far = node(1), node(2)
    regions = started(Region("near", (near,)), Region("far", (far,)))

    set_health(regions, near, "down")
    set_health(regions, far, "down")

    assert ports(regions) == [2]


def test_a_failover_avoids_a_region_that_has_just_returned() -> None:
    nodes = node(1), node(2), node(3)
    regions = started(*(Region(str(each.port), (each,)) for each in nodes))

    set_health(regions, nodes[0], "down", "up")
    set_health(regions, nodes[1], "down")

    assert ports(regions) == [3]


def test_the_probation_doubles_while_a_region_keeps_failing() -> None:
    now_s, near = [0.0], Region("near", (node(1),))
    regions = started(near, Region("far", (node(2),)), now_s=lambda: now_s[0])
    assert not regions.is_on_probation(near)

    probations_s = []
    for uptime_s in (*[30] * 7, 600):
        now_s[0] += uptime_s
        set_health(regions, near.nodes[0], "down", "up")
        probations_s.append(regions.probation_s(near))

    assert probations_s == [10, 20, 40, 80, 160, 320, 320, 10]
    assert regions.is_on_probation(near)
    now_s[0] += 10
    assert not regions.is_on_probation(near)


def test_clients_are_spread_over_the_nodes_of_a_region() -> None:
    """Whoever serves fewest is next, also while many connect at once."""
    nodes = (node(1), node(2), node(3))
    regions = started(Region("eu", nodes))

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
