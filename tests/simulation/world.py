"""A whole Rucket in one thread: node, gateways and maintenance on one simulated machine.

::

    clients ──HTTP──> gateway processes ──commit protocol──> node process
                          │ blobs                               │ log, index
                          └──────── simulated machine ──────────┘   <── nemesis
                                          │ log
                                maintenance process ──events──> sink

The processes run the product's code on simulated ports. The server's own functions open the devices
and build the jobs from real `Settings`. A supervisor restarts every process that dies.
"""

from __future__ import annotations

from collections import Counter
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from rucket.daemon.repair.index_repair import IndexRepair
from rucket.daemon.wiring.job_ports import JobObservers, JobPorts
from rucket.daemon.wiring.jobs import NodeJobs, build_jobs
from rucket.datadir.host import Host
from rucket.datadir.key_registry import KeyRegistry
from rucket.devices.node_devices import (
    DeviceWatch,
    NodeDevices,
    open_node_devices,
    prepare_node_devices,
)
from rucket.jobs.delivery.event_delivery import STREAM
from rucket.model.errors import CorruptionError, DeviceError
from rucket.net.commits.commit_server import CommitServer
from rucket.net.commits.remote_commits import RemoteCommits
from rucket.ports.jobs import JobName
from rucket.service.audit.changes import AuditedCommits
from rucket.service.context import ConfiguredUser, GatewayContext, ServiceSettings
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.service.garbage.gc_watermark import publish_watermark, publish_watermark_periodically
from rucket.service.health.upgrade_gate import UpgradeGate
from rucket.service.notifications.origins import AttributedCommits
from rucket.service.settings_checks.active_key import with_active_key
from rucket.state.delivery.notification_streams import STREAM_PREFIX as NOTIFICATIONS
from rucket.state.rules.stream_rules import stream_position
from rucket.store.blobs.deferred_sync import run_sync_timer
from rucket.store.index.caching_reader import CachingIndexReader
from rucket.store.index.change_tracking import ChangeTrackingIndex
from rucket.store.log_cursors import CursorLogRetention, LogCursors, StreamLogRetention
from rucket.store.reserve import Reserve, watch_reserve
from rucket.store.store import Store
from rucket.store.sync_strategy import ALWAYS
from rucket.store.wal.tail import LogTail
from rucket.store.wal.wal import Wal
from rucket.store.watermark_files import WatermarkFile
from rucket.upgrade.completion import await_upgrade, is_upgraded
from rucket.upgrade.event_cursor import convert_event_cursor
from rucket.upgrade.version_raising import raise_standalone_version
from rucket.wire.sigv4.signer import SigningCredentials
from tests.simulation.configuration import merged, scaled_settings
from tests.simulation.event_witness import EventWitness, WitnessedLog
from tests.simulation.http_exchange import RunningGateway
from tests.simulation.job_resources import SimulatedResources
from tests.simulation.jobs import hurried, run_jobs
from tests.simulation.loss_window import LossWindow, WatchedBlobs
from tests.simulation.outside import Outside
from tests.simulation.role import ProcessFailedError, Role
from tests.simulator.breakable_disk import BreakableDisk, Fault
from tests.simulator.index import SimulatedIndexFile
from tests.simulator.machine import SimulatedMachine
from tests.simulator.process import Process, SimulatedClock, SimulatedRandom, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.threads import SimulatedThreads
from tests.simulator.transport import SimulatedNetwork

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from rucket.config.settings import Settings
    from rucket.datadir.data_directory import DataDirectory
    from rucket.devices.previous_node import ClusterMember
    from rucket.jobs.runner import Job, StepResult
    from rucket.ports.blobs import Blobs
    from rucket.ports.clock import Clock
    from rucket.ports.commits import Commits
    from rucket.ports.index import IndexReader
    from rucket.store.store import LogRetention
    from rucket.store.sync_strategy import SyncStrategy
    from rucket.wire.s3.protocol.request_observer import RequestReport
    from tests.simulation.world_settings import WorldSettings
    from tests.simulator.trace import Trace

CREDENTIALS = SigningCredentials("root", "root-secret-of-the-simulation")

LOG_DIRECTORY = "/data/wal"
DEVICES = {0: "/data/blobs", 1: "/disk1"}
_DATA_DIR = "/data"
_LOOP_PATHS = ("/data/run",)
"""Jobs and tools write status files and locks there without using a worker thread."""

_LEASE_S_MAX = 60.0
NODE_ENDPOINT = "/data/node.sock"
_DEAD_RATIO_MIN = 0.3
_BACKLOG_BYTES_MAX = 1024**4
_EVENTS_PER_DELIVERY_MAX = 3
_EVENT_POLL_INTERVAL_MS = 50
_SCRUB_CYCLE_DAYS = 10 / (24 * 60 * 60)
_UNFAILING_JOBS = (JobName.GARBAGE, JobName.COMPACTION, JobName.CHECKPOINTS)
_PAUSES_S_MAX = {
    JobName.BACKUP: 2.0,
    JobName.CHECKPOINTS: 2.0,
    JobName.DRAIN: 1.0,
    JobName.HISTORY: 3.0,
    JobName.REPAIR: 0.5,
    JobName.SCRUB: 5.0,
    JobName.SURPLUS: 0.5,
}
"""Shorter polling intervals for jobs whose interval is not a setting."""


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
        outside: the systems that jobs send data to.
        jobs: the jobs of the newest maintenance process.
        job_steps, job_work: the number of successful steps and the reported work, by job.
        on_job_step: functions that are called after each successful step.
        is_retired: whether the server has been stopped for good.
        is_halted: whether the server is stopped until `resume` is called.
    """

    _clock_step_ms_max = 20_000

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
        self._config: Settings | None = None
        self._config_changes = settings.config
        self._hosts: dict[Process, Host] = {}
        self._node_commits: dict[Process, RemoteCommits] = {}
        self._disk_count = self._onlooker_count = 0
        self._is_prepared = self.is_retired = self.is_halted = False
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
        self.outside = Outside(self.scheduler, f"{name}outside")
        self.jobs: NodeJobs | None = None
        self.job_steps: Counter[JobName] = Counter()
        self.job_work: Counter[JobName] = Counter()
        self.on_job_step: list[Callable[[Job, StepResult], None]] = []

    def _new_machine(self, name: str) -> SimulatedMachine:
        self._disk_count += 1
        before = self.machine.start_count if self._disk_count > 1 else 0
        name = f"{name}.{self._disk_count}"
        return SimulatedMachine(self.scheduler, name, self._clock_step_ms_max, before)

    @property
    def roles(self) -> list[Role]:
        """All roles of the machine."""
        return [self.node, *self.gateways, self.maintenance]

    # --- configuration

    @property
    def config(self) -> Settings:
        """The settings with which the server was started."""
        if self._config is None:
            self._config = scaled_settings(merged(self._config_values(), self._config_changes))
        return self._config

    def configure(self, changes: Mapping[str, Any]) -> None:
        """Edits the server's ``rucket.toml``. The changes take effect when the server starts."""
        self._config_changes = merged(self._config_changes, changes)
        if not any(role.process for role in self.roles):
            self._config = None

    def _config_values(self) -> dict[str, Any]:
        settings = self.settings
        return {
            "storage": {
                "data_dir": _DATA_DIR,
                "devices": [{"path": path} for path in DEVICES.values()],
                "wal": {"checkpoint_log_bytes": settings.log_segment_size_bytes // 2},
                "packed": {
                    "blob_size_bytes_max": settings.packed_size_bytes_max,
                    "segment_size_bytes": settings.packed_segment_size_bytes,
                    "compaction_dead_ratio_min": _DEAD_RATIO_MIN,
                },
                "compression": dict.fromkeys(
                    ("enabled", "compress_encrypted"), settings.compresses
                ),
                "scrub": {"enabled": False, "cycle_days": _SCRUB_CYCLE_DAYS},
                "garbage": {"reader_lease_s": _LEASE_S_MAX},
            },
            "events": {
                "sink": "webhook",
                "url": "https://events.test",
                "secret": "secret-of-the-simulated-event-sink",
                "records_per_message_max": _EVENTS_PER_DELIVERY_MAX,
                "poll_interval_ms": _EVENT_POLL_INTERVAL_MS,
            },
        }

    # --- disks

    def host(self, process: Process) -> Host:
        """The local ports of a process. They are cached, because a copy would repeat blob IDs."""
        if process not in self._hosts:
            self._hosts[process] = Host(
                partial(self._disk, process),
                self.machine.clock,
                SimulatedRandom(self.scheduler, f"{process.name}/host"),
                SimulatedThreads(process),
                lambda _: nullcontext(self.whole_index(process)),
                lambda path: SimulatedIndexFile(self.scheduler, path).open(process),
                awake_s=process.activity.awake_s,
            )
        return self._hosts[process]

    def whole_index(self, process: Process) -> IndexReader:
        """A reader of all tables, for worker threads."""
        return self.machine.index_file.open(process)

    def directory(self, process: Process) -> DataDirectory:
        """The data directory, as a process sees it."""
        return self.host(process).directory(self.config.storage.data_dir)

    def prepare_disk(self) -> None:
        """Initializes an empty disk, so that events are delivered from the first record on."""
        if not self._is_prepared:
            self._is_prepared = True
            setup = self.machine.start(f"{self.prefix}setup")
            with self.scheduler.blocking_allowed():
                prepare_node_devices(self.config.storage, self.host(setup))
                self._cursors(setup).save(STREAM, 0)
            setup.kill()

    def replace_disk(self) -> None:
        """Restarts the server with empty, working devices."""
        self.kill_all()
        self.device_faults.clear()
        clock = self.machine.clock
        self.machine = self._new_machine(f"{self.prefix}machine")
        self.machine.clock = self.machine.device.clock = clock
        self._row_stamps = self.settings.make_row_stamps()
        if not self.config.cluster.is_enabled:  # The log starts again with the first record.
            self.witness = EventWitness()
        self._is_prepared = False
        self.prepare_disk()

    def device_states(self) -> dict[str, str]:
        """The `DeviceState` that the server reports for each device, by path."""
        with self.scheduler.blocking_allowed():
            views = DeviceWatch(_DATA_DIR, self._disk(self.clients))()
        return {view.path: view.state for view in views}

    def start_drain(self, path: str) -> None:
        """Marks a device as draining in the settings and restarts the server."""
        devices = [
            each.model_dump() | {"draining": each.draining or str(each.path) == path}
            for each in self.config.storage.devices
        ]
        self.configure({"storage": {"devices": devices}})
        self.kill_all()

    def destroy_device(self, path: str) -> None:
        """Pulls out a device, removes it from the settings and restarts the server."""
        devices = self.config.storage.devices
        others = [each.model_dump() for each in devices if str(each.path) != path]
        self.configure({"storage": {"devices": others}})
        self.kill_all()
        self.device_faults[path] = Fault.GONE

    def _cursors(self, process: Process) -> LogCursors:
        return LogCursors(self._disk(process), self.directory(process).log_cursors)

    def _disk(self, process: Process) -> BreakableDisk:
        return BreakableDisk(self.machine.device.attach(process), self.device_faults)

    # --- processes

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

    def retire(self) -> None:
        """Stops the server for good."""
        self.is_retired = True
        self.kill_all()

    def halt(self) -> None:
        """Stops the server until `resume` is called."""
        self.is_halted = True
        self.kill_all()

    def resume(self) -> None:
        """Starts a halted server."""
        self.is_halted = False
        self.node.start_unless_running()

    def may_start(self, role: Role) -> bool:
        """Whether a role's process may start now. Since the machine has started, the node has to
        have recovered once: before, the index may be older than what was acknowledged."""
        if self.is_retired or self.is_halted:
            return False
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

    async def _start_server(self, process: Process) -> None:
        """Performs the supervisor's steps, unless only the node process is being restarted."""
        if not self._node_was_ready:
            self._config = None
            await SimulatedTasks(process).run_blocking(self._prepare_devices, process)

    def _member(self) -> ClusterMember | None:
        """Identifies a cluster node that may rejoin with its devices."""
        return None

    def _prepare_devices(self, process: Process) -> None:
        storage, directory = self.config.storage, self.directory(process)
        prepare_node_devices(storage, self.host(process), self._member())
        if (ring := storage.encryption.key_ring()) is not None:
            registry = KeyRegistry(directory.disk, directory.key_registry)
            registry.check(ring)
            registry.add(ring.active.key_id, self.machine.clock.wall_ms())

    async def _run_node(self, process: Process) -> None:
        tasks = SimulatedTasks(process)
        await self._start_server(process)
        wal = Wal(
            self.machine.device.attach(process),
            LOG_DIRECTORY,
            tasks,
            self._timestamp_clock(),
            SimulatedRandom(self.scheduler, process.name),
            segment_size_bytes=self.settings.log_segment_size_bytes,
        )
        reserve = self._new_reserve(process)
        store = Store(
            self.settings.wrap_log(WitnessedLog(wal, self.witness)),
            self.settings.wrap_index(
                ChangeTrackingIndex(self.machine.index_file.open(process), self._row_stamps)
            ),
            tasks,
            self.machine.clock,
            self._log_users(process, wal, reserve),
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

    def index_size_bytes(self) -> int:
        """Counts one byte per row, because the log's thresholds are scaled down too."""
        return sum(len(rows.keys) for rows in self.machine.index_file.tables.values())

    def _timestamp_clock(self) -> Clock:
        """The clock from which the log takes its timestamps."""
        return self.machine.clock

    def _new_reserve(self, process: Process) -> Reserve:
        return Reserve(self.machine.device.attach(process), _DATA_DIR)

    def _log_users(self, process: Process, wal: Wal, _reserve: Reserve) -> list[LogRetention]:
        """Checkpoints retain nothing here, so that consumers meet a truncated log more often."""
        if not self.settings.keeps_log_for_consumers:
            return []
        return [
            CursorLogRetention(self._cursors(process), wal, _BACKLOG_BYTES_MAX),
            StreamLogRetention(
                partial(self.machine.index_file.open, process),
                wal,
                self.stream_backlog_bytes_max,
                {STREAM: _BACKLOG_BYTES_MAX, NOTIFICATIONS: _BACKLOG_BYTES_MAX},
            ),
        ]

    async def _flush_often(self, store: Store, tasks: SimulatedTasks) -> None:
        while True:
            await tasks.sleep(self.settings.flush_interval_s)
            await store.flush()

    async def _run_gateway(self, process: Process) -> None:
        devices = self._devices(process, self.settings.data_sync)
        gateway = self._new_context(process, devices)
        for number, blobs in devices.by_number.items():
            if blobs.deferred_sync is not None:
                syncing = run_sync_timer(gateway.tasks, number, blobs.deferred_sync)
                gateway.tasks.spawn_essential(syncing, "late-sync")
        name = f"gateway-{gateway.random.token_bytes(8).hex()}"
        lease = WatermarkFile(self._disk(process), self.directory(process).watermarks, name)
        await publish_watermark(gateway, lease)
        publishing = publish_watermark_periodically(gateway, lease, devices.blobs.available_bytes)
        gateway.tasks.spawn_essential(publishing, "read-floor")
        upgrade_gate = gateway.singleton(UpgradeGate)

        async def open_when_upgraded() -> None:
            await await_upgrade(gateway.tasks, gateway.index)
            self._start_gate(gateway)
            upgrade_gate.is_closed = False

        if gateway.index.read(is_upgraded):
            self._start_gate(gateway)
        else:
            upgrade_gate.is_closed = True
            gateway.tasks.spawn_essential(open_when_upgraded(), "upgrade")
        running = RunningGateway(process, self.settings.make_app(gateway, self._observer))
        self._running_gateways[process.name] = running

        def forget() -> None:
            del self._running_gateways[process.name]

        process.at_end(forget)
        next(role for role in self.gateways if role.process is process).is_ready()

    def _start_gate(self, gateway: GatewayContext) -> None:
        """By default, a region serves at once, as it does after an operator's override."""

    # --- jobs

    async def _run_maintenance(self, process: Process) -> None:
        process.loop_paths = _LOOP_PATHS
        ports = self._job_ports(process)
        with self.scheduler.blocking_allowed():
            directory = ports.resources.directory
            repair = IndexRepair(directory, directory.disk, is_member=ports.cluster is not None)
            work = self.jobs = build_jobs(self.config, ports, repair)
        jobs = [self._adapted(job) for job in work.jobs]
        self.maintenance.is_ready()
        await await_upgrade(ports.context.tasks, ports.index)
        has_sink = self.config.events.sink != "none"
        cursors = self._cursors(process)
        await convert_event_cursor(ports.context, cursors, has_sink=has_sink)
        if has_sink:
            self._check_event_position(ports)
        run_jobs(ports.context, replace(work, jobs=jobs), self._job_has_run)

    def _job_ports(self, process: Process) -> JobPorts:
        devices = self._devices(process)
        context = self._new_context(process, devices)
        return JobPorts(
            context,
            self.machine.index_file.open(process),
            self._node_commits[process],
            devices,
            self._job_resources(process),
            observers=JobObservers(events=lambda: self.witness),
        )

    def _job_resources(self, process: Process) -> SimulatedResources:
        return SimulatedResources(self, process)

    def _job_has_run(self, job: Job, result: StepResult) -> None:
        self.job_steps[job.name] += 1
        self.job_work[job.name] += result.done_count
        for listener in self.on_job_step:
            listener(job, result)

    def _adapted(self, job: Job) -> Job:
        """Adds the simulator's checks to a job, and shortens its pauses."""
        if job.name in _UNFAILING_JOBS:
            job = self._unfailing(job)
        pauses_s = _PAUSES_S_MAX | {
            JobName.GARBAGE: self.settings.garbage_interval_s,
            JobName.COMPACTION: self.settings.compaction_rest_s,
        }
        return hurried(job, pauses_s[job.name]) if job.name in pauses_s else job

    def _check_event_position(self, ports: JobPorts) -> None:
        with ports.index.snapshot() as snapshot:
            position = stream_position(snapshot, STREAM)
        if position is not None or ports.cluster is None:  # A node's index may lag.
            self.witness.check_position(position)

    def _unfailing(self, job: Job) -> Job:
        """Has the run fail when a job does for no good reason."""

        async def step() -> StepResult:
            try:
                return await job.step()
            except (CorruptionError, DeviceError) as error:
                self._observer.crashed("", job.title, error)
                raise

        return replace(job, step=step)

    # --- service contexts

    def _new_context(self, process: Process, devices: NodeDevices | None = None) -> GatewayContext:
        context, directory = self._make_gateway(process, devices), self.directory(process)
        if self.config.storage.encryption.master_key is None:
            return context
        with self.scheduler.blocking_allowed():
            registered = KeyRegistry(directory.disk, directory.key_registry).key_ids()
        return with_active_key(context, registered[0] if registered and context.cluster else b"")

    def _make_gateway(self, process: Process, devices: NodeDevices | None = None) -> GatewayContext:
        tasks = SimulatedTasks(process, hanging_devices=self.hanging_devices)
        random = SimulatedRandom(self.scheduler, process.name)
        commits = self._node_commits[process] = RemoteCommits(
            self.network.attach(process), NODE_ENDPOINT, tasks, self.settings.commit_timeout_s
        )
        commits.start()
        return GatewayContext(
            index=CachingIndexReader(self.machine.index_file.open(process), self._row_stamps),
            commits=self._recording(commits),
            blobs=self._blobs(process, random, devices or self._devices(process)),
            tasks=tasks,
            clock=self.machine.clock,
            random=random,
            settings=self._service_settings(),
            encryption=self._encryption(),
            readers=self.settings.make_readers(),
            open_log=partial(LogTail, self._disk(process), LOG_DIRECTORY),
        )

    def _recording(self, commits: Commits) -> Commits:
        """Adds the details that notifications and the audit log need to each command."""
        config = self.config
        if config.notifications.targets:
            commits = AttributedCommits(commits)
        if config.audit.sink_names:
            commits = AuditedCommits(commits, config.audit.sink_names)
        return commits

    def _encryption(self) -> ObjectEncryption:
        encryption = self.config.storage.encryption
        if (ring := encryption.key_ring()) is None:
            return self.settings.encryption
        return ObjectEncryption(ring, is_enabled=encryption.enabled)

    def _devices(
        self, process: Process, sync: SyncStrategy = ALWAYS, **options: Any
    ) -> NodeDevices:
        directory, host = self.directory(process), self.host(process)
        with self.scheduler.blocking_allowed():
            return open_node_devices(directory, self.config.storage, sync, host=host, **options)

    def _blobs(self, process: Process, random: SimulatedRandom, devices: NodeDevices) -> Blobs:
        del random
        return WatchedBlobs(devices.blobs, process, self.window)

    @contextmanager
    def onlooker(self) -> Iterator[GatewayContext]:
        """A gateway in a short-lived process that no crash affects, for commands and checks."""
        process = self._new_onlooker_process()
        try:
            yield self._new_context(process)
        finally:
            process.kill()

    def _new_onlooker_process(self) -> Process:
        self._onlooker_count += 1
        process = Process(self.scheduler, f"{self.prefix}onlooker-{self._onlooker_count}")
        process.loop_paths = _LOOP_PATHS
        return process

    def gateway_of_clients(self) -> GatewayContext:
        """A gateway in the clients' process: looks at the machine from outside, for checks."""
        self.prepare_disk()
        return self._new_context(self.clients)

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
            compression=self.config.storage.compression.default,
            replication_targets=self.config.replication.users_by_target(),
            notification_targets=tuple(each.target for each in self.config.notifications.targets),
        )
