"""Connects a simulated server or a node of a simulated cluster to other regions."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from types import SimpleNamespace
from typing import TYPE_CHECKING

from rucket.model.identifiers.commit_ids import rank_of
from rucket.model.messages.region_messages import FORWARDED_HEADER
from rucket.observe.metrics.replication_metrics import RegionMetrics
from rucket.ports.asgi import IS_OVER_CONNECTION_LIMIT
from rucket.service.context import ConfiguredUser
from rucket.service.geo.membership.rejoining import DetachedCommits
from rucket.service.geo.requests.coordination import RegionCoordinator, coordinator_of, start_gate
from rucket.service.geo.requests.global_writes import GlobalWrites
from rucket.service.geo.requests.region_commits import RegionCommits
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.service.geo.sending.peers import Peer
from rucket.wire.app import make_app
from rucket.wire.internode.region_server import RegionsApp
from tests.simulation.configuration import merged
from tests.simulation.product.world.peers import TasksWithWays, Way
from tests.simulation.product.world.ways import NodeWays

if TYPE_CHECKING:
    from rucket.ports.asgi import Application, Receive, Scope, Send
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.request_observer import RequestObserver

CONFLICT_MS = 10**9
SOMEBODY_ELSE = ConfiguredUser("else", "e" * 64, "Else", "", "else", "secret-of-somebody-else")
_DAY_MS = 24 * 60 * 60 * 1000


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


def with_coordination(gateway, index, process, ways):
    """Lets a gateway contact the other regions while it handles a request."""
    pool, settings = TasksWithWays(process), gateway.settings
    links = {name: Way(ways, settings.region, name) for name in settings.other_regions}
    peers = [Peer(link, pool, pool, pool) for link in links.values()]
    outgoing = OutgoingChanges(
        settings.region, index, gateway.blobs, gateway.encryption, settings.sealing_key
    )
    spread = GlobalWrites(gateway, outgoing, peers)
    commits = RegionCommits(gateway.commits, settings.region, spread)
    gateway = replace(gateway, commits=commits, peer_regions=links)
    return replace(gateway, commits=RegionCoordinator(gateway, outgoing, peers))


class RegionServer:
    """A mixin for a `World`. The server reads its list of peer regions at each start.

    Attributes:
        coordinates: whether gateways contact the other regions while they handle a request.
        offloads_reads: whether gateways have a reader for threads, which status reports need.
    """

    coordinates = offloads_reads = True

    def __init__(self, region, *arguments):
        self.region, self.others = region, region.others
        self.observer = StreamCounts()
        super().__init__(*arguments)

    def _config_values(self):
        self.others = self.region.others
        if not self.region.has_geo:
            return super()._config_values()
        names = sorted((self.region.name, *self.others))
        geo = {
            "regions": [f"{name}=10.1.0.{number}:9004" for number, name in enumerate(names, 1)],
            "secret": "secret-that-the-simulated-regions-share",
            "conflict_days": CONFLICT_MS / _DAY_MS,
            "compare_interval_s": 20.0,
        }
        return merged(
            super()._config_values(), {"server": {"region": self.region.name}, "geo": geo}
        )

    def _service_settings(self):
        settings, name = super()._service_settings(), self.region.name
        names = (name, *self.others)
        return replace(
            settings,
            users=(*settings.users, SOMEBODY_ELSE),
            region=name,
            other_regions=self.others,
            signing_regions=" ".join(names),
            region_rank=rank_of(name, sorted(names)) if self.region.has_geo else None,
        )

    def _make_gateway(self, process, devices=None):
        index, name = self.whole_index(process), self.region.name
        gateway = super()._make_gateway(process, devices)
        if self.region.has_geo:
            commits = RegionCommits(gateway.commits, name)
        else:
            commits = DetachedCommits(gateway.commits, gateway.index, name)
        reader = SimpleNamespace(is_needed=lambda: False, read=index.read, snapshot=index.snapshot)
        if self.offloads_reads:
            gateway = replace(gateway, offloading_index=reader)
        tasks = TasksWithWays(process, hanging_devices=self.hanging_devices)
        return replace(gateway, commits=commits, tasks=tasks)

    def _new_context(self, process, devices=None):
        context = super()._new_context(process, devices)
        if self.coordinates and self.others and any(process is it.process for it in self.gateways):
            ways = NodeWays(self.region.deployment.gateway_ways, self)
            return with_coordination(context, self.whole_index(process), process, ways)
        return context

    def _start_gate(self, gateway):
        start_gate(gateway)

    def _job_resources(self, process):
        resources = super()._job_resources(process)
        ways = NodeWays(self.region.deployment.ways, self)
        resources.regions = {name: Way(ways, self.region.name, name) for name in self.others}
        resources.new_tasks = TasksWithWays
        return resources

    def _job_ports(self, process):
        ports = super()._job_ports(process)
        return replace(ports, observers=replace(ports.observers, regions=lambda: self.observer))


class StreamCounts(RegionMetrics):
    """Also counts what the streams report.

    Attributes:
        states: of the streams to others, by region.
        counts: how often what was said.
    """

    def __init__(self) -> None:
        super().__init__()
        self.states: dict[str, str] = {}
        self.counts: Counter[str] = Counter()

    def sent(self, region: str, change_count: int) -> None:
        """See `RegionMetrics.sent`."""
        del region
        self.counts["change sent"] += change_count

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
        self.counts["stream waits for a clock"] += 1

    def is_in(self, region: str, state: str) -> None:
        """See `RegionMetrics.is_in`."""
        if self.states.get(region) != state:
            self.counts[f"stream is {state}"] += 1
        self.states[region] = state
