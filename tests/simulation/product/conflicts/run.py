"""One run of the workload `conflicts`. The faults end before the final checks."""

from __future__ import annotations

import random
from dataclasses import dataclass

from rucket.ports.transport import ConnectionLostError
from rucket.service.geo.comparison.reports import request_comparison, view_comparison
from tests.simulation.final_checks import check_rows, check_that_nothing_is_left_over
from tests.simulation.job_operator import JobOperator
from tests.simulation.product import faults
from tests.simulation.product.conflicts.administrators import Administrator
from tests.simulation.product.conflicts.agreement import (
    RegionsDisagreeError,
    WriteLostError,
    check_nothing_lost,
)
from tests.simulation.product.conflicts.deployment import WitnessedDeployment, WitnessedServer
from tests.simulation.product.conflicts.importer import Importer
from tests.simulation.product.conflicts.revocations import check_revocations, identities
from tests.simulation.product.conflicts.writers import KEPT, PLAIN, Writer, new_client
from tests.simulation.product.world.deployment import REGION_NAMES
from tests.simulation.product.world.limits import small_limits
from tests.simulation.product.world.servers import serve_both
from tests.simulation.seeds import compresses
from tests.simulation.world_settings import WorldSettings
from tests.simulator.trace import Trace

_TRY_COUNT_MAX = 100
_TRY_PAUSE_S = 0.1
_LOOK_PAUSE_S = 3.0
_LOOKS_MAX = 40
_ORPHANS_ARE_OLD_AFTER_MS = 2 * 60 * 60 * 1000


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


def run_seed(seed, listener=None):
    """Runs a seed.

    Raises:
        ProductFailedError: a check has failed.
    """
    plan = _Plan.of(seed)
    with small_limits(plan.clocks_off_ms):
        run = _Run(seed, Trace(listener), plan)
        with run.reporting(seed):
            run.execute()
            return run.result()


class _Run(WitnessedDeployment):
    def __init__(self, seed: int, trace: Trace, plan: _Plan) -> None:
        settings = WorldSettings(
            make_app=serve_both,
            gateway_count=1,
            log_segment_size_bytes=16 * 1024,
            garbage_interval_s=1.0,
            inline_size_bytes_max=plan.inline_size_bytes_max,
            packed_size_bytes_max=plan.packed_size_bytes_max,
            compresses=compresses(seed),
        )
        by_region = dict.fromkeys(REGION_NAMES[: plan.region_count], settings)
        super().__init__(f"regions/{seed}", trace, by_region, plan.backlog_bytes_max)
        self._plan, self._random = plan, self.scheduler.random_stream("regions")
        self._regions = list(self.servers.values())
        for region in self._regions:
            region.clock.drift = plan.drift * self._random.uniform(-1, 1)
        self.open_gateways()
        self._gateways = list(self.gateways.values())
        self._writers = [
            Writer(f"writer-{number}", self._regions) for number in range(plan.writer_count)
        ]
        self._administrator = Administrator(self.scheduler.random_stream("users"), self._gateways)
        self._importer = Importer(self._regions, self.counts) if plan.imports else None
        self._is_peace = False

    def execute(self) -> None:
        """Runs everything and checks it."""
        self.run(self._live())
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
        spawn = self.tasks.spawn
        pause_s_max = self._plan.crash_pause_s_max
        crashes = [faults.start_crashes(self, it, pause_s_max)[0] for it in self._regions]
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
        await self.until_agreed(_LOOK_PAUSE_S, _LOOKS_MAX * _LOOK_PAUSE_S)
        if self._importer is not None:
            await self._importer.check(self._gateways)
        await self._check()
        await self._check_comparison()

    async def _make_buckets(self, region: WitnessedServer) -> None:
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
                await self.tasks.sleep(_TRY_PAUSE_S)

    # --- trouble

    async def _make_trouble(self) -> None:
        deeds = (self._cut, self._cut, self._cut_off, self._join, self._lose, self._jump)
        while not self._is_peace:
            await self.tasks.sleep(self._random.random() * 3.0)
            deed = self._random.choice(deeds)
            self.counts[deed.__name__.strip("_")] += 1
            deed()

    def _cut(self) -> None:
        """In one direction."""
        source, target = self._random.sample(self._regions, 2)
        faults.cut(self, [(source.name, target.name)])

    def _cut_off(self) -> None:
        """In both directions, to all."""
        faults.cut(self, faults.links_of(self._random.choice(self._regions)))

    def _join(self) -> None:
        faults.reconnect(self)

    def _lose(self) -> None:
        faults.lose_messages(self, self._random.choice((0.0, 0.1, 0.4)))

    def _jump(self) -> None:
        self._set_clock_wrong(self._random.choice(self._regions))

    def _set_clock_wrong(self, region: WitnessedServer) -> None:
        off_ms = self._random.randint(-self._plan.clocks_off_ms, self._plan.clocks_off_ms)
        region.clock.set_to(region.client_clock.wall_ms() + off_ms)

    def _heal(self) -> None:
        faults.heal(self)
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
            await self.tasks.sleep(_LOOK_PAUSE_S)
            if (view := view_comparison(context, token)).result != "running":
                break
        if view.result != "equal":
            raise RegionsDisagreeError(f"the regions agree, but the comparison reports {view}")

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
