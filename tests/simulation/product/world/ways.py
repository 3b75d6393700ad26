"""The links between simulated regions, which carry requests to the other region's application.

A link can be cut in one direction. A request or its response may be lost, and a request that its
sender has abandoned may arrive much later.
"""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from dataclasses import replace

from rucket.model.errors import RegionRejectedError, RegionUnreachableError
from rucket.model.messages.region_messages import PATH
from rucket.ports.transport import ConnectionLostError
from tests.simulation.http_exchange import exchange
from tests.simulator.process import Process, SimulatedTasks

DISTANT_DELAY_S = 0.1
BULK_SIZE_BYTES = 64 * 1024
_TIMEOUT_S = 10.0
_SILENCE_S = 60.0
_DELAYS_S = (0.001, 0.02, 0.2)
_LATE_S_MAX = 5.0
_JITTER_S = 0.01
_SMALL_SIZE_BYTES_MAX = 48 * 1024
_DISTANT_TIMEOUT_S = 5.0
_RETRANSMISSION_S = 0.25
_WRONG_SECRET_HEADER = "x-simulated-wrong-secret"


class Ways:
    """The links between all regions. Each message has a random delay.

    Attributes:
        regions: the region that each name resolves to.
        cut: the pairs of a source and a target between which nothing arrives.
        is_silent: whether a cut link drops packets, so that a request fails only after a timeout.
        loss_rate: how often a request or a response is lost on the other links.
        late_rate: how often a request that seems lost arrives later, even over a cut link.
        piece_delay_s: the additional time that each piece of a large version takes.
        delays_s: the additional time that every message takes, by source and target.
        uplink_bytes_per_s: the bandwidth from a region to each peer, which concurrent requests
            share. It is unlimited by default.
        strangers: the servers that have another ``geo.secret``.
    """

    def __init__(self, scheduler):
        self.regions, self.delays_s, self.uplink_bytes_per_s = {}, {}, {}
        self.cut, self.strangers = set(), set()
        self.loss_rate = self.piece_delay_s = 0.0
        self.late_rate = 0.5
        self.is_silent = False
        self._scheduler = scheduler
        self._random = scheduler.random_stream("ways")
        self._tasks = SimulatedTasks(Process(scheduler, "ways"))
        self._transfer_counts = Counter()

    async def request(self, source, target, request):
        """Returns the response of the target region.

        Raises:
            RegionUnreachableError: no response arrived. The request may have taken effect.
            RegionRejectedError: the TLS handshake failed, because the secrets differ.
        """
        request = replace(request, peer_name=source)
        await self._upload(source, target, len(request.body))
        if self.piece_delay_s and request.raw_path.startswith(f"{PATH}/uploads/".encode()):
            await self._tasks.sleep(self.piece_delay_s)
        await self._travel(source, target, len(request.body), request)
        gateway = self.regions[target].pick_gateway()
        if gateway is None:
            raise RegionUnreachableError(f"nobody is there in {target}")
        is_stranger = any(gateway in each.running_gateways() for each in self.strangers)
        if is_stranger != (_WRONG_SECRET_HEADER in request.headers):
            await self._travel(target, source, 0)
            raise RegionRejectedError(f"the server does not belong to region {target}")
        try:
            response = await self._exchange(gateway, request)
        except (ConnectionLostError, TimeoutError) as error:
            raise RegionUnreachableError(f"{target} doesn't answer: {error!r}") from error
        await self._travel(target, source, len(response.body))
        return response

    async def _upload(self, source, target, remaining_bytes):
        link = source, target
        self._transfer_counts[link] += 1
        try:
            while remaining_bytes > 0 and (rate := self.uplink_bytes_per_s.get(source)):
                share = rate / self._transfer_counts[link]
                step_bytes = min(remaining_bytes, share)
                await self._tasks.sleep(step_bytes / share)
                remaining_bytes -= step_bytes
        finally:
            self._transfer_counts[link] -= 1

    async def _exchange(self, gateway, request):
        return await self._tasks.within(_TIMEOUT_S, exchange(gateway, request))

    async def _travel(self, source, target, _size_bytes, request=None):
        delay_s = self._random.choice(_DELAYS_S) * self._random.random()
        await self._tasks.sleep(delay_s + self.delays_s.get((source, target), 0.0))
        if (source, target) not in self.cut and self._random.random() >= self.loss_rate:
            return
        if request is not None and self._random.random() < self.late_rate:
            self._tasks.spawn(self._arrive_late(target, request), "late request")
        if self.is_silent:
            await self._tasks.sleep(_SILENCE_S)
        raise RegionUnreachableError(f"nothing gets from {source} to {target}")

    async def _arrive_late(self, target, request):
        await self._tasks.sleep(self._random.random() * _LATE_S_MAX)
        gateway = self.regions[target].pick_gateway()
        if gateway is not None:
            with suppress(ConnectionLostError):  # nobody waits for the answer
                await exchange(gateway, request)


class DistantWays(Ways):
    """Every message takes 100 ms. A message with a bulk object takes `bulk_s` longer.

    The checker of the guarantees relies on these times, so no message is lost or arrives late.
    """

    def __init__(self, scheduler, bulk_s):
        super().__init__(scheduler)
        self._bulk_s = bulk_s

    async def _exchange(self, gateway, request):
        return await exchange(gateway, request)

    async def _travel(self, source, target, size_bytes, _request=None):
        """A message arrives only if the link works from its departure until its arrival."""
        link, deadline_s = (source, target), self._scheduler.now_s + _DISTANT_TIMEOUT_S
        duration_s = DISTANT_DELAY_S + self._random.random() * _JITTER_S
        duration_s += self.delays_s.get(link, 0.0)
        if size_bytes > _SMALL_SIZE_BYTES_MAX:
            duration_s += self._bulk_s
        while True:
            was_cut = link in self.cut
            await self._tasks.sleep(_RETRANSMISSION_S * self.is_silent if was_cut else duration_s)
            if not was_cut and link not in self.cut:
                return
            if not self.is_silent or self._scheduler.now_s > deadline_s:
                raise RegionUnreachableError(f"the link from {source} to {target} is cut")


class NodeWays:
    """The links as one server uses them."""

    def __init__(self, ways, server):
        self._ways, self._server = ways, server

    async def request(self, source, target, request):
        """See `Ways.request`."""
        if self._server in self._ways.strangers:
            request = replace(request, headers={**request.headers, _WRONG_SECRET_HEADER: ""})
        return await self._ways.request(source, target, request)
