"""Regions in which nothing happens but what a test does: for cases that seeds seldom meet."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.ports.transport import ConnectionLostError
from tests.simulation.geo.agreement import RegionsDisagreeError, difference, shown
from tests.simulation.geo.region_world import RegionWorld, all_settled, serve_both
from tests.simulation.geo.ways import Ways
from tests.simulation.geo.writers import new_client
from tests.simulation.world_settings import WorldSettings
from tests.simulator.process import Process, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from tests.simulation.http_exchange import HttpResponse

NAMES = ("eu", "us")
_LOOK_PAUSE_S = 1.0
_LOOKS_MAX = 60
_TRIES_MAX = 5
_BACKLOG_BYTES_MAX = 1024**3


class QuietRegions:
    """The regions, and a client of each user in each.

    Args:
        scheduler: runs them.
        backlog_bytes_max: what a log keeps for a region that is away.
    """

    def __init__(self, scheduler: Scheduler, backlog_bytes_max: int) -> None:
        self._ways = Ways(scheduler)
        settings = WorldSettings(
            make_app=serve_both,
            gateway_count=1,
            log_segment_size_bytes=16 * 1024,
            garbage_interval_s=1.0,
        )
        self.regions = {
            name: RegionWorld(
                name,
                NAMES,
                settings,
                self._ways,
                scheduler,
                drift=0.0,
                backlog_bytes_max=backlog_bytes_max,
            )
            for name in NAMES
        }
        witnesses = {name: region.region_witness for name, region in self.regions.items()}
        for name, region in self.regions.items():
            region.region_witness.peers = {
                other: witness for other, witness in witnesses.items() if other != name
            }
        self._gateways = {
            name: region.gateway_of_clients() for name, region in self.regions.items()
        }
        self._clients = {
            (name, is_root): new_client(region, f"root {is_root}", is_root=is_root)
            for name, region in self.regions.items()
            for is_root in (True, False)
        }
        self._tasks = SimulatedTasks(Process(scheduler, "looks"))

    def part(self) -> None:
        """Nothing gets from one region to another any more."""
        self._ways.cut = {(one, other) for one in NAMES for other in NAMES if one != other}

    def delay_pieces(self, delay_s: float) -> None:
        """Slows down the transfer of large versions."""
        self._ways.piece_delay_s = delay_s

    async def sleep(self, delay_s: float) -> None:
        """Lets time pass."""
        await self._tasks.sleep(delay_s)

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
        self._ways.cut.clear()
        found = difference_before = "not looked yet"
        for _ in range(_LOOKS_MAX):
            await self.sleep(_LOOK_PAUSE_S)
            found = difference(
                {
                    name: await gateway.tasks.run_blocking(shown, gateway)
                    for name, gateway in self._gateways.items()
                }
            )
            if not found and not difference_before and all_settled(self.regions):
                return
            difference_before = found
        raise RegionsDisagreeError(found or "streams don't come to rest")


def run_scenario(
    story: Callable[[QuietRegions], Awaitable[None]],
    *,
    backlog_bytes_max: int = _BACKLOG_BYTES_MAX,
) -> None:
    """Tells a story in regions that are new."""
    scheduler = Scheduler(f"regions/{story.__name__}", Trace(None))
    quiet = QuietRegions(scheduler, backlog_bytes_max)

    async def tell() -> None:
        for region in quiet.regions.values():
            region.start()
        await story(quiet)

    try:
        for region in quiet.regions.values():
            region.prepare_disk()
        scheduler.run(Process(scheduler, "observer"), tell())
    finally:
        scheduler.close()
