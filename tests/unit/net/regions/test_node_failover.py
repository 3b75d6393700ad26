"""One faulty node does not hide the other nodes of its region."""

from __future__ import annotations

from contextlib import ExitStack, contextmanager

import pytest

from rucket.model.errors import RegionRejectedError
from rucket.model.messages.region_messages import (
    PROTOCOL_VERSION,
    Batch,
    BatchResponse,
    RegionHandshake,
    encode_message,
)
from rucket.model.messages.region_versions import OLDEST_REGION_VERSION
from rucket.net.clients.http_client import HttpClient
from rucket.net.clients.outbound_proxy import DIRECT
from rucket.net.cluster.member_identity import MemberIdentity, server_name
from rucket.net.regions.region_client import CONNECT_TIMEOUT_S, RegionClient
from rucket.runtime.system import SystemClock
from tests.support.stub_server import StubHandler, StubServer

SECRET = "a secret of the whole deployment"
BATCH = Batch("eu", (), ())


class Node:
    """Responds to handshakes, and gives every other request the status `status`."""

    def __init__(self, status=200, secret=SECRET, version=OLDEST_REGION_VERSION):
        self.version = version
        self.status, self.secret, self.request_count = status, secret, 0

    def server(self):
        node = self

        class Handler(StubHandler):
            def do_GET(self):
                identity = PROTOCOL_VERSION, "us", "us", 0
                handshake = RegionHandshake(*identity, cluster_version=node.version)
                self._respond(200, encode_message(handshake))

            def do_POST(self):
                self.read_body()
                node.request_count += 1
                accepted = encode_message(BatchResponse(()))
                self._respond(node.status, accepted if node.status == 200 else b"%d" % node.status)

            def do_PUT(self):
                self.do_POST()

            def _respond(self, status, body):
                self.send_response(status)
                self.send_header("content-length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

        identity = MemberIdentity("us", self.secret, SystemClock(), "regions")
        return StubServer(Handler, tls=identity.server)


@contextmanager
def region(*nodes, wait_s=lambda _: 0.0):
    tls = MemberIdentity("eu", SECRET, SystemClock(), "regions").client
    with ExitStack() as stack:
        ports = [stack.enter_context(node.server()).server_port for node in nodes]
        urls = [f"https://127.0.0.1:{port}" for port in ports]
        clients = [
            HttpClient(url, CONNECT_TIMEOUT_S, tls, server_name("us"), proxies=DIRECT)
            for url in urls
        ]
        client = RegionClient("us", clients, wait_s)
        stack.callback(client.close)
        yield client


def request_counts(nodes):
    return [node.request_count for node in nodes]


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
