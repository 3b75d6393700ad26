"""A region is reachable as long as one of its nodes responds."""

import asyncio
import threading
from contextlib import closing

from rucket.model.messages.region_messages import Batch, BatchResponse, encode_message
from rucket.net.clients.http_client import HttpClient
from rucket.net.cluster.member_identity import MemberIdentity, server_name
from rucket.net.regions.region_client import CONNECT_TIMEOUT_S, RegionClient
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock
from rucket.service.geo.sending import peers
from tests.support.stub_server import StubHandler, StubServer

SECRET = "a secret of the whole deployment"


class Healthy(StubHandler):
    def do_POST(self):
        self.read_body()
        body = encode_message(BatchResponse(()))
        self.send_response(200)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def test_a_silent_node_does_not_make_its_region_unreachable(monkeypatch):
    monkeypatch.setattr(peers, "RESPONSE_TIMEOUT_S", 20.0)
    released, silent_calls, clock = threading.Event(), [], SystemClock()

    class Silent(StubHandler):
        def do_POST(self):
            silent_calls.append(self.path)
            released.wait(60)

    async def ask_twice(client):
        with closing(AsyncioTasks(2)) as tasks:
            peer = peers.Peer(client, tasks, tasks, tasks)
            try:
                return [await peer.ask(client.send_changes, Batch("eu", (), ())) for _ in range(2)]
            finally:
                released.set()

    own, other = (MemberIdentity(name, SECRET, clock, "regions") for name in ("eu", "us"))
    with StubServer(Silent, tls=other.server) as a, StubServer(Healthy, tls=other.server) as b:
        urls = [f"https://127.0.0.1:{each.server_port}" for each in (a, b)]
        nodes = [
            HttpClient(url, CONNECT_TIMEOUT_S, own.client, server_name("us"), clock) for url in urls
        ]
        with closing(RegionClient("us", nodes, lambda _: 0.0)) as client:
            assert asyncio.run(ask_twice(client)) == [BatchResponse(())] * 2
    assert len(silent_calls) <= 1, "the second call goes to the node that has responded"


def test_a_used_up_bandwidth_limit_does_not_make_a_region_unreachable(monkeypatch):
    monkeypatch.setattr(peers, "RESPONSE_TIMEOUT_S", 20.0)
    clock, charged_bytes = SystemClock(), []

    def wait_s(size_bytes):
        charged_bytes.append(size_bytes)
        return 3600.0

    async def ask(client):
        with closing(AsyncioTasks(2)) as tasks, closing(client):
            peer = peers.Peer(client, tasks, tasks, tasks)
            return await peer.ask(client.send_changes, Batch("eu", (), ()))

    own, other = (MemberIdentity(name, SECRET, clock, "regions") for name in ("eu", "us"))
    with StubServer(Healthy, tls=other.server) as server:
        url = f"https://127.0.0.1:{server.server_port}"
        node = HttpClient(url, CONNECT_TIMEOUT_S, own.client, server_name("us"), clock)
        assert asyncio.run(ask(RegionClient("us", [node], wait_s))) == BatchResponse(())
    assert sum(charged_bytes) > 0
