"""The maintenance process, which runs a node's background jobs (`rucket.daemon.wiring.jobs`).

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

from rucket.backup.scratch import clear_scratch
from rucket.cluster.fullness import available_bytes
from rucket.daemon.declarations import DECLARATIONS
from rucket.daemon.membership.discovery import DiscoveredCluster, follow_members
from rucket.daemon.monitors.clock_watch import ClockWatch, trusted_time_file
from rucket.daemon.monitors.device_monitor import start_device_monitor
from rucket.daemon.repair.index_repair import IndexRepair
from rucket.daemon.sharing.siblings import SIBLINGS
from rucket.daemon.telemetry.span_export import trace_background_work
from rucket.daemon.wiring.build import (
    build_maintenance,
)
from rucket.daemon.wiring.job_ports import ClusterPorts, JobPorts
from rucket.daemon.wiring.jobs import build_jobs
from rucket.daemon.wiring.monitoring import (
    build_metric_sources,
    build_monitor,
    build_scraped_sources,
    start_health_probes,
)
from rucket.daemon.wiring.regions import (
    build_backlog_metrics,
    build_declaration_context,
    connect_regions,
)
from rucket.daemon.wiring.system_resources import SystemResources
from rucket.datadir.run_files import JOBS_INTERVAL_S, jobs_file
from rucket.devices.node_devices import DeviceWatch
from rucket.jobs.runner import Runner, RunnerPorts
from rucket.observe.metrics.device_metrics import DeviceMetrics, DeviceState
from rucket.observe.metrics.endpoint import MetricsServer, serve_metrics
from rucket.observe.metrics.job_metrics import JobMetrics
from rucket.observe.metrics.metric_memory import process_metrics
from rucket.observe.metrics.resource_metrics import ResourceMetrics
from rucket.ports.jobs import JobName
from rucket.ports.tasks import wait_while_dormant
from rucket.runtime.activity import ACTIVITY
from rucket.runtime.container_limits import read_limits
from rucket.runtime.cpu_load import CpuLoad
from rucket.runtime.guarded_clock import GUARDED_CLOCK
from rucket.store.log_cursors import LogCursors
from rucket.upgrade.completion import await_upgrade
from rucket.upgrade.event_cursor import convert_event_cursor

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.daemon.children.child import NotifyReady, StopSignal
    from rucket.daemon.wiring.build import GatewayParts
    from rucket.ports.tasks import Task
    from rucket.service.context import ServiceContext
    from rucket.store.index.row_versions import RowVersions

_logger = logging.getLogger(__name__)


async def main(
    settings: Settings, row_versions: RowVersions, stop: StopSignal, notify_ready: NotifyReady
) -> None:
    """Runs the jobs of this node until the stop signal is set."""
    os.umask(0o077)
    parts = build_maintenance(settings, row_versions, machine=SIBLINGS.machine)
    gateway, cluster, spawn = parts.context, parts.cluster, parts.tasks.spawn_essential
    parts.commits.start()
    if SIBLINGS.machine is not None:
        SIBLINGS.machine.share_devices(parts.devices.blobs.shared_devices())
    clear_scratch(settings)
    resources = SystemResources(settings)
    resources.register(parts.index)
    if cluster is not None:
        resources.register(cluster)
    if settings.metrics.enabled:
        resources.register(_serve_metrics(settings))
    traces = trace_background_work(settings, gateway)
    peers = None if cluster is None else ClusterPorts(cluster.members, cluster.update)
    ports = JobPorts(
        gateway,
        parts.index,
        parts.commits,
        parts.devices,
        resources,
        peers,
        guarded_clock=GUARDED_CLOCK,
        machine=SIBLINGS.machine,
    )
    index_repair = IndexRepair(resources.directory, resources.disk, is_member=cluster is not None)
    work = build_jobs(settings, ports, index_repair)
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
    regions = list(resources.connect_regions().values())
    clock_watch = ClockWatch(
        GUARDED_CLOCK,
        gateway,
        regions,
        resources.create_tasks(max(1, len(regions)), is_awaited=False),
        partial(runner.start_now, JobName.LIFECYCLE, JobName.HISTORY),
    )

    async def start_jobs() -> None:
        await await_upgrade(parts.tasks, parts.index)
        cursors = LogCursors(resources.disk, resources.directory.log_cursors)
        await convert_event_cursor(gateway, cursors, has_sink=settings.events.sink != "none")
        declared = build_declaration_context(settings, ports)
        declaring = DECLARATIONS.apply(settings, declared, partial(connect_regions, settings))
        tasks.extend(work.start(parts.tasks, runner))
        tasks.append(spawn(declaring, "declarations"))
        tasks.append(spawn(clock_watch.run(trusted_time_file(resources.directory)), "clock-watch"))
        tasks.append(spawn(_publish_jobs(settings, parts, runner), "job-status"))
        if regions:
            tasks.append(spawn(build_backlog_metrics(ports).run(), "region-backlogs"))

    tasks: list[Task[None]] = [
        spawn(start_jobs(), "upgrade"),
        spawn(_stop_for_index_repair(parts, index_repair, stop), "index-repair"),
        spawn(build_monitor(settings, gateway, resources, work.index_freshness).run(), "monitor"),
        *start_device_monitor(settings, gateway, parts.devices, resources.host),
        *start_health_probes(settings, gateway, resources, cluster),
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


async def _stop_for_index_repair(
    parts: GatewayParts[ServiceContext], repair: IndexRepair, stop: StopSignal
) -> None:
    cluster = parts.context.cluster
    view = None if parts.cluster is None or cluster is None else cluster.view
    await repair.request_when_safe(parts.tasks, parts.context.random, view)
    stop.set()


async def _publish_jobs(
    settings: Settings, parts: GatewayParts[ServiceContext], runner: Runner
) -> NoReturn:
    """Periodically publishes the job status for the gateway processes."""
    file = jobs_file(settings.storage.directory)
    while True:
        await wait_while_dormant(parts.tasks)
        await parts.tasks.run_blocking(file.write, runner.status())
        await parts.tasks.sleep(JOBS_INTERVAL_S)
        if ACTIVITY.is_idle():
            file.expire()  # After a wake-up, readers wait for a new file.
        await parts.tasks.wait_while_idle()


def _serve_metrics(settings: Settings) -> MetricsServer:
    data_dir = str(settings.storage.data_dir)
    watch = DeviceWatch(data_dir)

    def paths() -> list[str]:
        return [data_dir, *(each.path for each in watch() if each.state is not DeviceState.LOST)]

    usage = ResourceMetrics(process_metrics().processes, paths, lambda: read_limits().cores)
    devices = DeviceMetrics(watch, available_bytes)
    address = settings.metrics_address
    sources = [*build_metric_sources(settings), *build_scraped_sources(settings), devices, usage]
    return serve_metrics(address.host, address.port, sources, ACTIVITY.request_poll)
