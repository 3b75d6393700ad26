"""A region among others: a whole simulated server that tells the others what happens in it, and
hears of what happens there.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rucket.model.identifiers.commit_ids import rank_of
from rucket.model.messages.region_messages import FORWARDED_HEADER
from rucket.observe.metrics.replication_metrics import RegionMetrics
from rucket.ports.asgi import IS_OVER_CONNECTION_LIMIT
from rucket.service.context import ConfiguredUser
from rucket.service.geo.requests.coordination import RegionCoordinator, coordinator_of
from rucket.service.geo.requests.region_commits import RegionCommits
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.wire.app import make_app
from rucket.wire.internode.region_server import RegionsApp
from tests.simulation.configuration import merged
from tests.simulation.geo.ways import TasksWithWays, Way, Ways
from tests.simulation.geo.witness import RegionWitness
from tests.simulation.world import World
from tests.simulation.world_settings import WorldSettings
from tests.simulator.process import Process, SimulatedClock

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.daemon.wiring.job_ports import JobPorts
    from rucket.ports.asgi import Application, Receive, Scope, Send
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.wire.s3.protocol.request_observer import RequestObserver
    from tests.simulation.job_resources import SimulatedResources
    from tests.simulation.world_settings import WorldSettings
    from tests.simulator.scheduler import Scheduler

CONFLICT_MS = 10**9
SOMEBODY_ELSE = ConfiguredUser("else", "e" * 64, "Else", "", "else", "secret-of-somebody-else")
_DAY_MS = 24 * 60 * 60 * 1000
_MS_PER_S = 1000


class WanderingClock(SimulatedClock):
    """A wall clock that is off, and runs too fast or too slowly.

    Attributes:
        newest_ms: the latest time that it has shown.
    """

    def __init__(self, scheduler: Scheduler, name: str, drift: float) -> None:
        super().__init__(scheduler, name)
        self.newest_ms = 0
        self._drift = drift

    def set_to(self, now_ms: int) -> None:
        """Sets it forward, or back."""
        self.leap(now_ms - self.wall_ms())

    def wall_ms(self) -> int:
        """See `Clock.wall_ms`."""
        now_ms = super().wall_ms() + int(self._drift * _MS_PER_S * self.monotonic_s())
        self.newest_ms = max(self.newest_ms, now_ms)
        return now_ms


def serve_both(gateway: ServiceContext, observer: RequestObserver) -> Application:
    """Answers clients and other regions."""
    s3 = make_app(gateway, observer)
    regions = RegionsApp(gateway, s3)
    # The jobs of other regions read keys even from a gateway that coordinates no requests.
    settings = gateway.settings
    outgoing = OutgoingChanges(
        settings.region, gateway.index, gateway.blobs, gateway.encryption, settings.sealing_key
    )
    coordinator = coordinator_of(gateway) or RegionCoordinator(gateway, outgoing, ())
    keys = RegionsApp(replace(gateway, commits=coordinator), s3)

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        is_forwarded = FORWARDED_HEADER.encode() in dict(scope["headers"])
        app = regions if is_forwarded or scope["raw_path"].startswith(b"/regions") else s3
        if not is_forwarded and app is regions and scope["raw_path"].endswith(b"/keys"):
            app = keys
        await app({**scope, IS_OVER_CONNECTION_LIMIT: False}, receive, send)

    return serve


class RegionMixin:
    """Connects a `World` to other regions.

    The world must have the attributes `others`, `observer` and `_ways`, as `RegionWorld` does.
    """

    @property
    def region_name(self) -> str:
        """The name of the region. A node of a cluster overrides this property."""
        return self.name

    def _config_values(self) -> dict[str, Any]:
        names = sorted((self.region_name, *self.others))
        geo = {
            "regions": [f"{name}=10.1.0.{number}:9004" for number, name in enumerate(names, 1)],
            "secret": "secret-that-the-simulated-regions-share",
            "conflict_days": CONFLICT_MS / _DAY_MS,
            "compare_interval_s": 20.0,
        }
        return merged(
            super()._config_values(), {"server": {"region": self.region_name}, "geo": geo}
        )

    def _make_gateway(self, process: Process, devices: Any = None) -> ServiceContext:
        gateway = super()._make_gateway(process, devices)
        return replace(gateway, commits=RegionCommits(gateway.commits, self.region_name))

    def _service_settings(self) -> ServiceSettings:
        settings = super()._service_settings()
        return replace(
            settings,
            users=(*settings.users, SOMEBODY_ELSE),
            region=self.region_name,
            other_regions=self.others,
            signing_regions=" ".join((self.region_name, *self.others)),
            region_rank=rank_of(self.region_name, sorted((self.region_name, *self.others))),
        )

    def _job_resources(self, process: Process) -> SimulatedResources:
        resources = super()._job_resources(process)
        resources.regions = {name: Way(self._ways, self.region_name, name) for name in self.others}
        resources.new_tasks = TasksWithWays
        return resources

    def _job_ports(self, process: Process) -> JobPorts:
        ports = super()._job_ports(process)
        return replace(ports, observers=replace(ports.observers, regions=lambda: self.observer))


class RegionWorld(RegionMixin, World):
    """One of the regions.

    Args:
        name: its name.
        names: of all regions.
        settings: of its server.
        ways: lead to the others.
        drift: by how much its clock is too fast.
        backlog_bytes_max: what the log keeps for another region that is away.
    """

    def __init__(
        self,
        name: str,
        names: tuple[str, ...],
        settings: WorldSettings,
        ways: Ways,
        scheduler: Scheduler,
        *,
        drift: float,
        backlog_bytes_max: int,
    ) -> None:
        super().__init__(scheduler.seed, scheduler.trace, settings, f"{name}-", scheduler)
        self.name = name
        self.others = tuple(each for each in names if each != name)
        self.clock = WanderingClock(scheduler, name, drift)
        self.machine.clock = self.machine.device.clock = self.clock
        self.observer = StreamCounts()
        self.witness = self.region_witness = RegionWitness(name)
        self._ways = ways
        self.stream_backlog_bytes_max = backlog_bytes_max
        ways.regions[name] = self

    def new_onlooker(self) -> ServiceContext:
        """A gateway in a new process, which holds no file open that is gone."""
        return self._make_gateway(self._new_onlooker_process())


class StreamCounts(RegionMetrics):
    """Also counts what the streams report.

    Attributes:
        states: of the streams to others, by region.
        counts: how often what was said.
    """

    def __init__(self) -> None:
        super().__init__()
        self.states: dict[str, str] = {}
        self.counts: dict[str, int] = {}

    def _count(self, what: str, count: int = 1) -> None:
        self.counts[what] = self.counts.get(what, 0) + count

    def sent(self, region: str, change_count: int) -> None:
        """See `RegionMetrics.sent`."""
        del region
        self._count("change sent", change_count)

    def is_behind_by(self, region: str, record_count: int, lag_s: float) -> None:
        """See `RegionMetrics.is_behind_by`."""

    def has_pending(self, region: str, version_count: int) -> None:
        """See `RegionMetrics.has_pending`."""

    def compared_root_keys(self, region: str, *, differ: bool) -> None:
        """See `RegionMetrics.compared_root_keys`."""

    def clock_differs(self, region: str, ahead_ms: int) -> None:
        """See `RegionMetrics.clock_differs`."""

    def waits(self, region: str) -> None:
        """See `RegionMetrics.waits`."""
        del region
        self._count("stream waits for a clock")

    def is_in(self, region: str, state: str) -> None:
        """See `RegionMetrics.is_in`."""
        if self.states.get(region) != state:
            self._count(f"stream is {state}")
        self.states[region] = state


def all_settled(regions: Mapping[str, RegionWorld]) -> bool:
    """Whether each region believes that all others have what it has."""
    return all(
        region.observer.states.get(other) == "following"
        for region in regions.values()
        for other in region.others
    )
