"""Three simulated regions whose gateways coordinate as they do in production.

Replication streams and gateways use separate links, so a test can stall replication and still let
gateways reach each other. That is the worst case of replication lag.
"""

from __future__ import annotations

import base64
import hashlib
import re
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rucket.model.messages.backlog_messages import BacklogQuery, BacklogReport
from rucket.model.messages.conflict_messages import ErasureReply, ErasureRequest
from rucket.model.messages.key_messages import WriteDecision
from rucket.model.messages.region_messages import (
    FORWARDED_HEADER,
    PATH,
    decode_message,
    encode_message,
)
from rucket.ports.asgi import IS_OVER_CONNECTION_LIMIT
from rucket.service.context import HostNames
from rucket.service.geo.requests.coordination import RegionCoordinator
from rucket.service.geo.requests.global_writes import GlobalWrites
from rucket.service.geo.requests.region_commits import RegionCommits
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.service.geo.sending.peers import Peer
from rucket.wire.app import make_app
from rucket.wire.internode.region_server import RegionsApp
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import sign_headers
from tests.simulation.geo.agreement import RegionsDisagreeError, difference, shown
from tests.simulation.geo.region_world import RegionWorld, all_settled
from tests.simulation.geo.ways import TasksWithWays, Way, Ways
from tests.simulation.http_exchange import HttpRequest, HttpResponse, exchange
from tests.simulation.s3_client import HOST
from tests.simulation.world import CREDENTIALS
from tests.simulation.world_settings import WorldSettings
from tests.simulator.process import Process, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine, Mapping

    from rucket.model.messages.key_messages import ConditionalWrite
    from rucket.ports.asgi import Application, Receive, Scope, Send
    from rucket.ports.index import IndexReader
    from rucket.ports.regions import ForwardedRequest
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.service.encryption.object_encryption import ObjectEncryption
    from rucket.wire.s3.protocol.request_observer import RequestObserver

NAMES = ("ap", "eu", "us")
ALL_LINKS = frozenset((one, other) for one in NAMES for other in NAMES if one != other)
_POLLS_MAX = 120


class _Forwarded:
    """A forwarded request and its response: the `ForwardedStream` and `ForwardedResponse` ports."""

    wants_body = True

    def __init__(self, send: Callable[[bytes], Awaitable[HttpResponse]]) -> None:
        self._send = send
        self._body = b""
        self.status = 0
        self.headers: list[tuple[str, str]] = []

    def write(self, data: bytes) -> None:
        self._body += data

    async def finish(self) -> _Forwarded:
        response = await self._send(self._body)
        self.status, self._body = response.status, response.body
        self.headers = list(response.headers.items())
        return self

    def read(self) -> bytes:
        body, self._body = self._body, b""
        return body

    def close(self) -> None:
        self._body = b""

    abort = close


class _GatewayLink(Way):
    """The calls that only gateways make to another region."""

    async def commit_write(self, write: ConditionalWrite) -> WriteDecision:
        body = await self._send_request("POST", "/writes", encode_message(write))
        return decode_message(body, WriteDecision)

    async def erase_conflicts(self, request: ErasureRequest) -> ErasureReply:
        body = await self._send_request("POST", "/conflicts", encode_message(request))
        return decode_message(body, ErasureReply)

    async def read_backlog(self) -> BacklogReport:
        body = await self._send_request("POST", "/backlog", encode_message(BacklogQuery()))
        return decode_message(body, BacklogReport)

    def open_stream(self, request: ForwardedRequest) -> _Forwarded:
        async def send(body: bytes) -> HttpResponse:
            headers = {**request.headers, FORWARDED_HEADER: request.remote}
            sent = HttpRequest(request.method, request.raw_path, request.raw_query, headers, body)
            return await self._ways.request(self._source, self.name, sent)

        return _Forwarded(send)

    async def forward(self, request: ForwardedRequest) -> _Forwarded:
        stream = self.open_stream(request)
        stream.write(request.body)
        return await stream.finish()


def with_coordination(
    gateway: ServiceContext, index: IndexReader, process: Process, ways: Ways
) -> ServiceContext:
    """Lets a gateway contact the other regions while it handles a request."""
    pool, settings = TasksWithWays(process), gateway.settings
    links: dict[str, Any] = {
        name: _GatewayLink(ways, settings.region, name) for name in settings.other_regions
    }
    peers = [Peer(link, pool, pool, pool) for link in links.values()]
    outgoing = OutgoingChanges(
        settings.region, index, gateway.blobs, gateway.encryption, settings.sealing_key
    )
    spread = GlobalWrites(gateway, outgoing, peers)
    commits = RegionCommits(gateway.commits, settings.region, spread)
    gateway = replace(gateway, commits=commits, peer_regions=links)
    return replace(gateway, commits=RegionCoordinator(gateway, outgoing, peers))


class _Region(RegionWorld):
    links: Ways

    def _service_settings(self) -> ServiceSettings:
        names = HostNames(domains=(f"{self.name}.s3.test",))
        return replace(super()._service_settings(), host_names=names)

    def _make_gateway(self, process: Process, devices: Any = None) -> ServiceContext:
        gateway = super()._make_gateway(process, devices)
        if "gateway" not in process.name:
            return gateway
        return with_coordination(gateway, self.whole_index(process), process, self.links)


class CoordinatedRegions:
    """The regions, and a root client that can use any of them.

    Attributes:
        streams, links: the connections of replication streams and of gateways.
    """

    def __init__(self, scheduler: Scheduler, encryption: Mapping[str, ObjectEncryption]) -> None:
        self.streams, self.links = Ways(scheduler), Ways(scheduler)
        self.links.regions = self.streams.regions
        settings = WorldSettings(make_app=self._serve, gateway_count=1)
        self.regions = {
            name: _Region(
                name,
                NAMES,
                replace(settings, encryption=encryption.get(name, settings.encryption)),
                self.streams,
                scheduler,
                drift=0.0,
                backlog_bytes_max=1 << 30,
            )
            for name in NAMES
        }
        for name, region in self.regions.items():
            region.links = self.links
            region.region_witness.peers = {
                other: self.regions[other].region_witness for other in NAMES if other != name
            }
        self._gateways = {name: each.gateway_of_clients() for name, each in self.regions.items()}
        self.tasks = SimulatedTasks(Process(scheduler, "test client"))

    def _serve(self, gateway: ServiceContext, observer: RequestObserver) -> Application:
        s3 = make_app(gateway, observer)
        regions_app = RegionsApp(gateway, s3)

        async def serve(scope: Scope, receive: Receive, send: Send) -> None:
            app = s3
            is_forwarded = FORWARDED_HEADER.encode() in dict(scope["headers"])
            if is_forwarded or scope["raw_path"].startswith(PATH.encode()):
                app = regions_app
            await app({**scope, IS_OVER_CONNECTION_LIMIT: False}, receive, send)

        return serve

    async def send(
        self, region: str, request: str, body: str = "", headers: Mapping[str, str] | None = None
    ) -> HttpResponse:
        """Send a request such as ``PUT /bucket?cors=`` and return the response."""
        method, target = request.split(" ", 1)
        path, _, query = target.encode().partition(b"?")
        world, data = self.regions[region], body.encode()
        while (gateway := world.pick_gateway()) is None:
            await self.tasks.sleep(0.1)
        unsigned = {"host": HOST, **(headers or {})}
        if method in ("PUT", "POST"):
            unsigned["content-length"] = str(len(data))
        if data:
            digest = hashlib.md5(data, usedforsecurity=False).digest()
            unsigned["content-md5"] = base64.b64encode(digest).decode()
        signature = sign_headers(
            SignedRequest(method, path, query, unsigned),
            replace(CREDENTIALS, region=region),
            world.client_clock.wall_ms(),
            hashlib.sha256(data).hexdigest(),
        )
        return await exchange(gateway, HttpRequest(method, path, query, unsigned | signature, data))

    async def do(
        self, region: str, request: str, body: str = "", headers: Mapping[str, str] | None = None
    ) -> HttpResponse:
        """Send a request that must succeed."""
        response = await self.send(region, request, body, headers)
        assert status_of(response) < 300, f"{region}, {request}: {response.body!r}"
        return response

    async def create_bucket(
        self, name: str, consistency: str, reads: str = "Nearest", *, is_locked: bool = False
    ) -> None:
        """Create a bucket whose home region is eu."""
        headers = {"x-amz-bucket-object-lock-enabled": str(is_locked).lower()}
        await self.do("eu", f"PUT /{name}", headers=headers)
        placement = f'{{"consistency": "{consistency}", "reads": "{reads}"}}'
        await self.do("eu", f"PUT /_geo/buckets/{name}", placement)

    async def begin_upload(self, region: str, path: str, body: str) -> tuple[str, str]:
        """Upload one part. Return the request and the document that complete the upload."""
        (upload_id,) = texts(await self.do(region, f"POST {path}?uploads="), "UploadId")
        part = await self.do(region, f"PUT {path}?partNumber=1&uploadId={upload_id}", body)
        return f"POST {path}?uploadId={upload_id}", completion(part.headers["etag"])

    async def at_once(self, *requests: Coroutine[Any, Any, HttpResponse]) -> list[int]:
        """Send requests concurrently and return their statuses."""
        running = [self.tasks.spawn(request, "request") for request in requests]
        return [status_of(await task) for task in running]

    def stall_replication(self) -> None:
        """Stop all replication streams."""
        self.streams.cut = set(ALL_LINKS)

    def isolate(self, region: str) -> None:
        """Cut every connection of a region."""
        self.links.cut = {link for link in ALL_LINKS if region in link}
        self.streams.cut |= self.links.cut

    async def converge(self) -> None:
        """Restore all connections, and wait until all regions have the same contents."""
        self.streams.cut.clear()
        self.links.cut.clear()
        found = ""
        for _ in range(_POLLS_MAX):
            await self.tasks.sleep(0.5)
            if all_settled(self.regions):
                views = {
                    name: await gateway.tasks.run_blocking(shown, gateway)
                    for name, gateway in self._gateways.items()
                }
                if all(view == views["eu"] for view in views.values()):
                    return
                found = difference(views)
        raise RegionsDisagreeError(found or "the streams did not catch up")


def status_of(response: HttpResponse) -> int:
    """Return the status, counting an error document in a 200 response as 503."""
    return 503 if response.status == 200 and b"<Error>" in response.body else response.status


def texts(response: HttpResponse, tag: str) -> list[str]:
    """Return the texts of all XML elements with this name."""
    return re.findall(f"<{tag}>(.*?)</{tag}>", response.body.decode())


def completion(etag: str) -> str:
    """Return the document that completes an upload of one part."""
    part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
    return f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>"


def run_coordinated(
    story: Callable[[CoordinatedRegions], Awaitable[None]],
    seed: int = 0,
    encryption: Mapping[str, ObjectEncryption] | None = None,
) -> None:
    """Run a test in three new regions. `encryption` holds the settings of some of them."""
    scheduler = Scheduler(f"coordinated/{seed}", Trace(None))
    regions = CoordinatedRegions(scheduler, encryption or {})

    async def run() -> None:
        for region in regions.regions.values():
            region.start()
        await regions.converge()
        await story(regions)

    try:
        for region in regions.regions.values():
            region.prepare_disk()
        scheduler.run(Process(scheduler, "observer"), run())
    finally:
        scheduler.close()
