"""The calls with which one other region confirms a change to a bucket or an identity."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import OperatingError, RegionRejectedError
from rucket.model.hlc import physical_ms_of
from rucket.model.messages.region_messages import BARRIER, Batch
from rucket.service.geo.progress.unconfirmed_changes import rows_of
from rucket.service.geo.requests.bucket_deletion import BucketDeleter
from rucket.service.geo.sending.confirmation import WAIT_S
from rucket.service.geo.sending.delivery import MERGED
from rucket.service.geo.sending.peers import RESPONSE_TIMEOUT_S
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rucket.model.messages.confirmation_messages import UnconfirmedChange
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.outgoing import OutgoingChanges
    from rucket.service.geo.sending.peers import Peer
    from rucket.state.changes import Change

_MS_PER_S: Final = 1000
_RETRY_PAUSE_S: Final = 0.05


class WrongClockError(OperatingError):
    """The clocks of two regions differ by so much that a request does not wait."""

    def __init__(self, ahead_s: float) -> None:
        direction = "ahead of" if ahead_s > 0 else "behind"
        super().__init__(
            f"its clock is {abs(ahead_s):.0f} s {direction} the clock of this region. Run NTP in "
            "all regions"
        )


class SettingDelivery:
    """Calls other regions. Every method raises an `OperatingError` unless the region confirms."""

    def __init__(self, context: ServiceContext, outgoing: OutgoingChanges) -> None:
        self._context = context
        self._outgoing = outgoing
        self.buckets = BucketDeleter(context, outgoing)

    async def probe(self, peer: Peer) -> None:
        """Checks that a region can commit, and that it orders changes as this region does."""
        sent_ms = self._now_ms()
        barrier = Batch(self._context.settings.region, (), (BARRIER,))
        response = await peer.ask(peer.region.send_changes, barrier)
        their_ms = physical_ms_of(response.barrier_hlc)
        ahead_s = (their_ms - min(max(their_ms, sent_ms), self._now_ms())) / _MS_PER_S
        if abs(ahead_s) > RESPONSE_TIMEOUT_S:
            raise WrongClockError(ahead_s)

    def _now_ms(self) -> int:
        """Returns the time of the next commit, which stays ahead after a clock is corrected."""
        _, hlc = self._context.index.read(applied_position)
        return max(physical_ms_of(hlc), self._context.clock.wall_ms())

    async def deliver(
        self, peer: Peer, rows: Iterable[Change], changes: Collection[UnconfirmedChange] = ()
    ) -> list[str]:
        """Waits until a region enforces the current state of some rows and changes.

        Returns:
            The deleted buckets that exist again, because that region had accepted a write.
        """
        deleted = dict.fromkeys(each for change in changes for each in change.deleted_buckets)
        restored = [it[0] for it in deleted if not await self.buckets.deliver(peer, *it)]
        remaining = [*dict.fromkeys([*rows, *(row for each in changes for row in rows_of(each))])]
        while remaining:
            build = partial(self._outgoing.build_batch, remaining, with_data=False)
            sent = await self._context.tasks.run_blocking(build)
            await self._send(peer, msgspec.structs.replace(sent.batch, is_early=True))
            remaining = remaining[sent.change_count :]
        return restored

    async def _send(self, peer: Peer, batch: Batch) -> None:
        clock = self._context.clock
        deadline_s = clock.monotonic_s() + RESPONSE_TIMEOUT_S
        while True:
            response = await peer.ask(peer.region.send_changes, batch)
            if MERGED.issuperset(response.results):
                return
            behind_s = response.ahead_ms / _MS_PER_S
            if behind_s > WAIT_S:
                raise WrongClockError(-behind_s)
            if clock.monotonic_s() + behind_s + _RETRY_PAUSE_S > deadline_s:
                raise RegionRejectedError(
                    "it postpones the change. Check the clocks of all regions"
                )
            await self._context.tasks.sleep(behind_s + _RETRY_PAUSE_S)
