"""A deployment of single servers whose logs have witnesses, and whose clocks drift."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.simulation.product.conflicts.agreement import RegionsDisagreeError, difference, shown
from tests.simulation.product.conflicts.witness import RegionWitness
from tests.simulation.product.world.deployment import Deployment
from tests.simulation.product.world.region import Region
from tests.simulation.product.world.servers import RegionServer
from tests.simulation.world import World
from tests.simulator.process import SimulatedClock

if TYPE_CHECKING:
    from tests.simulator.scheduler import Scheduler

_MS_PER_S = 1000


class WanderingClock(SimulatedClock):
    """A wall clock that is off, and runs too fast or too slowly.

    Attributes:
        drift: the share by which it runs too fast.
        newest_ms: the latest time that it has shown.
    """

    def __init__(self, scheduler: Scheduler, name: str) -> None:
        super().__init__(scheduler, name)
        self.newest_ms = 0
        self.drift = 0.0

    def set_to(self, now_ms: int) -> None:
        """Sets it forward, or back."""
        self.leap(now_ms - self.wall_ms())

    def wall_ms(self) -> int:
        """See `Clock.wall_ms`."""
        now_ms = super().wall_ms() + int(self.drift * _MS_PER_S * self.monotonic_s())
        self.newest_ms = max(self.newest_ms, now_ms)
        return now_ms


class WitnessedServer(RegionServer, World):
    """A single server that serves at once, as it does after an operator's override."""

    coordinates = offloads_reads = False
    _start_gate = World._start_gate

    def __init__(self, region, *arguments):
        super().__init__(region, *arguments)
        self.name = region.name
        self.clock = WanderingClock(self.scheduler, self.name)
        self.machine.clock = self.machine.device.clock = self.clock
        self.witness = self.region_witness = RegionWitness(self.name)

    def new_onlooker(self):
        """Returns a gateway in a new process, which has no deleted file open."""
        return self._make_gateway(self._new_onlooker_process())


class _Region(Region):
    def _server_class(self):
        return self.deployment.server_class


class WitnessedDeployment(Deployment):
    """Regions that are created, but not started.

    Args:
        settings: the `WorldSettings` of each region, by name.
        backlog_bytes_max: how much of its log a region keeps for a peer that is down.

    Attributes:
        servers: the only server of each region.
        gateways: for each region, a gateway that no fault affects.
    """

    server_class = WitnessedServer

    def __init__(self, name, trace, settings, backlog_bytes_max):
        super().__init__(name, trace)
        self.servers = {}
        for each in settings:
            others = tuple(it for it in settings if it != each)
            region = self.add(_Region(self, each, others, settings[each]))
            server = self.servers[each] = region.nodes[0]
            server.stream_backlog_bytes_max, region.balancer = backlog_bytes_max, server.random
        for server in self.servers.values():
            server.witness.peers = {it: self.servers[it].witness for it in server.others}
        self.gateways = {}

    def open_gateways(self):
        """Prepares the disks, and fills `gateways`."""
        self.gateways.update({name: it.gateway_of_clients() for name, it in self.servers.items()})

    def is_settled(self):
        """Whether each region believes that all peers have its changes."""
        return all(
            server.observer.states.get(other) == "following"
            for server in self.servers.values()
            for other in server.others
        )

    async def views(self):
        """Returns what clients see in each region."""
        gateways = self.gateways.items()
        return {name: await it.tasks.run_blocking(shown, it) for name, it in gateways}

    async def until_agreed(self, pause_s, timeout_s):
        """Waits until two consecutive polls find the same contents and no lag in all regions."""
        problem = "no poll has finished"
        for _ in range(round(timeout_s / pause_s)):
            await self.sleep(pause_s)
            earlier, problem = problem, difference(await self.views())
            if not problem and not self.is_settled():
                states = {name: it.observer.states for name, it in self.servers.items()}
                problem = f"the streams are {states}"
            if not problem and not earlier:
                return
        raise RegionsDisagreeError(f"after {timeout_s} s: {problem}")
