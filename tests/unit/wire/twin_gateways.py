"""Two gateways of one node, of which only one has immediate reads and caches.

Requests pass through the real HTTP connection, over a transport that collects the bytes.
"""

from __future__ import annotations

import asyncio
import hashlib
import re
from dataclasses import dataclass, field, replace
from ipaddress import ip_network

import msgspec

from rucket.net.http.connection import Connection
from rucket.net.http.proxied_client import ProxyHeaderResult
from rucket.net.http.response_head import render_response_head
from rucket.net.http.server import HttpServer
from rucket.store.index.caching_reader import CachingIndexReader
from rucket.store.index.change_tracking import ChangeTrackingIndex
from rucket.store.index.row_versions import SIZE_BYTES, RowVersions
from rucket.wire.app import make_app
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers
from tests.unit.fakes import ALICE, SETTINGS, FakeCommits, Node
from tests.unit.in_process_client import HOST, Client
from tests.unit.net.http.serving import LIMITS, WAIT_S_MAX, refuse

PROXY = "10.9.9.9"
AS_ALICE = SigningCredentials(ALICE.access_key_id, ALICE.secret_access_key)


@dataclass(frozen=True)
class Read:
    """A request. Without credentials, it is anonymous."""

    target: str
    credentials: SigningCredentials | None = AS_ALICE
    method: str = "GET"
    headers: dict[str, str] = field(default_factory=dict)
    address: str = "10.0.0.1"
    skew_ms: int = 0

    def encode(self, now_ms):
        headers = {"host": HOST, **self.headers}
        if self.credentials is not None:
            path, _, query = self.target.encode().partition(b"?")
            request = SignedRequest(self.method, path, query, headers)
            digest = hashlib.sha256().hexdigest()
            headers |= sign_headers(request, self.credentials, now_ms + self.skew_ms, digest)
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        return f"{self.method} {self.target} HTTP/1.1\r\n{lines}\r\n".encode()


class _Transport(asyncio.Transport):
    def __init__(self, address, written):
        super().__init__({"peername": (address, 50000)})
        self._written = written

    def write(self, data):
        self._written += data

    def pause_reading(self):
        pass

    def can_write_eof(self):
        return False

    is_closing = can_write_eof

    def abort(self):
        self._written += b"aborted"

    resume_reading = close = pause_reading


class _CountingIndex:
    """Counts the operations that immediate reads run."""

    def __init__(self, index):
        self._index, self.run_count = index, 0

    def begin(self):
        self.run_count += 1
        self._index.begin()

    def __getattr__(self, name):
        return getattr(self._index, name)


class Gateway:
    """An HTTP server and its application.

    Attributes:
        served_by: ``application``, ``operation`` or ``cache``, for the last request.
        fallback: why the application served the last request.
    """

    def __init__(self, context, *, is_immediate):
        self.context, self.has_lease, self.served_by = context, True, ""
        self.reports, self.written = asyncio.Queue(), bytearray()
        self.application = make_app(context, self)
        self.server = HttpServer(self._serve, refuse, LIMITS, context.clock, context.upload_memory)
        self._connections, self.fallback, self.jump_ms = {}, "", 0
        self._index = _CountingIndex(context.index.recording_reader() if is_immediate else None)
        if is_immediate:
            self.server.immediate_responder = self.application.immediate_reads(
                self._index, render_response_head, lambda: self.has_lease, lambda: self.jump_ms
            )

    @property
    def run_count(self):
        """The number of operations that immediate reads have started."""
        return self._index.run_count

    def finished(self, report):
        self.reports.put_nowait(report)

    def crashed(self, request_id, operation, error):
        raise AssertionError(f"{operation} {request_id} crashed") from error

    async def _serve(self, scope, receive, send):
        self.served_by = "application"
        await self.application(scope, receive, send)

    def connection(self, address="10.0.0.1"):
        if address not in self._connections:
            connection = self._connections[address] = Connection(self.server)
            if address == PROXY:
                result = ProxyHeaderResult(
                    client=(PROXY, 50000), tls=None, consumed=b"", is_from_proxy=True
                )
                connection.set_proxy_header(result, [ip_network(PROXY)])
            connection.connection_made(_Transport(address, self.written))
        return self._connections[address]

    def feed(self, data, address="10.0.0.1"):
        connection = self.connection(address)
        connection.get_buffer(-1)[: len(data)] = data
        connection.buffer_updated(len(data))

    async def next_report(self):
        async with asyncio.timeout(WAIT_S_MAX):
            return await self.reports.get()

    async def exchange(self, read):
        """Returns the response and the report, without the random request ID."""
        self.served_by, run_count = "", self._index.run_count
        self.written.clear()
        self.server.date.refresh()
        self.feed(read.encode(self.context.clock.wall_ms()), read.address)
        report = await self.next_report()
        if not self.served_by:
            self.served_by = "cache" if self._index.run_count == run_count else "operation"
        assert re.fullmatch("[0-9A-F]{16}", report.request_id)
        response = bytes(self.written).replace(report.request_id.encode(), b"ID")
        self.fallback = report.fallback
        return response, msgspec.structs.replace(report, request_id="", fallback="")

    async def close(self):
        for connection in self._connections.values():
            connection.connection_lost(None)
        await asyncio.sleep(0)


class Twins:
    """The two gateways. Writes use the gateway without caches, and only the other gets `ports`."""

    def __init__(self, settings=SETTINGS, peer_regions=(), **ports):
        node, self.row_versions = Node(settings), RowVersions(bytearray(SIZE_BYTES))
        self.clock = node.clock
        self.index = ChangeTrackingIndex(node.index, self.row_versions)
        self.context = replace(node.gateway, commits=FakeCommits(self.index, self.clock))
        self.context = replace(self.context, peer_regions=dict(peer_regions))
        self.plain = Gateway(self.context, is_immediate=False)
        cached = replace(self.context, index=CachingIndexReader(node.index, self.row_versions))
        cached = replace(cached, **ports)
        self.caching = Gateway(cached, is_immediate=True)

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        await self.plain.close()
        await self.caching.close()

    async def write(self, method, target, body=b"", headers=None):
        """Sends a request as Alice, and returns the response."""
        client = Client(self.plain.application, ALICE, self.clock.wall_ms())
        response = await client.request(method, target, body, headers)
        await self.plain.next_report()
        return response

    async def read(self, read):
        """Returns the status, after checking that both gateways respond and report the same."""
        expected = await self.plain.exchange(read)
        assert await self.caching.exchange(read) == expected, (read, self.caching.served_by)
        assert self.caching.fallback != "unexpected", read
        return expected[1].status

    async def cache(self, read):
        """Repeats a successful read until the cache serves it."""
        for _ in range(100):
            assert await self.read(read) < 400
            if self.caching.served_by == "cache":
                return
        raise AssertionError(f"{read} is never cached")
