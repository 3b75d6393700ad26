"""Builds the multi-region replication components of a server with a ``[geo]`` section.

::

    gateway       `serve_regions` ──> receives changes from other regions
    maintenance   `build_streams` ──> sends local changes to each peer region
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.daemon.sharing.siblings import SIBLINGS, Port
from rucket.daemon.wiring.database import open_log
from rucket.daemon.wiring.index_readers import thread_safe_index
from rucket.daemon.wiring.listeners import serve_nodes
from rucket.jobs.pacing.throttle import Throttle
from rucket.jobs.stream_backlog import BacklogWatch
from rucket.net.clients.outbound_proxy import DIRECT
from rucket.net.cluster.member_identity import MemberIdentity, server_name
from rucket.runtime.guarded_clock import GUARDED_CLOCK
from rucket.runtime.system import SystemClock
from rucket.runtime.system_threads import SystemThreads
from rucket.service.geo.recovery.old_state import OldStateGuard

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.config.settings import Settings
    from rucket.daemon.telemetry.region_backlogs import RegionBacklogs
    from rucket.daemon.telemetry.request_tracing import RequestTracing
    from rucket.daemon.wiring.job_ports import JobPorts
    from rucket.jobs.regions.comparison import RegionComparison
    from rucket.jobs.regions.comparison_pass import ComparisonPorts
    from rucket.jobs.regions.replication import RegionStream, StreamPorts
    from rucket.jobs.regions.restrictions.lane import RestrictionLane
    from rucket.jobs.runner import Job
    from rucket.net.http.server import HttpServer
    from rucket.net.regions.region_client import RegionClient
    from rucket.observe.metrics.replication_metrics import RegionMetrics
    from rucket.ports.asgi import Application
    from rucket.ports.regions import PeerRegion
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer

_SEND_TIMEOUT_S: Final = 60.0
_IDLE_S: Final = 120.0
_MESSAGE_THREAD_COUNT: Final = 32
_REQUEST_THREAD_COUNT: Final = 64
_SPARE_THREAD_COUNT: Final = 8
"""A stream's spare threads read the log and send handshakes while its window is full."""

_PURPOSE: Final = "regions"
_BURST_S: Final = 0.25
"""The burst allowance, which lets small messages pass the throttle without delay."""


def region_identity(settings: Settings) -> MemberIdentity:
    """Returns the TLS identity that this region presents to other regions."""
    secret = settings.geo.secret
    assert secret is not None, "a replicating region has a secret"
    return MemberIdentity(
        settings.server.region,
        secret.get_secret_value(),
        GUARDED_CLOCK,  # Other regions would reject a certificate from the future.
        purpose=_PURPOSE,
        peer_keys=[key.get_secret_value() for key in settings.geo.peer_keys],
    )


def connect_regions(settings: Settings) -> dict[str, RegionClient]:
    """Creates a client for each peer region, keyed by region name."""
    if not settings.geo.is_enabled:
        return {}
    from rucket.net.clients.paced_client import PacedHttpClient
    from rucket.net.regions.region_client import CONNECT_TIMEOUT_S, RegionClient

    tls = region_identity(settings).client
    clock = SystemClock()
    return {
        name: RegionClient(
            name,
            [
                PacedHttpClient(
                    f"https://{address}",
                    CONNECT_TIMEOUT_S,
                    tls,
                    server_name(name),
                    clock,
                    proxies=None if settings.outbound.proxy_regions else DIRECT,
                )
                for address in addresses
            ],
            Throttle(clock, SystemThreads(), settings.geo.max_bytes_per_s, _BURST_S).wait_s,
        )
        for name, addresses in settings.geo.addresses.items()
        if name != settings.server.region
    }


def build_peers(settings: Settings, clients: Mapping[str, RegionClient]) -> list[Peer]:
    """Builds a `Peer` with dedicated thread pools for each peer region.

    Threads start on demand.
    """
    from rucket.service.geo.sending import call_queue
    from rucket.service.geo.sending.peers import Peer

    make_pool = settings.tracing.create_tasks
    return [
        Peer(
            client,
            messages=make_pool(_MESSAGE_THREAD_COUNT),
            decisions=make_pool(_MESSAGE_THREAD_COUNT),
            requests=make_pool(_REQUEST_THREAD_COUNT),
            questions=make_pool(call_queue.THREAD_COUNT),
        )
        for client in clients.values()
    ]


async def serve_regions(
    settings: Settings, context: ServiceContext, s3: Application, tracing: RequestTracing | None
) -> HttpServer:
    """Starts serving requests from other regions. All gateway processes share the port.

    Args:
        s3: the application that handles forwarded client requests.
    """
    from rucket.wire.internode.region_server import IN_MEMORY_BYTES_MAX, RegionsApp

    application: Application = RegionsApp(
        context, s3, settings.server.memory_share.buffer_bytes(IN_MEMORY_BYTES_MAX)
    )
    if tracing is not None:
        application = tracing.trace_nodes(application, "answer region")
    return await serve_nodes(
        settings,
        application,
        settings.region_address,
        region_identity(settings).server,
        idle_s=_IDLE_S,
        send_timeout_s=_SEND_TIMEOUT_S,
        listener=SIBLINGS.listener(Port.REGIONS),
    )


class StreamParts(NamedTuple):
    """The replication stream to a peer region, which runs in the maintenance process."""

    region: str
    stream: RegionStream
    backlog: BacklogWatch
    comparison: RegionComparison
    restrictions: RestrictionLane


def build_streams(settings: Settings, job_ports: JobPorts) -> list[StreamParts]:
    """Builds a stream for each peer region. Each stream has dedicated threads and connections,
    because it may block for a long time.
    """
    context, resources = job_ports.context, job_ports.resources
    clients = resources.connect_regions()
    if not clients:
        return []
    from rucket.observe.metrics.comparison_metrics import ComparisonMetrics

    observer, local_region = job_ports.observers.regions(), settings.server.region
    comparison_metrics = ComparisonMetrics()
    # New clients have their own connections and their own share of `geo.max_bytes_per_s`.
    lane_clients, removal_clients = resources.connect_regions(), resources.connect_regions()
    streams = []
    for name, client in clients.items():
        from rucket.jobs.regions.comparison import RegionComparison
        from rucket.jobs.regions.replication import RegionStream, StreamPorts
        from rucket.jobs.regions.restrictions.lane import RestrictionLane
        from rucket.jobs.regions.window import REQUEST_COUNT_MAX
        from rucket.service.geo.sending.outgoing import OutgoingChanges

        logs = resources.open_log(), resources.open_log()
        indexes = resources.open_index(), resources.open_index()
        thread_count = REQUEST_COUNT_MAX + _SPARE_THREAD_COUNT
        tasks = resources.create_tasks(thread_count, is_traced=True)
        sealing_key, lock = context.settings.sealing_key, SystemThreads().lock()
        outgoing = OutgoingChanges(
            local_region, indexes[0], context.blobs, context.encryption, sealing_key, lock
        )
        limit = settings.geo.max_bytes_per_s
        ports = StreamPorts(context, tasks, indexes[1], logs[0], outgoing, client, observer, limit)
        lane = RestrictionLane(_lane_ports(job_ports, lane_clients[name], observer))
        stream = RegionStream(ports, lane.wait_until_ahead)
        lane.removals = stream.removals_ahead(
            msgspec.structs.replace(
                ports,
                tasks=resources.create_tasks(thread_count),
                index=resources.open_index(),
                log=resources.open_log(),
                other=removal_clients[name],
            )
        )
        lane.stream_progress = stream.progress
        backlog = BacklogWatch(context, tasks, stream, logs[1])
        comparison = RegionComparison(
            _comparison_ports(job_ports, client),
            comparison_metrics,
            settings.geo.compare_interval_s,
        )
        streams.append(StreamParts(name, stream, backlog, comparison, lane))
    return streams


def build_opening_jobs(job_ports: JobPorts) -> list[Job]:
    """Builds the jobs that end this region's catch-up."""
    from rucket.jobs.regions.opening import RegionOpening

    resources = job_ports.resources
    regions = {
        name: (client, resources.create_tasks(1, is_awaited=False))
        for name, client in resources.connect_regions().items()
    }
    return RegionOpening(job_ports.context, regions).jobs()


def build_backlog_metrics(job_ports: JobPorts) -> RegionBacklogs:
    """Builds the sampler of the backlog metrics, with its own threads and connections."""
    from rucket.daemon.telemetry.region_backlogs import RegionBacklogs
    from rucket.service.geo.sending.peers import Peer

    resources, peers = job_ports.resources, []
    for client in resources.connect_regions().values():
        pool = resources.create_tasks(_SPARE_THREAD_COUNT, is_awaited=False)
        peers.append(Peer(client, pool, pool, pool))
    readers = resources.open_index(), resources.open_log()
    return RegionBacklogs(job_ports.context, peers, *readers, resources.create_tasks(1))


def build_declaration_context(settings: Settings, job_ports: JobPorts) -> ServiceContext:
    """Returns the context in which the declarations are applied."""
    context, resources = job_ports.context, job_ports.resources
    if not (clients := resources.connect_regions()):
        return context
    from rucket.service.declarations.region_requests import DeclaredChanges
    from rucket.service.geo.requests.grant_dependencies import GrantDependencies
    from rucket.service.geo.requests.setting_changes import SettingChanges
    from rucket.service.geo.sending.outgoing import OutgoingChanges
    from rucket.service.geo.sending.peers import Peer

    peers = []
    for client in clients.values():
        pool = resources.create_tasks(_SPARE_THREAD_COUNT, is_awaited=False)
        peers.append(Peer(client, pool, pool, pool))
    dependencies = GrantDependencies(context, peers)
    dependencies.open_log = partial(open_log, settings)
    outgoing = OutgoingChanges(
        context.settings.region,
        thread_safe_index(settings),
        context.blobs,
        context.encryption,
        context.settings.sealing_key,
    )
    changes = SettingChanges(context, outgoing, peers, dependencies)
    return replace(context, commits=DeclaredChanges(context.commits, changes))


def build_old_state_guard(job_ports: JobPorts) -> OldStateGuard:
    """Builds the guard that the jobs of the maintenance process share."""
    context, resources = job_ports.context, job_ports.resources
    regions = list(resources.connect_regions().values())
    tasks = resources.create_tasks(1, is_awaited=False) if regions else None
    return OldStateGuard(context, regions, tasks)


def _lane_ports(job_ports: JobPorts, client: PeerRegion, observer: RegionMetrics) -> StreamPorts:
    from rucket.jobs.regions.replication import StreamPorts
    from rucket.service.geo.sending.outgoing import OutgoingChanges

    context, resources = job_ports.context, job_ports.resources
    index, settings = resources.open_index(), context.settings
    outgoing = OutgoingChanges(
        settings.region, index, context.blobs, context.encryption, settings.sealing_key
    )
    tasks = resources.create_tasks(1)
    return StreamPorts(context, tasks, index, resources.open_log(), outgoing, client, observer)


def _comparison_ports(job_ports: JobPorts, client: PeerRegion) -> ComparisonPorts:
    """Builds the ports of a comparison, which shares the stream's client and bandwidth limit."""
    from rucket.jobs.regions.comparison_pass import ComparisonPorts
    from rucket.service.geo.sending.outgoing import OutgoingChanges

    context, resources = job_ports.context, job_ports.resources
    index, settings = resources.open_index(), context.settings
    outgoing = OutgoingChanges(
        settings.region, index, context.blobs, context.encryption, settings.sealing_key
    )
    return ComparisonPorts(context, resources.create_tasks(1), index, outgoing, client)
