"""Builds the metric sources and the monitor of the maintenance process."""

from __future__ import annotations

from dataclasses import replace
from functools import cache, partial
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.config.stack_names import read_stack_names
from rucket.daemon.telemetry.certificates import CertificateWatch
from rucket.daemon.telemetry.monitor import Monitor
from rucket.daemon.telemetry.savings_survey import SavingsSurvey
from rucket.daemon.telemetry.speed_probes import probe_disk, report_slow_nodes
from rucket.daemon.telemetry.tolerance_watch import watch_tolerance
from rucket.datadir.bucket_reader import read_buckets
from rucket.datadir.monitoring_files import ClusterMonitoring, MonitoringFiles
from rucket.datadir.open_role_reader import OpenRoleReader
from rucket.datadir.quota_reader import QuotaReader
from rucket.datadir.run_files import bucket_savings_file
from rucket.datadir.usage_counter import UsageCounter
from rucket.datadir.vacant_grant_reader import VacantGrantReader
from rucket.devices.disk_views import disk_views
from rucket.model.records import NodeState
from rucket.observe.metrics.bucket_metrics import BucketMetrics
from rucket.observe.metrics.grant_metrics import GrantMetrics
from rucket.observe.metrics.health_metrics import SpeedMetrics
from rucket.observe.metrics.import_metrics import ImportMetrics
from rucket.observe.metrics.metric_memory import process_metrics
from rucket.observe.metrics.quota_metrics import AccountQuotaMetrics, QuotaMetrics
from rucket.observe.metrics.redundancy_metrics import RedundancyMetrics
from rucket.observe.metrics.role_metrics import RoleMetrics
from rucket.observe.metrics.server_metrics import StoredMetrics
from rucket.observe.metrics.status_metrics import StatusMetrics
from rucket.observe.problems.problem_rules import SETTINGS_DIFFER
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock
from rucket.service.admin.node_queries import QUERIES_MAX
from rucket.state.rows import cluster_nodes
from rucket.store.index.sqlite_index import SqliteIndexReader

if TYPE_CHECKING:
    from collections.abc import Callable

    from prometheus_client.registry import Collector

    from rucket.config.settings import Settings
    from rucket.daemon.wiring.job_resources import JobResources
    from rucket.daemon.wiring.replicas import ClusterParts
    from rucket.ports.tasks import Task
    from rucket.service.context import ServiceContext

_DEVICE_TIMEOUT_S: Final = 5.0
_SECONDS_PER_DAY: Final = 24 * 60 * 60


def build_metric_sources(settings: Settings) -> list[Collector]:
    """Builds the metric sources for use by a single thread. Device metrics are not included."""
    data_dir = settings.storage.data_dir
    should_warn = settings.storage.warn_without_redundancy and not settings.cluster.is_enabled
    return [
        process_metrics(),
        RedundancyMetrics(len(settings.storage.devices) if should_warn else 0),
        RoleMetrics(OpenRoleReader(str(data_dir))),
        GrantMetrics(VacantGrantReader(str(data_dir), settings.auth.configured_users())),
        StoredMetrics(UsageCounter(str(data_dir))),
        QuotaMetrics(buckets := QuotaReader(str(data_dir))),
        AccountQuotaMetrics(buckets.account_quotas),
        ImportMetrics(buckets.importing_buckets),
    ]


def build_scraped_sources(settings: Settings) -> list[Collector]:
    """Builds the further sources that only Prometheus reads, because no rule needs them."""
    directory, clock = settings.storage.directory, SystemClock()
    index = cache(partial(SqliteIndexReader, directory.index))  # The metrics thread opens it.
    status = MonitoringFiles(directory, clock).status

    def in_maintenance() -> dict[str, bool]:
        nodes = (each for each in index().read(cluster_nodes) if each.state is not NodeState.GONE)
        return {each.name: each.maintenance_until_ms > clock.wall_ms() for each in nodes}

    def count_settings() -> int:
        return sum(each.name == SETTINGS_DIFFER for each in status.read().problems)

    return [
        BucketMetrics(partial(read_buckets, index, directory)),
        StatusMetrics(in_maintenance, count_settings),
    ]


def start_health_probes(
    settings: Settings,
    context: ServiceContext,
    resources: JobResources,
    cluster: ClusterParts | None,
) -> list[Task[NoReturn]]:
    """Starts watching the certificates, the disks, the peers, the redundancy and the savings."""
    storage, clock, metrics = settings.storage, context.clock, SpeedMetrics()
    paths = dict.fromkeys(map(str, (storage.data_dir, *(each.path for each in storage.devices))))
    # Each probe has a thread of its own, and a shutdown does not wait for a disk that hangs.
    tasks = resources.create_tasks(len(paths) + 1, is_awaited=False)
    probes = [probe_disk(tasks, clock, resources.disk, path, metrics) for path in paths]
    probes.append(CertificateWatch(settings, clock).run(tasks))
    index, savings = resources.open_index(), bucket_savings_file(resources.directory)
    surveying = replace(context, tasks=resources.create_tasks(1))
    probes.append(SavingsSurvey(surveying, index, savings.write).run())
    if cluster is not None:
        name = settings.cluster.node_id
        probes.append(report_slow_nodes(tasks, name, cluster.slow_peers, metrics))
        files = MonitoringFiles(resources.directory, clock)
        monitoring = ClusterMonitoring(name, files, cluster.members)
        own_threads = replace(context, tasks=resources.create_tasks(QUERIES_MAX, is_awaited=False))
        probes.append(
            watch_tolerance(own_threads, monitoring, settings.cluster.redundancy.fragments)
        )
    return [tasks.spawn(probe, "health-probe") for probe in probes]


def build_monitor(
    settings: Settings,
    context: ServiceContext,
    resources: JobResources,
    is_current: Callable[[], bool],
) -> Monitor:
    """Builds the monitor. `is_current` is used only in a cluster."""
    index = resources.register(SqliteIndexReader(resources.directory.index))
    tasks = resources.register(AsyncioTasks(1, device_timeout_s=_DEVICE_TIMEOUT_S))
    is_cluster, names = settings.cluster.is_enabled, read_stack_names()
    return Monitor(
        settings.cluster.node_id if is_cluster else names.node,
        replace(context, index=index, tasks=tasks),
        MonitoringFiles(resources.directory, context.clock),
        build_metric_sources(settings),
        settings.storage.scrub.cycle_days * _SECONDS_PER_DAY,
        is_current if is_cluster else lambda: True,
        partial(disk_views, settings),
        encrypts_bulk_data=settings.cluster.encrypt_bulk_data or not is_cluster,
        secret_ids=settings.cluster.secret_ids,
        names=names,
    )
