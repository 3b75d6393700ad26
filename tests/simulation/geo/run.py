"""One run of several regions: clients that write the same keys everywhere, and all that may go
wrong in regions and between them, from one seed; then peace, and the verdict.

What is checked: that a stream's position never passes what hasn't arrived (`witness`); at the end,
that all regions show the same, that nothing is lost which somebody was told is there (`agreement`),
that no revocation was undone (`revocations`), and that in each region rows and blobs agree
(`final_checks`).
"""

from __future__ import annotations

import random
from collections import Counter
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.jobs.regions import expiry
from rucket.jobs.regions import handshakes as region_handshakes
from rucket.jobs.regions import queue as region_queue
from rucket.jobs.regions import replication as region_replication
from rucket.jobs.regions import window as region_window
from rucket.ports.transport import ConnectionLostError
from rucket.service.geo.comparison import notes as comparison_notes
from rucket.service.geo.comparison import ranges
from rucket.service.geo.comparison.reports import request_comparison, view_comparison
from rucket.service.geo.progress import full_sync
from rucket.service.geo.sending import outgoing, piece_sending
from rucket.state.inspection import recount
from tests.simulation.consensus.cluster import replaced
from tests.simulation.final_checks import check_rows, check_that_nothing_is_left_over
from tests.simulation.geo.administrators import Administrator
from tests.simulation.geo.agreement import (
    RegionsDisagreeError,
    WriteLostError,
    check_nothing_lost,
    difference,
    shown,
)
from tests.simulation.geo.importer import Importer
from tests.simulation.geo.region_world import RegionWorld, all_settled, serve_both
from tests.simulation.geo.revocations import check_revocations, identities
from tests.simulation.geo.ways import Ways
from tests.simulation.geo.writers import KEPT, PLAIN, Writer, new_client
from tests.simulation.job_operator import JobOperator
from tests.simulation.nemesis import Nemesis
from tests.simulation.seeds import compresses
from tests.simulation.world_settings import WorldSettings
from tests.simulator.errors import SimulationError
from tests.simulator.process import Process, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace
from tests.unit.state.applied_log import removing_at_most

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from tests.simulator.trace import Listener

NAMES = ("ap", "eu", "us")
_TRY_COUNT_MAX = 100
_TRY_PAUSE_S = 0.1
_LOOK_PAUSE_S = 3.0
_LOOKS_MAX = 40
_ARRIVES_WITHIN_S = 10
_ORPHANS_ARE_OLD_AFTER_MS = 2 * 60 * 60 * 1000


class RegionsFailedError(Exception):
    """A run has shown a bug. The message says how to see it again."""

    def __init__(self, seed: int, trace: Trace, error: BaseException) -> None:
        newest = "\n  ".join(trace.newest()[-15:])
        super().__init__(
            f"seed {seed} fails: {type(error).__name__}: {error}\n"
            f"the last steps:\n  {newest}\n"
            f"replay it with: python -m tests.simulation.geo --replay {seed}"
        )
        self.error = error


@dataclass(frozen=True, slots=True)
class Sabotage:
    """A bug that is planted, to see whether it is found.

    Attributes:
        patch: stands around the run.
    """

    patch: Callable[[], AbstractContextManager[object]] = nullcontext


@dataclass(frozen=True, slots=True)
class _Plan:
    """What a seed decides before anything runs.

    Attributes:
        clocks_off_ms: by how much clocks are wrong, at most.
        backlog_bytes_max: what a log keeps for a region that is away.
    """

    region_count: int
    writer_count: int
    request_count: int
    clocks_off_ms: int
    drift: float
    backlog_bytes_max: int
    inline_size_bytes_max: int
    packed_size_bytes_max: int
    crash_pause_s_max: float
    imports: bool

    @classmethod
    def of(cls, seed: int) -> _Plan:
        source = random.Random(f"{seed}/regions")
        return cls(
            region_count=source.choice((2, 2, 3)),
            writer_count=source.randint(2, 4),
            request_count=source.randint(15, 50),
            clocks_off_ms=source.choice((0, 20, 400, 5000, 300_000)),
            drift=source.choice((0.0, 0.0, 0.001, 0.02)),
            backlog_bytes_max=source.choice((8 * 1024, 64 * 1024, 1024**3)),
            inline_size_bytes_max=source.choice((0, 300, 8192)),
            packed_size_bytes_max=source.choice((0, 16 * 1024)),
            crash_pause_s_max=source.choice((4.0, 15.0, 1000.0)),
            imports=seed % 5 == 4,
        )


@contextmanager
def small_limits(clocks_off_ms: int) -> Iterator[None]:
    """Has a few objects take all the ways that many take, and seconds do for hours."""
    limits = (
        (outgoing, "SMALL_SIZE_BYTES_MAX", 2000),
        (outgoing, "BATCH_SIZE_BYTES_MAX", 6000),
        (outgoing, "_CHANGES_MAX", 5),
        (piece_sending, "PIECE_SIZE_BYTES", 8192),
        (region_queue, "CHANGE_COUNT_MAX", 12),
        (region_queue, "_OFFER_SIZE_BYTES_MIN", 500),
        (region_window, "INITIAL_SIZE_BYTES", 16_384),
        (region_window, "SIZE_BYTES_MAX", 65_536),
        (region_window, "_SIZE_BYTES_MIN", 4096),
        (region_window, "_PROBE_SIZE_BYTES_MAX", 1000),
        (region_window, "_BATCH_SIZE_BYTES_MIN", 1000),
        (region_window, "_PIECE_SIZE_BYTES_MIN", 4096),
        (full_sync, "_ROWS_PER_STEP", 3),
        (region_replication, "_READ_SIZE_BYTES_MAX", 5000),
        (ranges, "ROWS_PER_RANGE", 12),
        (recount, "_ROWS_PER_SCAN", 2),
        (expiry, "_ROWS_PER_STEP", 2),
        (comparison_notes, "TOMBSTONE_MS_MIN", 2 * clocks_off_ms + 1000 * _ARRIVES_WITHIN_S),
        (region_handshakes, "_SENT_NOTE_INTERVAL_MS", 0),
        (region_replication, "_HANDSHAKE_INTERVAL_S", 1.0),
    )
    with ExitStack() as stack, removing_at_most(2):
        for module, name, limit in limits:
            stack.enter_context(replaced(module, name, limit))
        yield


def run_seed(seed: int, sabotage: Sabotage | None = None, listener: Listener | None = None) -> str:
    """Runs a seed; returns a line about it.

    Raises:
        RegionsFailedError: something is wrong.
    """
    trace = Trace(listener)
    try:
        with small_limits(_Plan.of(seed).clocks_off_ms), (sabotage or Sabotage()).patch():
            run = _Run(seed, trace)
            run.execute()
    except (Exception, SimulationError) as error:
        raise RegionsFailedError(seed, trace, error) from error
    counts = ", ".join(f"{what} {count}" for what, count in sorted(run.counts.items()))
    return f"seed {seed}: {trace.hexdigest()[:12]}, {run.scheduler.now_s:.0f} s ({counts})"


class _Run:
    def __init__(self, seed: int, trace: Trace) -> None:
        plan = self._plan = _Plan.of(seed)
        self.counts: Counter[str] = Counter()
        self.scheduler = Scheduler(f"regions/{seed}", trace)
        self._random = self.scheduler.random_stream("regions")
        self._observer = Process(self.scheduler, "observer")
        self._tasks = SimulatedTasks(self._observer)
        self._ways = Ways(self.scheduler)
        names = NAMES[: plan.region_count]
        settings = WorldSettings(
            make_app=serve_both,
            gateway_count=1,
            log_segment_size_bytes=16 * 1024,
            garbage_interval_s=1.0,
            inline_size_bytes_max=plan.inline_size_bytes_max,
            packed_size_bytes_max=plan.packed_size_bytes_max,
            compresses=compresses(seed),
        )
        self._regions = [
            RegionWorld(
                name,
                names,
                settings,
                self._ways,
                self.scheduler,
                drift=plan.drift * self._random.uniform(-1, 1),
                backlog_bytes_max=plan.backlog_bytes_max,
            )
            for name in names
        ]
        peers = {region.name: region.region_witness for region in self._regions}
        for region in self._regions:
            region.region_witness.peers = {
                name: peer for name, peer in peers.items() if name != region.name
            }
        self._gateways = [region.gateway_of_clients() for region in self._regions]
        self._writers = [
            Writer(f"writer-{number}", self._regions) for number in range(plan.writer_count)
        ]
        self._administrator = Administrator(self.scheduler.random_stream("users"), self._gateways)
        self._importer = Importer(self._regions, self.counts) if plan.imports else None
        self._is_peace = False

    def execute(self) -> None:
        """Runs everything and checks it."""
        try:
            for region in self._regions:
                region.prepare_disk()
            self.scheduler.run(self._observer, self._live())
        finally:
            self.scheduler.close()
        for region in self._regions:
            self.counts.update(region.observer.counts)
            self.counts["tombstone forgotten"] += region.region_witness.forgotten_count
        for writer in self._writers:
            self.counts.update(writer.counts)
        self.counts.update(self._administrator.counts)

    async def _live(self) -> None:
        for region in self._regions:
            self._set_clock_wrong(region)
            region.start()
        for region in self._regions:
            await self._make_buckets(region)
        spawn = self._tasks.spawn
        crashes = [
            Nemesis(region, self._plan.crash_pause_s_max, disk_fails=False)
            for region in self._regions
        ]
        for region, nemesis in zip(self._regions, crashes, strict=True):
            spawn(nemesis.run(), f"nemesis of {region.name}")
        operators = [JobOperator(lambda region=region: [region]) for region in self._regions]
        for operator in operators:
            spawn(operator.run(), "job operator")
        trouble = spawn(self._make_trouble(), "trouble")
        writing = [
            spawn(writer.run(self._plan.request_count), writer.name) for writer in self._writers
        ]
        writing.append(spawn(self._administrator.run(self._plan.request_count), "administrator"))
        if self._importer is not None:
            writing.append(spawn(self._importer.run(), "importer"))
        for each in writing:
            await each
        self._is_peace = True
        await trouble
        for nemesis in crashes:
            nemesis.stop()
            self.counts.update(nemesis.counts)
        for operator in operators:
            await operator.stop()
            self.counts.update(operator.counts)
        self._heal()
        await self._until_agreed()
        if self._importer is not None:
            await self._importer.check(self._gateways)
        await self._check()
        await self._check_comparison()

    async def _make_buckets(self, region: RegionWorld) -> None:
        """Each region does, so that two have made the same one."""
        client = new_client(region, "first")
        enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        for name, query, body in (
            (PLAIN, "", b""),
            (KEPT, "", b""),
            (KEPT, "versioning=", enabled),
        ):
            for _ in range(_TRY_COUNT_MAX):
                try:
                    _, response = await client.send("PUT", f"/{name}", query, {}, body)
                except ConnectionLostError, TimeoutError:
                    continue
                if response.status == 200:
                    break
                await self._tasks.sleep(_TRY_PAUSE_S)

    # --- trouble

    async def _make_trouble(self) -> None:
        deeds = (self._cut, self._cut, self._cut_off, self._join, self._lose, self._jump)
        while not self._is_peace:
            await self._tasks.sleep(self._random.random() * 3.0)
            deed = self._random.choice(deeds)
            self.counts[deed.__name__.strip("_")] += 1
            deed()

    def _cut(self) -> None:
        """In one direction."""
        source, target = self._random.sample(self._regions, 2)
        self._ways.cut.add((source.name, target.name))

    def _cut_off(self) -> None:
        """In both directions, to all."""
        region = self._random.choice(self._regions)
        for other in region.others:
            self._ways.cut |= {(region.name, other), (other, region.name)}

    def _join(self) -> None:
        self._ways.cut.clear()

    def _lose(self) -> None:
        self._ways.loss_rate = self._random.choice((0.0, 0.1, 0.4))

    def _jump(self) -> None:
        self._set_clock_wrong(self._random.choice(self._regions))

    def _set_clock_wrong(self, region: RegionWorld) -> None:
        off_ms = self._random.randint(-self._plan.clocks_off_ms, self._plan.clocks_off_ms)
        region.clock.set_to(region.client_clock.wall_ms() + off_ms)

    def _heal(self) -> None:
        self._ways.cut.clear()
        self._ways.loss_rate = 0.0
        newest_ms = max(region.clock.newest_ms for region in self._regions)
        self._set_clocks(newest_ms + 1000)

    def _set_clocks(self, now_ms: int) -> None:
        """Sets all to the same time; it takes no longer than that until others hear of the latest
        stamps.
        """
        for region in self._regions:
            region.clock.set_to(now_ms)
            region.client_clock.leap(now_ms - region.client_clock.wall_ms())

    # --- the verdict

    async def _check_comparison(self) -> None:
        """Checks that a comparison finds no difference between regions that agree."""
        context = self._gateways[0]
        token = await request_comparison(context)
        for _ in range(_LOOKS_MAX):
            await self._tasks.sleep(_LOOK_PAUSE_S)
            if (view := view_comparison(context, token)).result != "running":
                break
        if view.result != "equal":
            raise RegionsDisagreeError(f"the regions agree, but the comparison reports {view}")

    async def _until_agreed(self) -> None:
        difference_before = "not looked yet"
        for _ in range(_LOOKS_MAX):
            await self._tasks.sleep(_LOOK_PAUSE_S)
            found = await self._difference()
            states = {region.name: region.observer.states for region in self._regions}
            is_settled = all_settled({region.name: region for region in self._regions})
            if not is_settled:
                found = found or f"streams are {states}"
            if not found and not difference_before:
                return
            difference_before = found
        raise RegionsDisagreeError(f"after {_LOOKS_MAX * _LOOK_PAUSE_S} s: {difference_before}")

    async def _difference(self) -> str:
        views = {
            gateway.settings.region: await gateway.tasks.run_blocking(shown, gateway)
            for gateway in self._gateways
        }
        return difference(views)

    async def _check(self) -> None:
        self.counts["conflict"] = check_nothing_lost(self._regions, self._gateways)
        for region in self._regions:
            known = region.region_witness.write_ids
            for writer in self._writers:
                if lost := writer.acknowledged[region.name] - known:
                    raise WriteLostError(f"{region.name} has acknowledged {lost}")
        histories = [region.region_witness.identity_history for region in self._regions]
        for gateway in self._gateways:
            users = gateway.index.read(identities)
            self.counts["revocation held"] += check_revocations(
                histories, gateway.settings.region, users
            )
        for gateway in self._gateways:
            await gateway.tasks.run_blocking(check_rows, gateway)
        self._set_clocks(self._gateways[0].clock.wall_ms() + _ORPHANS_ARE_OLD_AFTER_MS)
        for region in self._regions:
            await check_that_nothing_is_left_over(region.new_onlooker())
