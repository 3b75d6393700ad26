"""One run of the simulation: a world, its clients and its nemesis, from one seed, and the verdict.

What is checked: that every byte read is what one write has written (`workload`); that each key's
history is linearizable over all crashes (`linearizability`); that versions are
what their clients know (`versions`); and at the end, when everything runs
again, that listings agree with reads, that one more power cut changes nothing, and that the rows
of the index agree with one another and with the blobs (`final_checks`), but for those that were in
the documented window when the power went (`loss_window`). All the time, that events
are told of what is committed, and in the end of all of it (`event_witness`).
"""

from __future__ import annotations

import random
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rucket.ports.transport import ConnectionLostError
from rucket.store.sync_strategy import ALWAYS, SyncMode, SyncStrategy
from rucket.wire.app import make_app
from rucket_platform.histories.linearizability import check_key
from tests.simulation.final_checks import (
    check_rows,
    check_that_nothing_is_left_over,
    needs_any,
)
from tests.simulation.http_exchange import AnswerBrokenOffError
from tests.simulation.job_operator import JobOperator
from tests.simulation.nemesis import Nemesis
from tests.simulation.s3_client import BUCKET, S3Client, UnavailableError
from tests.simulation.seeds import compresses
from tests.simulation.versions import (
    VERSIONED_BUCKET,
    UnansweredWrites,
    VersionKeeper,
    check_listing,
)
from tests.simulation.workload import ALL_KEYS, Book, Client, Mix
from tests.simulation.world import CREDENTIALS, World
from tests.simulation.world_settings import WorldSettings
from tests.simulator.activity import IDLE_AFTER_S, SLOW_POLL_S
from tests.simulator.errors import SimulationError
from tests.simulator.trace import Trace
from tests.unit.state.applied_log import removing_at_most

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from tests.simulator.trace import Listener

PERIODIC = SyncStrategy(SyncMode.PERIODIC, period_s=0.2)
_THRESHOLD = SyncStrategy(SyncMode.THRESHOLD, threshold_operations=4, idle_s=0.5)
_NEVER = SyncStrategy(SyncMode.NEVER)
_DATA_SYNCS = (ALWAYS, ALWAYS, ALWAYS, ALWAYS, PERIODIC, _THRESHOLD, _NEVER)
_ENCRYPTING_SHARE = 0.33
_KEEPER_REQUEST_COUNT = 30
_REQUEST_COUNTS = {Mix.LARGE_WRITES: 12, Mix.SLOW_READS: 4}
_TRY_COUNT_MAX = 100
_TRY_PAUSE_S = 0.1
_TELL_PAUSE_S = 1.0
_UPLOADS_END_AFTER_S = 10.0
_ORPHANS_ARE_OLD_AFTER_MS = 2 * 60 * 60 * 1000


class SimulationFailedError(Exception):
    """A run has shown a bug. The message says how to see it again."""

    def __init__(self, seed: int, trace: Trace, error: BaseException) -> None:
        newest = "\n  ".join(trace.newest()[-30:])
        super().__init__(
            f"seed {seed} fails: {type(error).__name__}: {error}\n"
            f"the last steps:\n  {newest}\n"
            f"replay it with: python -m tests.simulation --replay {seed}"
        )
        self.seed = seed
        self.error = error


@dataclass(frozen=True, slots=True)
class Sabotage:
    """A bug that is planted, to see whether the simulation finds it.

    Attributes:
        settings: changes settings of the world.
        prepare: changes the world before it starts.
        patch: changes the product for the duration of the run.
    """

    settings: Callable[[WorldSettings], WorldSettings] = lambda settings: settings
    prepare: Callable[[World], None] = lambda _: None
    patch: Callable[[], AbstractContextManager[object]] = nullcontext


@dataclass(frozen=True, slots=True)
class RunReport:
    """What a run was like.

    Attributes:
        trace_digest: stands for every step; the same for the same seed, everywhere.
        counts: how often clients and the nemesis did what.
    """

    seed: int
    trace_digest: str
    step_count: int
    virtual_s: float
    counts: dict[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class _Plan:
    """What a seed decides before anything runs."""

    gateway_count: int
    client_count: int
    request_count: int
    disk_fails: bool
    inline_size_bytes_max: int
    log_segment_size_bytes: int
    packed_size_bytes_max: int
    encrypts: bool
    slow_reader_count: int
    data_sync: SyncStrategy
    keeper_count: int

    @property
    def idles(self) -> bool:
        """Whether the run has an idle period. A failed disk or a lost blob could prevent it."""
        return not self.disk_fails and self.data_sync is ALWAYS

    @property
    def calm_s_max(self) -> float:
        """For how long the nemesis does nothing: slow readers shall live to see the end."""
        return 3.0 if self.slow_reader_count else 0.5

    @classmethod
    def of(cls, seed: int) -> _Plan:
        source = random.Random(f"{seed}/plan")
        return cls(
            gateway_count=source.randint(1, 3),
            client_count=source.randint(1, 4),
            request_count=source.randint(20, 80),
            disk_fails=source.random() < 0.25,
            inline_size_bytes_max=source.choice((0, 300, 2048, 8192)),
            log_segment_size_bytes=source.choice((32 * 1024, 128 * 1024, 512 * 1024)),
            packed_size_bytes_max=source.choice((0, 16 * 1024, 1024 * 1024)),
            encrypts=source.random() < _ENCRYPTING_SHARE,
            slow_reader_count=source.choice((0, 0, 0, 1, 2)),
            data_sync=source.choice(_DATA_SYNCS),
            keeper_count=source.choice((0, 1, 2)),
        )


def run_seed(
    seed: int, *, sabotage: Sabotage | None = None, listener: Listener | None = None
) -> RunReport:
    """Runs the simulation that `seed` stands for.

    Raises:
        SimulationFailedError: something is wrong.
    """
    trace, sabotage = Trace(listener), sabotage or Sabotage()
    try:
        with sabotage.patch(), removing_at_most(2):  # so that much is removed in steps
            return _Run(seed, trace, sabotage).execute()
    except (Exception, SimulationError) as error:
        raise SimulationFailedError(seed, trace, error) from error


class _Run:
    def __init__(self, seed: int, trace: Trace, sabotage: Sabotage) -> None:
        self._seed = seed
        self._trace = trace
        plan = self._plan = _Plan.of(seed)
        settings = WorldSettings(
            make_app=make_app,
            gateway_count=plan.gateway_count,
            inline_size_bytes_max=plan.inline_size_bytes_max,
            log_segment_size_bytes=plan.log_segment_size_bytes,
            packed_size_bytes_max=plan.packed_size_bytes_max,
            processes_may_fail=plan.disk_fails,
            compresses=compresses(seed),
            data_sync=ALWAYS if plan.disk_fails else plan.data_sync,
            config={"storage": {"encryption": {"master_key": "01" * 32}}} if plan.encrypts else {},
        )
        self._world = World(seed, trace, sabotage.settings(settings))
        sabotage.prepare(self._world)
        self._book = Book()
        self._nemesis = Nemesis(self._world, plan.calm_s_max, disk_fails=plan.disk_fails)
        self._clients = [
            self._new_client(f"client-{number}") for number in range(1, plan.client_count + 1)
        ]
        if plan.slow_reader_count:
            self._clients.append(self._new_client("large", Mix.LARGE_WRITES))
        self._clients += [
            self._new_client(f"slow-{number}", Mix.SLOW_READS)
            for number in range(1, plan.slow_reader_count + 1)
        ]
        self._unanswered = UnansweredWrites()
        self._keepers = [
            VersionKeeper(self._world, name, self._new_s3_client(name), self._unanswered)
            for name in (f"keeper-{number}" for number in range(1, plan.keeper_count + 1))
        ]
        self._last_client = self._new_client("last")
        self._gateway = self._world.gateway_of_clients()

    def _new_client(self, name: str, mix: Mix = Mix.USUAL) -> Client:
        return Client(self._world, name, self._new_s3_client(name), self._book, mix)

    def _new_s3_client(self, name: str) -> S3Client:
        world = self._world
        return S3Client(
            CREDENTIALS,
            world.client_tasks,
            world.client_clock,
            world.pick_gateway,
            random=world.scheduler.random_stream(f"s3-client/{name}"),
            may_fail=lambda: self._plan.disk_fails or bool(world.window.may_be_lost),
        )

    def execute(self) -> RunReport:
        """Runs everything and checks it."""
        world = self._world
        try:
            world.prepare_disk()
            world.scheduler.run(world.clients, self._live())
        finally:
            world.scheduler.close()
        for key, operations in self._book.history.by_key().items():
            check_key(key, operations)
        counts = {**self._nemesis.counts, "event told": world.witness.told_count}
        for client in [*self._clients, *self._keepers, self._last_client]:
            for what, count in client.counts.items():
                counts[what] = counts.get(what, 0) + count
        return RunReport(
            self._seed,
            self._trace.hexdigest(),
            self._trace.step_count,
            world.scheduler.now_s,
            counts,
        )

    async def _live(self) -> None:
        world = self._world
        world.start()
        first = self._new_s3_client("first")
        await self._until_answered(first.create_bucket)
        if self._plan.encrypts:
            await self._until_answered(first.encrypt_bucket)
        if self._keepers:
            await self._until_answered(lambda: first.create_locked_bucket(VERSIONED_BUCKET))
        nemesis = world.client_tasks.spawn(self._nemesis.run(), "nemesis")
        operator = JobOperator(lambda: [world])
        world.client_tasks.spawn(operator.run(), "job operator")
        counts = {Mix.USUAL: self._plan.request_count} | _REQUEST_COUNTS
        clients = [
            world.client_tasks.spawn(client.run(counts[client.mix]), client.name)
            for client in self._clients
        ]
        clients += [
            world.client_tasks.spawn(keeper.run(_KEEPER_REQUEST_COUNT), keeper.name)
            for keeper in self._keepers
        ]
        for client in clients:
            await client
        self._nemesis.stop()
        await nemesis
        await operator.stop()
        self._nemesis.counts.update(operator.counts)
        await self._read_all()
        if self._plan.idles:
            await self._idle_and_wake()
        world.cut_power()
        await self._read_all()
        await self._until_told()
        gateway = self._gateway
        may_be_lost = world.window.may_be_lost
        await gateway.tasks.run_blocking(check_rows, gateway, may_be_lost)
        await world.client_tasks.sleep(_UPLOADS_END_AFTER_S)
        world.machine.clock.leap(_ORPHANS_ARE_OLD_AFTER_MS)
        world.client_clock.leap(_ORPHANS_ARE_OLD_AFTER_MS)
        await check_that_nothing_is_left_over(gateway, may_be_lost)
        await self._read_all()

    async def _idle_and_wake(self) -> None:
        """Lets the server become dormant, and wakes it with concurrent requests of all clients."""
        activity, tasks = self._world.machine.activity, self._world.client_tasks
        activity.start(IDLE_AFTER_S, may_be_dormant=True)
        for _ in range(_TRY_COUNT_MAX):
            await tasks.sleep(IDLE_AFTER_S + self._world.random.random() * SLOW_POLL_S)
            if activity.is_dormant():
                break
        else:
            raise SimulationError("the server does not become idle")
        for client in [tasks.spawn(each.run(3), each.name) for each in self._clients]:
            await client
        await self._read_all()
        self._nemesis.counts["woke from idleness"] = activity.wakeup_count

    async def _until_told(self) -> None:
        """Delivery of events catches up."""
        witness = self._world.witness
        for _ in range(_TRY_COUNT_MAX):
            if witness.is_all_told:
                break
            await self._world.client_tasks.sleep(_TELL_PAUSE_S)
        witness.check_all_told(self._book.known_to_be_made())

    async def _read_all(self) -> None:
        """Reads everything, which is possible again some time after the last crash."""
        for key in ALL_KEYS:
            await self._until_answered(lambda key=key: self._read(key))  # type: ignore[misc]
        await self._until_answered(lambda: self._last_client.list_all(3))
        if self._keepers:
            await self._until_answered(lambda: check_listing(self._keepers, self._unanswered))
        if not self._world.window.may_be_lost:
            for keeper in self._keepers:
                await self._until_answered(keeper.check_all)

    async def _read(self, key: str) -> None:
        """Reads one object, or is told that it can't be read, if a power cut may have taken it."""
        try:
            await self._last_client.read(key)
        except UnavailableError, AnswerBrokenOffError:
            lost = self._world.window.may_be_lost
            if not needs_any(self._gateway, BUCKET, key, lost):
                raise
            self._last_client.count("read what a power cut took")

    async def _until_answered(self, request: Callable[[], Awaitable[object]]) -> None:
        for _ in range(_TRY_COUNT_MAX):
            try:
                if await request() is not False:
                    return
            except ConnectionLostError, TimeoutError, UnavailableError:
                pass
            await self._world.client_tasks.sleep(_TRY_PAUSE_S)
        raise SimulationError("the server doesn't come back")
