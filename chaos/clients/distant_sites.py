"""Offers real regions to the workload of the guarantee checker."""

from __future__ import annotations

import asyncio
import itertools
import time
from typing import TYPE_CHECKING, Any, Final

import httpx
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials as BotoCredentials

from chaos.errors import ChaosError
from chaos.system.distant_links import DELAY_S
from chaos.system.distant_nodes import DistantNodes
from rucket_platform.histories.regions.workload.sites import Response

if TYPE_CHECKING:
    from collections.abc import Coroutine, Mapping, Sequence

    from chaos.system.distant_links import DistantLinks
    from rucket_platform.histories.regions.schedule import Cut
    from rucket_platform.histories.regions.workload.sites import Credentials, Request

_TIMEOUT_S: Final = 60.0


def http_client() -> httpx.AsyncClient:
    """Return a client that opens a connection for each request, so that none is ever stale."""
    limits = httpx.Limits(max_connections=None, max_keepalive_connections=0)
    return httpx.AsyncClient(timeout=_TIMEOUT_S, limits=limits, trust_env=False)


class DistantSites:
    """Regions on this machine, which therefore share one clock. Their nodes are used in turn.

    Args:
        endpoints: The URLs of the nodes, by region.
        nodes: Controls the nodes. It is needed only for faults that concern them.
    """

    clock_error_s = 0.0

    def __init__(
        self,
        http: httpx.AsyncClient,
        endpoints: Mapping[str, Sequence[str]],
        root: Credentials,
        links: DistantLinks,
        bulk_size_bytes: int,
        nodes: DistantNodes | None = None,
    ) -> None:
        self.regions = tuple(endpoints)
        self.root = root
        self.delay_s = DELAY_S
        self.bulk_size_bytes = bulk_size_bytes
        self._http = http
        self._endpoints = {name: itertools.cycle(urls) for name, urls in endpoints.items()}
        self._node_counts = {name: len(urls) for name, urls in endpoints.items()}
        self._links = links
        self._nodes = nodes or DistantNodes({})
        self._started_s = time.monotonic()

    def now_s(self) -> float:
        """See `Sites.now_s`."""
        return time.monotonic() - self._started_s

    async def sleep(self, duration_s: float) -> None:
        """See `Sites.sleep`."""
        await asyncio.sleep(duration_s)

    async def gather(self, coroutines: Sequence[Coroutine[Any, Any, None]]) -> None:
        """See `Sites.gather`."""
        for result in await asyncio.gather(*coroutines, return_exceptions=True):
            if result is not None:
                raise result

    async def send(
        self, region: str, request: Request, credentials: Credentials | None
    ) -> Response | None:
        """See `Sites.send`."""
        url = next(self._endpoints[region]) + request.target
        signed = AWSRequest(request.method, url, dict(request.headers), request.body)
        if credentials is not None:
            S3SigV4Auth(BotoCredentials(*credentials), request.service, region).add_auth(signed)
        try:
            response = await self._http.request(
                request.method, url, headers=dict(signed.headers), content=request.body
            )
        except httpx.TransportError:
            return None
        return Response(response.status_code, dict(response.headers), response.content)

    async def cut(self, cuts: Sequence[Cut], *, is_silent: bool) -> None:
        """See `Sites.cut`."""
        pairs = {(cut.source, cut.target) for cut in cuts}
        pairs |= {(cut.target, cut.source) for cut in cuts if cut.is_total}
        self._links.cut(pairs, is_silent=is_silent)

    async def heal(self) -> None:
        """See `Sites.heal`."""
        self._links.heal()

    async def slow_down(self, cuts: Sequence[Cut], delay_s: float) -> None:
        """See `Sites.slow_down`."""
        pairs = {(cut.source, cut.target) for cut in cuts}
        self._links.slow_down(pairs | {(target, source) for source, target in pairs}, delay_s)

    async def stop(self, region: str) -> None:
        """See `Sites.stop`."""
        await self._nodes.kill(region)

    async def start(self, region: str) -> None:
        """See `Sites.start`."""
        self._nodes.begin_start(region)

    async def set_secret(self, region: str, *, is_wrong: bool) -> None:
        """See `Sites.set_secret`."""
        await self._nodes.set_secret(region, is_wrong=is_wrong)

    async def shift_clock(self, region: str, shift_s: float) -> None:
        """See `Sites.shift_clock`.

        Raises:
            ChaosError: Always, because no region has a clock of its own.
        """
        raise ChaosError(
            f"cannot shift the clock of {region} by {shift_s:g} s, because all regions use this "
            "machine's clock. Use the simulator for this fault."
        )

    def node_count(self, region: str) -> int:
        """See `Sites.node_count`."""
        return self._node_counts[region]
