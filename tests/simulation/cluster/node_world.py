"""A node of a cluster: a whole simulated server, whose log and blobs are those of the cluster."""

from __future__ import annotations

import itertools
from contextlib import nullcontext, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, override

from rucket.cluster.blobs.group_census import GroupDigestVerifier
from rucket.cluster.blobs.repair_backlog import ClusterRepairBacklog
from rucket.cluster.blobs.replicated_blobs import ReplicatedBlobs
from rucket.cluster.fragments.open_fragments import OpenFragments
from rucket.cluster.fragments.streams import FragmentStreams
from rucket.cluster.gc_watermark import node_watermark
from rucket.cluster.log.cluster_log_reader import read_log_for_peers
from rucket.cluster.log.replicated_log import ReplicatedLog, ReplicatedLogPorts
from rucket.cluster.log.snapshot_install import SnapshotPaths, install_snapshot
from rucket.cluster.members import Members
from rucket.cluster.placement import FragmentsPer
from rucket.daemon.membership.cluster_nodes import current_nodes, follow_nodes, read_cluster
from rucket.daemon.monitors.device_monitor import member_of, start_device_monitor
from rucket.daemon.wiring.build import build_watermark_reader
from rucket.daemon.wiring.job_ports import ClusterPorts, JobPorts
from rucket.daemon.wiring.replicas import total_disk_usage
from rucket.datadir.run_files import absent_replicas_file, repair_work_file
from rucket.devices.node_devices import DeviceWatch, NodeDevices
from rucket.jobs.reclaiming.compaction import close_removed_segments
from rucket.model.errors import StorageFullError
from rucket.net.commits.commit_server import CommitServer
from rucket.observe.metrics.repair_metrics import RepairMetrics
from rucket.service.data.upload_memory import TransferMemory
from rucket.state.rows import applied_position
from rucket.store.checkpoints.retention import CheckpointLogRetention
from rucket.store.index.change_tracking import ChangeTrackingIndex
from rucket.store.index.prefetching import RowPrefetcher
from rucket.store.log_cursors import CursorLogRetention, StreamLogRetention
from rucket.store.store import Store
from rucket.store.sync_strategy import ALWAYS, SyncMode, SyncStrategy
from rucket.store.wal.tail import LogTail
from rucket.store.wal.wal import Wal
from rucket.upgrade.version_raising import KnownVersions, raise_version_in_cluster
from rucket.wire.internode.link_server import LinkService
from tests.simulation.cluster.limits import OUT_AFTER_S
from tests.simulation.cluster.situations import Situation
from tests.simulation.cluster.ways import Ways
from tests.simulation.configuration import merged
from tests.simulation.consensus.cluster import MemberNetwork
from tests.simulation.event_witness import WitnessedLog
from tests.simulation.world import LOG_DIRECTORY, NODE_ENDPOINT, World
from tests.simulator.breakable_disk import BreakableDisk, Fault
from tests.simulator.process import Process, SimulatedRandom, SimulatedTasks
from tests.simulator.threads import SimulatedThreads

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.daemon.membership.cluster_nodes import KnownCluster
    from rucket.devices.previous_node import ClusterMember
    from rucket.model.layout import Layout
    from rucket.model.records import PlacementChoice
    from rucket.model.watermark import Watermark
    from rucket.ports.blobs import Blobs
    from rucket.ports.cluster import NodeReport
    from rucket.ports.log import LogEntry
    from rucket.ports.replicas import DiskUsage
    from rucket.service.context import ServiceContext
    from tests.simulation.cluster.cluster import Cluster

JOURNAL = "/data/consensus"
CHECKPOINTS = "/data/checkpoints"
PLACES = SnapshotPaths("/data/seed", CHECKPOINTS, LOG_DIRECTORY)
_BACKLOG_BYTES_MAX = 256 * 1024
_STREAM_BACKLOG_BYTES_MAX = 1024**4


@dataclass(slots=True)
class RepairCounts:
    """What the jobs of a node have reported, across restarts.

    Attributes:
        refitted_count: the number of blobs that were re-encoded.
        fetched_count: the number of copies that were fetched or rebuilt.
        missing_count: the number of copies that the node currently lacks.
    """

    refitted_count: int = 0
    fetched_count: int = 0
    missing_count: int = 0


class _CountingMetrics(RepairMetrics):
    def __init__(self, counts: RepairCounts, **reports: Any) -> None:
        super().__init__(**reports)
        self._counts = counts

    @override
    def is_missing(
        self, blob_count: int, size_bytes: int, counted_placement: int | None = None
    ) -> None:
        self._counts.missing_count = blob_count
        super().is_missing(blob_count, size_bytes, counted_placement)

    @override
    def fetched(self, size_bytes: int) -> None:
        self._counts.fetched_count += 1

    @override
    def refitted(self, size_bytes: int) -> None:
        self._counts.refitted_count += 1


class _SparseDisk(BreakableDisk):
    """Omits the empty fan-out directories from listings, which made up a sixth of a run's cost."""

    def __init__(self, world: World, process: Process) -> None:
        super().__init__(world.machine.device.attach(process), world.device_faults)
        self._names = world.machine.device.names

    def list_directory(self, path: str, layout: Layout | None = None) -> list[str]:
        """See `Disk.list_directory`."""
        names = super().list_directory(path, layout)
        if path.endswith("/files"):
            return [name for name in names if self._names.list_directory(f"{path}/{name}")]
        return names


def address_of(name: str) -> str:
    """Where a node is said to be; names lead to it all the same."""
    return f"10.0.0.{ord(name[0])}:9002"


def fragments_per(placement: PlacementChoice) -> FragmentsPer:
    """The setting with which a node declares a placement."""
    return FragmentsPer.DISK if placement.is_per_disk else FragmentsPer.NODE


def _update(members: Members, known: KnownCluster) -> None:
    members.is_rebalancing_enabled = known.is_rebalancing_enabled
    members.update(known.nodes, known.policy)


class NodeWorld(World):
    """One of the nodes.

    Attributes:
        log: what its node process has, while it runs.
        repair: what was repaired here.
    """

    _clock_step_ms_max = 200

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster = cluster
        self.name = name
        self.repair = RepairCounts()
        self._placement = cluster.placement
        self.log: ReplicatedLog | None = None
        self._members: dict[Process, Members] = {}
        self._ways: dict[Process, Ways] = {}
        self._links: dict[Process, LinkService] = {}
        self._serving: dict[Process, Any] = {}
        scheduler = cluster.scheduler
        super().__init__(
            scheduler.seed, scheduler.trace, cluster.settings, f"{cluster.prefix}{name}-", scheduler
        )
        self.witness = cluster.witness
        self.outside = cluster.outside

    def _config_values(self) -> dict[str, Any]:
        cluster, plan = self.cluster, self.cluster.plan
        section = {
            "node_id": self.name,
            "peers": [f"{it}={address_of(it)}" for it in sorted({*cluster.founders, self.name})],
            "secret": "secret-that-the-simulated-nodes-share",
            "location": cluster.location_of(self.name),
            "placement": self._placement.rule,
            "copies": self._placement.copy_count,
            "fragments": str(plan.fragments),
            "fragments_per": fragments_per(self._placement),
            "fragments_from_bytes": plan.fragments_from_bytes,
            "out_after_s": OUT_AFTER_S,
        }
        storage = {
            "devices": [{"path": path} for path in plan.device_paths(self.name)],
            "garbage": {"reader_lease_s": plan.reader_lease_s},
            "scrub": {"enabled": plan.scrubs},
            "wal": {"checkpoint_log_bytes": plan.checkpoint_log_bytes},
        }
        return merged(super()._config_values(), {"cluster": section, "storage": storage})

    def _disk(self, process: Process) -> BreakableDisk:
        return _SparseDisk(self, process)

    def prepare_disk(self) -> None:
        """Does nothing, because a node prepares an empty disk when it starts."""

    # --- metadata

    async def _run_node(self, process: Process) -> None:
        cluster, machine = self.cluster, self.machine
        tasks, disk = SimulatedTasks(process), machine.device.attach(process)
        random = SimulatedRandom(self.scheduler, f"{machine.name}{process.name}")
        await self._start_server(process)

        def wal(directory: str, mode: SyncMode) -> Wal:
            size_bytes = self.settings.log_segment_size_bytes
            strategy = SyncStrategy(mode)
            return Wal(disk, directory, tasks, machine.clock, random, size_bytes, sync=strategy)

        def update(known: KnownCluster) -> None:
            peers.clear()
            peers.update(node.name for node in known.nodes)
            log.set_nodes(known.nodes)

        peers = set(self.config.cluster.members)  # Connections from other nodes are refused.
        commands = wal(LOG_DIRECTORY, SyncMode.NEVER)
        log = ReplicatedLog(
            self.name,
            self.config.cluster.members,
            ReplicatedLogPorts(
                disk,
                PLACES,
                commands,
                JOURNAL,
                lambda: wal(JOURNAL, SyncMode.ALWAYS),
                MemberNetwork(cluster, self.name, process, peers.__contains__),
                tasks,
                machine.clock,
                random,
            ),
        )
        index = ChangeTrackingIndex(machine.index_file.open(process), self._row_stamps)
        needed = [
            CheckpointLogRetention(disk, CHECKPOINTS),
            CursorLogRetention(self._cursors(process), commands, _BACKLOG_BYTES_MAX),
            StreamLogRetention(
                partial(machine.index_file.open, process), commands, _STREAM_BACKLOG_BYTES_MAX
            ),
        ]
        # The index alternates between cold and cached as the number of commands varies.
        disk_reads = partial(next, (count // 8 * 12 for count in itertools.count()))
        prefetcher = RowPrefetcher(index.read, tasks, machine.clock, disk_reads)
        store = Store(
            WitnessedLog(log, self.witness),
            index,
            tasks,
            machine.clock,
            needed,
            prefetcher=prefetcher,
        )

        def recover() -> None:
            if install_snapshot(disk, PLACES, index, random):
                cluster.note(Situation.SNAPSHOT_INSTALLED)
            with index.snapshot() as snapshot:
                log.open(*applied_position(snapshot))
            store.recover()

        await tasks.run_blocking(recover)
        cluster.agreement.watch(self.name, log)
        self.log = log
        process.at_end(self._has_no_log)
        tasks.spawn_essential(store.run(), "store")
        tasks.spawn_essential(self._flush_often(store, tasks), "flushes")
        follow = follow_nodes(tasks, index, self.config.cluster, update, lambda: log.members)
        tasks.spawn_essential(follow, "nodes")
        node = KnownVersions(self.name, log, cluster.versions)
        raising = raise_version_in_cluster(tasks, store, index, random, node)
        tasks.spawn_essential(raising, "version")
        await CommitServer(store, self.network.attach(process), log.view).listen(NODE_ENDPOINT)
        self._node_is_ready()

    def _has_no_log(self) -> None:
        self.log = None

    async def _flush_often(self, store: Store, tasks: SimulatedTasks) -> None:
        while True:
            await tasks.sleep(self.settings.flush_interval_s)
            with suppress(StorageFullError):
                await store.flush()

    # --- blobs

    def members_of(self, process: Process) -> Members:
        """The nodes, as a process knows them."""
        if process not in self._members:
            ways = self._ways[process] = Ways(self, process)
            members = Members(self.name, lambda node: ways.to(node.name), clock=self.machine.clock)
            index = self.machine.index_file.open(process)
            members.read_nodes = partial(current_nodes, index, self.config.cluster)
            _update(members, read_cluster(index, self.config.cluster))
            self._members[process] = members
        return self._members[process]

    def _devices(self, process: Process, sync: SyncStrategy = ALWAYS) -> NodeDevices:
        members = self.members_of(process)
        return super()._devices(
            process,
            sync,
            is_placed_locally=members.should_hold_token,
            has_peers=True,
        )

    def _blobs(self, process: Process, random: SimulatedRandom, devices: NodeDevices) -> Blobs:
        if process is not self.maintenance.process:
            tasks = SimulatedTasks(process)
            for number, blobs in devices.by_number.items():
                tasks.spawn(close_removed_segments(tasks, number, blobs), "removed-segments")
        own = self._serving[process] = devices.blobs
        members = self.members_of(process)
        threads = SimulatedThreads(process, self._ways[process].wait)
        return ReplicatedBlobs(
            own, members, threads, random, self.machine.clock, self.config.cluster.redundancy
        )

    def serving_blobs(self) -> tuple[Process, Any] | None:
        """What answers other nodes, and with what; None while nothing does."""
        for running in self.running_gateways():
            return running.process, self._serving[running.process]
        return None

    def link_service(self) -> tuple[Process, LinkService]:
        """Returns the running process that accepts blob links, and its service."""
        process, _ = self.serving_blobs()
        return process, self._links[process]

    def watermark(self) -> Watermark:
        """Down to where anybody reads here; asked of a process that runs."""
        served = self.serving_blobs()
        assert served is not None, "it has just answered"
        process, _ = served
        leases = build_watermark_reader(self.config, self.host(process))
        index = self.machine.index_file.open(process)
        return node_watermark(index, leases.lowest_watermark, SimulatedThreads(process))()

    def read_log(self, after: int) -> Sequence[LogEntry]:
        """Records for another node; asked of a process that runs."""
        served = self.serving_blobs()
        assert served is not None, "it has just answered"
        process, _ = served
        open_index = partial(self.machine.index_file.open, process)
        disk = self._disk(process)
        return read_log_for_peers(lambda: LogTail(disk, LOG_DIRECTORY), open_index, after)

    def groups(self) -> GroupDigestVerifier:
        """Checks placement groups for another node, in a process that is running."""
        served = self.serving_blobs()
        assert served is not None, "it has just answered"
        process, own = served
        return GroupDigestVerifier(own, lambda: nullcontext(self.machine.index_file.open(process)))

    def report(self) -> NodeReport:
        """Reads the node's status report for another node, in a process that is running."""
        process, _ = self.serving_blobs()
        return repair_work_file(self.directory(process)).read()

    def disk_usage(self) -> DiskUsage:
        """Measures the node's devices for another node, in a process that is running."""
        directory = self.directory(self.serving_blobs()[0])
        return total_disk_usage(DeviceWatch(directory.root, directory.disk))

    def _make_gateway(self, process: Process, devices: Any = None) -> ServiceContext:
        gateway = super()._make_gateway(process, devices)
        members, directory = self.members_of(process), self.directory(process)
        if process not in (self.clients, self.maintenance.process):
            update = partial(_update, members)
            follow = follow_nodes(gateway.tasks, gateway.index, self.config.cluster, update)
            gateway.tasks.spawn_essential(follow, "nodes")
            own, tasks = self._serving[process], gateway.tasks
            fragments = OpenFragments(own, tasks)
            self._links[process] = LinkService(own, tasks, fragments=fragments)
            budget = TransferMemory(gateway.upload_memory, SimulatedThreads(process).lock())
            streams = FragmentStreams(fragments, members, tasks, gateway.clock, budget)
            gateway = replace(gateway, blob_streams=streams)
        backlog = ClusterRepairBacklog(
            members,
            repair_work_file(directory).read,
            absent_replicas_file(directory).read,
            self._serving[process],
        )
        return replace(gateway, cluster=self._node_commits[process], repair_backlog=backlog)

    def _member(self) -> ClusterMember | None:
        return member_of(self.config) if self.cluster.plan.watches_devices else None

    def _mount_of(self, path: str) -> str:
        is_device = any(str(each.path) == path for each in self.config.storage.devices)
        is_mounted = is_device and self.device_faults.get(path) is not Fault.GONE
        return f"/ on {path if is_mounted else '/'}"

    def _job_ports(self, process: Process) -> JobPorts:
        ports, members = super()._job_ports(process), self.members_of(process)
        if self.cluster.plan.watches_devices:
            host = self.host(process)
            start_device_monitor(self.config, ports.context, ports.devices, host, self._mount_of)
        observers = replace(ports.observers, repair=partial(_CountingMetrics, self.repair))
        return replace(
            ports, cluster=ClusterPorts(members, partial(_update, members)), observers=observers
        )
