"""Confirms or disputes a forward jump of the system clock (`rucket.runtime.guarded_clock`).

::

    the other regions, or most nodes of the cluster ── agree ──> confirmed
        │ none responds                             └─ disagree ──> disputed, and their time is used
        └─> a client agrees or writes, or an hour passes ──> confirmed

A restart continues from the last trusted time, which is stored in ``state/clock.json``.
"""

from __future__ import annotations

import logging
import math
import ssl
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.datadir.run_files import RunFile
from rucket.model.errors import OperatingError, RegionRejectedError
from rucket.model.hlc import JUMP_MS_MIN, physical_ms_of
from rucket.observe.metrics.clock_metrics import ClockMetrics
from rucket.ports.tasks import next_poll
from rucket.runtime.guarded_clock import GuardedClock, Verdict
from rucket.service.s3.ingest import applied_hlc
from rucket.wire.http.client_time import client_agrees

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.asgi import Application, Receive, Scope, Send
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext

UNWITNESSED_WAIT_S: Final = 60 * 60.0
"""The time that NTP has to correct a jump that no other clock confirms or disputes."""

_INTERVAL_S: Final = 0.5
_SAVE_INTERVAL_S: Final = 60.0
_WITNESS_TIMEOUT_S: Final = 2.0
_VERDICT_POLL_S: Final = 0.05
_VERDICT_POLLS_MAX: Final = 80
_TIME_MS_MAX: Final = 2**48
_CERTIFICATE_JUMP_MS_MIN: Final = 300 * 24 * 60 * 60 * 1000

_logger = logging.getLogger(__name__)


def trusted_time_file(directory: DataDirectory) -> RunFile[int]:
    """Returns the file with the last trusted time in Unix milliseconds, which is 0 if unknown."""
    # A power failure is a common cause of a wrong clock.
    return RunFile(directory.trusted_time, int, 0, directory.disk, is_durable=True)


def start_guard(clock: GuardedClock, *files: RunFile[int]) -> None:
    """Starts from the latest stored time. Without a stored time, the system clock is trusted."""
    stored_ms = [time_ms for file in files if 0 < (time_ms := file.read()) < _TIME_MS_MAX]
    clock.start(max(stored_ms, default=clock.system.wall_ms()))


def confirm_by_clients(clock: GuardedClock, tasks: Tasks, application: Application) -> Application:
    """Lets a client's request confirm a jump that no other region or node disputes."""

    async def confirm(scope: Scope, receive: Receive, send: Send) -> None:
        for _ in range(_VERDICT_POLLS_MAX):
            if clock.verdict is not Verdict.PENDING or not clock.jump_ms():
                break
            await tasks.sleep(_VERDICT_POLL_S)
        system_ms = clock.system.wall_ms()
        if clock.verdict is not Verdict.DISPUTED and client_agrees(scope, system_ms):
            clock.trust(system_ms)
        await application(scope, receive, send)

    def serve(scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        is_evidence = clock.jump_ms() and client_agrees(scope, clock.system.wall_ms())
        return (confirm if is_evidence else application)(scope, receive, send)

    return serve


class ClockWatch:
    """Runs in the maintenance process, and keeps the guarded clock up to date.

    Args:
        tasks: Has a thread for each region in `regions`.
        on_confirmed: Starts the work that became due with a jump.
    """

    def __init__(
        self,
        clock: GuardedClock,
        context: ServiceContext,
        regions: Sequence[PeerRegion],
        tasks: Tasks,
        on_confirmed: Callable[[], None],
    ) -> None:
        self._clock = clock
        self._context = context
        self._regions = regions
        self._tasks = tasks
        self._on_confirmed = on_confirmed
        self._metrics = ClockMetrics()
        self._asking: set[str] = set()
        self._origins_ms: dict[str, float] = {}  # Each region's time minus the monotonic time.
        self._jumped_at_s = clock.monotonic_s() if clock.jump_ms() else None
        self._is_log_ahead = False

    async def run(self, file: RunFile[int]) -> NoReturn:
        """Checks the clock periodically, and stores the trusted time."""
        saved_ms = -math.inf
        while True:
            with suppress(OperatingError):  # Other components report an unreadable index.
                await self.check()
            now_ms = self._clock.wall_ms()
            is_due = abs(now_ms - saved_ms) >= _SAVE_INTERVAL_S * 1000
            if is_due and not self._tasks.is_dormant():
                await self._context.tasks.run_blocking(file.write, now_ms)
                saved_ms = now_ms
            await next_poll(self._tasks, _INTERVAL_S)

    async def check(self) -> None:
        """Looks for evidence if the system clock has jumped."""
        clock = self._clock
        if clock.jump_ms():
            self._tasks.note_activity()
            if self._jumped_at_s is None:
                self._jumped_at_s = clock.monotonic_s()
            await self._judge(clock.monotonic_s() - self._jumped_at_s)
        if not clock.jump_ms():
            clock.trust(clock.wall_ms())
            if clock.verdict is Verdict.DISPUTED:
                _logger.warning("the system clock is correct again")
            clock.verdict = Verdict.PENDING
            if self._jumped_at_s is not None:
                self._jumped_at_s = None
                self._origins_ms.clear()
                self._on_confirmed()
        self._report()

    async def _judge(self, waited_s: float) -> None:
        clock, judged_ms = self._clock, self._clock.jump_ms()
        witnesses = await self._witnesses()
        if abs(clock.jump_ms() - judged_ms) >= JUMP_MS_MIN or not clock.jump_ms():
            return  # The jump has changed or ended in the meantime.
        system_ms = clock.system.wall_ms()
        # A witness that is behind the last trusted time has a wrong clock itself.
        earliest_ms, agreeing_ms = clock.wall_ms() - JUMP_MS_MIN, system_ms - JUMP_MS_MIN
        for times_ms in witnesses:
            agreeing = [each for each in times_ms if each > agreeing_ms]
            disputing = [each for each in times_ms if earliest_ms < each <= agreeing_ms]
            if len(disputing) > len(agreeing):
                self._dispute(min(disputing))
                return
            if agreeing:
                clock.trust(system_ms)
                return
        if clock.verdict is Verdict.PENDING:
            clock.verdict = Verdict.NO_EVIDENCE
        if clock.verdict is Verdict.NO_EVIDENCE and waited_s >= UNWITNESSED_WAIT_S:
            clock.trust(system_ms)

    def _dispute(self, correct_ms: int) -> None:
        clock = self._clock
        if clock.verdict is not Verdict.DISPUTED:
            _logger.error(
                "the system clock has jumped forward, and is %d s ahead of the other regions or "
                "nodes. Timestamps and expirations follow their time instead. Check NTP with "
                "`chronyc tracking` or `timedatectl`",
                (clock.system.wall_ms() - correct_ms) // 1000,
            )
        clock.verdict = Verdict.DISPUTED
        clock.trust(correct_ms)

    async def _witnesses(self) -> list[list[int]]:
        """Returns the times that groups of witnesses report, with the decisive group first."""
        clock = self._clock
        for region in self._regions:
            if region.name not in self._asking:
                self._asking.add(region.name)
                self._tasks.spawn(self._ask(region), "clock of a region")
        deviation_ms = await self._cluster_deviation_ms()
        deadline_s = clock.monotonic_s() + _WITNESS_TIMEOUT_S
        while self._asking and clock.monotonic_s() < deadline_s:
            await self._tasks.sleep(_VERDICT_POLL_S)
        regions = [round(each + clock.monotonic_s() * 1000) for each in self._origins_ms.values()]
        # The other nodes of one machine always agree, because they read the same system clock.
        if deviation_ms is None or (
            self._context.settings.is_one_machine and deviation_ms < JUMP_MS_MIN
        ):
            return [regions]
        nodes = [clock.system.wall_ms() - deviation_ms]
        return [nodes, regions] if deviation_ms >= JUMP_MS_MIN else [regions, nodes]

    async def _ask(self, region: PeerRegion) -> None:
        clock, wall_ms = self._clock, None
        try:
            name = self._context.settings.region
            wall_ms = (await self._tasks.run_blocking(region.handshake, name)).wall_ms
        except OperatingError as error:
            # Regions whose clocks are a year apart reject each other's certificates.
            is_refused = isinstance(error, RegionRejectedError)
            if is_refused and isinstance(error.__cause__, ssl.SSLError):
                wall_ms = clock.wall_ms() if clock.jump_ms() >= _CERTIFICATE_JUMP_MS_MIN else None
        finally:
            self._asking.discard(region.name)
        if wall_ms is not None and self._jumped_at_s is not None:
            self._origins_ms[region.name] = wall_ms - clock.monotonic_s() * 1000

    async def _cluster_deviation_ms(self) -> int | None:
        """Returns how far this node's clock is ahead of most voters, or None if that is unknown."""
        if self._context.cluster is None:
            return None
        try:
            view = await self._tasks.within(_WITNESS_TIMEOUT_S, self._context.cluster.view())
        except OperatingError, TimeoutError:
            return None
        return next((each.clock_ms for each in view.members if each.name == view.node), None)

    def _report(self) -> None:
        clock = self._clock
        ahead_ms = physical_ms_of(applied_hlc(self._context)) - clock.system.wall_ms()
        jump_ms = clock.jump_ms() if clock.verdict is Verdict.DISPUTED else 0
        self._metrics.update(jump_ms=jump_ms, log_ahead_ms=ahead_ms)
        was_ahead, self._is_log_ahead = self._is_log_ahead, ahead_ms >= JUMP_MS_MIN
        if self._is_log_ahead and not was_ahead:
            _logger.error(
                "the timestamps in the log are %d s ahead of the system clock. New objects get "
                "dates in the future, and other regions do not accept them. Correct the clock if "
                "it is behind. Otherwise, follow the runbook of the alert RucketLogAhead",
                ahead_ms // 1000,
            )
