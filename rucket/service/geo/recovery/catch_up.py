"""Confirms that this node has every change that any node or region has acknowledged so far.

A silent stream proves nothing, because its sender may be cut off. The confirmation is therefore a
read barrier across regions:

1. Each other region commits `BARRIER`, a change without any effect, at the end of its log.
2. That region reports that its stream has delivered everything up to the barrier. A region reports
   no progress during a full sync, and none beyond a version that it has yet to deliver.
3. The local record of the stream's position has reached the barrier too. The sender's report alone
   is too optimistic if this region has lost data.

A stream may never reach the barrier, for example because this region's disks are full. Its region
then counts as lagging, and the job relies on what that region reports about each key
(`rucket.service.geo.recovery.old_state`).

The job does not wait for a region that is declared away (`rucket.service.geo.absence`).
The declaration itself may come from old state. For this job, it therefore counts only until a
restart, only while this region serves clients, and only after the other region has recently failed
to respond.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final

from rucket.model.hlc import physical_ms_of
from rucket.model.jobs.holds import HoldReason
from rucket.model.messages.region_messages import BARRIER, Batch
from rucket.service.commits import new_commit_id
from rucket.service.geo.comparison.notes import awaited_regions
from rucket.service.geo.membership.absences import end_inherited_waiver
from rucket.service.geo.progress.stream_notes import AWAY, EXPIRY_WAIVER, STREAM_PREFIX
from rucket.service.geo.progress.watermarks import (
    has_reported_progress,
    received_position,
    replicated_from_region,
)
from rucket.service.geo.recovery.old_state import CALL_TIMEOUT_S, IncompleteStateError
from rucket.state.commands import MergeAccessKey
from rucket.state.regions.serving import CLOSURE
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from rucket.model.jobs.holds import Hold
    from rucket.model.messages.region_messages import RegionHandshake
    from rucket.model.records import BucketInfo
    from rucket.ports.regions import PeerRegion
    from rucket.service.context import ServiceContext
    from rucket.service.geo.recovery.key_histories import Differences
    from rucket.service.geo.recovery.old_state import OldStateGuard

TIMEOUT_S_MIN: Final = 5.0
TIMEOUT_S_MAX: Final = 600.0
"""The time allowed for a barrier doubles up to this limit, so that a steady lag is tolerated."""

REUSE_S_MIN: Final = 1.0
REUSE_S_MAX: Final = 60.0
"""A confirmation is reused for as long as it took, within these limits."""

COMMIT_S_MAX: Final = 5.0
"""How long a command may take to reach the log after its confirmation can no longer be reused."""

PATIENCE_S: Final = 2.0
"""How long a barrier is awaited before its region counts as lagging."""

_SILENCE_S: Final = 600.0
"""How long an absent region is not called again. A call can block the job's thread for minutes."""

_POLL_S_MIN: Final = 0.05
_POLL_S_MAX: Final = 1.0
_EXTENSIONS_MAX: Final = 3
_MS_PER_S: Final = 1000


@dataclass(frozen=True, slots=True)
class Confirmation:
    """Evidence that this node has caught up. Without other regions, the fields are 0 or empty.

    Attributes:
        hlc: Every change that has not arrived yet has a later timestamp, or is in a lagging region.
        deadline_ms: The latest log time at which a command may rely on this evidence.
        delivered: For each region, the timestamp up to which all regions have its changes.
        lagging: The regions whose barriers have not arrived.
        asked: The regions that were asked.
        away: The regions that were not asked. The other fields say nothing about their changes.
    """

    hlc: int = 0
    deadline_ms: int = 0
    delivered: dict[str, int] = field(default_factory=dict)
    lagging: tuple[str, ...] = ()
    asked: tuple[str, ...] = ()
    away: tuple[str, ...] = ()


class CatchUp:
    """Obtains confirmations for one job."""

    def __init__(self, context: ServiceContext, guard: OldStateGuard) -> None:
        self._context = context
        self._guard = guard
        self._regions = guard.regions
        self._timeout_s = TIMEOUT_S_MIN
        self._last = Confirmation()
        self._reusable_until_s = self._extensible_s = 0.0
        self._silent_until_s: dict[str, float] = {}

    def discard(self) -> None:
        """Discards the last confirmation, so that the next one covers all changes up to now."""
        self._last = Confirmation()

    async def confirm(self, after_hlc: int = 0) -> Confirmation:
        """Waits until this node has all changes up to and beyond `after_hlc`, except for the
        changes in lagging regions.

        Raises:
            IncompleteStateError: This cannot be confirmed at the moment.
        """
        await self._guard.require_peers()
        now_s = self._context.clock.monotonic_s()
        if not self._regions:
            return self._last
        away = tuple([each.name for each in self._regions if await self._is_away(each)])
        is_stale = now_s >= self._reusable_until_s or away != self._last.away
        if self._last.hlc <= after_hlc or is_stale:
            self._last = await self._pass_barriers(after_hlc, away)
        return self._last

    async def _is_away(self, region: PeerRegion) -> bool:
        context, name = self._context, region.name
        await end_inherited_waiver(context, name)
        with context.index.snapshot() as snapshot:
            stream = STREAM_PREFIX + name
            is_waived = AWAY.exists(snapshot, stream) and EXPIRY_WAIVER.exists(snapshot, stream)
            if not is_waived or CLOSURE.exists(snapshot):
                return False
        if context.clock.monotonic_s() < self._silent_until_s.get(name, -math.inf):
            return True
        barrier = Batch(context.settings.region, (), (BARRIER,))
        try:
            await self._guard.call(name, region.send_changes, barrier)
        except IncompleteStateError:
            self._silent_until_s[name] = context.clock.monotonic_s() + _SILENCE_S
            return True
        return False

    def undecided_holds(self) -> Callable[[str, str], Hold | None]:
        """See `OldStateGuard.undecided_holds`."""
        return self._guard.undecided_holds()

    async def differences(
        self, name: str, bucket: BucketInfo, keys: Sequence[str], tombstones_of: Collection[str]
    ) -> Differences:
        """Calls `OldStateGuard.differences` for a region. Call `confirm` first."""
        clock = self._context.clock
        started_s = clock.monotonic_s()

        def extend(is_long: bool) -> None:  # noqa: FBT001 -- a callback
            nonlocal started_s
            self._extend(clock.monotonic_s() - started_s, is_long=is_long)
            started_s = clock.monotonic_s()

        return await self._guard.differences(name, bucket, keys, tombstones_of, extend)

    @property
    def confirmation(self) -> Confirmation:
        """The last confirmation, whose deadline `differences` may have extended."""
        return self._last

    def _extend(self, duration_s: float, *, is_long: bool) -> None:
        """Keeps the confirmation valid while pages are read, and for as long again.

        Reading a long history also extends the reuse, so that the job gets to act on the result.
        """
        extra_s = min(2 * min(duration_s, CALL_TIMEOUT_S), self._extensible_s)
        self._extensible_s -= extra_s
        self._reusable_until_s += extra_s if is_long else 0.0
        deadline_ms = self._last.deadline_ms + round(extra_s * _MS_PER_S)
        self._last = replace(self._last, deadline_ms=deadline_ms)

    async def _pass_barriers(self, after_hlc: int, away: tuple[str, ...]) -> Confirmation:
        clock = self._context.clock
        started_s, pause_s = clock.monotonic_s(), _POLL_S_MIN
        was_lagging = self._last.lagging
        present = (each for each in self._regions if each.name not in away)
        barriers = [_Barrier(self._context, self._guard, each, after_hlc) for each in present]
        awaited = barriers
        while awaited:
            slowest = awaited[0].name
            awaited = [barrier for barrier in awaited if not await barrier.has_passed()]
            is_overdue = clock.monotonic_s() - started_s >= PATIENCE_S
            for barrier in awaited:
                is_hopeless = is_overdue or barrier.is_incomplete or barrier.name in was_lagging
                barrier.is_lagging = is_hopeless and barrier.is_placed
            awaited = [barrier for barrier in awaited if not barrier.is_lagging]
            await self._guard.require_peers()
            # Success can come too late as well, because this process may have been frozen.
            if clock.monotonic_s() - started_s > self._timeout_s:
                self._timeout_s = min(2 * self._timeout_s, TIMEOUT_S_MAX)
                raise IncompleteStateError(
                    HoldReason.REGION_BEHIND,
                    f"changes from region {slowest} have not arrived yet. Run `rucket geo status` "
                    "in that region",
                )
            if awaited:
                await self._context.tasks.sleep(pause_s)
                pause_s = min(2 * pause_s, _POLL_S_MAX)
        is_idle = not barriers and self._context.index.read(applied_position)[1] <= after_hlc
        if is_idle or any(barrier.is_lagging for barrier in barriers):
            # Without an incoming stream, an idle log would never pass `after_hlc`.
            barrier_command = MergeAccessKey(new_commit_id(self._context), "", None, 0)
            await self._context.commits.commit(barrier_command)
        duration_s = clock.monotonic_s() - started_s
        self._timeout_s = min(max(4 * duration_s, TIMEOUT_S_MIN), TIMEOUT_S_MAX)
        reuse_s = min(max(duration_s, REUSE_S_MIN), REUSE_S_MAX)
        self._reusable_until_s = clock.monotonic_s() + reuse_s
        self._extensible_s = 2 * REUSE_S_MAX
        return replace(self._confirmation(barriers, reuse_s + COMMIT_S_MAX), away=away)

    def _confirmation(self, barriers: Sequence[_Barrier], valid_s: float) -> Confirmation:
        context, local = self._context, self._context.settings.region
        sent = {barrier.name: barrier.sent for barrier in barriers}
        with context.index.snapshot() as snapshot:
            _, applied_hlc = applied_position(snapshot)
            sent[local] = replicated_from_region(snapshot, list(sent))
        # The log's clock stays ahead of a wall clock that has stepped back.
        now_ms = max(context.clock.wall_ms(), physical_ms_of(applied_hlc))
        return Confirmation(
            min([applied_hlc, *(barrier.covered_hlc for barrier in barriers)]),
            now_ms + round(valid_s * _MS_PER_S),
            {
                source: min(progress.get(target, 0) for target in sent if target != source)
                for source, progress in sent.items()
                if barriers
            },
            tuple(barrier.name for barrier in barriers if barrier.is_lagging),
            tuple(barrier.name for barrier in barriers),
        )


class _Barrier:
    """A point in another region's log that has to arrive here.

    Attributes:
        sent: The other region's latest report of its progress (`RegionHandshake.told`).
        is_incomplete: Whether this region may lack changes that precede that progress.
    """

    def __init__(
        self, context: ServiceContext, guard: OldStateGuard, region: PeerRegion, after_hlc: int
    ) -> None:
        self.name = region.name
        self.sent: dict[str, int] = {}
        self.is_incomplete = self.is_lagging = False
        self._context = context
        self._guard = guard
        self._region = region
        self._target_hlc = after_hlc + 1
        self._placed_hlc: int | None = None
        self._extension_count = 0

    @property
    def is_placed(self) -> bool:
        """Whether every later change in the other region is newer than the requested timestamp."""
        return (self._placed_hlc or 0) >= self._target_hlc

    @property
    def covered_hlc(self) -> int:
        """See `Confirmation.hlc`."""
        local = self._context.settings.region
        return (self._placed_hlc or 0) if self.is_lagging else self.sent[local]

    async def has_passed(self) -> bool:
        """Places the barrier if necessary, and returns whether it has arrived."""
        local = self._context.settings.region
        handshake = await self._handshake()
        sent_hlc = 0 if self.is_incomplete else self.sent[local]
        if self._placed_hlc is not None and sent_hlc >= self._target_hlc:
            # A bucket's settings may have changed while the barrier was waiting in a backlog.
            epoch = handshake.authorization_epoch
            if epoch <= sent_hlc or self._extension_count == _EXTENSIONS_MAX:
                return True
            self._extension_count += 1
            self._target_hlc = epoch
        # An idle log reaches the target only through another entry.
        if self._placed_hlc is None or self._placed_hlc < self._target_hlc:
            batch = Batch(local, (), (BARRIER,))
            response = await self._guard.call(self.name, self._region.send_changes, batch)
            if self._placed_hlc is None:
                self._target_hlc = max(self._target_hlc, response.barrier_hlc)
            self._placed_hlc = response.barrier_hlc
        return False

    async def _handshake(self) -> RegionHandshake:
        """Returns the other region's report, after checking it against the local record."""
        context = self._context
        handshake = await self._guard.handshake(self._region)
        if context.cluster is not None:
            await context.cluster.read_barrier()
        with context.index.snapshot() as snapshot:
            received = received_position(snapshot, self.name)
            is_uncompared = self.name in awaited_regions(snapshot, context.settings.other_regions)
        self.sent = handshake.told
        is_filling = not has_reported_progress(received, handshake, context.settings.region)
        self.is_incomplete = is_uncompared or is_filling
        return handshake
