"""The gateway process, which serves HTTP on top of the service layer.

Gateways are stateless and share a port with SO_REUSEPORT, so the kernel distributes connections
among them. If a gateway dies, only its own requests fail.
"""

from __future__ import annotations

import os
from functools import partial
from ipaddress import ip_network
from typing import TYPE_CHECKING

from rucket.cluster.placement import FragmentsPer
from rucket.daemon.declarations import DECLARATIONS
from rucket.daemon.monitors.clock_watch import confirm_by_clients
from rucket.daemon.monitors.device_monitor import follow_device_flags
from rucket.daemon.sharing.siblings import SIBLINGS, Port
from rucket.daemon.telemetry.request_recorder import RequestRecorder
from rucket.daemon.telemetry.request_tracing import build_request_tracing
from rucket.daemon.tls_certificate import wait_for_certificate, watch_certificate
from rucket.daemon.wiring.audit import build_request_queues
from rucket.daemon.wiring.build import (
    build_bucket_logs,
    build_gateway,
    build_watermark_file,
    build_watermark_reader,
)
from rucket.daemon.wiring.immediate_reads import build_immediate_reads
from rucket.daemon.wiring.listeners import malformed_request_response
from rucket.daemon.wiring.rate_limits import build_shared_limits
from rucket.devices.node_devices import watch_devices
from rucket.jobs.reclaiming.compaction import close_removed_segments
from rucket.net.http.limits import HttpLimits
from rucket.net.http.server import HttpServer
from rucket.net.sockets.shared_ports import bind_shared
from rucket.observe.metrics.device_metrics import UnresponsiveDeviceMetrics
from rucket.runtime.activity import ACTIVITY
from rucket.runtime.cpu_demand import CpuDemand
from rucket.runtime.guarded_clock import GUARDED_CLOCK
from rucket.service.garbage.gc_watermark import publish_watermark, publish_watermark_periodically
from rucket.service.geo.requests.coordination import start_gate
from rucket.service.health.upgrade_gate import UpgradeGate
from rucket.service.identity.key_use import KeyUseRecorder
from rucket.service.notifications.live_events import LiveEvents
from rucket.state.rows import applied_position
from rucket.store.blobs.deferred_sync import run_sync_timer
from rucket.upgrade.completion import await_upgrade, is_upgraded
from rucket.wire.app import make_app
from rucket.wire.health import HEALTH_PREFIX
from rucket.wire.s3.request_audit import RequestAudit

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.config.settings import ServerSettings, Settings
    from rucket.daemon.children.child import NotifyReady, StopSignal
    from rucket.daemon.wiring.replicas import ClusterParts, ReplicaService
    from rucket.ports.asgi import Application, Receive, Scope, Send
    from rucket.service.context import GatewayContext
    from rucket.store.index.row_versions import RowVersions

_FINAL_FLUSH_TIMEOUT_S = 1.0


async def main(
    settings: Settings,
    row_versions: RowVersions,
    stop: StopSignal,
    notify_ready: NotifyReady,
    build_console: Callable[[GatewayContext, Application], Application] | None = None,
) -> None:
    """Serves S3 requests until the stop signal is set, then finishes the requests in flight.

    Args:
        build_console: builds the web console on top of the S3 application. If given, this process
            serves only the console, on the console's address.
    """
    os.umask(0o077)
    certificate = await wait_for_certificate(settings.server, stop)
    if stop.is_set():
        return
    parts = build_gateway(settings, row_versions, SIBLINGS.machine)
    parts.commits.start()
    recorder = RequestRecorder(
        parts.context.clock,
        log_requests=settings.logging.log_requests,
        pretty=settings.logging.format == "pretty",
        bucket_logs=build_bucket_logs(settings, parts.context),
    )
    spawn = parts.tasks.spawn_essential
    background = [
        spawn(recorder.run(parts.tasks), "request-recorder"),
        spawn(watch_devices(parts.tasks, parts.devices, UnresponsiveDeviceMetrics()), "devices"),
        spawn(follow_device_flags(parts.tasks, parts.devices), "device-flags"),
        *(
            spawn(close_removed_segments(parts.tasks, number, blobs), "removed-segments")
            for number, blobs in parts.devices.by_number.items()
        ),
        *(
            spawn(run_sync_timer(parts.tasks, number, deferred_sync), "late-sync")
            for number, deferred_sync in parts.devices.deferred_syncs().items()
        ),
    ]
    key_uses = parts.context.singleton(KeyUseRecorder)
    background.append(spawn(key_uses.run(), "key-uses"))
    queues = build_request_queues(settings)
    audit = RequestAudit(parts.context, queues, settings.audit.requests) if queues else None
    background += [spawn(queue.run(), "audit-requests") for queue in queues]
    tracing = build_request_tracing(settings, parts.context)
    s3_application = make_app(
        parts.context,
        recorder if tracing is None else tracing.observe(recorder),
        audit=audit,
        is_cpu_bound=CpuDemand(parts.context.clock).is_cpu_bound,
        shared_limits=build_shared_limits(row_versions, parts.context.clock),
    )
    application: Application = s3_application
    if tracing is not None:
        application = tracing.trace_clients(application)
        # Not essential, because requests can be served without tracing.
        background.append(parts.tasks.spawn(tracing.exporter.run(), "traces"))
    application = _wake_on_requests(confirm_by_clients(GUARDED_CLOCK, parts.tasks, application))
    server = HttpServer(
        application if build_console is None else build_console(parts.context, application),
        malformed_request_response,
        _limits(settings.server),
        parts.context.clock,
        parts.context.upload_memory,
    )
    watermark_file = build_watermark_file(settings)
    # Publish the watermark before the first request, to protect the blobs that the request reads.
    await publish_watermark(parts.context, watermark_file)
    available_bytes = parts.devices.blobs.available_bytes
    publishing = publish_watermark_periodically(parts.context, watermark_file, available_bytes)
    background.append(spawn(publishing, "read-floor"))
    if parts.cluster is not None:
        from rucket.daemon.membership.cluster_nodes import follow_nodes

        cluster = parts.cluster
        node_watcher = follow_nodes(parts.tasks, parts.index, cluster.settings, cluster.update)
        background.append(spawn(node_watcher, "cluster-nodes"))
    blob_server: ReplicaService | None = None
    region_server = None

    async def serve_nodes() -> None:
        nonlocal blob_server
        if blob_server is None and parts.cluster is not None and build_console is None:
            from rucket.daemon.wiring.replicas import serve_replicas

            blob_server = await serve_replicas(
                settings,
                parts.devices.blobs,
                build_watermark_reader(settings),
                parts.cluster.identity.server,
                tracing,
                parts.context,
            )

    async def open_when_upgraded() -> None:
        nonlocal region_server
        await await_upgrade(parts.tasks, parts.index)
        start_gate(parts.context)
        await serve_nodes()
        if settings.geo.is_enabled and build_console is None:
            from rucket.daemon.wiring.regions import serve_regions

            region_server = await serve_regions(settings, parts.context, application, tracing)
        if build_console is None and tracing is None:
            server.immediate_responder = build_immediate_reads(parts, s3_application)
        upgrade_gate.is_closed = False

    upgrade_gate, opening = parts.context.singleton(UpgradeGate), None
    if parts.index.read(is_upgraded):
        await open_when_upgraded()
    else:  # The gateway still listens, so that it can respond to health checks.
        upgrade_gate.is_closed = True
        if not parts.index.read(applied_position)[0]:
            await serve_nodes()  # The first writes of a new cluster must find all of its nodes.
        opening = spawn(open_when_upgraded(), "upgrade")
    await DECLARATIONS.delay_listening(settings, parts.context, stop)
    address = settings.server.bind_address if build_console is None else settings.console_address
    options = (
        None if certificate is None else certificate.context,
        tuple(map(ip_network, settings.server.proxy_networks)),
        s3_application.early_refusals if build_console is None else None,
    )
    has_layout = partial(_has_layout, settings, parts.cluster, parts.context)
    if listener := await SIBLINGS.await_listener(parts.context, stop, has_layout):
        server.listen_on(listener, *options)
        SIBLINGS.share_port(parts.context, server)
    else:
        bound = bind_shared(address.host, address.port, is_dual_stack=settings.server.dual_stack)
        server.listen_on(bound, *options)
    if certificate is not None:
        renewal = watch_certificate(certificate, server, parts.tasks)
        background.append(spawn(renewal, "certificate"))
    notify_ready()
    await stop.wait()
    if opening is not None:
        opening.cancel()
    parts.context.singleton(LiveEvents).close()
    drained_by_s = parts.context.clock.monotonic_s() + settings.server.gateway_drain_timeout_s
    SIBLINGS.stop_listening()
    await server.stop(settings.server.gateway_drain_timeout_s)
    await SIBLINGS.await_drained(parts.context, drained_by_s)
    if region_server is not None:
        SIBLINGS.leave_port(Port.REGIONS)
        await region_server.stop(settings.server.gateway_drain_timeout_s)
    if blob_server is not None:
        await blob_server.stop(settings.server.gateway_drain_timeout_s)
    for task in background:
        task.cancel()
    for queue in queues:
        await queue.close(_FINAL_FLUSH_TIMEOUT_S)
    await key_uses.close(_FINAL_FLUSH_TIMEOUT_S)
    for region_client in parts.context.peer_regions.values():
        region_client.close()
    if parts.cluster is not None:
        await parts.tasks.run_blocking(parts.cluster.close)
    await parts.tasks.run_blocking(parts.devices.close)
    recorder.close()
    parts.commits.close()
    parts.index.close()
    watermark_file.close()
    if tracing is not None:  # last, because it may block
        await tracing.exporter.close()


def _has_layout(settings: Settings, cluster: ClusterParts | None, context: GatewayContext) -> bool:
    """Whether placement uses all disks of a machine with parity, unless that is turned off."""
    is_per_disk = settings.cluster.fragments_per is FragmentsPer.DISK
    if cluster is None or context.machine is None or not is_per_disk:
        return True
    placement = cluster.members.full_map
    disk_count = sum(node.disk_count for node in placement.nodes)
    return placement.policy.is_per_disk and disk_count >= len(context.machine.view().members)


def _limits(settings: ServerSettings) -> HttpLimits:
    return HttpLimits(
        connection_count_max=settings.max_connections,
        head_size_bytes_max=settings.max_header_size_bytes,
        head_timeout_s=settings.header_timeout_s,
        send_timeout_s=settings.body_idle_timeout_s,
    )


def _wake_on_requests(application: Application) -> Application:
    """Notes the start of each request. Health checks are exempt, because they never stop."""

    def serve(scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        if not scope["raw_path"].startswith(HEALTH_PREFIX):
            if scope["method"] in {"GET", "HEAD"}:  # `RequestRecorder` classifies it at its end.
                ACTIVITY.note_read()
            else:
                ACTIVITY.note()
        return application(scope, receive, send)

    return serve
