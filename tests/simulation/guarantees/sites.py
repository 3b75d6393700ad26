"""Offers simulated regions to the shared workload."""

from __future__ import annotations

import hashlib
import random
from typing import NamedTuple

from rucket.ports.transport import ConnectionLostError
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers
from rucket_platform.histories.regions.workload.sites import Credentials, Response
from tests.simulation.guarantees.links import BULK_SIZE_BYTES, DELAY_S, DistantLinks
from tests.simulation.guarantees.servers import CLUSTER, DATABASE, SERVER, Region
from tests.simulation.http_exchange import HttpRequest, exchange
from tests.simulation.s3_client import HOST
from tests.simulation.world import CREDENTIALS
from tests.simulator.process import Process, SimulatedClock, SimulatedTasks

_NAMES = ("ap", "eu", "us")
_REQUEST_TIMEOUT_S = 60.0
_POLL_S = 0.1
_PROBE = HttpRequest("GET", b"/", b"", {"host": HOST}, b"")


class Layout(NamedTuple):
    """The regions of a seed.

    Attributes:
        modes, clock_offsets_ms: one entry for each region.
        bulk_s: how long a bulk object takes to reach another region.
    """

    modes: tuple[str, ...]
    clock_offsets_ms: tuple[int, ...]
    bulk_s: float

    @classmethod
    def of(cls, seed):
        """Every tenth seed has a cluster. Half of those keep their metadata in a database."""
        source = random.Random(f"layout/{seed}")
        modes = [SERVER] * source.choice((2, 2, 2, 3))
        if seed % 10 == 9:
            modes[source.randrange(len(modes))] = CLUSTER if seed % 20 == 9 else DATABASE
        error_ms = source.choice((0, 0, 20, 300))
        offsets_ms = tuple(source.randint(0, error_ms) for _ in modes)
        return cls(tuple(modes), offsets_ms, source.choice((1.0, 2.0, 4.0)))


class SimulatedSites:
    """The `Sites` port of the workload."""

    root = Credentials(CREDENTIALS.access_key_id, CREDENTIALS.secret_access_key)
    delay_s = DELAY_S
    bulk_size_bytes = BULK_SIZE_BYTES

    def __init__(self, scheduler, layout):
        self.regions = _NAMES[: len(layout.modes)]
        self.clock_error_s = (max(layout.clock_offsets_ms) - min(layout.clock_offsets_ms)) / 1000
        self.process = Process(scheduler, "clients")
        self._scheduler = scheduler
        self._tasks = SimulatedTasks(self.process)
        self._clock = SimulatedClock(scheduler, "clients")
        self._links = DistantLinks(scheduler, layout.bulk_s)
        self.sleep = self._tasks.sleep
        for name, mode, offset_ms in zip(self.regions, *layout[:2], strict=True):
            others = tuple(each for each in self.regions if each != name)
            Region(scheduler, self._links, name, others, mode, offset_ms).start()

    async def wait_until_ready(self):
        """Waits for the first start of all regions."""
        while not all(it.is_ready(self.process) for it in self._links.regions.values()):
            await self.sleep(_POLL_S)
        for region in self._links.regions.values():
            for gateway in region.gateways():
                while (await exchange(gateway, _PROBE)).status == 503:
                    await self.sleep(_POLL_S)

    def now_s(self):
        return self._scheduler.now_s

    async def gather(self, coroutines):
        tasks = [self._tasks.spawn(each, "story") for each in coroutines]
        for task in tasks:
            await task

    async def send(self, region, request, credentials):
        gateway = self._links.regions[region].pick_gateway()
        if gateway is None:
            return None
        path, _, query = request.target.encode().partition(b"?")
        headers = {"host": HOST, **request.headers}
        if request.method in ("PUT", "POST"):
            headers["content-length"] = str(len(request.body))
        if credentials is not None:
            if credentials.session_token:
                headers["x-amz-security-token"] = credentials.session_token
            headers |= sign_headers(
                SignedRequest(request.method, path, query, headers),
                SigningCredentials(*credentials[:2], region, request.service),
                self._clock.wall_ms(),
                hashlib.sha256(request.body).hexdigest(),
            )
        sent = HttpRequest(request.method, path, query, headers, request.body)
        try:
            response = await self._tasks.within(_REQUEST_TIMEOUT_S, exchange(gateway, sent))
        except ConnectionLostError, TimeoutError:
            return None
        return Response(response.status, response.headers, response.body)

    async def cut(self, cuts, *, is_silent):
        self._links.is_silent = is_silent
        self._links.cut = {(cut.source, cut.target) for cut in cuts}
        self._links.cut |= {(cut.target, cut.source) for cut in cuts if cut.is_total}

    async def slow_down(self, cuts, delay_s):
        for cut in cuts:
            self._links.delays_s[cut.source, cut.target] = delay_s
            self._links.delays_s[cut.target, cut.source] = delay_s

    async def heal(self):
        self._links.cut, self._links.delays_s = set(), {}

    async def stop(self, region):
        self._links.regions[region].crash()

    async def start(self, region):
        self._links.regions[region].resume()

    async def set_secret(self, region, *, is_wrong):
        self._links.regions[region].set_secret(is_wrong=is_wrong)

    async def shift_clock(self, region, shift_s):
        self._links.regions[region].shift_clocks(round(1000 * shift_s))

    def node_count(self, region):
        return self._links.regions[region].node_count
