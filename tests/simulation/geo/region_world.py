"""A region among others: a whole simulated server that tells the others what happens in it, and
hears of what happens there.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rucket.jobs.history import history_job
from rucket.jobs.region_replication import RegionStream, StreamPorts
from rucket.model.commit_ids import rank_of
from rucket.ports.asgi import IS_OVER_CONNECTION_LIMIT
from rucket.service.context import ConfiguredUser
from rucket.service.geo.outgoing import OutgoingChanges
from rucket.service.geo.region_commits import RegionCommits
from rucket.store.wal.tail import LogTail
from rucket.wire.app import make_app
from rucket.wire.internode.region_server import RegionsApp
from tests.simulation.geo.ways import TasksWithWays, Way, Ways
from tests.simulation.geo.witness import RegionWitness
from tests.simulation.world import LOG_DIRECTORY, World
from tests.simulation.world_settings import WorldSettings
from tests.simulator.process import Process, SimulatedClock

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.jobs.runner import Job
    from rucket.ports.asgi import Application, Receive, Scope, Send
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.wire.s3.protocol.request_observer import RequestObserver
    from tests.simulation.world_settings import WorldSettings
    from tests.simulator.scheduler import Scheduler

CONFLICT_MS = 10**9
SOMEBODY_ELSE = ConfiguredUser("else", "e" * 64, "Else", "", "else", "secret-of-somebody-else")
_HISTORY_INTERVAL_S = 3.0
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

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        app = regions if scope["raw_path"].startswith(b"/regions") else s3
        await app({**scope, IS_OVER_CONNECTION_LIMIT: False}, receive, send)

    return serve


class RegionWorld(World):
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
        self._names = names
        self._ways = ways
        self.stream_backlog_bytes_max = backlog_bytes_max
        self._onlooker_count = 0
        ways.regions[name] = self

    def _make_gateway(self, process: Process, devices: Any = None) -> ServiceContext:
        gateway = super()._make_gateway(process, devices)
        return replace(gateway, commits=RegionCommits(gateway.commits, self.name))

    def _service_settings(self) -> ServiceSettings:
        settings = super()._service_settings()
        return replace(
            settings,
            users=(*settings.users, SOMEBODY_ELSE),
            region=self.name,
            other_regions=self.others,
            signing_regions=" ".join((self.name, *self.others)),
            region_rank=rank_of(self.name, self._names),
        )

    def new_onlooker(self) -> ServiceContext:
        """A gateway in a new process, which holds no file open that is gone."""
        self._onlooker_count += 1
        return self._make_gateway(
            Process(self.scheduler, f"{self.prefix}onlooker-{self._onlooker_count}")
        )

    def _jobs(self, gateway: ServiceContext, process: Process) -> list[Job]:
        return [
            *super()._jobs(gateway, process),
            history_job(gateway, CONFLICT_MS, _HISTORY_INTERVAL_S),
            *(self._new_stream(gateway, process, other).job() for other in self.others),
        ]

    def _new_stream(self, gateway: ServiceContext, process: Process, other: str) -> RegionStream:
        open_index = self.machine.index_file.open
        key = gateway.settings.sealing_key
        outgoing = OutgoingChanges(
            self.name, open_index(process), gateway.blobs, gateway.encryption, key
        )
        return RegionStream(
            StreamPorts(
                gateway,
                TasksWithWays(process),
                open_index(process),
                LogTail(self._disk(process), LOG_DIRECTORY),
                outgoing,
                Way(self._ways, self.name, other),
                self.observer,
            )
        )


class StreamCounts:
    """Stands for `RegionMetrics`.

    Attributes:
        states: of the streams to others, by region.
        counts: how often what was said.
    """

    def __init__(self) -> None:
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
