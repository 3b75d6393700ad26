"""Wires the components together and chooses the implementation of each port.

::

    node          Store on Wal and SqliteIndex, served by CommitServer
    gateway       the S3 application on RemoteCommits, SqliteIndexReader and NodeBlobs
    maintenance   garbage collection, scrubbing, checkpoints, compaction and event delivery,
                  on the same three components
"""

from __future__ import annotations

import ipaddress
import math
from dataclasses import dataclass, fields, replace
from functools import partial
from typing import TYPE_CHECKING

from rucket.cluster.fullness import is_full, is_in_full_minority
from rucket.config.shared_settings import shared_values
from rucket.config.stack_names import read_stack_names
from rucket.daemon.declarations import DECLARATIONS
from rucket.daemon.sharing.failed_disks import FailedDisks
from rucket.daemon.telemetry.bucket_logs import BucketAccessLogs
from rucket.daemon.telemetry.request_tracing import TracedCommits
from rucket.daemon.version import VERSION
from rucket.daemon.wiring.checkpoints import IndexSize, data_directory_budget, metadata_space
from rucket.daemon.wiring.database import open_log
from rucket.daemon.wiring.index_readers import event_loop_index, remote_index, thread_safe_index
from rucket.daemon.wiring.regions import build_peers, connect_regions
from rucket.daemon.wiring.replicated_log import (
    SYNC_ON_REQUEST,
    ReplicatedLogParts,
    build_member_log,
    shared_sealing_key,
)
from rucket.datadir.damaged_metadata import classify_metadata_damage
from rucket.datadir.host import SYSTEM_HOST, Host
from rucket.datadir.key_registry import KeyRegistry
from rucket.datadir.monitoring_files import ClusterMonitoring, MonitoringFiles
from rucket.datadir.run_files import (
    ClusterJobs,
    absent_replicas_file,
    jobs_file,
    repair_work_file,
)
from rucket.devices.administration import DeviceAdministration
from rucket.devices.node_devices import (
    DeviceWatch,
    NodeDevices,
    open_node_devices,
)
from rucket.disk.os_disk import OsDisk
from rucket.jobs.delivery.event_delivery import STREAM as EVENTS
from rucket.model.errors import CorruptionError
from rucket.model.identifiers.commit_ids import rank_of
from rucket.net.cluster.member_identity import derive_key
from rucket.net.commits.commit_server import CommitServer
from rucket.net.commits.remote_commits import RemoteCommits
from rucket.net.sockets.unix_sockets import UnixSockets
from rucket.observe.metrics.server_metrics import WalMetrics
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.guarded_clock import GUARDED_CLOCK
from rucket.runtime.system import SystemClock, SystemRandom, disk_read_count
from rucket.runtime.system_threads import SystemThreads
from rucket.service.audit.changes import AuditedCommits
from rucket.service.context import GatewayContext, HostNames, ServiceContext, ServiceSettings
from rucket.service.data.open_readers import OpenReaders
from rucket.service.data.upload_memory import TransferMemory, UploadMemory
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.service.geo.membership.rejoining import DetachedCommits
from rucket.service.geo.requests.coordination import RegionCoordinator
from rucket.service.geo.requests.global_writes import GlobalWrites
from rucket.service.geo.requests.region_commits import RegionCommits
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.service.notifications.origins import AttributedCommits
from rucket.service.settings_checks.active_key import with_active_key
from rucket.service.settings_checks.settings_guard import with_sealing_check
from rucket.state.delivery.notification_streams import STREAM_PREFIX as NOTIFICATIONS
from rucket.state.rows import applied_position
from rucket.store.access_log_spool import AccessLogWriter, SpoolLimits
from rucket.store.blobs.placement import UNKNOWN_CLASSES
from rucket.store.checkpoints.files import list_checkpoints
from rucket.store.checkpoints.held_space import release_placeholders_for_start
from rucket.store.checkpoints.retention import BudgetedLogRetention
from rucket.store.index import prefetching
from rucket.store.index.caching_reader import CachingIndexReader
from rucket.store.index.change_tracking import ChangeTrackingIndex
from rucket.store.index.offloading_reader import OffloadingIndexReader
from rucket.store.index.replacement import finish_replacement
from rucket.store.index.sqlite_index import SqliteIndex, SqliteIndexReader
from rucket.store.log_cursors import (
    BacklogLimit,
    CursorLogRetention,
    LogCursors,
    StreamLogRetention,
)
from rucket.store.read_lease import ReadLease
from rucket.store.rebuilding import CheckpointSource
from rucket.store.reserve import Reserve, has_free_space
from rucket.store.space_reclaimer import SpaceReclaimer
from rucket.store.store import Store
from rucket.store.sync_strategy import ALWAYS, SyncMode
from rucket.store.wal.reader import log_extent
from rucket.store.wal.segment_files import segment_names
from rucket.store.wal.wal import Wal
from rucket.store.watermark_files import WatermarkFile, WatermarkFiles
from rucket.upgrade.directory_format import FormatUpgrader
from rucket.wire.s3.server_access_log import ServerAccessLog

if TYPE_CHECKING:
    from collections.abc import Callable

    from pydantic import SecretStr

    from rucket.config.settings import Settings
    from rucket.daemon.wiring.replicas import ClusterParts
    from rucket.datadir.data_directory import DataDirectory
    from rucket.net.regions.region_client import RegionClient
    from rucket.ports.blobs import Blobs
    from rucket.ports.commits import Commits
    from rucket.ports.index import IndexReader, OffloadingReader
    from rucket.ports.machine import Machine, StrandedDevices
    from rucket.store.blobs.node_blobs import NodeBlobs
    from rucket.store.index.row_versions import RowVersions
    from rucket.store.sync_strategy import SyncStrategy


_CHECKSUM_PURPOSE = "root key checksum"
_NODE_THREAD_COUNT = 4
_GATEWAY_THREAD_COUNT = 8
_MAINTENANCE_THREAD_COUNT = 8  # a thread per job, so a slow device blocks only its job
_WATERMARK_NAME_SIZE_BYTES = 8


@dataclass(frozen=True, slots=True)
class NodeParts:
    """The components of the node process.

    Attributes:
        blobs: used only to check whether any blobs exist.
        has_deferred_sync: whether a power failure can lose acknowledged writes from the log.
        member: the replicated log, or None on a standalone server.
    """

    disk: OsDisk
    blobs: NodeBlobs
    has_deferred_sync: bool
    directory: DataDirectory
    formats: FormatUpgrader
    tasks: AsyncioTasks
    prefetch_tasks: AsyncioTasks
    log: Wal
    index: ChangeTrackingIndex
    store: Store
    server: CommitServer
    member: ReplicatedLogParts | None
    reserve: Reserve
    shrink_index_wal: Callable[[], bool]
    reclaimer: SpaceReclaimer

    def install_snapshot(self) -> None:
        """Replaces the log and the index with a pending snapshot from another node, if any.

        Call this before any other method. This call blocks.

        Raises:
            CorruptionError: the snapshot is corrupt.
        """
        if self.member is not None:
            from rucket.cluster.log.snapshot_install import install_or_discard_snapshot

            install_or_discard_snapshot(
                self.disk, self.member.paths, self.index, SystemRandom(), self.reserve.release
            )

    def open(self) -> int:
        """Opens the log, runs recovery and returns the number of replayed records.

        This call blocks.

        Raises:
            CorruptionError: the log or the index is corrupt or incomplete. Nothing was changed.
        """
        self._refuse_missing_log()
        if self.member is None:
            self.log.open()
        else:
            self._load_checkpoint_if_empty()
            with self.index.snapshot() as snapshot:
                position = applied_position(snapshot)
            self.member.log.open(*position)
        with self.index.snapshot() as snapshot:
            self.formats.check(snapshot)
        return self.store.recover(self._durable_position())

    def _load_checkpoint_if_empty(self) -> None:
        """Loads a checkpoint into an empty index if the log does not start at the first record.
        This happens after a corrupt index has been moved aside.
        """
        with self.index.snapshot() as snapshot:
            applied, _ = applied_position(snapshot)
        extent = None if applied else log_extent(self.disk, self.directory.log)
        if extent is not None and extent.first_sequence_number > 1:
            source = CheckpointSource(self.disk, self.directory.checkpoints)
            with self.index.transaction() as transaction:
                source.load_into(transaction, extent)

    def _refuse_missing_log(self) -> None:
        """Fails if the log has been lost, so that the data directory is not mistaken for a new one.

        A log that has been used always has at least one segment. Blobs also prove that a log
        existed, because no gateway writes a blob before a bucket has been created.
        """
        if segment_names(self.disk, self.directory.log):
            return
        with self.index.snapshot() as snapshot:
            applied, _ = applied_position(snapshot)
        checkpoints = list_checkpoints(self.disk, self.directory.checkpoints)
        if applied or checkpoints or self.blobs.list_ids(None, 1):
            repair = (
                "run `rucket repair accept-index` to start a new log after the last record "
                "in the index"
                if applied
                else "restore a backup or see `rucket rebuild-index --help`"
            )
            raise CorruptionError(
                "the write-ahead log",
                f"{self.directory.log} has no segment files, but the node has data (the index is "
                f"at record {applied}). Nothing was changed. If the segments were moved, put "
                f"them back. Otherwise, {repair}",
            )

    def _durable_position(self) -> int:
        """Returns the checkpoint position up to which the log is known to have been synced.

        With deferred syncs, the log is only known to be synced up to the second newest checkpoint.
        """
        checkpoints = list_checkpoints(self.disk, self.directory.checkpoints)
        if self.has_deferred_sync:
            checkpoints = checkpoints[:-1]
        return checkpoints[-1].position if checkpoints else 0


def build_prefetcher(index_path: str, tasks: AsyncioTasks) -> prefetching.RowPrefetcher:
    """Builds the prefetcher of a store. Each thread connects to the index on first use."""
    clock = SystemClock()
    reader = OffloadingIndexReader(partial(SqliteIndexReader, index_path), clock, disk_read_count)
    return prefetching.RowPrefetcher(reader.read, tasks, clock, disk_read_count)


def backlog_overrides(settings: Settings) -> dict[str, int]:
    """Returns the backlog limits of the streams that have their own setting."""
    return {
        EVENTS: settings.events.backlog_bytes_max,
        NOTIFICATIONS: settings.notifications.backlog_bytes_max,
    }


def build_node(
    settings: Settings, row_versions: RowVersions, machine: Machine | None = None
) -> NodeParts:
    """Creates the data directory if necessary and builds the node's components without starting
    them.
    """
    disk, clock, random = OsDisk(), SystemClock(), SystemRandom()
    directory = settings.storage.directory
    space = metadata_space(disk, directory, lambda: sqlite_index.rows_bytes)
    reserve = Reserve(disk, directory.root, space.budget)
    release_placeholders_for_start(disk, directory.checkpoints)
    reserve.release_for_start()
    directory.prepare(clock, random, finalizes_upgrades=settings.storage.finalizes_upgrades)
    formats = FormatUpgrader(directory)
    cluster = settings.cluster
    has_configured_key = settings.auth.sealing_key is not None
    directory.ensure_sealing_key(
        random, None if has_configured_key else shared_sealing_key(cluster)
    )
    tasks = AsyncioTasks(_NODE_THREAD_COUNT)
    prefetch_tasks = AsyncioTasks(prefetching.THREAD_COUNT)
    sync = settings.storage.sync.strategy(settings.storage.sync.metadata)

    def report_shortage() -> None:
        reclaimer.note_log_shortage()

    log = Wal(
        disk,
        directory.log,
        tasks,
        GUARDED_CLOCK,
        random,
        segment_size_bytes=settings.storage.wal.segment_size_bytes,
        segment_age_s=settings.storage.wal.segment_age_s,
        sync=SYNC_ON_REQUEST if cluster.is_enabled else sync,
        observer=WalMetrics(),
        # A single server releases the reserve only for deletes, but a node cannot refuse a record.
        free_space=reserve.release if cluster.is_enabled else lambda: False,
        report_shortage=report_shortage,
    )
    backlog = BacklogLimit(log, space.budget)
    streams = StreamLogRetention(
        partial(SqliteIndexReader, directory.index),
        backlog,
        settings.storage.wal.stream_backlog_bytes_max,
        backlog_overrides(settings),
    )
    member, lease = None, ReadLease(row_versions.lease)
    if cluster.is_enabled:
        member = build_member_log(
            cluster,
            directory,
            log,
            disk,
            tasks,
            clock,
            random,
            lease,
            streams.first_needed,
            reserve.release,
            report_shortage,
            # The voters of one machine share a system clock, so they cannot correct each other.
            GUARDED_CLOCK if settings.is_one_machine else None,
            (lambda _: None) if machine is None else machine.record_position,
        )
    finish_replacement(disk, directory.index)
    with classify_metadata_damage(is_member=cluster.is_enabled):
        sqlite_index = SqliteIndex(directory.index, disk)
    reclaimer = SpaceReclaimer(space, sqlite_index, tasks)
    index = ChangeTrackingIndex(sqlite_index, row_versions)
    has_deferred_sync = sync.mode is not SyncMode.ALWAYS
    cursors = LogCursors(disk, directory.log_cursors)
    store = Store(
        log if member is None else member.log,
        index,
        tasks,
        clock,
        [
            BudgetedLogRetention(
                space,
                lambda: log.synced_sequence_number,
                reserve.is_used_up,
                may_trim=cluster.is_enabled or settings.storage.wal.trim_without_checkpoint,
            ),
            CursorLogRetention(cursors, backlog, settings.events.backlog_bytes_max),
            streams,
        ],
        CheckpointSource(disk, directory.checkpoints) if has_deferred_sync else None,
        reserve,
        formats.upgrade_if_needed,
        lease,
        build_prefetcher(directory.index, prefetch_tasks),
    )
    server = CommitServer(store, UnixSockets(), None if member is None else member.view)
    blobs = open_node_devices(directory, settings.storage, has_peers=cluster.is_enabled).blobs
    return NodeParts(
        disk=disk,
        blobs=blobs,
        has_deferred_sync=has_deferred_sync,
        directory=directory,
        formats=formats,
        tasks=tasks,
        prefetch_tasks=prefetch_tasks,
        log=log,
        index=index,
        store=store,
        server=server,
        member=member,
        reserve=reserve,
        shrink_index_wal=sqlite_index.shrink_wal,
        reclaimer=reclaimer,
    )


@dataclass(frozen=True, slots=True)
class GatewayParts[ContextT: ServiceContext]:
    """The components of a gateway or maintenance process. Both are clients of the node process."""

    context: ContextT
    tasks: AsyncioTasks
    commits: RemoteCommits
    index: SqliteIndexReader
    devices: NodeDevices
    cluster: ClusterParts | None


def build_gateway(
    settings: Settings, row_versions: RowVersions, machine: Machine | None = None
) -> GatewayParts[GatewayContext]:
    """Builds a gateway process. The node must already have prepared the data directory."""
    sync = settings.storage.sync
    parts = _build_client(
        settings,
        row_versions,
        _GATEWAY_THREAD_COUNT,
        sync.strategy(sync.data),
        serves_requests=True,
        machine=machine,
    )
    shared, cluster, directory = parts.context, parts.cluster, settings.storage.directory
    members = None if cluster is None else cluster.members
    names, files = read_stack_names(), MonitoringFiles(directory, shared.clock)
    node_name = names.node if cluster is None else settings.cluster.node_id
    context = GatewayContext(
        **{each.name: getattr(shared, each.name) for each in fields(shared) if each.init},
        open_log=partial(open_log, settings),
        jobs=ClusterJobs(node_name, jobs_file(directory), members),
        monitoring=ClusterMonitoring(node_name, files, members, names),
        is_device_full=is_full,
        machine=machine,
        allows_outdated_reads=settings.machine.stale_reads,
        fragments=settings.cluster.redundancy.fragments,
        fragments_from_bytes=settings.cluster.redundancy.fragments_from_bytes,
        has_free_space=partial(
            has_free_space,
            data_directory_budget(settings, OsDisk(), IndexSize(directory.index).rows_bytes),
            directory.root,
        ),
        has_declared_state=partial(DECLARATIONS.allows_readiness, settings, shared),
        is_full_unlike_peers=None
        if cluster is None
        else partial(is_in_full_minority, DeviceWatch(directory.root), cluster.members),
    )
    return GatewayParts(context, parts.tasks, parts.commits, parts.index, parts.devices, cluster)


def build_maintenance(
    settings: Settings,
    row_versions: RowVersions | None,
    thread_count: int = _MAINTENANCE_THREAD_COUNT,
    machine: Machine | None = None,
    stranded: StrandedDevices | None = None,
) -> GatewayParts[ServiceContext]:
    """Builds the maintenance process. The node must already have prepared the data directory.

    Maintenance always syncs its writes, so that moving data never reduces its durability. Rows are
    cached only if `row_versions` is given, because that is how the node process signals that a
    cached row has changed.
    """
    return _build_client(
        settings,
        row_versions,
        thread_count,
        ALWAYS,
        serves_requests=False,
        machine=machine,
        stranded=stranded,
    )


def build_watermark_file(settings: Settings) -> WatermarkFile:
    """Builds the file in which a gateway publishes its garbage collection watermark."""
    name = f"gateway-{SystemRandom().token_bytes(_WATERMARK_NAME_SIZE_BYTES).hex()}"
    return WatermarkFile(OsDisk(), settings.storage.directory.watermarks, name)


def build_watermark_reader(settings: Settings, host: Host = SYSTEM_HOST) -> WatermarkFiles:
    """Builds the reader for the garbage collection watermarks of all gateway processes."""
    stale_after_s = settings.storage.garbage.reader_lease_s
    directory = settings.storage.directory.watermarks
    return WatermarkFiles(host.open_disk(), directory, host.clock, stale_after_s, host.awake_s)


def build_bucket_logs(
    settings: Settings, context: ServiceContext, host: Host = SYSTEM_HOST
) -> BucketAccessLogs:
    """Builds the bucket access log writer for a gateway process."""
    directory, logs = settings.storage.directory, settings.storage.access_logs
    limits = SpoolLimits(logs.interval_s, logs.object_size_bytes, logs.backlog_bytes_max)
    writer = AccessLogWriter(
        host.open_disk(), directory.access_logs, context.clock, context.random, limits
    )
    return BucketAccessLogs(ServerAccessLog(context), writer)


def _build_client(
    settings: Settings,
    row_versions: RowVersions | None,
    thread_count: int,
    sync: SyncStrategy,
    *,
    serves_requests: bool,
    machine: Machine | None = None,
    stranded: StrandedDevices | None = None,
) -> GatewayParts[ServiceContext]:
    clock, random = SystemClock(), SystemRandom()
    directory = settings.storage.directory
    is_traced = serves_requests and settings.tracing.is_enabled
    # With several devices, limit each device's queue so that a stalled device cannot occupy every
    # request slot.
    has_several_devices = len(settings.storage.devices) > 1
    waiting_count_max = (
        settings.server.requests_in_flight_max * 3 // 4 if has_several_devices else math.inf
    )
    create_tasks = settings.tracing.create_tasks if serves_requests else AsyncioTasks
    tasks = create_tasks(thread_count, waiting_count_max)
    index = SqliteIndexReader(directory.index)
    is_maintenance = not serves_requests and row_versions is not None
    cluster = None
    if settings.cluster.is_enabled:
        from rucket.daemon.wiring.replicas import connect_cluster

        writes_directly = settings.machine.direct_reads and settings.machine.direct_writes
        cluster = connect_cluster(
            settings.cluster,
            index,
            directory,
            sends_heartbeats=is_maintenance,
            machine=machine,
            storage=settings.storage if serves_requests and writes_directly else None,
        )
    devices = open_node_devices(
        directory,
        settings.storage,
        sync,
        tasks.stalled_s,
        None if cluster is None else cluster.members.should_hold_token,
        has_peers=cluster is not None,
        is_reported_failed=FailedDisks(machine, clock).has_device,
        reported_classes=UNKNOWN_CLASSES if cluster is None else cluster.members.reported_classes,
    )
    service_settings = _service_settings(settings, directory, clock.wall_ms())
    if row_versions is not None:  # Only a running server declares its settings.
        service_settings = replace(
            service_settings,
            node_name=settings.cluster.node_id,
            shared_values=shared_values(settings, service_settings.sealing_key),
        )
    lease = ReadLease(None if row_versions is None else row_versions.lease)

    def has_lease() -> bool:
        return lease.is_valid(clock.monotonic_s())

    commits = RemoteCommits(
        UnixSockets(),
        directory.node_socket,
        tasks,
        service_settings.commit_timeout_s,
        directory.check_writable,
        has_lease,
    )
    offloading_index: OffloadingReader | None = remote_index(settings)
    index_reader: IndexReader = index
    if serves_requests and offloading_index is None:
        open_reader = partial(SqliteIndexReader, directory.index)
        offloading_index = OffloadingIndexReader(open_reader, clock, disk_read_count)
        index_reader = offloading_index.watch(index)
    node = TracedCommits(commits) if is_traced else commits
    local_commits: Commits = node
    if row_versions is not None:
        index_reader = CachingIndexReader(index_reader, row_versions)
    index_reader = event_loop_index(settings, index_reader, node)
    if (
        service_settings.record_requesters
        or settings.notifications.targets
        or settings.events.sink != "none"
    ):
        local_commits = AttributedCommits(local_commits)
    if settings.audit.sink_names:
        local_commits = AuditedCommits(
            local_commits,
            settings.audit.sink_names,
            service_settings.region,
            service_settings.node_id,
        )
    blobs: Blobs = devices.blobs
    memory, blob_streams = UploadMemory(settings.server.body_memory_bytes_max), None
    repair_backlog = None
    if cluster is not None:
        from rucket.cluster.blobs.repair_backlog import ClusterRepairBacklog
        from rucket.cluster.blobs.replicated_blobs import ReplicatedBlobs
        from rucket.daemon.wiring.replicas import build_sibling_disks, build_stranded_disks

        repair_backlog = ClusterRepairBacklog(
            cluster.members,
            repair_work_file(directory).read,
            absent_replicas_file(directory).read,
            devices.blobs,
        )
        threads = SystemThreads()
        budget = TransferMemory(memory, threads.lock())
        blobs = ReplicatedBlobs(
            devices.blobs,
            cluster.members,
            threads,
            random,
            clock,
            settings.cluster.redundancy,
            budget,
            build_stranded_disks(settings, machine, stranded),
        )
        if serves_requests:
            from rucket.cluster.fragments.open_fragments import OpenFragments
            from rucket.cluster.fragments.streams import FragmentStreams

            fragments = OpenFragments(devices.blobs, tasks)
            blob_streams = FragmentStreams(
                fragments,
                cluster.members,
                tasks,
                clock,
                budget,
                build_sibling_disks(settings, machine),
            )
    encryption = ObjectEncryption(
        settings.storage.encryption.key_ring(),
        is_enabled=settings.storage.encryption.enabled,
        key_service=settings.storage.encryption.key_service(random),
        clock=clock,
        note_kms_failure=(
            None if row_versions is None else MonitoringFiles(directory, clock).note_kms_failure
        ),
    )
    region_clients: dict[str, RegionClient] = {}
    coordinate: Callable[[ServiceContext], Commits] | None = None
    spread: Callable[[ServiceContext], GlobalWrites] | None = None
    if settings.geo.is_enabled:
        local_region = settings.server.region
        if serves_requests:
            region_clients = connect_regions(settings)
            fresh_index = thread_safe_index(settings)
            outgoing = OutgoingChanges(
                local_region, fresh_index, blobs, encryption, service_settings.sealing_key
            )
            peers = build_peers(settings, region_clients)
            spread = partial(GlobalWrites, outgoing=outgoing, peers=peers)
            coordinate = partial(RegionCoordinator, outgoing=outgoing, peers=peers)
    else:
        local_commits = DetachedCommits(local_commits, index_reader, settings.server.region)
    members = None if cluster is None else cluster.members
    context = ServiceContext(
        index=index_reader,
        commits=local_commits,
        blobs=blobs,
        tasks=tasks,
        clock=clock,
        random=random,
        settings=service_settings,
        encryption=encryption,
        readers=OpenReaders(settings.storage.garbage.reader_lease_s),
        upload_memory=memory,
        blob_streams=blob_streams,
        offloading_index=offloading_index,
        node_count=lambda: 1 if members is None else len(members.full_map.nodes),
        cluster=None if cluster is None else node,
        repair_backlog=repair_backlog,
        peer_regions=region_clients,
        devices=DeviceAdministration(directory, index=thread_safe_index(settings)),
    )
    if settings.geo.is_enabled:
        global_writes = None if spread is None else spread(context)
        context = replace(
            context, commits=RegionCommits(local_commits, settings.server.region, global_writes)
        )
    # Until a cluster has agreed on a key, a node keeps using the key that it registered first.
    registered = [] if cluster is None else KeyRegistry(OsDisk(), directory.key_registry).key_ids()
    context = with_active_key(context, registered[0] if registered else b"")
    context = with_sealing_check(context)
    if coordinate is not None:
        context = replace(context, commits=coordinate(context))
    return GatewayParts(context, tasks, commits, index, devices, cluster)


def _checksum_key(secret: SecretStr | None) -> bytes:
    return b"" if secret is None else derive_key(secret.get_secret_value(), _CHECKSUM_PURPOSE)


def _service_settings(settings: Settings, directory: DataDirectory, now_ms: int) -> ServiceSettings:
    local_region = settings.server.region
    scheme = "http" if settings.server.tls_cert is None else "https"
    return ServiceSettings(
        region=settings.server.region,
        host_names=HostNames(
            domains=settings.server.domains,
            custom_domains=settings.server.custom_domains,
            website_domains=settings.server.website_domains,
            custom_website_domains=settings.server.custom_website_domains,
        ),
        public_url=settings.server.public_url,
        users=settings.auth.configured_users(),
        declared=DECLARATIONS.declarations.by_name(),
        issuers={
            issuer.url: issuer.to_issuer(settings.console.oidc.audience_for(issuer.url))
            for issuer in settings.auth.issuers
        },
        sealing_key=settings.auth.sealing_key_bytes or directory.read_sealing_key(),
        is_one_machine=settings.is_one_machine,
        node_checksum_key=b"".join(settings.cluster.derive_keys(_CHECKSUM_PURPOSE)[:1]),
        region_checksum_key=_checksum_key(settings.geo.secret),
        version=VERSION,
        node_id=directory.read_identity().node_id,
        started_at_ms=now_ms,
        admin_networks=tuple(map(ipaddress.ip_network, settings.server.admin_networks)),
        inline_size_bytes_max=settings.storage.inline_size_bytes_max,
        max_body_size_bytes=settings.server.max_body_size_bytes,
        requests_in_flight_max=settings.server.requests_in_flight_max,
        body_idle_timeout_s=settings.server.body_idle_timeout_s,
        body_bytes_per_s_min=settings.server.body_bytes_per_s_min,
        archive_classes=settings.storage.archive_classes,
        lifecycle_day_ms=round(settings.storage.lifecycle.day_s * 1000),
        restore_s=settings.storage.archive.restore_s,
        replication_targets=settings.replication.users_by_target(),
        endpoint=settings.server.public_url or f"{scheme}://{settings.server.bind_address}",
        listeners_max=settings.notifications.listeners_max,
        record_requesters=settings.notifications.record_requesters,
        notification_targets=tuple(each.target for each in settings.notifications.targets),
        api=settings.server.api_behavior,
        compression=settings.storage.compression.default,
        idle_upload_s=settings.storage.lifecycle.idle_upload_s,
        customer_keys_without_tls=settings.storage.encryption.customer_keys_without_tls,
        local_reads=settings.cluster.local_reads,
        other_regions=tuple(name for name in settings.geo.addresses if name != local_region),
        signing_regions=" ".join((local_region, *settings.geo.addresses))
        + (" *" if settings.server.any_region else ""),
        cors_origins=settings.server.cors_origins,
        region_rank=rank_of(local_region, settings.geo.addresses)
        if settings.geo.is_enabled
        else None,
    )
