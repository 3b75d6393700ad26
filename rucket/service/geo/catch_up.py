"""Confirms that this node has every change that any node or region has acknowledged so far.

A silent stream proves nothing, because its sender may be cut off. The confirmation is therefore a
read barrier across regions:

1. Each other region commits `BARRIER`, a change without any effect, at the end of its log.
2. That region reports that its stream has delivered everything up to the barrier. A region reports
   no progress during a full sync, and none beyond a version that it has yet to deliver.
3. The local record of the stream's position has reached the barrier too. The sender's report alone
   is too optimistic if this region has lost data.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, TypeVar

from rucket.model.errors import OperatingError
from rucket.model.hlc import LOGICAL_BITS, physical_ms_of
from rucket.model.region_messages import BARRIER, Batch
from rucket.service.geo.comparison.notes import awaited_regions
from rucket.service.geo.former_peers import DEFAULT_REJOIN_MS, unconfigured_peers
from rucket.service.geo.incoming import RECEIVED_PREFIX
from rucket.service.geo.restoring import is_restoring
from rucket.service.geo.watermarks import replicated_from_region
from rucket.state.rows import applied_position
from rucket.state.rules.bucket_merging import joined_region_name
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.region_messages import RegionHandshake
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext

T = TypeVar("T")

TIMEOUT_S_MIN: Final = 5.0
TIMEOUT_S_MAX: Final = 600.0
"""The time allowed for a barrier doubles up to this limit, so that a steady lag is tolerated."""

REUSE_S_MIN: Final = 1.0
REUSE_S_MAX: Final = 60.0
"""A confirmation is reused for as long as it took, within these limits."""

COMMIT_S_MAX: Final = 5.0
"""How long a command may take to reach the log after its confirmation can no longer be reused."""

_CALL_TIMEOUT_S: Final = 10.0
_POLL_S_MIN: Final = 0.05
_POLL_S_MAX: Final = 1.0
_EXTENSIONS_MAX: Final = 3
_MS_PER_S: Final = 1000


class IncompleteStateError(OperatingError):
    """This node may lack changes that have been acknowledged. The message gives the reason."""


@dataclass(frozen=True, slots=True)
class Confirmation:
    """Evidence that this node has caught up. Without other regions, the fields are 0 or empty.

    Attributes:
        hlc: Every change that has not arrived yet has a later timestamp.
        deadline_ms: The latest log time at which a command may rely on this evidence.
        delivered: For each region, the timestamp up to which all regions have its changes.
    """

    hlc: int = 0
    deadline_ms: int = 0
    delivered: dict[str, int] = field(default_factory=dict)


class CatchUp:
    """Obtains confirmations for one job.

    Args:
        regions: All other regions.
        tasks: Runs the blocking calls to those regions.
        rejoin_ms: How long a region without `[geo]` expects to resume replication.
    """

    def __init__(
        self,
        context: ServiceContext,
        regions: Sequence[PeerRegion],
        tasks: Tasks,
        rejoin_ms: int = DEFAULT_REJOIN_MS,
    ) -> None:
        self._rejoin_ms = rejoin_ms
        self._context = context
        self._regions = regions
        self._tasks = tasks
        self._timeout_s = TIMEOUT_S_MIN
        self._last = Confirmation()
        self._reusable_until_s = 0.0

    def discard(self) -> None:
        """Discards the last confirmation, so that the next one covers all changes up to now."""
        self._last = Confirmation()

    async def confirm(self, after_hlc: int = 0) -> Confirmation:
        """Waits until this node has caught up, and has all changes up to and beyond `after_hlc`.

        Raises:
            IncompleteStateError: This cannot be confirmed at the moment.
        """
        await self._check_local_state()
        now_s = self._context.clock.monotonic_s()
        if self._regions and (self._last.hlc <= after_hlc or now_s >= self._reusable_until_s):
            self._last = await self._pass_barriers(after_hlc)
        return self._last

    async def _check_local_state(self) -> None:
        context = self._context
        if context.cluster is not None:
            try:
                await context.cluster.read_barrier()
            except OperatingError as error:
                raise IncompleteStateError(
                    f"this node cannot confirm that its index is up to date: {error}"
                ) from error
        if peers := unconfigured_peers(context, self._rejoin_ms):
            raise IncompleteStateError(
                f"the [geo] settings are missing, and region {peers[0]} may have changed rules or "
                "objects. Restore the settings. To leave the other regions permanently, start once "
                "with only this region in geo.regions"
            )
        with context.index.snapshot() as snapshot:
            if is_restoring(snapshot):
                raise IncompleteStateError(
                    "a restore has not finished. If it was interrupted, run `rucket restore` again"
                )
            if self._regions and not joined_region_name(snapshot):
                raise IncompleteStateError(
                    "this region has not joined the other regions. Run `rucket geo join`"
                )
            if awaited := awaited_regions(snapshot, context.settings.other_regions):
                raise IncompleteStateError(
                    f"region {awaited[0]} may have changes from a lost region that have not "
                    "arrived yet. Run `rucket geo verify`"
                )

    async def _pass_barriers(self, after_hlc: int) -> Confirmation:
        clock = self._context.clock
        started_s, pause_s = clock.monotonic_s(), _POLL_S_MIN
        barriers = [_Barrier(self._context, self._tasks, each, after_hlc) for each in self._regions]
        awaited = barriers
        while awaited:
            slowest = awaited[0].name
            awaited = [barrier for barrier in awaited if not await barrier.has_passed()]
            await self._check_local_state()
            # Success can come too late as well, because this process may have been frozen.
            if clock.monotonic_s() - started_s > self._timeout_s:
                self._timeout_s = min(2 * self._timeout_s, TIMEOUT_S_MAX)
                raise IncompleteStateError(
                    f"changes from region {slowest} have not arrived yet. Run `rucket geo status` "
                    "in that region"
                )
            if awaited:
                await self._context.tasks.sleep(pause_s)
                pause_s = min(2 * pause_s, _POLL_S_MAX)
        duration_s = clock.monotonic_s() - started_s
        self._timeout_s = min(max(4 * duration_s, TIMEOUT_S_MIN), TIMEOUT_S_MAX)
        reuse_s = min(max(duration_s, REUSE_S_MIN), REUSE_S_MAX)
        self._reusable_until_s = clock.monotonic_s() + reuse_s
        return self._confirmation(barriers, reuse_s + COMMIT_S_MAX)

    def _confirmation(self, barriers: Sequence[_Barrier], valid_s: float) -> Confirmation:
        context, local = self._context, self._context.settings.region
        sent = {barrier.name: barrier.sent for barrier in barriers}
        with context.index.snapshot() as snapshot:
            _, applied_hlc = applied_position(snapshot)
            sent[local] = replicated_from_region(snapshot, list(sent))
        # The log's clock stays ahead of a wall clock that has stepped back.
        now_ms = max(context.clock.wall_ms(), physical_ms_of(applied_hlc))
        return Confirmation(
            min(applied_hlc, *(barrier.sent[local] for barrier in barriers)),
            now_ms + round(valid_s * _MS_PER_S),
            {
                source: min(progress.get(target, 0) for target in sent if target != source)
                for source, progress in sent.items()
            },
        )


class _Barrier:
    """A point in another region's log that has to arrive here.

    Attributes:
        sent: The other region's latest report of its progress (`RegionHandshake.told`).
    """

    def __init__(
        self, context: ServiceContext, tasks: Tasks, region: PeerRegion, after_hlc: int
    ) -> None:
        self.name = region.name
        self.sent: dict[str, int] = {}
        self._context = context
        self._tasks = tasks
        self._region = region
        self._target_hlc = after_hlc + 1
        self._placed_hlc: int | None = None
        self._extension_count = 0

    async def has_passed(self) -> bool:
        """Places the barrier if necessary, and returns whether it has arrived."""
        local = self._context.settings.region
        handshake = await self._handshake()
        sent_hlc = self.sent[local]
        if self._placed_hlc is not None and sent_hlc >= self._target_hlc:
            # A bucket's settings may have changed while the barrier was waiting in a backlog.
            epoch = handshake.authorization_epoch
            if epoch <= sent_hlc or self._extension_count == _EXTENSIONS_MAX:
                return True
            self._extension_count += 1
            self._target_hlc = epoch
        # An idle log reaches the target only through another entry.
        if self._placed_hlc is None or self._placed_hlc < self._target_hlc:
            response = await self._call(self._region.send_changes, Batch(local, (), (BARRIER,)))
            if self._placed_hlc is None:
                # Earlier releases commit the barrier, but do not report its timestamp.
                estimate = max((handshake.wall_ms + 1) << LOGICAL_BITS, sent_hlc + 1)
                self._target_hlc = max(self._target_hlc, response.barrier_hlc or estimate)
            self._placed_hlc = response.barrier_hlc
        return False

    async def _handshake(self) -> RegionHandshake:
        """Returns the other region's report, after checking it against the local record."""
        context, local = self._context, self._context.settings.region
        handshake = await self._call(self._region.handshake, local)
        if handshake.region != self.name or not handshake.joined_as:
            raise IncompleteStateError(
                f"region {self.name} has not joined the deployment. Run `rucket geo status`"
            )
        if context.cluster is not None:
            await context.cluster.read_barrier()
        with context.index.snapshot() as snapshot:
            received = stream_position(snapshot, RECEIVED_PREFIX + self.name)
        self.sent = handshake.told
        if local not in self.sent or received is None or received.hlc < self.sent[local]:
            raise IncompleteStateError(
                f"region {self.name} has not finished backfilling this region. Run `rucket geo "
                "status` in that region"
            )
        return handshake

    async def _call(self, method: Callable[[Any], T], argument: object) -> T:
        try:
            return await self._tasks.within(
                _CALL_TIMEOUT_S, self._tasks.run_blocking(method, argument)
            )
        except (OperatingError, TimeoutError) as error:
            raise IncompleteStateError(
                f"region {self.name} is unavailable and may have changed rules or objects "
                f"({str(error) or 'timed out'}). Bring the region back, or remove it from "
                "geo.regions"
            ) from error
