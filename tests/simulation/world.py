"""A whole Rucket in one thread: node, gateways and maintenance on one simulated machine.

::

    clients ──HTTP──> gateway processes ──commit protocol──> node process
                          │ blobs                               │ log, index
                          └──────── simulated machine ──────────┘   <── nemesis
                                          │ log
                                maintenance process ──events──> sink

The processes run the product's code on simulated ports; what puts them together here is what
`rucket.daemon` does there. A supervisor starts again whatever dies.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from rucket.daemon.membership.version_upgrade import raise_standalone_version
from rucket.jobs.compaction import PacedCompaction, referenced_blobs
from rucket.jobs.event_delivery import STREAM, EventDelivery
from rucket.jobs.garbage import GarbageCollector, garbage_job
from rucket.jobs.log_follower import FollowerPorts, LogFollower
from rucket.model.errors import CorruptionError, DeviceError, OperatingError
from rucket.net.commit_server import CommitServer
from rucket.net.remote_commits import RemoteCommits
from rucket.ports.jobs import JobName
from rucket.service.context import ConfiguredUser, ServiceContext, ServiceSettings
from rucket.service.gc_watermark import publish_watermark, publish_watermark_periodically
from rucket.state.rules.stream_rules import stream_position
from rucket.store.blobs.blob_ids import packed_id_prefix
from rucket.store.blobs.deferred_sync import DeferredSync, run_sync_timer
from rucket.store.blobs.device_blobs import DeviceBlobs
from rucket.store.blobs.device_flags import DeviceFlag, DeviceFlags
from rucket.store.blobs.device_preparation import DeviceOwner, DevicePaths, prepare_devices
from rucket.store.blobs.file_blobs import FileBlobs
from rucket.store.blobs.mirrors.mirror_compactor import MirrorCompactor
from rucket.store.blobs.node_blobs import BlobDevice, NodeBlobs
from rucket.store.blobs.packed.compactor import Compactor
from rucket.store.blobs.packed.packed_blobs import PackedBlobs
from rucket.store.blobs.packed.segment_writer import WriterPorts
from rucket.store.index.caching_reader import CachingIndexReader
from rucket.store.index.change_tracking import ChangeTrackingIndex
from rucket.store.log_cursors import CursorLogRetention, LogCursors, StreamLogRetention
from rucket.store.reserve import Reserve, watch_reserve
from rucket.store.store import Store
from rucket.store.sync_strategy import ALWAYS
from rucket.store.wal.tail import LogTail
from rucket.store.wal.wal import Wal
from rucket.store.watermark_files import WatermarkFile, WatermarkFiles
from rucket.wire.sigv4.signer import SigningCredentials
from tests.simulation.event_witness import CollectingSink, EventWitness, WitnessedLog
from tests.simulation.http_exchange import RunningGateway
from tests.simulation.jobs import run_jobs
from tests.simulation.loss_window import LossWindow, WatchedBlobs
from tests.simulation.role import ProcessFailedError, Role
from tests.simulator.breakable_disk import BreakableDisk, Fault
from tests.simulator.machine import SimulatedMachine
from tests.simulator.process import Process, SimulatedClock, SimulatedRandom, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.threads import SimulatedThreads
from tests.simulator.transport import SimulatedNetwork

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.jobs.runner import Job, StepResult
    from rucket.ports.blobs import Blobs
    from rucket.ports.log import LogReader
    from rucket.ports.random import Random
    from rucket.store.store import LogRetention
    from rucket.store.sync_strategy import SyncStrategy
    from rucket.wire.s3.protocol.request_observer import RequestReport
    from tests.simulation.world_settings import WorldSettings
    from tests.simulator.trace import Trace

CREDENTIALS = SigningCredentials("root", "root-secret-of-the-simulation")

LOG_DIRECTORY = "/data/log"
DEVICES = {0: "/data/blobs", 1: "/disk1"}
_PLACES = DevicePaths("/data", "/data/devices.json", "/data/run/devices")
_LEASES = "/data/run/leases"
_CURSORS = "/data/cursors"
_NODE_ID = "simulated"
_LEASE_S_MAX = 60.0
NODE_ENDPOINT = "/data/node.sock"
_CLOCK_STEP_MS_MAX = 20_000
_DEAD_RATIO_MIN = 0.3
_COMPACTION_BYTES_PER_S = 64 * 1024 * 1024
_BACKLOG_BYTES_MAX = 1024**4
_EVENTS_PER_DELIVERY_MAX = 3
_EVENT_POLL_INTERVAL_S = 0.05


class _Observer:
    """Has the run fail when a request crashes for no good reason."""

    def __init__(self, settings: WorldSettings, window: LossWindow) -> None:
        self._settings = settings
        self._window = window

    def finished(self, report: RequestReport) -> None:
        """See `RequestObserver.finished`."""

    def crashed(
        self,
        request_id: str,  # noqa: ARG002 - the port's
        operation: str,
        error: Exception,
    ) -> None:
        """See `RequestObserver.crashed`."""
        is_device = self._settings.processes_may_fail and isinstance(error, DeviceError)
        is_lost = self._window.may_be_lost and isinstance(error, CorruptionError)
        if not (is_device or is_lost):
            raise ProcessFailedError(f"{operation} crashed: {error!r}") from error


class _Unobserved:
    """Stands for `DevicePackedMetrics`, and counts nothing."""

    def surveyed(self, segment_count: int, live_bytes: int, dead_bytes: int) -> None:
        """See `DevicePackedMetrics.surveyed`."""

    def compacted(self, copied_bytes: int, freed_bytes: int) -> None:
        """See `DevicePackedMetrics.compacted`."""


class World:
    """The machine and its processes, and the clients' process beside them.

    Args:
        seed: what happens follows from it.
        trace: gets every step.
        settings: see there.
        name: what names of processes begin with, where there are several worlds.
        scheduler: that these share.

    Attributes:
        prefix: that name.
        clients: the process of all clients; nothing ever happens to it.
        nodes, gateways, maintenance: the processes of the machine, by role.
        witness: of the events.
        stream_backlog_bytes_max: how much of the log is kept for other streams.
        window: what power cuts may take of blobs.
    """

    def __init__(
        self,
        seed: int | str,
        trace: Trace,
        settings: WorldSettings,
        name: str = "",
        scheduler: Scheduler | None = None,
    ) -> None:
        self.settings = settings
        self.prefix = name
        self._row_stamps = settings.make_row_stamps()
        self.scheduler = scheduler or Scheduler(seed, trace)
        self.machine = self._new_machine(f"{name}machine")
        self.network = SimulatedNetwork(self.scheduler)
        self.clients = Process(self.scheduler, f"{name}clients")
        self.client_tasks = SimulatedTasks(self.clients)
        self.client_clock = SimulatedClock(self.scheduler, "clients")
        self.random = self.scheduler.random_stream(f"{name}world")
        self.node = Role(self, f"{name}node", self._run_node)
        self.gateways = [
            Role(self, f"{name}gateway-{number}", self._run_gateway)
            for number in range(1, settings.gateway_count + 1)
        ]
        self.maintenance = Role(self, f"{name}maintenance", self._run_maintenance)
        self._node_was_ready = False
        self.device_faults: dict[str, Fault] = {}
        self.hanging_devices: set[int] = set()
        self.witness = EventWitness()
        self.stream_backlog_bytes_max = _BACKLOG_BYTES_MAX
        self.window = LossWindow(self.scheduler, settings.data_sync)
        self._observer = _Observer(settings, self.window)
        self._running_gateways: dict[str, RunningGateway] = {}

    def _new_machine(self, name: str) -> SimulatedMachine:
        return SimulatedMachine(self.scheduler, name, _CLOCK_STEP_MS_MAX)

    @property
    def roles(self) -> list[Role]:
        """All roles of the machine."""
        return [self.node, *self.gateways, self.maintenance]

    def prepare_disk(self) -> None:
        """Makes the directories that are there before anything runs."""
        setup = self.machine.start("setup")
        self._prepare_devices(setup)
        self._cursors(setup).save(STREAM, 0)  # everything is to be told
        setup.kill()

    def _prepare_devices(self, process: Process) -> None:
        random = SimulatedRandom(self.scheduler, process.name)
        blobs = self._devices(process)
        node = DeviceOwner(_NODE_ID, lambda known: blobs[known.number].prepare())
        prepare_devices(self._disk(process), _PLACES, node, list(DEVICES.values()), random)

    def _cursors(self, process: Process) -> LogCursors:
        return LogCursors(self._disk(process), _CURSORS)

    def _disk(self, process: Process) -> BreakableDisk:
        return BreakableDisk(self.machine.device.attach(process), self.device_faults)

    def start(self) -> None:
        """Starts all processes."""
        self.node.start()

    def cut_power(self) -> None:
        """Cuts the power of the machine; it comes back after a while."""
        self._node_was_ready = False
        self.machine.cut_power()
        self.window.power_was_cut()

    def kill_all(self) -> None:
        """Kills the supervisor, and with it all processes; somebody starts it again."""
        self._node_was_ready = False
        for role in self.roles:
            role.kill()

    def may_start(self, role: Role) -> bool:
        """Whether a role's process may start now. Since the machine has started, the node has to
        have recovered once: before, the index may be older than what was acknowledged."""
        waits = self.settings.gateways_wait_for_node
        return role is self.node or self._node_was_ready or not waits

    def _node_is_ready(self) -> None:
        self.node.is_ready()
        if not self._node_was_ready:
            self._node_was_ready = True
            for role in self.roles[1:]:
                role.start_unless_running()

    def pick_gateway(self) -> RunningGateway | None:
        """Some gateway that takes requests."""
        running = list(self._running_gateways.values())
        return self.random.choice(running) if running else None

    def running_gateways(self) -> list[RunningGateway]:
        """All gateways that take requests."""
        return list(self._running_gateways.values())

    async def _run_node(self, process: Process) -> None:
        tasks = SimulatedTasks(process)
        if not self._node_was_ready:  # the supervisor's part, at the start of a server
            await tasks.run_blocking(self._prepare_devices, process)
        wal = Wal(
            self.machine.device.attach(process),
            LOG_DIRECTORY,
            tasks,
            self.machine.clock,
            SimulatedRandom(self.scheduler, process.name),
            segment_size_bytes=self.settings.log_segment_size_bytes,
        )
        reserve = Reserve(self.machine.device.attach(process), _PLACES.root)
        store = Store(
            self.settings.wrap_log(WitnessedLog(wal, self.witness)),
            self.settings.wrap_index(
                ChangeTrackingIndex(self.machine.index_file.open(process), self._row_stamps)
            ),
            tasks,
            self.machine.clock,
            self._log_users(process, wal),
            reserve=reserve,
        )
        await tasks.run_blocking(wal.open)
        self.witness.log_was_opened(wal.last_sequence_number())
        await tasks.run_blocking(store.recover)
        tasks.spawn_essential(store.run(), "store")
        await raise_standalone_version(
            store, self.machine.index_file.open(process), SimulatedRandom(self.scheduler, "version")
        )
        tasks.spawn_essential(self._flush_often(store, tasks), "flushes")
        tasks.spawn_essential(watch_reserve(reserve, tasks), "reserve")
        await CommitServer(store, self.network.attach(process)).listen(NODE_ENDPOINT)
        self._node_is_ready()

    def _log_users(self, process: Process, wal: Wal) -> list[LogRetention]:
        if not self.settings.keeps_log_for_consumers:
            return []
        return [
            CursorLogRetention(self._cursors(process), wal, _BACKLOG_BYTES_MAX),
            StreamLogRetention(
                partial(self.machine.index_file.open, process),
                wal,
                self.stream_backlog_bytes_max,
                {STREAM: _BACKLOG_BYTES_MAX},
            ),
        ]

    async def _flush_often(self, store: Store, tasks: SimulatedTasks) -> None:
        while True:
            await tasks.sleep(self.settings.flush_interval_s)
            await store.flush()

    async def _run_gateway(self, process: Process) -> None:
        devices = self._devices(process, self.settings.data_sync)
        gateway = self._make_gateway(process, devices)
        for number, blobs in devices.items():
            if blobs.deferred_sync is not None:
                syncing = run_sync_timer(gateway.tasks, number, blobs.deferred_sync)
                gateway.tasks.spawn_essential(syncing, "late-sync")
        name = f"{process.name}-{gateway.random.token_bytes(8).hex()}"
        lease = WatermarkFile(self._disk(process), _LEASES, name)
        await publish_watermark(gateway, lease)
        gateway.tasks.spawn_essential(publish_watermark_periodically(gateway, lease), "read-floor")
        running = RunningGateway(process, self.settings.make_app(gateway, self._observer))
        self._running_gateways[process.name] = running

        def forget() -> None:
            del self._running_gateways[process.name]

        process.at_end(forget)

    async def _run_maintenance(self, process: Process) -> None:
        self._maintain(self._make_gateway(process), process)

    def _maintain(self, gateway: ServiceContext, process: Process) -> None:
        run_jobs(gateway, self._jobs(gateway, process))

    def _jobs(self, gateway: ServiceContext, process: Process) -> list[Job]:
        return [
            self._unfailing(self._garbage(gateway, process)),
            self._unfailing(self._compaction(gateway, process)),
            self._events(gateway, process),
        ]

    def _unfailing(self, job: Job) -> Job:
        """Has the run fail when a job does for no good reason."""

        async def step() -> StepResult:
            try:
                return await job.step()
            except (CorruptionError, DeviceError) as error:
                self._observer.crashed("", job.title, error)
                raise

        return replace(job, step=step)

    def _log_of_events(self, process: Process) -> LogReader:
        return LogTail(self._disk(process), LOG_DIRECTORY)

    def _events(self, gateway: ServiceContext, process: Process) -> Job:
        random = self.scheduler.random_stream(f"sink/{process.name}")
        ports = FollowerPorts(
            index=self.machine.index_file.open(process),
            log=self._log_of_events(process),
            commits=gateway.commits,
            tasks=gateway.tasks,
            clock=self.machine.clock,
            random=gateway.random,
        )
        sink = CollectingSink(self.witness, process, self.machine.pass_crash_point, random)
        follower = LogFollower(STREAM, self.settings.wrap_follower(ports))

        async def take_position_along() -> None:
            await follower.migrate_cursor(self._cursors(process))
            with ports.index.snapshot() as snapshot:
                position = stream_position(snapshot, STREAM)
            if position is not None or gateway.cluster is None:  # a node may lack what others know
                self.witness.check_position(position)

        delivery = EventDelivery(
            follower,
            self.settings.wrap_sink(sink),
            self.witness,
            gateway.tasks,
            _EVENTS_PER_DELIVERY_MAX,
        )
        return delivery.job(_EVENT_POLL_INTERVAL_S, take_position_along)

    def _compaction(self, gateway: ServiceContext, process: Process) -> Job:
        compactors = [
            self._compactor(gateway, number, blobs)
            for number, blobs in self._devices(process, purpose="compaction").items()
        ]
        rest_s = self.settings.compaction_rest_s
        compaction = PacedCompaction(gateway.tasks, compactors, _COMPACTION_BYTES_PER_S, rest_s)
        return compaction.job(JobName.COMPACTION, retry_s=rest_s)

    def _compactor(self, gateway: ServiceContext, number: int, blobs: DeviceBlobs) -> Compactor:
        return Compactor(
            blobs.packed,
            self.machine.clock,
            lambda segment_id: referenced_blobs(
                gateway.index, packed_id_prefix(number, segment_id)
            ),
            _DEAD_RATIO_MIN,
            _Unobserved(),
            MirrorCompactor(
                blobs.mirrors, self.machine.clock, partial(referenced_blobs, gateway.index)
            ),
        )

    def _garbage(self, gateway: ServiceContext, process: Process) -> Job:
        collector = GarbageCollector(gateway, self.settings.wrap_floors(self._floors(process)))
        return garbage_job(collector.step, self.settings.garbage_interval_s)

    def _floors(self, process: Process) -> Callable[[], int | None]:
        leases = WatermarkFiles(self._disk(process), _LEASES, self.machine.clock, _LEASE_S_MAX)
        return leases.lowest_watermark_hlc

    def _make_gateway(
        self, process: Process, devices: dict[int, DeviceBlobs] | None = None
    ) -> ServiceContext:
        tasks = SimulatedTasks(process, hanging_devices=self.hanging_devices)
        random = SimulatedRandom(self.scheduler, process.name)
        commits = RemoteCommits(
            self.network.attach(process), NODE_ENDPOINT, tasks, self.settings.commit_timeout_s
        )
        commits.start()
        return ServiceContext(
            index=CachingIndexReader(self.machine.index_file.open(process), self._row_stamps),
            commits=commits,
            blobs=self._blobs(process, random, devices or self._devices(process)),
            tasks=tasks,
            clock=self.machine.clock,
            random=random,
            settings=self._service_settings(),
            encryption=self.settings.encryption,
            readers=self.settings.make_readers(),
        )

    def _devices(
        self, process: Process, sync: SyncStrategy = ALWAYS, purpose: str = "blobs"
    ) -> dict[int, DeviceBlobs]:
        """Each purpose has its own random stream, because equal streams would repeat blob IDs."""
        random = SimulatedRandom(self.scheduler, f"{process.name}/{purpose}")
        return {
            number: self._device(process, number, random, self._late_sync(process, number, sync))
            for number in DEVICES
        }

    def _keeps_token(self, process: Process) -> Callable[[bytes], bool] | None:
        """See `generate_token`."""
        del process

    def _late_sync(self, process: Process, number: int, sync: SyncStrategy) -> DeferredSync | None:
        if sync.is_always:
            return None
        disk = self._disk(process)

        def failed(error: OperatingError) -> None:
            marks = DeviceFlags(disk, _PLACES.flags)
            marks.set_flag(number, DeviceFlag.FAILED, DEVICES[number], str(error))

        return DeferredSync(disk, sync, self.machine.clock, SimulatedThreads(process), failed)

    def _device(
        self, process: Process, number: int, random: Random, late: DeferredSync | None
    ) -> DeviceBlobs:
        disk, is_kept_here = self._disk(process), self._keeps_token(process)
        packed = PackedBlobs(
            WriterPorts(disk, random, SimulatedThreads(process), is_kept_here),
            self.machine.clock,
            f"{DEVICES[number]}/packed",
            number,
            self.settings.packed_segment_size_bytes,
            late,
        )
        files = FileBlobs(disk, DEVICES[number], number, random, late, is_kept_here)
        return DeviceBlobs(files, packed, self.settings.packed_size_bytes_max, late)

    def _blobs(
        self, process: Process, random: SimulatedRandom, by_number: dict[int, DeviceBlobs]
    ) -> Blobs:
        return WatchedBlobs(self._own_blobs(process, random, by_number), process, self.window)

    def _own_blobs(
        self, process: Process, random: SimulatedRandom, by_number: dict[int, DeviceBlobs]
    ) -> NodeBlobs:
        disk = self._disk(process)
        devices = [
            BlobDevice(number, DEVICES[number], blobs) for number, blobs in by_number.items()
        ]
        marks = DeviceFlags(disk, _PLACES.flags)
        return NodeBlobs(
            devices,
            disk,
            marks,
            random,
            self.machine.clock,
            has_replicas=self._keeps_token(process) is not None,
            cluster_version=partial(self._cluster_version, process),
        )

    def _cluster_version(self, process: Process) -> int:
        """The version that a process knows. It matters only on the node of a cluster."""
        del process
        return 0

    def gateway_of_clients(self) -> ServiceContext:
        """A gateway in the clients' process: looks at the machine from outside, for checks."""
        return self._make_gateway(self.clients)

    def _service_settings(self) -> ServiceSettings:
        root = ConfiguredUser(
            "root",
            "0" * 64,
            "Root",
            "",
            CREDENTIALS.access_key_id,
            CREDENTIALS.secret_access_key,
            is_root=True,
        )
        return ServiceSettings(
            region=CREDENTIALS.region,
            users=(root,),
            sealing_key=bytes(32),
            version="0.0.0",
            node_id="simulated",
            started_at_ms=self.machine.clock.wall_ms(),
            inline_size_bytes_max=self.settings.inline_size_bytes_max,
            commit_timeout_s=self.settings.commit_timeout_s,
        )
