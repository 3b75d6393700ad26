"""Regions in which nothing happens but what a test does: for cases that seeds seldom meet."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.ports.transport import ConnectionLostError
from tests.simulation.product import faults
from tests.simulation.product.conflicts.deployment import WitnessedDeployment
from tests.simulation.product.conflicts.writers import new_client
from tests.simulation.product.stories.directed import DirectedRegions
from tests.simulation.product.world.servers import serve_both
from tests.simulation.world_settings import WorldSettings
from tests.simulator.trace import Trace

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from tests.simulation.http_exchange import HttpResponse

NAMES = ("eu", "us")
_POLL_S = 1.0
_TIMEOUT_S = 60.0
_TRIES_MAX = 5
_BACKLOG_BYTES_MAX = 1024**3


class QuietRegions(DirectedRegions):
    """The regions, and a client of each user in each.

    Args:
        name: determines all random draws.
        backlog_bytes_max: what a log keeps for a region that is away.
    """

    def __init__(self, name: str, backlog_bytes_max: int) -> None:
        settings = WorldSettings(
            make_app=serve_both,
            gateway_count=1,
            log_segment_size_bytes=16 * 1024,
            garbage_interval_s=1.0,
        )
        by_region = dict.fromkeys(NAMES, settings)
        super().__init__(WitnessedDeployment(name, Trace(), by_region, backlog_bytes_max))
        self._ways, self.sleep = self.deployment.ways, self.tasks.sleep
        self._clients = {
            (name, is_root): new_client(region, f"root {is_root}", is_root=is_root)
            for name, region in self.regions.items()
            for is_root in (True, False)
        }

    def part(self) -> None:
        """Nothing gets from one region to another any more."""
        for region in self.regions.values():
            faults.cut(self.deployment, faults.links_of(region))

    def delay_pieces(self, delay_s: float) -> None:
        """Slows down the transfer of large versions."""
        self._ways.piece_delay_s = delay_s

    async def request(
        self, region: str, request: str, body: str = "", *, is_root: bool = True, headers=None
    ) -> HttpResponse:
        """The answer of a region to a request such as ``PUT /bucket?cors=``."""
        method, target = request.split(" ", 1)
        path, _, query = target.partition("?")
        client = self._clients[region, is_root]
        for _ in range(_TRIES_MAX):
            try:
                return (await client.send(method, path, query, headers or {}, body.encode()))[1]
            except ConnectionLostError, TimeoutError:  # a client hangs up now and then
                continue
        raise AssertionError(f"{region} doesn't answer")

    async def do(self, region: str, *requests: str, is_root: bool = True) -> None:
        """Sends requests that succeed; what is put into an object is the request."""
        for request in requests:
            body = request if request.startswith("PUT ") and request.count("/") > 1 else ""
            answer = await self.request(region, request, body, is_root=is_root)
            assert answer.status < 300, f"{region}, {request}: {answer.body!r}"

    async def agree(self) -> None:
        """Joins the regions again; returns once they show the same.

        Raises:
            RegionsDisagreeError: they don't.
        """
        faults.reconnect(self.deployment)
        await self.deployment.until_agreed(_POLL_S, _TIMEOUT_S)


def run_scenario(
    story: Callable[[QuietRegions], Awaitable[None]],
    *,
    backlog_bytes_max: int = _BACKLOG_BYTES_MAX,
) -> None:
    """Tells a story in regions that are new."""
    QuietRegions(f"regions/{story.__name__}", backlog_bytes_max).run(story)
