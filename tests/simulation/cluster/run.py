"""One run of a cluster of several whole servers: gateways, consensus, copies, fragments and repair,
their clients, and all that may go wrong at once, from one seed; then peace, and the verdict.

What is checked: that members agree on the log (`log_agreement`), and each key's history is
linearizable, whichever nodes clients asked; at the end, that everything answers again, that each
blob which rows name is on all nodes that should have it, and nowhere else (`redundancy`), that rows
agree with each other, with the blobs, and on all nodes.
"""

from __future__ import annotations

import random
from collections import Counter
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from rucket.cluster.consensus.engine import prepare
from rucket.cluster.replicated_blobs import Redundancy
from rucket.jobs.event_delivery import STREAM
from rucket.model.errors import InvalidRequest, NoSuchNode, OperatingError, RegionNeedsNode
from rucket.model.records import NodeState
from rucket.ports.transport import ConnectionLostError
from rucket.service.cluster_administration import add_node, remove_node
from rucket.state.cluster_rules import NODE_COUNT_MIN
from rucket.state.cluster_version import NEWEST
from rucket.state.rows import cluster_nodes
from rucket.state.stream_rules import stream_position
from rucket.wire.app import make_app
from rucket_platform.histories.linearizability import check_key
from tests.simulation.cluster.limits import small_limits
from tests.simulation.cluster.node_world import NodeWorld, address_of
from tests.simulation.cluster.redundancy import (
    bears_loss_of,
    check_nothing_left_over,
    difference_of_rows,
    misplaced,
    uncounted,
)
from tests.simulation.consensus.cluster import NODES
from tests.simulation.event_witness import EventWitness
from tests.simulation.final_checks import check_rows
from tests.simulation.job_operator import JobOperator
from tests.simulation.log_agreement import LogAgreement
from tests.simulation.nemesis import Nemesis
from tests.simulation.s3_client import S3Client, UnavailableError
from tests.simulation.workload import ALL_KEYS, Book, Client, Mix
from tests.simulation.world import CREDENTIALS
from tests.simulation.world_settings import WorldSettings
from tests.simulator.errors import SimulationError
from tests.simulator.process import Process, SimulatedClock, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace
from tests.simulator.transport import SimulatedNetwork

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from tests.simulation.http_exchange import RunningGateway
    from tests.simulator.trace import Listener
    from tests.simulator.transport import SimulatedConnection

    PickGateway = Callable[[], RunningGateway | None]

_NO_ANSWER = (ConnectionLostError, OperatingError, TimeoutError, UnavailableError)
_TRY_COUNT_MAX = 600
_TRY_PAUSE_S = 0.1
_LOOK_PAUSE_S = 2.0
_LOOKS_MAX = 60
_BETWEEN_LOST_DISKS_S = 8.0
_LAST_WRITE_COUNT = 5
_ORPHANS_ARE_OLD_AFTER_MS = 2 * 60 * 60 * 1000


class ClusterFailedError(Exception):
    """A run has shown a bug. The message says how to see it again."""

    def __init__(self, seed: int, trace: Trace, error: BaseException) -> None:
        newest = "\n  ".join(trace.newest()[-15:])
        super().__init__(
            f"seed {seed} fails: {type(error).__name__}: {error}\n"
            f"the last steps:\n  {newest}\n"
            f"replay it with: python -m tests.simulation.cluster --replay {seed}"
        )
        self.error = error


class NoAnswerError(SimulationError):
    """Something isn't answered, though nothing is wrong any more."""


class NotRepairedError(SimulationError):
    """Blobs aren't where they should be, though nothing is wrong any more."""


@dataclass(frozen=True, slots=True)
class Sabotage:
    """A bug that is planted, to see whether it is found.

    Attributes:
        patch: stands around the run.
        plan: what the run's plan has to be, so that the bug can matter.
    """

    patch: Callable[[], AbstractContextManager[object]] = nullcontext
    plan: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Plan:
    """What a seed decides before anything runs."""

    node_count: int
    client_count: int
    request_count: int
    inline_size_bytes_max: int
    packed_size_bytes_max: int
    fragments_from_bytes: int
    crash_pause_s_max: float
    has_short_journals: bool
    grows: bool
    shrinks: bool

    @classmethod
    def of(cls, seed: int) -> Plan:
        source = random.Random(f"{seed}/cluster")
        return cls(
            node_count=source.choice((3, 3, 4, 5)),
            client_count=source.randint(1, 3),
            request_count=source.randint(20, 80),
            inline_size_bytes_max=source.choice((0, 300, 2048)),
            packed_size_bytes_max=source.choice((0, 16 * 1024)),
            fragments_from_bytes=source.choice((1, 3000, 1024 * 1024)),
            crash_pause_s_max=source.choice((2.0, 6.0, 15.0, 1000.0)),
            has_short_journals=source.random() < 0.5,
            grows=source.random() < 0.4,
            shrinks=source.random() < 0.4,
        )


def run_seed(seed: int, sabotage: Sabotage | None = None, listener: Listener | None = None) -> str:
    """Runs a seed; returns a line about it.

    Raises:
        ClusterFailedError: something is wrong.
    """
    trace = Trace(listener)
    sabotage = sabotage or Sabotage()
    plan = replace(Plan.of(seed), **sabotage.plan)
    try:
        with small_limits(has_short_journals=plan.has_short_journals), sabotage.patch():
            cluster = Cluster(seed, trace, plan)
            cluster.carry_out()
    except (Exception, SimulationError) as error:
        raise ClusterFailedError(seed, trace, error) from error
    counts = ", ".join(f"{what} {count}" for what, count in sorted(cluster.counts.items()))
    return f"seed {seed}: {trace.hexdigest()[:12]}, {cluster.scheduler.now_s:.0f} s ({counts})"


class Cluster:
    """The cluster.

    Attributes:
        founders: the names of those that there are from the beginning.
        nodes: all that there are, or were, by name.
        blocked: who doesn't reach whom.
        connections: between the nodes' logs.
        versions: the newest cluster version that each node knows.
        witness: of the events.
        client_tasks: of who nothing ever happens to.
        reads_may_break_off: whether as many nodes are away as may be: with one more that doesn't
            answer for a moment, there are too few fragments.
    """

    def __init__(self, seed: int, trace: Trace, plan: Plan) -> None:
        self._plan = plan
        self.counts: Counter[str] = Counter()
        self.scheduler = Scheduler(f"cluster/{seed}", trace)
        self._random = self.scheduler.random_stream("cluster")
        prepare(lambda: self.scheduler.now_s, self.scheduler.random_stream("engine").random)
        self.network = SimulatedNetwork(self.scheduler)
        self.blocked: set[tuple[str, str]] = set()
        self.blocked_blob_ports: set[tuple[str, str]] = set()
        self.reader_lease_s = 10.0
        self.is_flaky = True
        self.connections: list[tuple[str, str, SimulatedConnection]] = []
        self.versions: dict[str, int] = {}
        self.agreement = LogAgreement()
        self.witness = EventWitness()
        self.redundancy = Redundancy(fragments_from_bytes=plan.fragments_from_bytes)
        self.settings = WorldSettings(
            make_app=make_app,
            gateway_count=1,
            log_segment_size_bytes=32 * 1024,
            garbage_interval_s=0.5,
            inline_size_bytes_max=plan.inline_size_bytes_max,
            packed_size_bytes_max=plan.packed_size_bytes_max,
            processes_may_fail=True,
        )
        self.founders = NODES[: plan.node_count]
        self.nodes = {name: NodeWorld(self, name) for name in self.founders}
        self._observer = Process(self.scheduler, "observer")
        self.client_tasks = SimulatedTasks(self._observer)
        self._client_clock = SimulatedClock(self.scheduler, "clients")
        self._book = Book()
        self._clients = [self._new_client(f"client-{n}") for n in range(plan.client_count)]
        self._last_client = self._new_client("last")
        self._crashes: list[Nemesis] = []
        self._disk_lost_s = 0.0
        self._is_changing = False
        self._is_peace = self.reads_may_break_off = False

    @property
    def present(self) -> dict[str, NodeWorld]:
        """Those that haven't left."""
        return {name: node for name, node in self.nodes.items() if not node.is_retired}

    def _new_client(
        self, name: str, pick: PickGateway | None = None, mix: Mix = Mix.USUAL
    ) -> Client:
        s3 = self._new_s3_client(name, pick)
        return Client(self, name, s3, self._book, mix)  # type: ignore[arg-type]

    def _new_s3_client(self, name: str, pick: PickGateway | None = None) -> S3Client:
        return S3Client(
            CREDENTIALS,
            self.client_tasks,
            self._client_clock,
            pick or self._pick_gateway,
            random=self.scheduler.random_stream(f"s3-client/{name}"),
            may_fail=lambda: self.reads_may_break_off,
        )

    def _pick_gateway(self) -> RunningGateway | None:
        running = [each for node in self.nodes.values() for each in node.running_gateways()]
        return self._random.choice(running) if running else None

    def carry_out(self) -> None:
        """Runs everything and checks it."""
        try:
            for node in self.nodes.values():
                node.prepare_disk()
            self.scheduler.run(self._observer, self._live())
        finally:
            self.scheduler.close()
        for key, operations in self._book.history.by_key().items():
            check_key(key, operations)
        self.counts["term"] = self.agreement.term_count
        for node in self.nodes.values():
            self.counts["repaired"] += node.repair.fetched_count
            self.counts["written anew"] += node.repair.refitted_count
        for client in [*self._clients, self._last_client]:
            self.counts.update(client.counts)

    async def _live(self) -> None:
        for node in self.nodes.values():
            node.start()
        await self._until_answered(self._events_have_begun)
        await self._until_answered(self._new_s3_client("first").create_bucket)
        spawn = self.client_tasks.spawn
        for node in list(self.nodes.values()):
            self._torment(node)
        operator = JobOperator(lambda: list(self.present.values()))
        spawn(operator.run(), "job operator")
        upgrade = spawn(self._upgrade(), "upgrade")
        trouble = spawn(self._make_trouble(), "trouble")
        changes = spawn(self._change_nodes(), "changes")
        working = [spawn(each.run(self._plan.request_count), each.name) for each in self._clients]
        for each in working:
            await each
        self._is_peace = True
        await trouble
        await upgrade
        for nemesis in self._crashes:
            nemesis.stop()
            self.counts.update(nemesis.counts)
        self.blocked.clear()
        await operator.stop()
        self.counts.update(operator.counts)
        await self._read_all()
        await changes
        await self._until_repaired()
        await self._stay_away()
        await self._check_what_is_stored()
        await self._read_all()
        await self._until_answered(self._all_is_told)
        self.witness.check_all_told(self._book.known_to_be_made())

    async def _events_have_begun(self) -> bool:
        """Whether some node knows that events are told from here on."""
        for node in self.nodes.values():
            if (served := node.serving_blobs()) is not None:
                with node.machine.index_file.open(served[0]).snapshot() as snapshot:
                    if stream_position(snapshot, STREAM) is not None:
                        return True
        return False

    async def _all_is_told(self) -> bool:
        return self.witness.is_all_told

    async def _upgrade(self) -> None:
        """All nodes know the newest cluster version some time after the first requests."""
        await self.client_tasks.sleep(self._random.random() * 3.0)
        self.versions.update(dict.fromkeys(NODES, NEWEST))

    # --- trouble

    def _torment(self, node: NodeWorld) -> None:
        """Has a node crash again and again."""
        nemesis = Nemesis(node, self._plan.crash_pause_s_max, disk_fails=False)
        self._crashes.append(nemesis)
        self.client_tasks.spawn(nemesis.run(), "nemesis")

    async def _change_nodes(self) -> None:
        """Has a node come, and one leave, as the run's plan says."""
        sleep = self.client_tasks.sleep
        if self._plan.grows and len(self.founders) < len(NODES):
            await sleep(self._random.random() * 3.0)
            name = NODES[len(self.founders)]
            await self._change(
                partial(add_node, address=address_of(name), may_vote=True), name, NodeState.MEMBER
            )
            node = self.nodes[name] = NodeWorld(self, name)
            await self.client_tasks.run_blocking(node.prepare_disk)
            node.start()
            if not self._is_peace:
                self._torment(node)
            self.counts["node added"] += 1
        if self._plan.shrinks and len(self.nodes) > NODE_COUNT_MIN:
            await sleep(self._random.random() * 3.0)
            name = self._random.choice(list(self.nodes))
            await self._change(partial(remove_node, is_lost=False), name, NodeState.LEAVING)
            await self._until_answered(lambda: self._has_left(name))
            self.nodes[name].retire()
            self.counts["node removed"] += 1

    async def _change(
        self, change: Callable[..., Awaitable[object]], name: str, wanted: NodeState
    ) -> None:
        """Asks some node to change what is known of one, until it is so."""

        async def ask() -> bool:
            node = self._random.choice(list(self.nodes.values()))
            gateway = node.new_onlooker()
            repair_backlog = SimpleNamespace(moved_share=lambda _: 0.0)
            # Too early, or done by another one.
            with suppress(InvalidRequest, NoSuchNode, RegionNeedsNode):
                gateway = replace(gateway, repair_backlog=repair_backlog)
                await change(gateway, name, is_planned=False)
            return self._is_in_state(name, wanted)

        self._is_changing = True
        await self._until_answered(ask)

    async def _has_left(self, name: str) -> bool:
        return self._is_in_state(name, NodeState.GONE)

    def _is_in_state(self, name: str, wanted: NodeState) -> bool:
        """Whether another node has it that one has come so far."""
        for node in self.nodes.values():
            served = node.serving_blobs()
            if node.name != name and served is not None:
                with node.machine.index_file.open(served[0]).snapshot() as snapshot:
                    known = {each.name: each.state for each in cluster_nodes(snapshot)}
                return known.get(name, -1) >= wanted
        return False

    async def _make_trouble(self) -> None:
        deeds = (self._part, self._part, self._deafen, self._join, self._join, self._lose_disk)
        while not self._is_peace:
            await self.client_tasks.sleep(self._random.random() * 2.0)
            self._look()
            deed = self._random.choice(deeds)
            if await deed():
                self.counts[deed.__name__.strip("_").replace("_", " ")] += 1

    def _look(self) -> None:
        for node in self.nodes.values():
            if node.log is not None:
                self.agreement.look_at(node.name, node.log)

    async def _part(self) -> bool:
        """Has a node reach no other one, nor be reached."""
        name = self._random.choice(list(self.present))
        for other in self.nodes:
            if other != name:
                self._block(name, other)
                self._block(other, name)
        return True

    async def _deafen(self) -> bool:
        """Has a node not reach another one, which reaches it."""
        self._block(*self._random.sample(list(self.nodes), 2))
        return True

    def _block(self, source: str, target: str) -> None:
        self.blocked.add((source, target))
        for near, far, connection in self.connections:
            if (near, far) == (source, target) and connection.is_open:
                connection.lose()

    async def _join(self) -> bool:
        self.blocked.clear()
        return True

    async def _lose_disk(self) -> bool:
        """Has a node answer some writes, and lose all it has right then, where the cluster promises
        to bear that.
        """
        name = self._random.choice(list(self.present))
        since_s = self.scheduler.now_s - self._disk_lost_s
        is_early = self._disk_lost_s > 0 and since_s < _BETWEEN_LOST_DISKS_S
        if is_early or self._is_changing or self.blocked or not self._are_voters_well():
            return False
        # What was answered is on two nodes, at least, so that the first loss harms nobody.
        run = self.client_tasks.run_blocking
        if self._disk_lost_s and not await run(bears_loss_of, self.present, name):
            return False
        node = self.nodes[name]
        last = self._new_client(f"last-of-{node.machine.name}", node.pick_gateway, Mix.WRITES)
        await last.run(_LAST_WRITE_COUNT)
        self._disk_lost_s = self.scheduler.now_s
        await run(node.replace_disk)
        return True

    def _are_voters_well(self) -> bool:
        logs = [node.log for node in self.present.values()]
        if any(log is None or not log.is_ready for log in logs):
            return False
        views = [log.view() for log in logs if log is not None and log.leads]
        voter_count = 5 if len(self.present) == 5 else 3
        return any(
            sum(each.role in {"leader", "follower"} for each in view.members) == voter_count
            for view in views
        )

    # --- the verdict

    async def _read_all(self) -> None:
        for key in ALL_KEYS:
            await self._until_answered(lambda key=key: self._read(key))  # type: ignore[misc]
        await self._until_answered(lambda: self._last_client.list_all(3))

    async def _read(self, key: str) -> None:
        await self._last_client.read(key)

    async def _until_answered(self, request: Callable[[], Awaitable[object]]) -> None:
        """Tries until it is; in peace not for ever."""
        last, count = "not so yet", 0
        while count < _TRY_COUNT_MAX:
            count += self._is_peace
            try:
                if await request() is not False:
                    return
            except _NO_ANSWER as error:
                last = repr(error)
            await self.client_tasks.sleep(_TRY_PAUSE_S)
        views = [node.log and node.log.view() for node in self.nodes.values()]
        raise NoAnswerError(f"{last}; the cluster: {views}")

    async def _stay_away(self) -> None:
        """Has a node be away until others have made all that it should have, and come back."""
        if len(self.present) <= NODE_COUNT_MIN:
            return
        node = self._random.choice(list(self.present.values()))
        node.halt()
        await self._until_repaired()
        self.counts["made up for"] += 1
        await self._read_all()
        node.resume()
        await self._until_repaired()

    async def _until_repaired(self) -> None:
        found = ""
        for _ in range(_LOOKS_MAX):
            await self.client_tasks.sleep(_LOOK_PAUSE_S)
            self._look()
            found = await self.client_tasks.run_blocking(self._find_fault)
            if not found:
                return
        raise NotRepairedError(f"after {_LOOKS_MAX * _LOOK_PAUSE_S} s: {found}")

    def _find_fault(self) -> str:
        there = {name: node for name, node in self.present.items() if not node.is_halted}
        return difference_of_rows(there) or uncounted(there) or misplaced(there)

    async def _check_what_is_stored(self) -> None:
        for node in self.present.values():
            node.machine.clock.leap(_ORPHANS_ARE_OLD_AFTER_MS)
        self._client_clock.leap(_ORPHANS_ARE_OLD_AFTER_MS)
        await check_nothing_left_over(self.present, self.client_tasks)
        node = self._random.choice(list(self.present.values()))
        gateway = node.new_onlooker()
        await gateway.tasks.run_blocking(check_rows, gateway)
