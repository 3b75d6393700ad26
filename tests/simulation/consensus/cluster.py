"""A cluster of several nodes in one thread: consensus, logs and indexes of each, and their clients.

::

    clients of a node ─> store ─> replicated log ═> the others' ─> index ─> answer
                                    │ journal, log of commands
                                 simulated machine, one for each node       <── mishaps

The nodes run the product's code on simulated ports. Mishaps: killed processes, power cuts, also of
all at once, and in the middle of what a node writes, links that break, nodes that can't reach each
other, in one direction or both, and a node that comes back with an empty disk. Full disks happen
only where a test asks for them (`fill_disks`). In half of the runs nodes come and go meanwhile
(`tests.simulation.consensus.operator`), or are away for long; silent voters are replaced then after
seconds in place of minutes.

Checked all the time: no two nodes lead in one term; all apply the same commands with the same
numbers and stamps. At the end: what clients saw is linearizable, each change of the nodes has come
to its end, all nodes are there, and have the same rows.
``python -m tests.simulation.consensus 0..1000`` runs seeds, ``--replay 17`` shows one.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from rucket.cluster.consensus import raft_log
from rucket.cluster.consensus.engine import Timing, patch_engine
from rucket.cluster.log import (
    catch_up,
    leader_batches,
    lease_holder,
    raft_log_storage,
)
from rucket.cluster.log.consensus_state import RestartRequiredError
from rucket.cluster.log.replicated_log import ReplicatedLog, ReplicatedLogPorts
from rucket.cluster.log.snapshot_install import SnapshotPaths, install_snapshot
from rucket.config.tables.cluster import ClusterSettings
from rucket.daemon.membership import cluster_nodes
from rucket.daemon.membership.cluster_nodes import follow_nodes, publish_node_settings
from rucket.model.errors import DataDirectoryError, LogFailedError, OperatingError, StorageFullError
from rucket.model.records import Content, ObjectMetadata
from rucket.ports.index import Table
from rucket.ports.transport import ConnectionLostError
from rucket.state.commands import CreateBucket, PutObject, WriteCondition
from rucket.state.outcomes import Committed
from rucket.state.rows import applied_position, find_object
from rucket.store.checkpoints.retention import CheckpointLogRetention, CheckpointManager
from rucket.store.store import Store
from rucket.store.sync_strategy import SyncMode, SyncStrategy
from rucket.store.wal.wal import Wal
from rucket_platform.histories.history import Kind, Operation, OperationOutcome
from rucket_platform.histories.linearizability import ConsistencyError, check_key
from tests.simulation.consensus.operator import Operator, address_of
from tests.simulation.log_agreement import DivergedError, LogAgreement
from tests.simulator.errors import SimulationError
from tests.simulator.machine import SimulatedMachine
from tests.simulator.process import Process, SimulatedRandom, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace
from tests.simulator.transport import SimulatedNetwork

if TYPE_CHECKING:
    from collections.abc import Awaitable, Collection

    from rucket.daemon.membership.cluster_nodes import KnownCluster
    from rucket.ports.cluster import ClusterView
    from tests.simulator.transport import SimulatedConnection

NODES = ("a", "b", "c", "d", "e")
COMMANDS = "/data/wal"
JOURNAL = "/data/consensus"
CHECKPOINTS = "/data/checkpoints"
PLACES = SnapshotPaths("/data/seed", CHECKPOINTS, COMMANDS)
MISHAPS_S = 12.0
RECOVERY_S_MAX = 20.0
AWAY_S_MAX = 8.0
REPLACEMENT_S = 2.0
MISHAPS = (
    "kill",
    "power",
    "link",
    "apart",
    "apart",
    "one way",
    "together",
    "crash",
    "all",
    "disk",
    "clock",
)
MISHAPS_WITH_CHANGES = (
    "kill",
    "kill",
    "away",
    "link",
    "apart",
    "apart",
    "one way",
    "together",
    "together",
    "power",
    "disk",
    "clock",
)
"""Fewer at a time, so that nodes get to come and go."""
CLOCK_RATE_DEVIATION_MAX = 0.002
"""As a bad quartz; more makes wall clocks wrong within a run."""

_KEYS = ("x", "y")
BUCKET_ID = 1
_OPERATION_S_MAX = 3.0
_RESTART_S_MAX = 0.6
_POLL_INTERVAL_S = 0.2
_QUIET_S = lease_holder.IDLE_S_MIN
_SEGMENT_SIZE_BYTES = 1 << 16


class ConsensusFailedError(Exception):
    """A run went wrong."""


class StuckError(SimulationError):
    """The cluster doesn't answer, though nothing is wrong any more."""


@dataclass
class Sabotage:
    """What is changed in a run, to see whether it is found.

    Attributes:
        prepare: is given the cluster before it starts.
        patch: stands around the run.
    """

    prepare: Callable[[Cluster], None] = lambda _: None
    patch: Callable[[], Any] = field(default=lambda: _nothing())  # noqa: PLW0108 -- defined below


@contextmanager
def _nothing() -> Iterator[None]:
    yield


def fill_disks(cluster: Cluster) -> None:
    """Has disks get full now and then, and have room again."""
    cluster.mishaps = (*MISHAPS, *["full"] * 5)


def slow_disks(cluster: Cluster) -> None:
    """Makes disks slow and fast again at random."""
    cluster.mishaps = (*MISHAPS, *["slow"] * 12)


class _SlowWal(Wal):
    """A Raft log's storage whose appends take additional time."""

    delay: Callable[[], Awaitable[None]]

    async def append(self, payloads: Any) -> Any:
        await self.delay()
        return await super().append(payloads)


@contextmanager
def replaced(where: Any, name: str, replacement: Any) -> Iterator[None]:
    """Has something else stand in a class or module for a while."""
    original = getattr(where, name)
    setattr(where, name, replacement)
    try:
        yield
    finally:
        setattr(where, name, original)


@contextmanager
def short_journals() -> Iterator[None]:
    """Has members forget entries early, and send each other small pieces."""
    with (
        replaced(raft_log_storage, "RAFT_LOG_SIZE_BYTES_MAX", 1500),
        replaced(raft_log, "SUMMARY_INTERVAL_BYTES", 200),
        replaced(raft_log, "RECORD_SIZE_BYTES_MIN", 0),
        replaced(catch_up, "CHUNK_SIZE_BYTES", 1000),
        replaced(leader_batches, "_PIPELINED_COUNT_MIN", 1),
    ):
        yield


class MemberNetwork:
    """The `MemberTransport` port of one node's process.

    Args:
        cluster: with all nodes.
        node: the one.
        process: of it.
        knows: whether it talks to a node of that name.
    """

    def __init__(
        self,
        cluster: Cluster,
        node: str,
        process: Process,
        knows: Callable[[str], bool] = lambda _: True,
    ) -> None:
        self._cluster, self._node, self._knows = cluster, node, knows
        self._transport = cluster.network.attach(process)

    async def connect(self, member: str) -> SimulatedConnection:
        """See `MemberTransport.connect`."""
        if not self._knows(member) or (self._node, member) in self._cluster.blocked:
            raise ConnectionLostError(f"{member} can't be reached")
        connection = await self._transport.connect(f"{member}<{self._node}")
        self._cluster.connections.append((self._node, member, connection))
        return connection

    async def listen(self, handler: Callable[[SimulatedConnection, str], Awaitable[None]]) -> Any:
        """See `MemberTransport.listen`: a place for each of the others tells who comes."""
        for other in NODES:
            if other != self._node:
                await self._transport.listen(
                    f"{self._node}<{other}",
                    lambda it, name=other: self._accept(handler, it, name),
                )
        return self

    async def _accept(
        self, handler: Callable[..., Awaitable[None]], connection: SimulatedConnection, name: str
    ) -> None:
        if self._knows(name):
            await handler(connection, name)

    def close(self) -> None:
        """See `Listener.close`."""


class Node:
    """A machine with a node on it, which is started again whenever it ends.

    Attributes:
        peers: the nodes that its configuration names.
        known: those that its process talks to.
        may_diverge: whether the scenario has given this node a different history. Any other node
            that stops because of its history fails the run.
        refusal: the error with which the node stopped because of its history.
        sync_s: the additional time that each write to the Raft log takes.
    """

    def __init__(self, cluster: Cluster, name: str, peers: Collection[str]) -> None:
        self.cluster, self.name = cluster, name
        self.peers = self.known = peers
        self.sync_s = 0.0
        self._away_s = 0.0
        self._is_retired = False
        self.may_diverge = False
        self.refusal: DataDirectoryError | None = None
        self.machine = self._new_machine()
        self.process: Process | None = None
        self.log: ReplicatedLog | None = None
        self.store: Store | None = None

    def _new_machine(self) -> SimulatedMachine:
        cluster = self.cluster
        cluster.disk_counts[self.name] += 1
        number = cluster.disk_counts[self.name]
        machine = SimulatedMachine(cluster.scheduler, f"{self.name}.{number}", 200)
        deviation = CLOCK_RATE_DEVIATION_MAX
        rates = cluster.scheduler.random_stream(f"clock rate of {machine.name}")
        machine.clock.rate = rates.uniform(1 - deviation, 1 + deviation)
        return machine

    def start(self) -> None:
        """Starts the process."""
        self.known = self.peers
        process = self.process = self.machine.start(self.name)
        process.at_end(self._ended)
        self.cluster.scheduler.spawn(process, self._live(process), "life")

    def _ended(self) -> None:
        self.process = self.log = self.store = None
        delay_s = self._away_s or self.cluster.random.random() * _RESTART_S_MAX
        self._away_s = 0.0
        self.cluster.scheduler.call_later(delay_s, self.start_unless_running)

    def start_unless_running(self) -> None:
        """Starts a process if there is none."""
        if self.process is None and not self._is_retired:
            self.start()

    def go_away(self, seconds: float) -> None:
        """Has the node be stopped for so long."""
        if self.process is not None:
            self._away_s = seconds
            self.process.kill()

    def retire(self) -> None:
        """Stops the node for good."""
        self._is_retired = True
        if self.process is not None:
            self.process.kill()

    def replace_disk(self) -> None:
        """Has the node come back with an empty one."""
        if self.process is not None:
            self.process.kill()
        self.machine = self._new_machine()

    async def _live(self, process: Process) -> None:
        try:
            await self._run(process)
            await process.failure
        except LogFailedError, RestartRequiredError, StorageFullError:
            process.kill()
        except Exception as error:  # noqa: BLE001 -- whatever it is, it isn't to be
            if self.may_diverge and isinstance(error, DataDirectoryError):
                self.refusal = error
                self.retire()
                return
            self.cluster.failure = self.cluster.failure or error

    async def _run(self, process: Process) -> None:
        cluster, machine = self.cluster, self.machine
        tasks, disk = SimulatedTasks(process), machine.device.attach(process)
        random = SimulatedRandom(cluster.scheduler, f"{machine.name}{process.name}")

        async def delay() -> None:
            if self.sync_s:
                await tasks.sleep(self.sync_s)

        def wal(directory: str, mode: SyncMode) -> Wal:
            created = _SlowWal(
                disk,
                directory,
                tasks,
                machine.clock,
                random,
                _SEGMENT_SIZE_BYTES,
                sync=SyncStrategy(mode),
            )
            created.delay = delay
            return created

        ports = ReplicatedLogPorts(
            disk,
            PLACES,
            wal(COMMANDS, SyncMode.NEVER),
            JOURNAL,
            lambda: wal(JOURNAL, SyncMode.ALWAYS),
            MemberNetwork(cluster, self.name, process, lambda name: name in self.known),
            tasks,
            machine.clock,
            random,
        )
        log = ReplicatedLog(self.name, self.peers, ports, cluster.timing)
        index = machine.index_file.open(process)
        needed = CheckpointLogRetention(disk, CHECKPOINTS)
        store = Store(log, index, tasks, machine.clock, [needed])

        def recover() -> None:
            if install_snapshot(disk, PLACES, index, random):
                cluster.counts["seeded"] += 1
            with index.snapshot() as snapshot:
                log.open(*applied_position(snapshot))
            store.recover()

        await tasks.run_blocking(recover)
        cluster.watch(self, log)
        tasks.spawn_essential(store.run(), "store")
        tasks.spawn_essential(self._flush(store, tasks), "flushes")
        self.log, self.store = log, store
        tasks.spawn_essential(self._take_checkpoints(process, disk, tasks), "checkpoints")
        if cluster.operator is not None:
            self._follow_rows(log, store, index, tasks, random)
        for number in range(2):
            tasks.spawn_essential(self._be_client(number, store, index, tasks), f"client-{number}")

    def _follow_rows(
        self, log: ReplicatedLog, store: Store, index: Any, tasks: SimulatedTasks, random: Any
    ) -> None:
        """Has the node go by what its index says of who belongs to the cluster."""
        peers = tuple(f"{name}={address_of(name)}" for name in self.peers)
        settings = ClusterSettings(node_id=self.name, peers=peers, secret="x" * 32)

        def update(cluster: KnownCluster) -> None:
            self.known = {node.name for node in cluster.nodes}
            log.set_nodes(cluster.nodes)

        async def view() -> ClusterView:
            return log.view()

        gateway: Any = SimpleNamespace(
            clock=self.machine.clock,
            random=random,
            settings=SimpleNamespace(region_rank=None),
            tasks=tasks,
            commits=store,
            cluster=SimpleNamespace(view=view, read_barrier=store.read_barrier),
        )
        surplus: Any = SimpleNamespace(is_drained=True)
        following = follow_nodes(tasks, index, settings, update, lambda: log.members)
        tasks.spawn_essential(following, "follow-nodes")
        describing = publish_node_settings(gateway, index, settings, surplus)
        tasks.spawn_essential(describing, "describe-itself")

    async def _flush(self, store: Store, tasks: SimulatedTasks) -> None:
        while True:
            await tasks.sleep(0.7)
            with suppress(StorageFullError):
                await store.flush()

    async def _take_checkpoints(self, process: Process, disk: Any, tasks: SimulatedTasks) -> None:
        keeper = CheckpointManager(disk, CHECKPOINTS, self.machine.index_file.open(process))
        while True:
            await tasks.sleep(2.0)
            with suppress(StorageFullError):
                await tasks.run_blocking(keeper.take)

    async def _be_client(
        self, number: int, store: Store, index: Any, tasks: SimulatedTasks
    ) -> None:
        """Reads and writes through this node, for ever."""
        cluster, random = self.cluster, self.cluster.scheduler.random_stream(f"{self.name}{number}")
        while True:
            await tasks.sleep(random.random() * cluster.pause_s)
            if not cluster.has_bucket:  # A write could be ordered before the bucket's creation.
                continue
            key, name = random.choice(_KEYS), f"{self.name}{number}"
            operation = Operation(name, key, Kind.READ, (None,), cluster.scheduler.now_s)
            writes = random.random() < 0.5
            if writes:
                cluster.write_count += 1
                operation.kind, operation.values = Kind.WRITE, (str(cluster.write_count),)
            # What is read by who dies or waits for ever has told nobody anything.
            if writes:
                cluster.operations.append(operation)
            try:
                if writes:
                    command = put(cluster.write_count, key)
                    outcome = await tasks.within(_OPERATION_S_MAX, store.commit(command))
                    if not isinstance(outcome, Committed):
                        raise DivergedError(f"{command} came to {outcome}")
                else:
                    assert self.log is not None, "it runs"
                    cluster.counts["reads by lease"] += self.log._lease.is_valid
                    await tasks.within(_OPERATION_S_MAX, cluster.barrier(store))
                    with index.snapshot() as snapshot:
                        row = find_object(snapshot, BUCKET_ID, key)
                    operation.values = (None if row is None else row.etag,)
                    cluster.operations.append(operation)
            except OperatingError, TimeoutError:
                cluster.counts["unanswered"] += 1
                continue
            operation.ended_s, operation.outcome = cluster.scheduler.now_s, OperationOutcome.DONE
            cluster.counts["answered"] += 1
            cluster.last_answers[self.name] = cluster.scheduler.now_s


def put(number: int, key: str) -> PutObject:
    """A write; its number is what is read then."""
    commit_id = hashlib.md5(b"%d" % number).digest()
    metadata = ObjectMetadata(b"", 0, 1, str(number), "owner")
    return PutObject(commit_id, BUCKET_ID, key, metadata, Content(b"x"), WriteCondition())


class Cluster:
    """All nodes, and what is known of them.

    Attributes:
        is_changed: whether nodes come and go in a run.
        is_eager: whether nodes want read leases all the time, also while others write.

    Args:
        seed: what happens follows from it.
        trace: gets every step.
        node_count: 3 to 5; None: as the seed says. With four, one follows without a vote.
    """

    def __init__(self, seed: int, trace: Trace, node_count: int | None = None) -> None:
        self.scheduler = Scheduler(f"region/{seed}", trace)
        self.random = self.scheduler.random_stream("region")
        self.network = SimulatedNetwork(self.scheduler)
        self.blocked: set[tuple[str, str]] = set()
        self.connections: list[tuple[str, str, SimulatedConnection]] = []
        self.disk_counts: Counter[str] = Counter()
        self.timing = Timing()
        self.is_changed = self.scheduler.random_stream("changes").random() < 0.5
        self.is_eager = self.scheduler.random_stream("leases").random() < 0.5
        self.operator: Operator | None = None
        node_count = node_count or self.random.choice((3, 3, 4, 5))
        founders = NODES[:node_count]
        self.nodes = {name: Node(self, name, founders) for name in founders}
        self.operations: list[Operation] = []
        self.write_count = 0
        self.mishaps = MISHAPS
        self.counts: Counter[str] = Counter()
        self.failure: Exception | None = None
        self.last_answers = dict.fromkeys(NODES, 0.0)
        self.has_bucket = False
        self.pause_s = self.random.choice((0.02, 0.1, 0.3))
        self._agreement = LogAgreement()
        self.barrier: Callable[[Store], Awaitable[None]] = lambda store: store.read_barrier()

    def watch(self, node: Node, log: ReplicatedLog) -> None:
        """Has all that a node applies compared with what others have."""
        if not node.may_diverge:
            self._agreement.watch(node.name, log)

    def look_at_leaders(self) -> None:
        """Compares who believes to lead in which term, and sees whether all nodes are well."""
        if self.failure is not None:
            raise SimulationError(f"a node failed: {self.failure!r}") from self.failure
        for node in self.nodes.values():
            if node.log is not None:
                self._agreement.look_at(node.name, node.log)
                if trouble := node.log._divergence.problem:
                    raise DivergedError(f"{node.name} sees a conflict: {trouble}")
        self.counts["terms"] = self._agreement.term_count

    async def run(self, tasks: SimulatedTasks) -> None:
        """Mishaps, then peace, then the verdict."""
        if self.is_changed:
            self.operator = Operator(self, tasks)
            self.timing = Timing(replacement_s=REPLACEMENT_S)
            if self.mishaps is MISHAPS:
                self.mishaps = MISHAPS_WITH_CHANGES
        for node in self.nodes.values():
            node.start()
        await self.make_bucket(tasks)
        begun_s = self.scheduler.now_s
        if self.operator is not None:
            changing = self.operator.change_nodes(NODES, begun_s + MISHAPS_S)
            tasks.spawn(changing, "operator")
        while self.scheduler.now_s < begun_s + MISHAPS_S:
            for _ in range(10):
                await tasks.sleep(self.random.random() * 0.1)
                self.look_at_leaders()
            self._mishap()
        await self._recover(tasks)
        for key in _KEYS:
            check_key(key, [each for each in self.operations if each.key == key])

    async def make_bucket(self, tasks: SimulatedTasks) -> None:
        made = False
        while not made:
            await tasks.sleep(0.05)
            if self.scheduler.now_s > RECOVERY_S_MAX:
                raise StuckError("the cluster never begins")
            store = next(iter(self.nodes.values())).store
            if store is None:
                continue

            def done(outcome: Any) -> None:
                nonlocal made
                made = made or isinstance(outcome, Committed)

            command = CreateBucket(bytes(16), "bucket", "owner")
            from rucket.state.commands import encode_command  # noqa: PLC0415

            store.submit(encode_command(command), done)
            await tasks.sleep(0.3)
        self.has_bucket = True

    def _mishap(self) -> None:
        node = self.nodes[self.random.choice(list(self.nodes))]
        what = self.random.choice(self.mishaps)
        self.counts[what] += 1
        match what:
            case "kill" if node.process is not None:
                node.process.kill()
            case "away" if self.random.random() < 0.5:
                node.go_away(self.random.random() * AWAY_S_MAX)
            case "power":
                node.machine.cut_power()
            case "clock":
                node.machine.clock.leap(self.random.choice((-3_600_000, -2000, 2000, 3_600_000)))
            case "link":
                self.network.break_one()
            case "apart":
                self.part(node)
            case "one way":
                self.block(node.name, self.random.choice(list(self.nodes)))
            case "together":
                self.blocked.clear()
            case "crash":
                count = self.random.randint(1, 30)
                node.machine.crash_at_operation(count, node.machine.cut_power)
            case "all" if self.random.random() < 0.3:
                for each in self.nodes.values():
                    each.machine.cut_power()
            case "full":
                device = node.machine.device
                is_full = device.capacity_bytes < device.capacity_bytes_whole
                device.capacity_bytes = (
                    device.capacity_bytes_whole
                    if is_full
                    else device.capacity_bytes - device.free_bytes()
                )
            case "slow":
                node.sync_s = 0.0 if node.sync_s else self.random.choice((0.1, 0.4))
            case "disk" if self.random.random() < 0.5 and self.bears_the_loss_of(node):
                node.replace_disk()
            case _:
                pass

    def add_node(self, name: str) -> None:
        """Has a new node come, whose configuration names those that there are."""
        node = self.nodes[name] = Node(self, name, tuple(sorted({*self.nodes, name})))
        node.start()

    def bears_the_loss_of(self, node: Node) -> bool:
        """Whether the cluster could lose what a node has: it bears the loss of one, which has to
        find another one when it comes back.
        """
        if not any(name in self.nodes for name in node.peers if name != node.name):
            return False
        others = [each.log for each in self.nodes.values() if each is not node]
        is_cut_off = any(node.name in pair for pair in self.blocked)
        if is_cut_off or any(log is None or not log.is_ready for log in others):
            return False
        logs = [each.log for each in self.nodes.values() if each.log is not None]
        names = {log._name for log in logs}
        # A cluster has two voters for a moment while it replaces the third.
        if any(len(log._voters) < 3 for log in logs):
            return False
        return any(log.is_leader and log._voters <= names for log in logs)

    def part(self, node: Node) -> None:
        """Has a node reach no other one, nor be reached."""
        for other in self.nodes:
            if other != node.name:
                self.block(node.name, other)
                self.block(other, node.name)

    def block(self, source: str, target: str) -> None:
        """Has a node reach another one no more; what is on the way is lost."""
        self.blocked.add((source, target))
        for near, far, connection in self.connections:
            if (near, far) == (source, target) and connection.is_open:
                connection.lose()

    async def _recover(self, tasks: SimulatedTasks) -> None:
        """Once all is well again, each node answers, and all have the same."""
        self.blocked.clear()
        for node in self.nodes.values():
            node.sync_s = 0.0
            node.machine.forget_crash()
            node.machine.device.capacity_bytes = node.machine.device.capacity_bytes_whole
        healed_s = self.scheduler.now_s
        while not self._is_well_since(healed_s):
            await tasks.sleep(0.1)
            self.look_at_leaders()
            if self.scheduler.now_s > healed_s + RECOVERY_S_MAX:
                states = [node.log and node.log.view() for node in self.nodes.values()]
                changing = [] if self.operator is None else sorted(self.operator.under_way)
                raise StuckError(f"{self.last_answers} since {healed_s}, {changing}: {states}")
        await self._fall_silent(tasks)
        rows: dict[str, bytes] = {}
        while len(set(rows.values())) != 1 or len(rows) < len(self.nodes):
            await tasks.sleep(1.0)
            if self.scheduler.now_s > healed_s + 2 * RECOVERY_S_MAX:
                raise DivergedError(f"rows differ: {rows}")
            for node in self.nodes.values():
                if node.process is not None:
                    rows[node.name] = self._digest(node, node.process)

    async def _fall_silent(self, tasks: SimulatedTasks) -> None:
        """Cuts a node off, stops the clients, and has its links come back one after the other: no
        later write makes up for what it missed.
        """
        self.part(self.nodes[self.random.choice(list(self.nodes))])
        await tasks.sleep(self.random.random())
        self.pause_s = 1e9
        await tasks.sleep(1.0)
        for link in self.random.sample(sorted(self.blocked), len(self.blocked)):
            self.blocked.remove(link)
            await tasks.sleep(self.random.random() * 2)

    def _is_well_since(self, healed_s: float) -> bool:
        """Whether all nodes answer, and none is about to come or go."""
        is_changing = self.operator is not None and self.operator.under_way
        answers = [self.last_answers[name] for name in self.nodes]
        return not is_changing and min(answers) > healed_s + 1

    def _digest(self, node: Node, process: Process) -> bytes:
        digest = hashlib.sha256()
        with node.machine.index_file.open(process).snapshot() as snapshot:
            for table in Table:
                for key, value in snapshot.scan(table, b"", None, 1_000_000):
                    digest.update(key + value)
        return digest.digest()


def run_seed(
    seed: int, sabotage: Sabotage | None = None, listener: Callable[[str], None] | None = None
) -> str:
    """Runs a seed; returns a line about it.

    Raises:
        ConsensusFailedError: something went wrong.
    """
    trace = Trace(listener)
    cluster = run_scenario(seed, Cluster.run, sabotage, trace, None)
    counts = ", ".join(f"{what} {count}" for what, count in sorted(cluster.counts.items()))
    return f"seed {seed}: {trace.hexdigest()[:12]}, {cluster.scheduler.now_s:.1f} s ({counts})"


def run_scenario(
    seed: int,
    scenario: Callable[[Cluster, SimulatedTasks], Coroutine[Any, Any, None]],
    sabotage: Sabotage | None = None,
    trace: Trace | None = None,
    node_count: int | None = 3,
) -> Cluster:
    """Has something happen to a cluster; returns it, as it is then.

    Raises:
        ConsensusFailedError: something went wrong.
    """
    cluster = Cluster(seed, trace or Trace(None), node_count)
    engine_random = cluster.scheduler.random_stream("engine")
    patch_engine(lambda: cluster.scheduler.now_s, engine_random.random)
    sabotage = sabotage or Sabotage()
    sabotage.prepare(cluster)
    observer = Process(cluster.scheduler, "observer")
    try:
        with (
            replaced(cluster_nodes, "POLL_INTERVAL_S", _POLL_INTERVAL_S),
            replaced(lease_holder, "IDLE_S_MIN", 0.0 if cluster.is_eager else _QUIET_S),
            # The few clients of a run would otherwise never put two entries in flight.
            replaced(leader_batches, "_PIPELINED_COUNT_MIN", 1) if seed % 2 else nullcontext(),
            sabotage.patch(),
        ):
            cluster.scheduler.run(observer, scenario(cluster, SimulatedTasks(observer)))
    except (SimulationError, ConsistencyError, OperatingError) as error:
        raise ConsensusFailedError(f"seed {seed}: {type(error).__name__}: {error}") from error
    finally:
        cluster.scheduler.close()
    return cluster
