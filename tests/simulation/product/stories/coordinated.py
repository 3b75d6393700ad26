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

from rucket.service.context import HostNames
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import sign_headers
from tests.simulation.http_exchange import HttpRequest, HttpResponse, exchange
from tests.simulation.product import faults
from tests.simulation.product.conflicts.agreement import RegionsDisagreeError, difference
from tests.simulation.product.conflicts.deployment import WitnessedDeployment, WitnessedServer
from tests.simulation.product.stories.directed import DirectedRegions
from tests.simulation.product.world.servers import serve_both
from tests.simulation.product.world.ways import Ways
from tests.simulation.s3_client import HOST
from tests.simulation.world import CREDENTIALS
from tests.simulation.world_settings import WorldSettings
from tests.simulator.trace import Trace

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine, Mapping

    from rucket.service.context import ServiceSettings
    from rucket.service.encryption.object_encryption import ObjectEncryption

NAMES = ("ap", "eu", "us")
ALL_LINKS = frozenset((one, other) for one in NAMES for other in NAMES if one != other)
_POLLS_MAX = 120


class _Server(WitnessedServer):
    coordinates = True

    def _service_settings(self) -> ServiceSettings:
        names = HostNames(domains=(f"{self.name}.s3.test",))
        return replace(super()._service_settings(), host_names=names)


class _Deployment(WitnessedDeployment):
    server_class = _Server


class CoordinatedRegions(DirectedRegions):
    """The regions, and a root client that can use any of them.

    Attributes:
        streams, links: the connections of replication streams and of gateways.
    """

    def __init__(self, seed: int, encryption: Mapping[str, ObjectEncryption]) -> None:
        settings = WorldSettings(make_app=serve_both, gateway_count=1)
        by_region = {
            name: replace(settings, encryption=encryption.get(name, settings.encryption))
            for name in NAMES
        }
        super().__init__(_Deployment(f"coordinated/{seed}", Trace(), by_region, 1 << 30))
        self.streams = self.deployment.ways
        self.links = self.deployment.gateway_ways = Ways(self.deployment.scheduler)
        self.links.regions = self.streams.regions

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
        self.links.cut = set()
        faults.cut(self.deployment, faults.links_of(self.regions[region]))

    async def converge(self) -> None:
        """Restore all connections, and wait until all regions have the same contents."""
        faults.reconnect(self.deployment)
        found = ""
        for _ in range(_POLLS_MAX):
            await self.tasks.sleep(0.5)
            if self.deployment.is_settled():
                views = await self.deployment.views()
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

    async def begin(regions: CoordinatedRegions) -> None:
        await regions.converge()
        await story(regions)

    CoordinatedRegions(seed, encryption or {}).run(begin)
