"""Implements `JobResources` with the operating system's files, threads and sockets."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, override

from rucket.daemon.wiring.audit import open_audit_sinks
from rucket.daemon.wiring.checkpoints import CheckpointThrottle, IndexSize
from rucket.daemon.wiring.database import open_log
from rucket.daemon.wiring.index_readers import host_of, open_blocking_index
from rucket.daemon.wiring.job_resources import JobResources
from rucket.daemon.wiring.notification_sinks import create_sink
from rucket.daemon.wiring.regions import connect_regions
from rucket.datadir.gc_lock import GcLock
from rucket.datadir.monitoring_files import ClusterMonitoring, MonitoringFiles
from rucket.net.clients.failover_peer import FailoverPeer
from rucket.net.clients.http_client import HttpClient
from rucket.net.clients.http_peer import PooledPeer
from rucket.net.notifications.reopening_sink import ReopeningSink
from rucket.net.notifications.webhook import Webhook, WebhookTarget
from rucket.runtime.asyncio_tasks import AsyncioTasks

if TYPE_CHECKING:
    from collections.abc import Mapping
    from contextlib import AbstractContextManager

    from rucket.cluster.members import Members
    from rucket.config.settings import Settings
    from rucket.config.tables.notifications import AnyTargetSettings
    from rucket.config.tables.replication import ReplicationTargetSettings
    from rucket.daemon.wiring.job_resources import CheckableIndex
    from rucket.jobs.pacing.throttle import Throttle
    from rucket.net.regions.region_client import RegionClient
    from rucket.ports.audit import AuditSink
    from rucket.ports.backup_target import BackupTarget
    from rucket.ports.log import LogReader
    from rucket.ports.tasks import Tasks


class SystemResources(JobResources):
    """The resources of a real maintenance process."""

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings, host_of(settings))
        self._region_clients: list[RegionClient] = []
        self._index_size = self.register(IndexSize(self.directory.index))

    @override
    def close(self) -> None:
        # Region clients are closed before the thread pools, which may be waiting for them.
        for client in self._region_clients:
            self.register(client)
        super().close()

    @override
    def open_index(self) -> CheckableIndex:
        return self.register(open_blocking_index(self.settings))

    @override
    def create_tasks(
        self, thread_count: int, *, is_awaited: bool = True, is_traced: bool = False
    ) -> AsyncioTasks:
        create = self.settings.tracing.create_tasks if is_traced else AsyncioTasks
        tasks = create(thread_count)
        return self.register(tasks) if is_awaited else tasks

    @override
    def open_log(self) -> LogReader:
        return self.register(open_log(self.settings))

    @override
    def open_log_outline(self) -> LogReader:
        return self.register(open_log(self.settings, outlines=True))

    @override
    def index_size_bytes(self) -> int:
        return self._index_size.rows_bytes()

    @override
    def pace_checkpoints(self, throttle: Throttle) -> CheckpointThrottle:
        bytes_per_s_max = self.settings.storage.wal.checkpoint_max_bytes_per_s
        pace = CheckpointThrottle(self.directory.index, bytes_per_s_max, throttle)
        self.callback(pace.cancel)  # interrupts a checkpoint in progress
        return pace

    @override
    def client_latencies(self, members: Members | None) -> ClusterMonitoring:
        files = MonitoringFiles(self.directory, self.host.clock)
        return ClusterMonitoring(self.settings.cluster.node_id, files, members)

    @override
    def try_lock_for_gc(self) -> AbstractContextManager[bool]:
        return GcLock(self.directory.gc_lock).try_lock_for_gc()

    @override
    def connect_regions(self) -> Mapping[str, RegionClient]:
        clients = connect_regions(self.settings)
        self._region_clients += clients.values()
        return clients

    @override
    def connect_replication_target(self, target: ReplicationTargetSettings) -> FailoverPeer:
        timeout_s, tls = self.settings.replication.timeout_s, target.tls()
        urls = target.url, *target.fallback_urls
        clients = [HttpClient(url, timeout_s, tls, clock=self.host.clock) for url in urls]
        return FailoverPeer([self.register(PooledPeer(client)) for client in clients])

    @override
    def open_event_sink(self) -> Webhook:
        events = self.settings.events
        target = WebhookTarget(
            url=events.url.get_secret_value(),
            secret=events.secret.get_secret_value(),
            timeout_s=events.timeout_s,
            region=self.settings.server.region,
            node_id=self.directory.read_identity().node_id,
        )
        return self.register(Webhook(target))

    @override
    def open_notification_sink(self, target: AnyTargetSettings) -> ReopeningSink:
        return self.register(ReopeningSink(partial(create_sink, target)))

    @override
    def open_audit_sinks(self) -> Mapping[str, AuditSink]:
        return open_audit_sinks(self.settings)

    @override
    def open_backup_target(self, tasks: Tasks) -> BackupTarget:
        from rucket.backup.cluster_backup import open_target

        backup = self.settings.backup
        return open_target(backup, backup.target, tasks, self.settings.storage.data_dir)
