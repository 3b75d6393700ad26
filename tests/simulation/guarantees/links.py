"""The links between distant regions, on which large messages are slow."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

from rucket.model.errors import RegionRejectedError, RegionUnreachableError
from rucket.ports.transport import ConnectionLostError
from tests.simulation.geo.ways import Ways
from tests.simulation.http_exchange import exchange

DELAY_S = 0.1
BULK_SIZE_BYTES = 64 * 1024
_JITTER_S = 0.01
_SMALL_SIZE_BYTES_MAX = 48 * 1024
_TIMEOUT_S = 5.0
_RETRANSMISSION_S = 0.25


class DistantLinks(Ways):
    """Every message takes 100 ms. A message with a bulk object takes `bulk_s` longer.

    Attributes:
        is_silent: whether a sender waits on a cut link, until the link heals or its time is up.
            Otherwise, the sender gets an error at once.
        delays_s: the additional time that a message takes, by source and target.
    """

    def __init__(self, scheduler, bulk_s):
        super().__init__(scheduler)
        self.is_silent = False
        self.delays_s = {}
        self._bulk_s = bulk_s
        self._scheduler = scheduler

    async def request(self, source, target, request, *, has_wrong_secret=False):
        """See `Ways.request`. Nodes with different secrets fail in their TLS handshake."""
        request = replace(request, peer_name=source)
        await self._carry(source, target, len(request.body))
        gateway = self.regions[target].pick_gateway()
        if gateway is not None and has_wrong_secret != self.regions[target].is_stranger(gateway):
            await self._carry(target, source, 0)
            raise RegionRejectedError(f"the server does not belong to region {target}")
        response = None
        if gateway is not None:
            with suppress(ConnectionLostError):
                response = await exchange(gateway, request)
        if response is None:
            raise RegionUnreachableError(f"region {target} closed the connection")
        await self._carry(target, source, len(response.body))
        return response

    async def _carry(self, source, target, size_bytes):
        """A message arrives only if the link works from its departure until its arrival."""
        link, deadline_s = (source, target), self._scheduler.now_s + _TIMEOUT_S
        duration_s = DELAY_S + self._random.random() * _JITTER_S + self.delays_s.get(link, 0.0)
        if size_bytes > _SMALL_SIZE_BYTES_MAX:
            duration_s += self._bulk_s
        while True:
            was_cut = link in self.cut
            await self._tasks.sleep(_RETRANSMISSION_S * self.is_silent if was_cut else duration_s)
            if not was_cut and link not in self.cut:
                return
            if not self.is_silent or self._scheduler.now_s > deadline_s:
                raise RegionUnreachableError(f"the link from {source} to {target} is cut")


class NodeLinks:
    """The links as one node uses them."""

    def __init__(self, links):
        self.has_wrong_secret = False
        self._links = links

    async def request(self, source, target, request):
        """See `Ways.request`."""
        return await self._links.request(
            source, target, request, has_wrong_secret=self.has_wrong_secret
        )
