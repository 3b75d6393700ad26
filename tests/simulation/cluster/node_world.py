"""A node of a cluster: a whole simulated server, whose log and blobs are those of the cluster."""

from __future__ import annotations

from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from rucket.cluster.blobs.group_census import GroupDigestVerifier
from rucket.cluster.blobs.replica_repair import RepairPorts, ReplicaRepairer
from rucket.cluster.blobs.replicated_blobs import ReplicatedBlobs
from rucket.cluster.blobs.surplus_replicas import SurplusReplicaPorts, SurplusReplicaRemover
from rucket.cluster.blobs.widening import WideningPolicy
from rucket.cluster.down_nodes import DownNodeTracker
from rucket.cluster.gc_watermark import cluster_watermark, node_watermark
from rucket.cluster.log.history_reader import ClusterLogReader, read_for_peers
from rucket.cluster.log.replicated_log import ReplicatedLog, ReplicatedLogPorts
from rucket.cluster.log.snapshot_install import SnapshotPaths, install_snapshot
from rucket.cluster.members import Members
from rucket.cluster.stripe_layout import StripeLayoutCheck
from rucket.daemon.membership.cluster_nodes import follow_nodes, publish_node_settings, read_cluster
from rucket.daemon.membership.failure_detection import LocalState, mark_nodes_out
from rucket.daemon.membership.index_freshness import IndexFreshness
from rucket.daemon.membership.version_upgrade import KnownVersions, raise_version_in_cluster
from rucket.jobs.checkpoints import CheckpointJob
from rucket.jobs.compaction import PacedCompaction, close_removed_segments
from rucket.jobs.garbage import orphans_job
from rucket.jobs.missed_deletions import MissedDeletions
from rucket.jobs.reencoding import ReencodeJob
from rucket.model.errors import StorageFullError
from rucket.net.commit_server import CommitServer
from rucket.ports.cluster import NodeReport
from rucket.ports.jobs import JobName
from rucket.ports.replicas import DiskUsage
from rucket.state.rows import applied_position
from rucket.store.checkpoints.retention import CheckpointLogRetention, CheckpointManager
from rucket.store.index.change_tracking import ChangeTrackingIndex
from rucket.store.log_cursors import CursorLogRetention, StreamLogRetention
from rucket.store.store import Store
from rucket.store.sync_strategy import SyncMode, SyncStrategy
from rucket.store.wal.reader import log_bytes_after
from rucket.store.wal.tail import LogTail
from rucket.store.wal.wal import Wal
from rucket.store.watermark_files import WatermarkFiles
from tests.simulation.cluster.limits import OUT_AFTER_S
from tests.simulation.cluster.situations import Situation
from tests.simulation.cluster.ways import Ways
from tests.simulation.consensus.cluster import MemberNetwork
from tests.simulation.event_witness import WitnessedLog
from tests.simulation.jobs import run_jobs
from tests.simulation.world import LOG_DIRECTORY, NODE_ENDPOINT, World
from tests.simulator.breakable_disk import BreakableDisk
from tests.simulator.machine import SimulatedMachine
from tests.simulator.process import Process, SimulatedRandom, SimulatedTasks
from tests.simulator.threads import SimulatedThreads

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from rucket.daemon.membership.cluster_nodes import KnownCluster
    from rucket.jobs.runner import Job
    from rucket.ports.blobs import Blobs
    from rucket.ports.log import LogEntry
    from rucket.service.context import ServiceContext
    from tests.simulation.cluster.cluster import Cluster
    from tests.simulation.role import Role

JOURNAL = "/data/consensus"
CHECKPOINTS = "/data/checkpoints"
PLACES = SnapshotPaths("/data/seed", CHECKPOINTS, LOG_DIRECTORY)
_LEASES = "/data/run/leases"
_BACKLOG_BYTES_MAX = 256 * 1024
_STREAM_BACKLOG_BYTES_MAX = 1024**4
_CLOCK_STEP_MS_MAX = 200
_COPYING_BYTES_PER_S = 64 * 1024 * 1024
_REST_S = 0.5
_CHECKPOINT_INTERVAL_S = 2.0
_RETRY_S = 0.5


class RepairCounts:
    """What the jobs of a node are observed by.

    Attributes:
        refitted_count: how many blobs were written anew for fewer nodes.
        fetched_count: how many blobs were got from others.
        lost_count: how many are on no node.
        missing_count, surplus_count: how many aren't where they should be, as the node knows.
    """

    def __init__(self) -> None:
        self.fetched_count = self.lost_count = self.missing_count = self.surplus_count = 0
        self.refitted_count = 0
        self.report = NodeReport()

    def observed(self, down: Collection[str], *, has_storage: bool) -> None:
        """See `RepairMetrics.observed`."""
        self.report = NodeReport(down=tuple(sorted(down)), has_storage=has_storage)

    def are_unrecoverable(self, blob_count: int) -> None:
        """See `RepairMetrics.are_unrecoverable`."""

    def is_missing(self, blob_count: int, size_bytes: int, counted_placement: int | None) -> None:
        """See `RepairMetrics.is_missing`."""
        del size_bytes, counted_placement
        self.missing_count = blob_count

    def fetched(self, size_bytes: int) -> None:
        """See `RepairMetrics.fetched`."""
        del size_bytes
        self.fetched_count += 1

    def lost(self) -> None:
        """See `RepairMetrics.lost`."""
        self.lost_count += 1

    def is_behind_by(self, record_count: int) -> None:
        """See `RepairMetrics.is_behind_by`."""

    def is_surplus(self, blob_count: int) -> None:
        """See `RepairMetrics.is_surplus`."""
        self.surplus_count = blob_count

    def is_unfit(self, blob_count: int) -> None:
        """See `RepairMetrics.is_unfit`."""

    def refitted(self, size_bytes: int) -> None:
        """See `RepairMetrics.refitted`."""
        del size_bytes
        self.refitted_count += 1

    def taken(self, position: int, size_bytes: int, duration_s: float, completed_ms: int) -> None:
        """See `CheckpointMetrics.taken`."""

    def failed(self) -> None:
        """See `CheckpointMetrics.failed`."""


class _SparseDisk(BreakableDisk):
    """Omits the empty fan-out directories from listings, which made up a sixth of a run's cost."""

    def __init__(self, world: World, process: Process) -> None:
        super().__init__(world.machine.device.attach(process), world.device_faults)
        self._names = world.machine.device.names

    def list_directory(self, path: str) -> list[str]:
        """See `Disk.list_directory`."""
        names = super().list_directory(path)
        if path.endswith("/files"):
            return [name for name in names if self._names.list_directory(f"{path}/{name}")]
        return names


def address_of(name: str) -> str:
    """Where a node is said to be; names lead to it all the same."""
    return f"10.0.0.{ord(name[0])}:9002"


class NodeWorld(World):
    """One of the nodes.

    Attributes:
        log: what its node process has, while it runs.
        repair: what was repaired here.
        described: its settings, as far as they say how the cluster began.
        is_retired: whether it has left, and isn't started any more.
        is_halted: whether it isn't started for now.
    """

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster = cluster
        self.name = name
        self.repair = RepairCounts()
        self._lease_s = cluster.plan.reader_lease_s
        self.log: ReplicatedLog | None = None
        self._disk_count = 0
        self._members: dict[Process, Members] = {}
        self._ways: dict[Process, Ways] = {}
        self._serving: dict[Process, Any] = {}
        scheduler = cluster.scheduler
        super().__init__(scheduler.seed, scheduler.trace, cluster.settings, f"{name}-", scheduler)
        self.witness = cluster.witness
        self.described = SimpleNamespace(
            node_id=name,
            members={each: address_of(each) for each in {*cluster.founders, name}},
            location=cluster.location_of(name),
            weight=1.0,
            placement=cluster.placement.rule,
            copies=cluster.placement.copy_count,
        )
        self.is_retired = self.is_halted = False

    def _new_machine(self, name: str) -> SimulatedMachine:
        self._disk_count += 1
        before = self.machine.start_count if self._disk_count > 1 else 0
        name = f"{name}.{self._disk_count}"
        return SimulatedMachine(self.scheduler, name, _CLOCK_STEP_MS_MAX, before)

    def _disk(self, process: Process) -> BreakableDisk:
        return _SparseDisk(self, process)

    def prepare_disk(self) -> None:
        """Does nothing, because a node prepares an empty disk when it starts."""

    def replace_disk(self) -> None:
        """Has the node come back with an empty one."""
        self.kill_all()
        self.machine = self._new_machine(f"{self.prefix}machine")
        self._row_stamps = self.settings.make_row_stamps()

    def may_start(self, role: Role) -> bool:
        """See `World.may_start`."""
        return not (self.is_retired or self.is_halted) and super().may_start(role)

    def retire(self) -> None:
        """Ends it for good."""
        self.is_retired = True
        self.kill_all()

    def halt(self) -> None:
        """Has it stay away until it is resumed."""
        self.is_halted = True
        self.kill_all()

    def resume(self) -> None:
        """Starts it again."""
        self.is_halted = False
        self.start()

    # --- metadata

    async def _run_node(self, process: Process) -> None:
        cluster, machine = self.cluster, self.machine
        tasks, disk = SimulatedTasks(process), machine.device.attach(process)
        random = SimulatedRandom(self.scheduler, f"{machine.name}{process.name}")
        if not self._node_was_ready:
            await tasks.run_blocking(self._prepare_devices, process)

        def wal(directory: str, mode: SyncMode) -> Wal:
            size_bytes = self.settings.log_segment_size_bytes
            strategy = SyncStrategy(mode)
            return Wal(disk, directory, tasks, machine.clock, random, size_bytes, sync=strategy)

        def update(known: KnownCluster) -> None:
            peers.clear()
            peers.update(node.name for node in known.nodes)
            log.set_nodes(known.nodes)

        peers = set(self.described.members)  # Connections from other nodes are refused.
        commands = wal(LOG_DIRECTORY, SyncMode.NEVER)
        log = ReplicatedLog(
            self.name,
            self.described.members,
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
        store = Store(WitnessedLog(log, self.witness), index, tasks, machine.clock, needed)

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
        follow = follow_nodes(tasks, index, self.described, update, lambda: log.members)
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
            known = read_cluster(self.machine.index_file.open(process), self.described)  # type: ignore[arg-type]
            members.update(known.nodes, known.policy)
            self._members[process] = members
        return self._members[process]

    def _keeps_token(self, process: Process) -> Callable[[bytes], bool]:
        return self.members_of(process).should_hold_token

    def _blobs(self, process: Process, random: SimulatedRandom, by_number: Any) -> Blobs:
        tasks = SimulatedTasks(process)
        for number, blobs in by_number.items():
            tasks.spawn(close_removed_segments(tasks, number, blobs), "removed-segments")
        own = self._own_blobs(process, random, by_number)
        members = self.members_of(process)
        self._serving[process] = own
        threads = SimulatedThreads(process, self._ways[process].wait)
        return ReplicatedBlobs(own, members, threads, random, self.cluster.redundancy)

    def serving_blobs(self) -> tuple[Process, Any] | None:
        """What answers other nodes, and with what; None while nothing does."""
        for running in self.running_gateways():
            return running.process, self._serving[running.process]
        return None

    def watermark_hlc(self) -> int:
        """Down to where anybody reads here; asked of a process that runs."""
        served = self.serving_blobs()
        assert served is not None, "it has just answered"
        process, _ = served
        leases = WatermarkFiles(self._disk(process), _LEASES, self.machine.clock, self._lease_s)
        index = self.machine.index_file.open(process)
        return node_watermark(index, leases.lowest_watermark_hlc, SimulatedThreads(process))()

    def read_log(self, after: int) -> Sequence[LogEntry]:
        """Records for another node; asked of a process that runs."""
        served = self.serving_blobs()
        assert served is not None, "it has just answered"
        process, _ = served
        open_index = partial(self.machine.index_file.open, process)
        return read_for_peers(self._disk(process), LOG_DIRECTORY, open_index, after)

    def groups(self) -> GroupDigestVerifier:
        """Checks placement groups for another node, in a process that is running."""
        served = self.serving_blobs()
        assert served is not None, "it has just answered"
        process, own = served
        return GroupDigestVerifier(own, lambda: nullcontext(self.machine.index_file.open(process)))

    def _log_of_events(self, process: Process) -> ClusterLogReader:
        return ClusterLogReader(super()._log_of_events(process), self.members_of(process))

    def _make_gateway(self, process: Process, devices: Any = None) -> ServiceContext:
        gateway = super()._make_gateway(process, devices)
        if process is not self.clients:
            members = self.members_of(process)

            def update(known: KnownCluster) -> None:
                members.is_rebalancing_enabled = known.is_rebalancing_enabled
                members.cluster_version = known.version
                members.update(known.nodes, known.policy)

            follow = follow_nodes(gateway.tasks, gateway.index, self.described, update)  # type: ignore[arg-type]
            gateway.tasks.spawn_essential(follow, "nodes")
        return replace(gateway, cluster=gateway.commits)  # type: ignore[arg-type]

    # --- maintenance

    def _maintain(self, gateway: ServiceContext, process: Process) -> None:
        members = self.members_of(process)

        def refresh() -> None:
            known = read_cluster(gateway.index, self.described)
            members.update(known.nodes, known.policy)

        current_index = IndexFreshness(gateway, refresh)
        keeping, surplus = self._copy_keeping(gateway, process, current_index)
        fit = StripeLayoutCheck(self._serving[process], members)
        widening = WideningPolicy(
            members,
            self.cluster.redundancy,
            self.machine.clock,
            OUT_AFTER_S,
            lambda: DiskUsage(0, 1),
        )
        refitting = ReencodeJob(gateway, fit, self.repair, _COPYING_BYTES_PER_S, widening=widening)
        log = LogTail(self._disk(process), LOG_DIRECTORY)
        jobs = [
            *self._jobs(gateway, process),
            self._unfailing(self._checkpoints(gateway, process)),
            *keeping,
            refitting.job(),
            orphans_job(gateway),
            MissedDeletions(gateway, log, lambda: members.peers, current_index).job(),
        ]
        run_jobs(gateway, jobs)
        spawn = gateway.tasks.spawn_essential
        spawn(current_index.watch(), "current index")
        absences = DownNodeTracker(OUT_AFTER_S, 1.0)
        own = LocalState(
            lambda: DiskUsage(0, 1), self._serving[process].accepts_replicas, self.repair
        )
        deciding = mark_nodes_out(gateway, gateway.index, members, absences, own)
        spawn(deciding, "nodes out")
        spawn(
            publish_node_settings(gateway, gateway.index, self.described, surplus),  # type: ignore[arg-type]
            "description",
        )

    def _floors(self, process: Process) -> Callable[[], int | None]:
        leases = WatermarkFiles(self._disk(process), _LEASES, self.machine.clock, self._lease_s)
        members = self.members_of(process)
        silence_s_max = min(self._lease_s, OUT_AFTER_S)
        return cluster_watermark(
            leases.lowest_watermark_hlc, members, self.machine.clock, silence_s_max
        )

    def _checkpoints(self, gateway: ServiceContext, process: Process) -> Job:
        """A checkpoint is due whenever there is news."""
        index, disk = self.machine.index_file.open(process), self._disk(process)
        checkpointing = CheckpointJob(
            0,
            CheckpointManager(disk, CHECKPOINTS, index),
            index,
            partial(log_bytes_after, disk, LOG_DIRECTORY),
            lambda: 0,
            gateway.commits,
            gateway.tasks,
            self.machine.clock,
            self.repair,
        )
        return checkpointing.job(_CHECKPOINT_INTERVAL_S)

    def _copy_keeping(
        self, gateway: ServiceContext, process: Process, is_current: IndexFreshness
    ) -> tuple[list[Job], SurplusReplicaRemover]:
        index, clock = self.machine.index_file.open(process), self.machine.clock
        own = self._serving[process]
        members = self.members_of(process)
        keeper = ReplicaRepairer(
            RepairPorts(
                local=own,
                members=members,
                index=index,
                log=LogTail(self._disk(process), LOG_DIRECTORY),
                cursors=self._cursors(process),
                observer=self.repair,
                clock=clock,
                is_current=is_current,
            )
        )
        surplus = SurplusReplicaRemover(
            SurplusReplicaPorts(
                local=own,
                members=members,
                index=index,
                fragment_counts=keeper.fragment_counts,
                inspect=keeper.queue_repair,
                observer=self.repair,
                clock=clock,
                is_current=is_current,
            )
        )
        return [
            PacedCompaction(gateway.tasks, [work], _COPYING_BYTES_PER_S, _REST_S).job(
                name, _RETRY_S
            )
            for name, work in ((JobName.REPAIR, keeper), (JobName.SURPLUS, surplus))
        ], surplus
