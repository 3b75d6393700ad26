"""Builds all background jobs of a node. Both the server and the simulators call `build_jobs`.

The builders reach the outside only through `JobPorts`, so a simulated job has the same triggers and
the same dependencies on other jobs as a real job.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, NoReturn

from rucket.daemon.membership.index_freshness import IndexFreshness
from rucket.daemon.wiring.audit import build_audit_deliveries
from rucket.daemon.wiring.bucket_replication import build_replication
from rucket.daemon.wiring.checkpoints import build_checkpoints, hold_checkpoint_space
from rucket.daemon.wiring.notifications import build_notification_jobs
from rucket.daemon.wiring.pacing import build_governor
from rucket.daemon.wiring.regions import build_old_state_guard, build_opening_jobs, build_streams
from rucket.daemon.wiring.storage_jobs import (
    build_backup_job,
    build_compactions,
    build_garbage_job,
    build_lifecycle_job,
    build_master_key_watch,
    build_old_device_copies,
    build_rotation,
    build_scrubber,
)
from rucket.datadir.run_files import missed_deletions_file
from rucket.devices.node_devices import DeviceWatch, find_drained
from rucket.jobs.configured_accounts import record_configured_accounts
from rucket.jobs.delivery.access_logs import AccessLogDelivery
from rucket.jobs.delivery.event_delivery import EventDelivery, end_event_stream_job, event_follower
from rucket.jobs.grant_upgrade import watch_legacy_grants
from rucket.jobs.pacing.throttle import Throttle
from rucket.jobs.reclaiming.compaction import close_removed_segments
from rucket.jobs.reclaiming.garbage import orphans_job
from rucket.jobs.reclaiming.garbage_age import watch_garbage
from rucket.jobs.reclaiming.reference_audit import ReferenceAudit
from rucket.jobs.runner import RateLimitedErrorReporter, Runner
from rucket.jobs.stream_backlog import REPORT_TIMEOUT_S
from rucket.model.errors import OperatingError
from rucket.observe.metrics.job_metrics import AccessLogMetrics, GarbageMetrics
from rucket.ports.tasks import next_change_poll
from rucket.service.suspect_blobs import SuspectQueue
from rucket.state.regions.restore_notes import records_changes
from rucket.store.access_log_spool import AccessLogSpool

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Sequence

    from rucket.cluster.blobs.rewrite_space import MachineRewrites
    from rucket.cluster.members import Members
    from rucket.config.settings import Settings
    from rucket.daemon.wiring.job_ports import ClusterPorts, JobPorts
    from rucket.daemon.wiring.job_resources import JobResources
    from rucket.daemon.wiring.regions import StreamParts
    from rucket.daemon.wiring.replicas import ReplicaParts
    from rucket.jobs.pacing.governor import Governor
    from rucket.jobs.redundancy.reencoding import ReencodeJob
    from rucket.jobs.runner import Job
    from rucket.jobs.scrubbing.scrubber import IndexRepairer
    from rucket.jobs.stream_backlog import BacklogWatch
    from rucket.ports.replicas import DiskUsage
    from rucket.ports.tasks import Task, Tasks
    from rucket.service.context import ServiceContext
    from rucket.service.geo.recovery.old_state import OldStateGuard
    from rucket.store.blobs.evacuation.old_device_copy import OldDeviceCopy

type NamedMonitor = tuple[str, Callable[[], Coroutine[None, None, None]]]

_MS_PER_S = 1000
_DAY_MS = 24 * 60 * 60 * 1000


@dataclass(frozen=True, slots=True)
class NodeJobs:
    """The background work of a node.

    Attributes:
        monitors: named loops that supply peers, metrics and jobs with current information. Unlike
            jobs, they cannot be paused.
    """

    jobs: list[Job]
    monitors: list[NamedMonitor]
    streams: Sequence[StreamParts]
    index_freshness: IndexFreshness

    def start(self, tasks: Tasks, runner: Runner) -> list[Task[None]]:
        """Starts all jobs and monitors as essential tasks."""
        spawn = tasks.spawn_essential
        return [
            *(spawn(monitor(), name) for name, monitor in self.monitors),
            *(spawn(runner.run(job), job.title) for job in self.jobs),
            spawn(runner.follow_switches(), "job-switches"),
        ]


def build_jobs(settings: Settings, ports: JobPorts, index_repair: IndexRepairer) -> NodeJobs:
    """Builds the jobs and monitors that the settings call for, without starting them."""
    context, cluster, resources = ports.context, ports.cluster, ports.resources
    throttle = Throttle(context.clock, resources.threads, settings.jobs.max_bytes_per_s)
    members = None if cluster is None else cluster.members
    governor = build_governor(resources, members)
    guard = build_old_state_guard(ports)
    replication, backlogs = build_replication(settings, context, guard, resources)
    streams = build_streams(settings, ports)
    backlogs += [each.backlog for each in streams]
    freshness = IndexFreshness(context, partial(_refresh_nodes, settings, ports))
    repair = None
    if cluster is not None:
        from rucket.daemon.wiring.replicas import build_replica_repair

        repair = build_replica_repair(
            settings,
            ports.devices.blobs,
            cluster.members,
            context.tasks,
            throttle,
            freshness,
            resources,
            ports.observers.repair,
            governor,
            on_replaced=ports.devices.quarantine.retire_replaced,
            on_unrecoverable=context.singleton(SuspectQueue).add,
            is_converting=ports.is_converting,
            reinstate=ports.devices.quarantine.reinstate,
        )
    copies = build_old_device_copies(ports, freshness)

    references = ReferenceAudit(context, ports.is_scanner) if settings.database.is_enabled else None
    expiring = ports.for_expirations()
    jobs = [
        build_garbage_job(settings, ports),
        orphans_job(context, references),
        *build_compactions(settings, ports, throttle, governor, copies),
        *(
            []  # The database has its own checkpoints.
            if settings.database.is_enabled
            else [build_checkpoints(settings, ports.commits, throttle, resources)]
        ),
        build_lifecycle_job(settings, expiring, streams),
        _build_log_delivery(context, resources).job(),
        *replication,
    ]
    if settings.storage.scrub.enabled:
        replace = None if repair is None else repair.repairer.queue_replacement
        report_missing = None if repair is None else repair.repairer.queue_check
        scrubber = build_scrubber(
            settings,
            context,
            replace,
            throttle,
            resources,
            index_repair,
            members,
            report_missing,
            ports.is_scanner,
            flags=ports.devices.flags,
        )
        jobs.append(scrubber.job())
    jobs.append(_build_events(settings, ports))
    jobs += build_notification_jobs(settings, ports)
    audits = build_audit_deliveries(context, resources)
    jobs += [each.job() for each in audits]
    rotation = build_rotation(ports, guard)
    if rotation is not None:
        jobs.append(rotation)
    if settings.backup.target:
        jobs.append(build_backup_job(settings, ports))
    monitors = _local_monitors(ports, guard, freshness, backlogs)
    monitors.append(("governor", governor.run))
    monitors += [] if references is None else [("reference-audit", references.run)]
    monitors += [("audit-backlog", each.watch) for each in audits]
    if cluster is not None and repair is not None:
        reencoding = _build_reencoding(settings, ports, cluster.members, repair, throttle, governor)
        jobs += _cluster_jobs(ports, cluster.members, repair, reencoding, freshness)
        monitors += _cluster_monitors(settings, ports, cluster, repair, freshness)
        monitors += _machine_monitors(settings, ports, cluster.members, repair, reencoding, copies)
    has_history = context.index.read(records_changes)
    if streams or has_history:
        from rucket.jobs.regions.expiry import history_job

        conflict_ms = round(settings.geo.conflict_days * _DAY_MS)
        jobs.append(history_job(expiring.context, guard, conflict_ms))
    jobs += [each.stream.job() for each in streams]
    jobs += [each.restrictions.job() for each in streams]
    jobs += [each.comparison.job() for each in streams]
    if streams:
        from rucket.daemon.wiring.refetch import build_refetch

        refetch_jobs, loss_watch = build_refetch(settings, ports, throttle)
        jobs += [*refetch_jobs, *build_opening_jobs(ports)]
        monitors += [("loss-watch", loss_watch.run), ("old-state", guard.watch)]
    return NodeJobs(jobs, monitors, streams, freshness)


def _build_reencoding(
    settings: Settings,
    ports: JobPorts,
    members: Members,
    repair: ReplicaParts,
    throttle: Throttle,
    governor: Governor,
) -> ReencodeJob:
    from rucket.cluster.blobs.rewrite_space import ClusterRewrites
    from rucket.cluster.blobs.widening import MACHINE_DELAY_S, WideningPolicy
    from rucket.cluster.stripe_layout import StripeLayoutCheck
    from rucket.jobs.redundancy.reencoding import ReencodeJob

    cluster, resources = settings.cluster, ports.resources
    usage, machine = _local_usage(resources), _machine_rewrites(settings, ports, members)
    widening = WideningPolicy(
        members,
        cluster.redundancy,
        ports.context.clock,
        cluster.out_after_s if machine is None else min(cluster.out_after_s, MACHINE_DELAY_S),
        usage,
        partial(
            hold_checkpoint_space, settings, resources, local_devices=ports.devices.blobs.budgets
        ),
        None if machine is None else machine.has_all_disks,
    )
    awaits_disks = bool if machine is None else machine.awaits_disks
    return ReencodeJob(
        ports.context,
        StripeLayoutCheck(ports.devices.blobs, members, awaits_disks),
        repair.metrics,
        cluster.repair_max_bytes_per_s,
        throttle,
        widening=widening,
        governor=governor,
        space=machine or ClusterRewrites(members, cluster.redundancy.fragments, usage),
    )


def _machine_rewrites(
    settings: Settings, ports: JobPorts, members: Members
) -> MachineRewrites | None:
    """Returns the rules for the rewrites of one machine, or None for any other cluster."""
    from rucket.cluster.blobs.rewrite_space import ClusterRewrites, MachineRewrites

    if ports.machine is None:
        return None
    preferred = settings.cluster.redundancy.fragments
    cluster = ClusterRewrites(members, preferred, _local_usage(ports.resources))
    return MachineRewrites(members, preferred, ports.machine, cluster)


def _machine_monitors(
    settings: Settings,
    ports: JobPorts,
    members: Members,
    repair: ReplicaParts,
    reencoding: ReencodeJob,
    copies: Sequence[OldDeviceCopy],
) -> list[NamedMonitor]:
    from rucket.daemon.membership.machine_progress import LocalWork, report_progress

    rewrites = _machine_rewrites(settings, ports, members)
    if ports.machine is None or rewrites is None:
        return []
    work = LocalWork(
        lambda: repair.repairer.is_complete and rewrites.has_all_disks(),
        lambda: all(each.is_complete for each in copies),
        lambda: reencoding.has_widened or settings.cluster.redundancy.fragments is None,
        partial(find_drained, ports.devices, ports.resources.directory),
    )
    return [("machine-progress", partial(report_progress, ports.context, ports.machine, work))]


def _cluster_jobs(
    ports: JobPorts,
    members: Members,
    repair: ReplicaParts,
    reencoding: ReencodeJob,
    freshness: IndexFreshness,
) -> list[Job]:
    """Builds the jobs that only the nodes of a cluster run."""
    from rucket.daemon.wiring.replicas import build_missing_replica_counter
    from rucket.jobs.reclaiming.missed_deletions import MissedDeletions

    context, resources, local = ports.context, ports.resources, ports.devices.blobs
    return [
        *repair.jobs,
        build_missing_replica_counter(local, members, context.tasks, repair.metrics, resources),
        reencoding.job(),
        MissedDeletions(
            context,
            resources.open_log_outline(),
            lambda: members.peers,
            freshness,
            missed_deletions_file(resources.directory),
        ).job(),
    ]


def _local_monitors(
    ports: JobPorts,
    guard: OldStateGuard,
    freshness: IndexFreshness,
    backlogs: Sequence[BacklogWatch],
) -> list[NamedMonitor]:
    context = ports.context

    def should_measure() -> bool:
        return freshness() and ports.is_scanner()

    return [
        ("master-keys", build_master_key_watch(ports, guard).run),
        ("legacy-grants", partial(watch_legacy_grants, context)),
        ("configured-accounts", partial(record_configured_accounts, context)),
        ("garbage-age", partial(watch_garbage, context, GarbageMetrics(), should_measure)),
        *(
            ("removed-segments", partial(close_removed_segments, context.tasks, number, blobs))
            for number, blobs in ports.devices.by_number.items()
        ),
        *(("backlog", partial(_watch_backlog, ports, each)) for each in backlogs),
    ]


def _cluster_monitors(
    settings: Settings,
    ports: JobPorts,
    peers: ClusterPorts,
    repair: ReplicaParts,
    freshness: IndexFreshness,
) -> list[NamedMonitor]:
    from rucket.cluster.down_nodes import DownNodeTracker
    from rucket.daemon.membership.cluster_nodes import follow_nodes, publish_node_settings
    from rucket.daemon.membership.failure_detection import LocalState, mark_nodes_out

    cluster, context, index = settings.cluster, ports.context, ports.index
    down_nodes = DownNodeTracker(cluster.out_after_s, cluster.repair_fill_max)
    usage = _local_usage(ports.resources)
    local = LocalState(usage, ports.devices.blobs.accepts_replicas, repair.metrics)
    publish = partial(
        publish_node_settings,
        context,
        index,
        cluster,
        repair.surplus_remover,
        ports.devices.blobs.disk_counts,
        ports.devices.blobs.device_report(),
    )
    secret_change: list[NamedMonitor] = []
    if len(cluster.secrets) > 1:
        from rucket.daemon.wiring.secret_change import build_secret_change

        secret_change = [("secret-change", build_secret_change(settings, ports, peers.members).run)]
    return [
        *secret_change,
        ("current-index", freshness.watch),
        ("cluster-nodes", partial(follow_nodes, context.tasks, index, cluster, peers.update)),
        ("description", publish),
        ("nodes-out", partial(mark_nodes_out, context, index, peers.members, down_nodes, local)),
    ]


def _refresh_nodes(settings: Settings, ports: JobPorts) -> None:
    if ports.cluster is not None:
        from rucket.daemon.membership.cluster_nodes import read_cluster

        ports.cluster.update(read_cluster(ports.index, settings.cluster))


def _local_usage(resources: JobResources) -> Callable[[], DiskUsage]:
    from rucket.daemon.wiring.replicas import total_disk_usage

    return partial(total_disk_usage, DeviceWatch(resources.directory.root, resources.disk))


async def _watch_backlog(ports: JobPorts, backlog: BacklogWatch) -> NoReturn:
    """Keeps a stream's backlog metrics up to date, even while the stream is waiting."""
    error_reporter = RateLimitedErrorReporter("backlog", ports.context.clock)
    while True:
        try:
            await backlog.check(reads_log=ports.is_scanner())
        except OperatingError as error:
            error_reporter.report(error)
        await next_change_poll(ports.context.tasks, REPORT_TIMEOUT_S)


def _build_log_delivery(context: ServiceContext, resources: JobResources) -> AccessLogDelivery:
    """Builds the component that delivers access logs in the maintenance process."""
    spool = AccessLogSpool(resources.disk, resources.directory.access_logs)
    return AccessLogDelivery(context, spool, AccessLogMetrics())


def _build_events(settings: Settings, ports: JobPorts) -> Job:
    """Builds the event delivery job, or a job that ends delivery if no sink is configured."""
    resources = ports.resources
    events, context = settings.events, ports.context
    if events.sink == "none":
        return end_event_stream_job(context)
    sink = resources.open_event_sink()
    follower = event_follower(ports.open_follower())
    send_tasks = resources.create_tasks(1, is_awaited=False)
    delivery = EventDelivery(
        follower, sink, ports.observers.events(), send_tasks, events.records_per_message_max
    )
    return delivery.job(events.poll_interval_ms / _MS_PER_S)
