"""Builds the blob replication and repair components of a server with a ``[cluster]`` section.

::

    gateway       `connect_cluster` ──> `ReplicatedBlobs` on the local blobs, for all requests
                  `serve_replicas`  ──> serves the local blobs to peers
    maintenance   `connect_cluster` ──> `ReplicatedBlobs`, `cluster_watermark`,
                                        `build_replica_repair`
"""

from __future__ import annotations

import math
from contextlib import closing
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs.coded_blobs import is_fragment_run
from rucket.cluster.blobs.group_census import GroupDigestVerifier
from rucket.cluster.blobs.missing_replicas import MissingReplicaCounter
from rucket.cluster.blobs.repair_ports import RepairPorts
from rucket.cluster.blobs.replica_repair import ReplicaRepairer
from rucket.cluster.blobs.surplus_replicas import SurplusReplicaPorts, SurplusReplicaRemover
from rucket.cluster.fragments.open_fragments import OpenFragments
from rucket.cluster.fragments.sibling_disks import (
    QUEUED_PER_DISK_MAX,
    THREADS_PER_DISK,
    SiblingDisks,
)
from rucket.cluster.fragments.stranded_disks import StrandedDisks, stranded_devices_of
from rucket.cluster.gc_watermark import node_watermark
from rucket.cluster.log.cluster_log_reader import read_log_for_peers
from rucket.cluster.members import Members
from rucket.cluster.stripe_layout import StripeLayoutCheck
from rucket.config.tables.cluster import blob_address
from rucket.daemon.children.stuck_readers import watch_direct_writes
from rucket.daemon.membership.cluster_nodes import current_nodes, read_cluster
from rucket.daemon.membership.identity import identity_of
from rucket.daemon.sharing.sibling_stores import MachineSibling
from rucket.daemon.sharing.siblings import SIBLINGS, Port
from rucket.daemon.wiring.checkpoints import hold_checkpoint_space
from rucket.daemon.wiring.database import open_log
from rucket.daemon.wiring.index_readers import open_blocking_index
from rucket.daemon.wiring.listeners import serve_nodes
from rucket.daemon.wiring.pacing import build_governor
from rucket.datadir.monitoring_files import MonitoringFiles
from rucket.datadir.run_files import (
    absent_replicas_file,
    current_jobs,
    jobs_file,
    peer_health_file,
    peer_space_file,
    repair_work_file,
)
from rucket.devices.node_devices import DeviceWatch, open_node_devices
from rucket.disk.os_disk import OsDisk
from rucket.jobs.reclaiming.compaction import PacedCompaction
from rucket.jobs.redundancy.repair import CHECKING_BYTES_PER_S, RepairJob
from rucket.model.algorithms.health import Health
from rucket.model.encoding.bind_address import parse_bind_address
from rucket.net.clients.http_client import IDLE_S_MAX, HttpClient
from rucket.net.clients.outbound_proxy import DIRECT
from rucket.net.cluster.direct_uploads import DirectUploads
from rucket.net.cluster.member_identity import server_name
from rucket.net.cluster.peer_queries import RESPONSE_TIMEOUT_S
from rucket.net.cluster.peer_watch import PeerMonitor
from rucket.net.cluster.replica_client import ReplicaClient
from rucket.observe.metrics.device_metrics import DirectReadMetrics, DirectWriteMetrics
from rucket.observe.metrics.repair_metrics import RepairMetrics
from rucket.ports.jobs import JobName
from rucket.ports.replicas import DiskUsage
from rucket.runtime.activity import ACTIVITY
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.container_limits import read_limits
from rucket.runtime.running_time import RUNNING_TIME, RunningClock
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.service.garbage.peer_deletions import permit_peer_deletion
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.blobs.files.file_blobs import FileBlobs
from rucket.store.index.sqlite_index import FreshIndexReader, SqliteIndexReader
from rucket.store.log_cursors import LogCursors
from rucket.store.space_budget import Purpose
from rucket.wire.internode.link_server import MEMORY_BYTES_MAX, LinkService
from rucket.wire.internode.replica_server import ReplicaApp

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable, Sequence

    from rucket.config.settings import Settings
    from rucket.config.tables.cluster import ClusterSettings
    from rucket.config.tables.storage import StorageSettings
    from rucket.daemon.membership.cluster_nodes import KnownCluster
    from rucket.daemon.telemetry.request_tracing import RequestTracing
    from rucket.daemon.wiring.job_resources import JobResources
    from rucket.datadir.data_directory import DataDirectory
    from rucket.jobs.pacing.governor import Governor
    from rucket.jobs.pacing.throttle import Throttle
    from rucket.jobs.runner import Job
    from rucket.model.names import BlobId
    from rucket.model.records import ClusterNode
    from rucket.net.cluster.member_identity import MemberIdentity
    from rucket.net.http.server import HttpServer
    from rucket.ports.asgi import Application
    from rucket.ports.devices import DeviceView
    from rucket.ports.index import IndexReader
    from rucket.ports.machine import Machine, SharedDevice, StrandedDevices
    from rucket.ports.replicas import ReplicaStore
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext
    from rucket.store.blobs.node_blobs import NodeBlobs
    from rucket.store.watermark_files import WatermarkFiles

_SPAN_NAME: Final = "answer node"
_THREAD_COUNT: Final = 8
_BULK_THREAD_COUNT_MAX: Final = 8
_SEND_TIMEOUT_S: Final = 30.0
_IDLE_INTERVAL_S: Final = 1.0
_RETRY_S: Final = 5.0
"""The retry delay is short, even on a full disk, because data is at risk while replicas are
missing, and because the removal of surplus replicas frees space.
"""


@dataclass(frozen=True, slots=True)
class ClusterParts:
    """The components through which a process reaches its peer nodes.

    Attributes:
        members: the peer clients and the blob placement.
        watch: the threads that the peer clients share.
    """

    settings: ClusterSettings
    identity: MemberIdentity
    members: Members
    watch: PeerMonitor

    def update(self, known: KnownCluster) -> None:
        """Updates the node list and the placement rules. Does not block."""
        self.members.is_rebalancing_enabled = known.is_rebalancing_enabled
        for unused in self.members.update(known.nodes, known.policy):
            assert isinstance(unused, ReplicaClient), "this module creates only replica clients"
            SystemThreads().start(unused.close, f"close-{unused.name}")

    def slow_peers(self) -> dict[str, bool]:
        """Returns whether each reachable peer is slow, if this process sends the heartbeats."""
        return {
            peer.name: peer.liveness.is_slow
            for peer in self.members.peers
            if isinstance(peer, ReplicaClient) and peer.liveness.health is not Health.FAILED
        }

    def close(self) -> None:
        """Closes the connections to all peers."""
        for peer in self.members.update(()):
            assert isinstance(peer, ReplicaClient), "this module creates only replica clients"
            peer.close()
        self.watch.close()


def connect_cluster(
    settings: ClusterSettings,
    index: IndexReader | None,
    directory: DataDirectory | None = None,
    *,
    sends_heartbeats: bool = True,
    machine: Machine | None = None,
    storage: StorageSettings | None = None,
) -> ClusterParts | None:
    """Creates this process's clients for all peers, or returns None on a standalone server. The
    caller must close the result.

    Args:
        directory: holds the files in which the processes of this node share the state of the peers.
        sends_heartbeats: whether this process writes those files. All other processes read them.
        storage: if given, this gateway writes fragments directly to the disks of its machine.
    """
    if not settings.is_enabled:
        return None
    identity = identity_of(settings, SystemClock())
    if directory is None:
        watch = PeerMonitor(tick=RUNNING_TIME.tick)
    else:
        health, space = peer_health_file(directory), peer_space_file(directory)
        if sends_heartbeats:
            watch = PeerMonitor(
                write_report=health.write,
                write_space=space.write,
                bulk_thread_count=min(math.ceil(read_limits().cores), _BULK_THREAD_COUNT_MAX),
                activity=ACTIVITY,
                tick=RUNNING_TIME.tick,
            )
        else:
            watch = PeerMonitor(
                read_report=health.read,
                read_space=space.read,
                activity=ACTIVITY,
                tick=RUNNING_TIME.tick,
            )

    def connect_directly(node: ClusterNode) -> DirectUploads | None:
        if machine is None or storage is None:
            return None
        if all(each.node != node.name for each in machine.view().disks):
            return None
        owner = MachineSibling(machine, node.name, node.address, storage)
        uploads = DirectUploads(
            owner,
            lambda file_id: coding_of(file_id) is not None,
            RunningClock(),
            SystemThreads(),
            _direct_write_metrics().record,
        )
        watch_direct_writes(lambda: uploads.is_busy)
        return uploads

    def connect(node: ClusterNode) -> ReplicaClient:
        address = blob_address(parse_bind_address(node.address))
        url, clock = f"https://{address}", SystemClock()
        client = HttpClient(
            url, RESPONSE_TIMEOUT_S, identity.client, server_name(node.name), clock, proxies=DIRECT
        )
        return ReplicaClient(
            node.name,
            client,
            RunningClock(),
            watch,
            is_fragment_run,
            settings.trusted_network,
            is_tls_only=settings.tls_only,
            patience=RUNNING_TIME.patience,
            is_waiting_for_cpu=lambda: bool(machine and machine.is_waiting_for_cpu(node.name)),
            direct=connect_directly(node),
        )

    members = Members(settings.node_id, connect, settings.placement, SystemClock())
    if directory is not None:
        fresh = FreshIndexReader(partial(SqliteIndexReader, directory.index))
        members.read_nodes = partial(current_nodes, fresh, settings)
    cluster = ClusterParts(settings, identity, members, watch)
    if index is not None:
        cluster.update(read_cluster(index, settings))
    return cluster


_direct_write_metrics = cache(DirectWriteMetrics)


def build_sibling_disks(settings: Settings, machine: Machine | None) -> SiblingDisks | None:
    """Builds a gateway's direct access to the disks of its machine, if it should have any.

    The threads are never joined, because they only read and may be stuck on a disk
    (`rucket.daemon.children.stuck_readers`).
    """
    if machine is None or not settings.machine.direct_reads:
        return None
    tasks = AsyncioTasks(THREADS_PER_DISK, QUEUED_PER_DISK_MAX, only_reads=True)
    return SiblingDisks(machine, _open_device, tasks, tasks.stalled_s, DirectReadMetrics().record)


def build_stranded_disks(
    settings: Settings, machine: Machine | None, surveyed: StrandedDevices | None
) -> StrandedDisks | None:
    """Builds the access to the disks of stopped nodes, if this process should have any.

    Args:
        surveyed: the devices that a command has found. Only the server's processes have `machine`.
    """
    if not settings.machine.direct_reads:
        return None
    if machine is not None:
        return StrandedDisks(partial(stranded_devices_of, machine), _open_device)
    return StrandedDisks(surveyed.copy, _open_device) if surveyed else None


def _open_device(device: SharedDevice) -> FileBlobs:
    return FileBlobs(OsDisk(), device.path, device.number, SystemRandom())


@dataclass(frozen=True, slots=True)
class ReplicaService:
    """The server through which a gateway process handles replica requests from peers."""

    server: HttpServer
    tasks: AsyncioTasks
    index: SqliteIndexReader

    async def stop(self, timeout_s: float) -> None:
        """Finishes the requests in flight. Call this before closing the devices."""
        SIBLINGS.leave_port(Port.NODES)
        await self.server.stop(timeout_s)
        self.tasks.close()
        self.index.close()


async def serve_replicas(
    settings: Settings,
    local: ReplicaStore,
    watermarks: WatermarkFiles,
    tls: ssl.SSLContext,
    tracing: RequestTracing | None,
    context: ServiceContext,
) -> ReplicaService:
    """Starts serving replica requests from peers. All gateway processes share the port.

    Args:
        local: the blobs stored on this node.
        watermarks: a dedicated reader for the watermarks of this node's processes.
        tls: a server context that requires a client certificate.
    """
    directory = settings.storage.directory
    open_index = partial(SqliteIndexReader, directory.index)
    index = open_index()
    # A dedicated pool avoids deadlock, because request threads on different nodes wait for each
    # other's replica servers.
    tasks = AsyncioTasks(_THREAD_COUNT)
    watermark = node_watermark(index, watermarks.lowest_watermark, SystemThreads())
    application: Application = ReplicaApp(
        local,
        tasks,
        watermark,
        repair_work_file(directory).read,
        partial(total_disk_usage, DeviceWatch(str(settings.storage.data_dir))),
        partial(read_log_for_peers, partial(open_log, settings), open_index),
        partial(current_jobs, jobs_file(directory)),
        partial(permit_peer_deletion, context),
        GroupDigestVerifier(local, lambda: closing(open_blocking_index(settings))),
        MonitoringFiles(directory, context.clock).respond,
    )
    links = LinkService(
        local,
        tasks,
        fragments=OpenFragments(local, tasks),
        measure_space=local.replica_space_bytes,
        memory_bytes_max=settings.server.memory_share.buffer_bytes(MEMORY_BYTES_MAX),
        trusted_network=settings.cluster.trusted_network,
        is_tls_only=settings.cluster.tls_only,
    )
    if tracing is not None:
        application = tracing.trace_nodes(application, _SPAN_NAME)
        links.begin_span = partial(tracing.begin_node_span, _SPAN_NAME)
    server = await serve_nodes(
        settings,
        links.wrap(application),
        settings.cluster.blob_bind_address,
        tls,
        idle_s=4 * IDLE_S_MAX,
        send_timeout_s=_SEND_TIMEOUT_S,
        listener=SIBLINGS.listener(Port.NODES),
    )
    return ReplicaService(server, tasks, index)


def total_disk_usage(devices: Callable[[], Sequence[DeviceView]]) -> DiskUsage:
    """Returns the combined used and total capacity of all devices. This call blocks."""
    views = devices()
    used_bytes = sum(each.used_bytes for each in views)
    return DiskUsage(used_bytes, used_bytes + sum(each.free_bytes for each in views))


@dataclass(frozen=True, slots=True)
class ReplicaParts:
    """The maintenance components for replica repair and the removal of surplus replicas."""

    repairer: ReplicaRepairer
    jobs: Sequence[Job]
    surplus_remover: SurplusReplicaRemover
    metrics: RepairMetrics


def _repair_space_bytes(settings: Settings, resources: JobResources, local: NodeBlobs) -> float:
    """Without a usable device, there is no limit, so that the write reports the cause.

    The blobs of a lost device belong on its replacement, so they get less of the other devices.
    """
    purpose = Purpose.BACKGROUND if local.lost_devices() else Purpose.REPAIR
    budgets = [
        hold_checkpoint_space(settings, resources, each) for each in local.budgets().values()
    ]
    return max((each.available_bytes(purpose) for each in budgets), default=math.inf)


def build_replica_repair(
    settings: Settings,
    local: NodeBlobs,
    members: Members,
    tasks: Tasks,
    throttle: Throttle,
    is_current: Callable[[], bool],
    resources: JobResources,
    create_metrics: Callable[..., RepairMetrics] = RepairMetrics,
    governor: Governor | None = None,
    *,
    on_replaced: Callable[[BlobId], None] = lambda _: None,
    on_unrecoverable: Callable[[BlobId], None] = lambda _: None,
    is_converting: Callable[[], bool] = lambda: False,
    reinstate: Callable[[BlobId], Sequence[BlobId]] = lambda _: (),
) -> ReplicaParts:
    """Builds the jobs that repair missing replicas and remove surplus replicas.

    `is_current` returns whether this node has recently confirmed that its view of blob placement is
    up to date (see `SurplusDeletion`).
    """
    directory, index = resources.directory, resources.open_index()
    metrics = create_metrics(
        on_report=repair_work_file(directory).write,
        report_absent=absent_replicas_file(directory).write,
    )
    ports = RepairPorts(
        local=local,
        members=members,
        index=index,
        log=resources.open_log_outline(),
        cursors=LogCursors(resources.disk, directory.log_cursors),
        observer=metrics,
        clock=resources.host.clock,
        is_current=is_current,
        lock=resources.threads.lock(),
        on_replaced=on_replaced,
        on_unrecoverable=on_unrecoverable,
        available_bytes=partial(_repair_space_bytes, settings, resources, local),
        is_converting=is_converting,
        reinstate=reinstate,
    )
    repairer = ReplicaRepairer(ports)
    scanned = open_node_devices(
        directory,
        settings.storage,
        has_peers=True,
        host=resources.host,
        reads_all_headers=True,
        reported_classes=members.reported_classes,
    )
    surplus_remover = SurplusReplicaRemover(
        SurplusReplicaPorts(
            local=local,
            members=members,
            index=resources.open_index(),
            observer=metrics,
            clock=resources.host.clock,
            fragment_counts=repairer.fragment_counts,
            inspect=repairer.queue_repair,
            is_current=is_current,
            scanned=scanned.blobs,
        )
    )
    rate, clock = settings.cluster.repair_max_bytes_per_s, resources.host.clock
    governor = governor or build_governor(resources, members)
    threads = resources.create_tasks(governor.intensity_max)
    repair = RepairJob(
        threads,
        clock,
        repairer,
        governor,
        throttle,
        rate,
        _IDLE_INTERVAL_S,
        has_priority=settings.cluster.repair_priority == "high",
    )
    surplus = PacedCompaction(
        tasks,
        [surplus_remover],
        rate or CHECKING_BYTES_PER_S,
        _IDLE_INTERVAL_S,
        throttle,
        clock=clock,
        is_routine_scan=True,
    )
    jobs = [
        repair.job(_RETRY_S),
        replace(
            surplus.job(JobName.SURPLUS, _RETRY_S, yields=True), run_now=surplus_remover.run_now
        ),
    ]
    return ReplicaParts(repairer, jobs, surplus_remover, metrics)


def build_missing_replica_counter(
    local: ReplicaStore,
    members: Members,
    tasks: Tasks,
    metrics: RepairMetrics,
    resources: JobResources,
) -> Job:
    """Builds the job that counts unavailable replicas and fragments on nodes that are down.

    The job runs concurrently with repair.
    """
    needs_reencoding = StripeLayoutCheck(local, members).is_too_wide
    counter = MissingReplicaCounter(
        members,
        resources.open_index(),
        needs_reencoding,
        metrics,
        resources.host.clock,
        is_index_shared=resources.settings.database.is_enabled,
    )
    paced_counter = PacedCompaction(
        tasks, [counter], CHECKING_BYTES_PER_S, _IDLE_INTERVAL_S, clock=resources.host.clock
    )
    return paced_counter.job(JobName.ABSENT_REPLICAS)
