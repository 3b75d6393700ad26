"""One faulty node does not hide the other nodes of its region."""

from __future__ import annotations

import pytest

from rucket.model.errors import RegionRejectedError
from tests.unit.net.regions.stub_regions import BATCH, SECRET, Node, region, request_counts


def test_a_node_with_a_wrong_secret_is_skipped_and_receives_nothing():
    nodes = Node(secret=SECRET[::-1]), Node()
    with region(*nodes) as client:
        client.send_changes(BATCH)
    assert request_counts(nodes) == [0, 1]


def test_a_wrong_secret_is_reported_if_no_node_responds():
    with (
        region(Node(secret=SECRET[::-1]), Node(secret=SECRET[::-1])) as client,
        pytest.raises(RegionRejectedError, match=r"geo\.secret"),
    ):
        client.send_changes(BATCH)


@pytest.mark.parametrize("status", [409, 500, 503, 507])
def test_a_refused_call_reaches_a_node_that_accepts_it(status):
    nodes = Node(status), Node(secret=SECRET[::-1]), Node(status), Node()
    with region(*nodes) as client:
        client.send_changes(BATCH)
    assert request_counts(nodes) == [1, 0, 1, 1]


def test_a_node_that_keeps_refusing_changes_is_left_although_it_responds_to_handshakes():
    nodes = Node(503), Node()
    with region(*nodes) as client:
        for _ in range(5):
            client.handshake("eu")
            client.send_changes(BATCH)
    assert request_counts(nodes) == [2, 5]


def test_a_node_keeps_its_uploads_after_isolated_refusals():
    nodes = Node(), Node()
    with region(*nodes) as client:
        for status in (503, 200, 503, 200):
            nodes[0].status = status
            client.send_changes(BATCH)
    assert request_counts(nodes) == [4, 2]


def test_a_refused_piece_goes_to_no_other_node():
    nodes = Node(503), Node()
    with region(*nodes) as client, pytest.raises(RegionRejectedError, match="503"):
        client.send_piece("0" * 48, bytes(16), 1, b"data")
    assert request_counts(nodes) == [1, 0]


def test_a_region_that_refuses_everywhere_gets_few_throttled_calls_and_reports_the_first_reason():
    nodes, sizes = (Node(507), Node(404), *(Node(503) for _ in range(3))), []
    with (
        region(*nodes, wait_s=lambda size: sizes.append(size) or 0.0) as client,
        pytest.raises(RegionRejectedError, match="out of space"),
    ):
        client.send_changes(BATCH)
    assert request_counts(nodes) == [1, 1, 1, 1, 0]
    assert len(sizes) == 4
