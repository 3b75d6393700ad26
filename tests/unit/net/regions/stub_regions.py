"""Stub nodes of a peer region, and a client of that region."""

from __future__ import annotations

from contextlib import ExitStack, contextmanager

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
