"""A simulated cluster with its clients and checkers. Subclasses decide what happens to it."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING

from rucket.cluster.consensus.engine import patch_engine
from rucket.cluster.placement import DEFAULT_REPLICA_COUNT
from rucket.jobs.delivery.event_delivery import STREAM
from rucket.model.errors import InvalidRequest, NoSuchNode, OperatingError, RegionNeedsNode
from rucket.model.records import PlacementChoice
from rucket.ports.transport import ConnectionLostError
from rucket.service.admin.node_safety import Check, check_nodes
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.rules.stream_rules import stream_position
from rucket.store.blobs.blob_ids import coding_of
from rucket.wire.app import make_app
from rucket_platform.histories.history import Kind
from rucket_platform.histories.linearizability import check_key
from tests.simulation.cluster import convergence
from tests.simulation.cluster.node import Node
from tests.simulation.cluster.plan import NAMES
from tests.simulation.cluster.safety import SafetyChecker
from tests.simulation.cluster.situations import Situation, size_of
from tests.simulation.event_witness import EventWitness
from tests.simulation.final_checks import check_rows
from tests.simulation.log_agreement import LogAgreement
from tests.simulation.outside import Outside
from tests.simulation.s3_client import S3Client, UnavailableError
from tests.simulation.workload import ALL_KEYS, Book, Client
from tests.simulation.world import CREDENTIALS
from tests.simulation.world_settings import WorldSettings
from tests.simulator.errors import SimulationError
from tests.simulator.process import Process, SimulatedClock, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.transport import SimulatedNetwork

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence

    from rucket.ports.log import LogEntry
    from rucket.service.context import ServiceContext
    from rucket.wire.sigv4.signer import SigningCredentials
    from tests.simulation.cluster.plan import Plan
    from tests.simulation.http_exchange import RunningGateway
    from tests.simulator.trace import Trace
    from tests.simulator.transport import SimulatedConnection

_NO_RESPONSE = (ConnectionLostError, OperatingError, TimeoutError, UnavailableError)
_VOTER_COUNT_MIN = 3
_NEVER_HANG_UP = SimpleNamespace(random=lambda: 1.0)
_UPTIME_S = 10.0
"""With a monotonic clock near 0, a new node would delay its first request to catch up."""

_RETRY_S = 0.1
_POLL_S = 0.25
_TIMEOUT_S = 90.0
_TURNS_PER_NODE_MAX = 150_000
_ORPHANS_ARE_OLD_AFTER_MS = 4 * 60 * 60 * 1000


class NoAnswerError(SimulationError):
    """A request keeps failing although all faults have ended."""


class NotRepairedError(SimulationError):
    """Blobs do not regain full redundancy although all faults have ended."""


class ZoneToleranceError(SimulationError):
    """A blob would not survive the loss of a zone, although the layout allows that."""


class NotWidenedError(SimulationError):
    """Blobs keep the narrow profile that they got while the cluster had fewer nodes."""


class GarbageRemainsError(SimulationError):
    """Healthy nodes keep the copies of deleted blobs."""


class LeftOverError(SimulationError):
    """A node keeps an orphan or a surplus copy."""


class _Witness(EventWitness):
    """Also passes the committed commands to the safety checker."""

    def __init__(self, checker: SafetyChecker) -> None:
        super().__init__()
        self._checker = checker

    def committed(self, entries: Sequence[LogEntry]) -> None:
        """See `EventWitness.committed`."""
        super().committed(entries)
        self._checker.committed(entries)


class Loader(Client):
    """A client that writes and deletes chosen keys. By default its objects are small blobs."""

    _size_bytes = 0

    def _new_size_bytes(self) -> int:
        return self._size_bytes or self._random.randint(2100, 6000)

    async def write(self, key: str, size_bytes: int = 0) -> bool:
        """Sends one PUT, and returns whether it succeeded."""
        self._size_bytes = size_bytes
        before = self.counts.get("write done", 0)
        await self._write(key, Kind.WRITE)
        return self.counts.get("write done", 0) > before

    async def delete(self, key: str) -> bool:
        """Sends one DELETE, and returns whether it succeeded."""
        before = self.counts.get("delete done", 0)
        await self._delete_key(key)
        return self.counts.get("delete done", 0) > before


class Cluster:
    """The nodes, the network between them, and the steps that all kinds of runs share.

    Args:
        scheduler, prefix: a shared scheduler and the prefix of process names, for a cluster that
            is one of several regions.

    Attributes:
        founders: the names of the initial nodes.
        nodes: all nodes by name, including the nodes that have left.
        blocked: the pairs of source and target between which no connection can be opened.
        blocked_blob_ports: like `blocked`, for requests to the blob port only.
        connections: the consensus connections.
        versions: the newest cluster version that each node supports.
        placement: the placement settings that new nodes get.
        avoided: the nodes to which clients send no requests.
        has_faults: whether faults are being injected. Waits have no deadline meanwhile.
        is_flaky: whether requests to blob ports fail at random.
        reads_may_break_off: whether so many nodes may be unavailable that reads fail.
        reached: how often each situation has happened.
    """

    def __init__(
        self,
        seed: int,
        trace: Trace,
        plan: Plan,
        scheduler: Scheduler | None = None,
        prefix: str = "",
    ) -> None:
        self.prefix = prefix
        self.plan = plan
        self.reached: Counter[Situation] = Counter()
        if scheduler is None:
            scheduler = Scheduler(f"cluster/{seed}", trace)
            scheduler.turn_count_max = _TURNS_PER_NODE_MAX * (plan.node_count + plan.join_count)
        self.scheduler = scheduler
        scheduler.now_s = max(scheduler.now_s, _UPTIME_S)
        self.random = scheduler.random_stream(f"{prefix}cluster")
        patch_engine(lambda: self.scheduler.now_s, self.scheduler.random_stream("engine").random)
        self.network = SimulatedNetwork(self.scheduler)
        self.blocked: set[tuple[str, str]] = set()
        self.blocked_blob_ports: set[tuple[str, str]] = set()
        self.connections: list[tuple[str, str, SimulatedConnection]] = []
        self.versions: dict[str, int] = {}
        self.placement = PlacementChoice(plan.rule, DEFAULT_REPLICA_COUNT, plan.is_per_disk)
        self.avoided: set[str] = set()
        self.has_faults = self.is_flaky = self.reads_may_break_off = False
        self._observer = Process(self.scheduler, f"{prefix}observer")
        self.client_tasks = SimulatedTasks(self._observer)
        self.sleep = self.client_tasks.sleep
        self.agreement = LogAgreement()
        self.checker = SafetyChecker(self._observer)
        self.checker.is_undisturbed = lambda: not (self.has_faults or self.reached)
        self.witness = _Witness(self.checker)
        self.outside = Outside(scheduler, f"{prefix}outside")
        self.settings = self._world_settings()
        self.founders = NAMES[: plan.node_count]
        self.nodes = {name: self._new_node(name) for name in self.founders}
        self._client_clock = SimulatedClock(self.scheduler, "clients")
        self._book = Book()
        self._client_count = 0

    def _world_settings(self) -> WorldSettings:
        return WorldSettings(
            make_app=make_app,
            gateway_count=1,
            log_segment_size_bytes=32 * 1024,
            garbage_interval_s=0.5,
            inline_size_bytes_max=self.plan.inline_size_bytes_max,
            packed_size_bytes_max=self.plan.packed_size_bytes_max,
            processes_may_fail=True,
            compresses=self.plan.compresses,
        )

    def _new_node(self, name: str) -> Node:
        return Node(self, name)

    def add_node(self, name: str) -> Node:
        """Creates a node with an empty disk, without starting it."""
        self.nodes[name] = self._new_node(name)
        return self.nodes[name]

    def execute(self) -> None:
        """Runs `live`, and then checks that the history of every key is linearizable."""
        try:
            self.scheduler.run(self._observer, self.live())
        finally:
            self.scheduler.close()
        for key, operations in self._book.history.by_key().items():
            check_key(key, operations)
        self.reached[size_of(len(self.nodes))] += 1
        self.reached[Situation.SLOTS] += self.checker.has_seen_slots
        self.reached[Situation.NODE_OUT] += len(self.checker.ever_out)
        self.reached[Situation.ERASURE_CODING] += any(map(coding_of, self.checker.live))
        for node in self.nodes.values():
            self.reached[Situation.REPAIRED] += node.repair.fetched_count
            self.reached[Situation.REENCODED] += node.repair.refitted_count

    async def live(self) -> None:
        """The course of the run."""
        raise NotImplementedError

    # --- nodes

    @property
    def present(self) -> dict[str, Node]:
        """The nodes that have not left."""
        return {name: node for name, node in self.nodes.items() if not node.is_retired}

    @property
    def running(self) -> dict[str, Node]:
        """The nodes that have not left and are not halted."""
        return {name: node for name, node in self.present.items() if not node.is_halted}

    @property
    def leader(self) -> Node | None:
        """A node that considers itself the leader."""
        return next((it for it in self.nodes.values() if it.log and it.log.is_leader), None)

    def has_all_voters(self) -> bool:
        """Whether all voters are healthy, so that consensus tolerates the loss of any node."""
        leader = self.leader
        voters = [it for it in leader.log.view().members if it.is_voter] if leader else []
        return len(voters) >= _VOTER_COUNT_MIN and all(
            member.role in {"leader", "follower"} and node and node.log and node.log.is_ready
            for member in voters
            for node in [self.nodes.get(member.name)]
        )

    def location_of(self, name: str) -> str:
        """The location setting of a node."""
        zone_count = self.plan.zone_count
        return f"zone={NAMES.index(name) % zone_count}" if zone_count else ""

    def zone_of(self, name: str) -> list[Node]:
        """The running nodes in the zone of a node."""
        location = self.location_of(name)
        return [node for node in self.running.values() if self.location_of(node.name) == location]

    def note(self, situation: Situation) -> None:
        """Counts a situation and adds it to the trace."""
        self.reached[situation] += 1
        self.scheduler.trace.add(self.scheduler.now_s, "situation", situation)

    async def start(self) -> None:
        """Starts the initial nodes and creates the bucket."""
        for node in self.nodes.values():
            node.start()
        await self.until_answered(self._events_have_begun)
        await self.until_answered(self.new_s3_client().create_bucket)

    async def upgrade(self) -> None:
        """Lets the cluster raise its version, and waits until the nodes agree on the placement."""
        self.versions.update(dict.fromkeys(NAMES, NEWEST_CLUSTER_VERSION))
        await self.until(lambda: self.checker.placement is not None, "an agreed placement")

    async def _events_have_begun(self) -> bool:
        for node in self.nodes.values():
            if (served := node.serving_blobs()) is not None:
                with node.machine.index_file.open(served[0]).snapshot() as snapshot:
                    if stream_position(snapshot, STREAM) is not None:
                        return True
        return False

    async def administer(
        self, command: Callable[[ServiceContext], Awaitable[object]], is_done: Callable[[], bool]
    ) -> None:
        """Sends an administrative command to random nodes until it has taken effect."""

        async def send() -> bool:
            node = self.random.choice(list(self.running.values()))
            # The command may be too early for this node, or an earlier attempt has succeeded.
            with node.onlooker() as gateway, suppress(InvalidRequest, NoSuchNode, RegionNeedsNode):
                await command(gateway)
            return is_done()

        await self.until_answered(send)

    async def is_ok_to_stop(self, names: Collection[str]) -> bool:
        """Runs `cluster ok-to-stop` on a random node. A failed command counts as a refusal."""
        return await self._is_approved(names, Check.STOP)

    async def is_safe_to_destroy(self, names: Collection[str]) -> bool:
        """Runs `cluster safe-to-destroy` on a random node. A failed command counts as a refusal."""
        return await self._is_approved(names, Check.DESTROY)

    async def _is_approved(self, names: Collection[str], check: Check) -> bool:
        if serving := [node for node in self.nodes.values() if node.running_gateways()]:
            with (
                suppress(*_NO_RESPONSE, NoSuchNode),
                self.random.choice(serving).onlooker() as gateway,
            ):
                return (await check_nodes(gateway, names, check)).is_safe
        return False

    # --- clients

    def new_client(self) -> Client:
        """A client that sends random requests, and sometimes hangs up."""
        return Client(self, self._new_name(), self.new_s3_client(hangs_up=True), self._book)

    def new_loader(self, node: Node | None = None) -> Loader:
        """A client that sends chosen requests to one node, or to all nodes."""
        return Loader(self, self._new_name(), self.new_s3_client(node=node), self._book)

    def _new_name(self) -> str:
        self._client_count += 1
        return f"client-{self._client_count}"

    def new_s3_client(
        self,
        *,
        node: Node | None = None,
        hangs_up: bool = False,
        credentials: SigningCredentials = CREDENTIALS,
    ) -> S3Client:
        """A client whose requests are not recorded in the history."""
        return S3Client(
            credentials,
            self.client_tasks,
            self._client_clock,
            self._pick_gateway if node is None else node.pick_gateway,
            random=self.random if hangs_up else _NEVER_HANG_UP,
            may_fail=lambda: self.reads_may_break_off,
        )

    def _pick_gateway(self) -> RunningGateway | None:
        nodes = [node for name, node in self.nodes.items() if name not in self.avoided]
        running = [each for node in nodes for each in node.running_gateways()]
        return self.random.choice(running) if running else None

    async def write_all(self, keys: Iterable[str], size_bytes: int = 0) -> None:
        """Writes an object to each key."""
        await self._for_all(keys, partial(Loader.write, size_bytes=size_bytes))

    async def delete_all(self, keys: Iterable[str]) -> None:
        """Deletes the objects."""
        await self._for_all(keys, Loader.delete)

    async def read_all(self) -> None:
        """Reads and lists all keys. The client compares the results with what was written."""
        await self._for_all(ALL_KEYS, Loader.read)
        lister = self.new_client()
        await self.until_answered(lambda: lister.list_all(8))

    async def _for_all(
        self, keys: Iterable[str], request: Callable[[Loader, str], Awaitable[object]]
    ) -> None:
        """Sends the requests concurrently, because simulated time costs CPU time."""

        async def send(key: str) -> None:
            loader = self.new_loader()
            await self.until_answered(lambda: request(loader, key))

        for task in [self.client_tasks.spawn(send(key), key) for key in keys]:
            await task

    # --- waiting

    async def until_answered(self, request: Callable[[], Awaitable[object]]) -> None:
        """Repeats a request until it neither fails nor returns False."""
        last, deadline_s = "not done", self.scheduler.now_s + _TIMEOUT_S
        while self.has_faults or self.scheduler.now_s < deadline_s:
            if self.has_faults:
                deadline_s = self.scheduler.now_s + _TIMEOUT_S
            try:
                if await request() is not False:
                    return
            except _NO_RESPONSE as error:
                last = repr(error)
            await self.sleep(_RETRY_S)
        views = [node.log and node.log.view() for node in self.nodes.values()]
        raise NoAnswerError(f"{last}. The nodes report: {views}")

    async def until(self, condition: Callable[[], object], what: str) -> None:
        """Waits for a condition."""
        await self.until_solved(lambda: "" if condition() else f"no {what}", NoAnswerError)

    async def until_solved(
        self,
        find_problem: Callable[[], str],
        error: type[SimulationError],
        wait_timeout_s: float = _TIMEOUT_S,
    ) -> None:
        """Waits until `find_problem` returns an empty string, and raises `error` if it does not."""
        waited_s = 0.0
        while problem := find_problem():
            if waited_s >= wait_timeout_s:
                raise error(f"after {wait_timeout_s:.0f} s: {problem}")
            await self.sleep(_POLL_S)
            waited_s += 0.0 if self.has_faults else _POLL_S

    # --- checks

    def compare_logs(self) -> None:
        """Checks that the nodes agree on the leader of each term and on the committed entries."""
        for node in self.nodes.values():
            if node.log is not None:
                self.agreement.look_at(node.name, node.log)

    async def until_repaired(self, wait_timeout_s: float = _TIMEOUT_S) -> None:
        """Waits until the running nodes agree and hold all blobs with full redundancy."""
        checker = self.checker

        def find_problem() -> str:
            running = self.running
            return (
                convergence.wrongly_out(checker, running)
                or convergence.missing_redundancy(checker, running)
                or convergence.shared_disks(checker, running)
                or convergence.differing_rows(running)
            )

        def find_zone_problem() -> str:
            return convergence.missing_zone_tolerance(checker, self.running) or find_problem()

        await self.until_solved(find_problem, NotRepairedError, wait_timeout_s)
        await self.until_solved(find_zone_problem, ZoneToleranceError, wait_timeout_s)
        self.compare_logs()

    async def check_garbage_is_collected(
        self, keys: Collection[str], healthy: Collection[str], wait_timeout_s: float = _TIMEOUT_S
    ) -> None:
        """Deletes objects, and waits until the healthy nodes have removed their copies."""
        before = set(self.checker.live)
        await self.delete_all(keys)
        garbage = before - self.checker.live
        await self.until_solved(
            lambda: convergence.uncollected(self.checker, garbage, healthy),
            GarbageRemainsError,
            wait_timeout_s,
        )

    def age_orphans(self) -> None:
        """Advances all clocks until the existing orphans are old enough to be collected."""
        for node in self.present.values():
            node.machine.clock.leap(_ORPHANS_ARE_OLD_AFTER_MS)
        self._client_clock.leap(_ORPHANS_ARE_OLD_AFTER_MS)

    async def check_final_state(self, wait_timeout_s: float = _TIMEOUT_S) -> None:
        """Checks that the nodes store exactly what they should, and that clients can read it."""
        checker = self.checker
        left_over = partial(convergence.left_over, checker)
        await self.until_solved(
            lambda: convergence.too_narrow(checker, self.plan.fragments),
            NotWidenedError,
            wait_timeout_s,
        )
        self.age_orphans()
        with suppress(LeftOverError):
            await self.until_solved(left_over, LeftOverError, wait_timeout_s / 4)
        if left_over():  # A replica of a failed write may have arrived after the leap.
            self.age_orphans()
            await self.until_solved(left_over, LeftOverError, wait_timeout_s)
        await self.until_repaired(wait_timeout_s)
        await self.read_all()

        async def check() -> None:
            with self.random.choice(list(self.present.values())).onlooker() as gateway:
                await gateway.tasks.run_blocking(check_rows, gateway)

        await self.until_answered(check)
        await self.until(lambda: self.witness.is_all_told, "delivery of all events")
        self.witness.check_all_told(self._book.known_to_be_made())
