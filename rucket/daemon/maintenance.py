"""The maintenance process, which runs a node's background jobs (`rucket.jobs.runner`).

The process also monitors the cluster, replication backlogs and open files. These monitors are not
jobs and cannot be paused. Pausing them would leave peers, metrics and repair with stale
information.
"""

from __future__ import annotations

import asyncio
import logging
import os
from functools import partial
from typing import TYPE_CHECKING, NoReturn

from rucket.backup.cluster_backup import clear_scratch
from rucket.backup.scheduled_backups import backup_job
from rucket.cluster.blobs.widening import WideningPolicy
from rucket.cluster.down_nodes import DownNodeTracker
from rucket.cluster.gc_watermark import cluster_watermark
from rucket.cluster.stripe_layout import StripeLayoutCheck
from rucket.daemon.declarations import DECLARATIONS
from rucket.daemon.index_repair import IndexRepair
from rucket.daemon.membership.cluster_nodes import follow_nodes, publish_node_settings, read_cluster
from rucket.daemon.membership.discovery import DiscoveredCluster, follow_members
from rucket.daemon.membership.failure_detection import LocalState, mark_nodes_out
from rucket.daemon.membership.index_freshness import IndexFreshness
from rucket.daemon.telemetry.span_export import trace_background_work
from rucket.daemon.wiring.audit import build_audit_deliveries
from rucket.daemon.wiring.bucket_replication import build_replication
from rucket.daemon.wiring.build import (
    build_compactions,
    build_events,
    build_log_delivery,
    build_maintenance,
    build_rotation,
    build_scrubber,
    build_watermark_reader,
)
from rucket.daemon.wiring.checkpoints import build_checkpoints
from rucket.daemon.wiring.job_resources import JobResources
from rucket.daemon.wiring.monitoring import build_metric_sources, build_monitor
from rucket.daemon.wiring.notifications import build_notification_jobs
from rucket.daemon.wiring.regions import build_streams, connect_regions
from rucket.daemon.wiring.replicas import (
    build_missing_replica_counter,
    build_replica_repair,
    total_disk_usage,
)
from rucket.datadir.gc_lock import GcLock
from rucket.datadir.run_files import jobs_file
from rucket.devices.node_devices import DeviceWatch
from rucket.disk.os_disk import OsDisk
from rucket.jobs.compaction import close_removed_segments
from rucket.jobs.garbage import GarbageCollector, garbage_job, orphans_job
from rucket.jobs.garbage_age import watch_garbage
from rucket.jobs.history import history_job
from rucket.jobs.lifecycle import LifecyclePass
from rucket.jobs.missed_deletions import MissedDeletions
from rucket.jobs.reencoding import ReencodeJob
from rucket.jobs.runner import RateLimitedErrorReporter, Runner, RunnerPorts
from rucket.jobs.stream_backlog import REPORT_TIMEOUT_S
from rucket.jobs.throttle import Throttle
from rucket.model.errors import OperatingError
from rucket.observe.device_metrics import DeviceMetrics
from rucket.observe.job_metrics import GarbageMetrics, JobMetrics, LifecycleMetrics
from rucket.observe.metrics_server import MetricsServer, serve_metrics
from rucket.runtime.cpu_load import CpuLoad
from rucket.runtime.system import SystemClock
from rucket.runtime.system_threads import SystemThreads

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.cluster.members import Members
    from rucket.config.settings import Settings
    from rucket.daemon.child import NotifyReady, StopSignal
    from rucket.daemon.wiring.build import GatewayParts
    from rucket.daemon.wiring.regions import StreamParts
    from rucket.jobs.runner import Job
    from rucket.jobs.stream_backlog import BacklogWatch
    from rucket.observe.repair_metrics import RepairMetrics
    from rucket.ports.replicas import DiskUsage
    from rucket.store.index.row_versions import RowVersions

_JOB_FILE_INTERVAL_S = 1.0
_DAY_MS = 24 * 60 * 60 * 1000

_logger = logging.getLogger(__name__)


async def main(
    settings: Settings, row_versions: RowVersions, stop: StopSignal, notify_ready: NotifyReady
) -> None:
    """Runs the jobs of this node until the stop signal is set."""
    os.umask(0o077)
    parts = build_maintenance(settings, row_versions)
    gateway, cluster, spawn = parts.context, parts.cluster, parts.tasks.spawn_essential
    parts.commits.start()
    clear_scratch(settings)
    resources = JobResources(settings.storage.directory)
    resources.register(parts.index)
    if cluster is not None:
        resources.register(cluster)
    if settings.metrics.enabled:
        resources.register(_serve_metrics(settings))
    throttle = Throttle(SystemClock(), SystemThreads(), settings.jobs.max_bytes_per_s)
    traces = trace_background_work(settings, gateway)
    replication, backlogs = build_replication(settings, gateway, resources)
    streams = build_streams(settings, gateway, resources)
    backlogs += [each.backlog for each in streams]
    index_freshness = IndexFreshness(gateway, partial(_refresh_nodes, parts))
    local_blobs, replica_repair = parts.devices.blobs, None
    if cluster is not None:
        replica_repair = build_replica_repair(
            settings,
            local_blobs,
            cluster.members,
            parts.tasks,
            throttle,
            index_freshness,
            resources,
        )

    jobs = [
        _build_garbage_job(settings, parts),
        orphans_job(gateway),
        *build_compactions(settings, parts, throttle, resources),
        build_checkpoints(settings, parts.commits, throttle, resources),
        _build_lifecycle_job(settings, parts, streams),
        build_log_delivery(settings, gateway).job(),
        *replication,
    ]
    index_repair = IndexRepair(settings.storage.directory, OsDisk(), is_member=cluster is not None)
    if settings.storage.scrub.enabled:
        replace = None if replica_repair is None else replica_repair.repairer.queue_repair
        members = None if cluster is None else cluster.members
        report_missing = None if replica_repair is None else replica_repair.repairer.queue_check
        scrubber = build_scrubber(
            settings, gateway, replace, throttle, resources, index_repair, members, report_missing
        )
        jobs.append(scrubber.job())
    jobs.append(build_events(settings, parts, resources))
    jobs += build_notification_jobs(settings, parts, resources)
    audits = build_audit_deliveries(settings, gateway, resources)
    jobs += [each.job() for each in audits]
    rotation = build_rotation(settings, gateway)
    if rotation is not None:
        jobs.append(rotation)
    if settings.backup.target:
        jobs.append(backup_job(settings, gateway))
    tasks: list[asyncio.Task[None]] = []
    if cluster is not None and replica_repair is not None:
        members = cluster.members
        jobs += [
            *replica_repair.jobs,
            build_missing_replica_counter(
                local_blobs, members, parts.tasks, replica_repair.metrics, resources
            ),
            _build_reencode_job(settings, parts, members, replica_repair.metrics, throttle),
        ]
        missed_deletions = MissedDeletions(
            gateway, resources.open_log(), lambda: members.peers, index_freshness
        )
        jobs.append(missed_deletions.job())
        node_watcher = follow_nodes(parts.tasks, parts.index, cluster.settings, cluster.update)
        settings_publisher = publish_node_settings(
            gateway, parts.index, cluster.settings, replica_repair.surplus_remover
        )
        tasks += [
            spawn(index_freshness.watch(), "current-index"),
            spawn(node_watcher, "cluster-nodes"),
            spawn(settings_publisher, "description"),
            spawn(
                _mark_failed_nodes(settings, parts, members, replica_repair.metrics), "nodes-out"
            ),
        ]
    if streams:
        jobs.append(history_job(gateway, round(settings.geo.conflict_days * _DAY_MS)))
    jobs += [each.stream.job() for each in streams]

    runner = Runner(
        RunnerPorts(
            parts.tasks,
            gateway.clock,
            gateway.random,
            parts.index,
            gateway.cluster,
            JobMetrics(),
            CpuLoad(gateway.clock).is_saturated,
        )
    )
    tasks += [
        *(spawn(runner.run(job), job.title) for job in jobs),
        spawn(runner.follow_switches(), "job-switches"),
        spawn(DECLARATIONS.apply(gateway, partial(connect_regions, settings)), "declarations"),
        spawn(_stop_for_index_repair(parts, index_repair, stop), "index-repair"),
        spawn(watch_garbage(gateway, GarbageMetrics(), index_freshness), "garbage-age"),
        spawn(_publish_jobs(settings, parts, runner), "job-status"),
        spawn(build_monitor(settings, gateway, resources, index_freshness).run(), "monitor"),
        *(
            spawn(close_removed_segments(parts.tasks, number, blobs), "removed-segments")
            for number, blobs in parts.devices.by_number.items()
        ),
        *(spawn(_watch_backlog(parts, each), "backlog") for each in backlogs),
        *(spawn(each.watch(), "audit-backlog") for each in audits),
    ]
    if traces is not None:
        tasks.append(parts.tasks.spawn(traces.run(), "traces"))
    if isinstance(settings.cluster, DiscoveredCluster):
        watch = follow_members(parts.tasks, settings.cluster.watch(), gateway.index)
        tasks.append(spawn(watch, "members"))
    notify_ready()
    await stop.wait()
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    parts.commits.close()
    parts.tasks.close()  # its threads use the resources that are closed next
    resources.close()
    if traces is not None:  # last, because it may block
        await traces.close()
    index_repair.raise_if_requested()


# --- jobs


def _build_garbage_job(settings: Settings, parts: GatewayParts) -> Job:
    """Builds the garbage collection job, which is suspended during backups."""
    gc_lock = GcLock(settings.storage.directory.gc_lock)
    lowest_watermark_hlc: Callable[[], int | None] = build_watermark_reader(
        settings
    ).lowest_watermark_hlc
    if parts.cluster is not None:
        # The limit also applies to a node that cannot be marked out, as in a three-node cluster.
        unreachable_s_max = min(
            settings.storage.garbage.reader_lease_s, settings.cluster.out_after_s
        )
        members = parts.cluster.members
        lowest_watermark_hlc = cluster_watermark(
            lowest_watermark_hlc, members, SystemClock(), unreachable_s_max
        )
    collector = GarbageCollector(parts.context, lowest_watermark_hlc)

    async def collect() -> int:
        with gc_lock.try_lock_for_gc() as is_open:
            return await collector.step() if is_open else 0

    return garbage_job(collect)


def _build_reencode_job(
    settings: Settings,
    parts: GatewayParts,
    members: Members,
    metrics: RepairMetrics,
    throttle: Throttle,
) -> Job:
    """Builds the job that re-encodes blobs whose fragment count does not suit the cluster."""
    cluster, gateway = settings.cluster, parts.context
    layout_check = StripeLayoutCheck(parts.devices.blobs, members)
    widening = WideningPolicy(
        members, cluster.redundancy, gateway.clock, cluster.out_after_s, _local_usage(settings)
    )
    rate = cluster.repair_max_bytes_per_s
    return ReencodeJob(gateway, layout_check, metrics, rate, throttle, widening=widening).job()


def _build_lifecycle_job(
    settings: Settings, parts: GatewayParts, streams: Sequence[StreamParts]
) -> Job:
    """Builds the job that applies bucket lifecycle rules."""
    streams_by_region = {each.region: each.stream for each in streams}
    lifecycle_settings = settings.storage.lifecycle
    lifecycle_pass = LifecyclePass(
        parts.context,
        LifecycleMetrics(),
        round(lifecycle_settings.day_s * 1000),
        lambda region: streams_by_region[region].replicated,
    )
    return lifecycle_pass.job(lifecycle_settings.interval_s)


# --- job and cluster monitors


async def _stop_for_index_repair(
    parts: GatewayParts, repair: IndexRepair, stop: StopSignal
) -> None:
    cluster = parts.context.cluster
    view = None if parts.cluster is None or cluster is None else cluster.view
    await repair.request_when_safe(parts.tasks, parts.context.random, view)
    stop.set()


async def _publish_jobs(settings: Settings, parts: GatewayParts, runner: Runner) -> NoReturn:
    """Periodically publishes the job status for the gateway processes."""
    file = jobs_file(settings.storage.directory)
    while True:
        await parts.tasks.run_blocking(file.write, runner.status())
        await parts.tasks.sleep(_JOB_FILE_INTERVAL_S)


def _refresh_nodes(parts: GatewayParts) -> None:
    if parts.cluster is not None:
        parts.cluster.update(read_cluster(parts.index, parts.cluster.settings))


async def _mark_failed_nodes(
    settings: Settings, parts: GatewayParts, members: Members, metrics: RepairMetrics
) -> None:
    down_nodes = DownNodeTracker(settings.cluster.out_after_s, settings.cluster.repair_fill_max)
    local_state = LocalState(_local_usage(settings), parts.devices.blobs.accepts_replicas, metrics)
    await mark_nodes_out(parts.context, parts.index, members, down_nodes, local_state)


def _local_usage(settings: Settings) -> Callable[[], DiskUsage]:
    return partial(total_disk_usage, DeviceWatch(str(settings.storage.data_dir)))


async def _watch_backlog(parts: GatewayParts, backlog: BacklogWatch) -> NoReturn:
    """Keeps a stream's backlog metrics up to date, even while the stream is waiting."""
    error_reporter = RateLimitedErrorReporter("backlog", parts.context.clock)
    while True:
        try:
            await backlog.check()
        except OperatingError as error:
            error_reporter.report(error)
        await parts.tasks.sleep(REPORT_TIMEOUT_S)


def _serve_metrics(settings: Settings) -> MetricsServer:
    devices = DeviceMetrics(DeviceWatch(str(settings.storage.data_dir)))
    address = settings.metrics_address
    return serve_metrics(address.host, address.port, [*build_metric_sources(settings), devices])
