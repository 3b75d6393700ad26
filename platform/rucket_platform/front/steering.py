"""Decides when clients leave a ready region: for a failback, for a degradation, or on request.

A failover needs no decision, and `rucket_platform.front.regions` performs it at once.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket_platform.clients.front_control import Routing
from rucket_platform.front.handover import (
    PostponedError,
    RequestsRunningError,
    confirm_writes,
    hand_over,
)

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket_platform.clients.front_control import PinRequest
    from rucket_platform.front.handover import Handover
    from rucket_platform.front.listener import Listener
    from rucket_platform.front.regions import Region, Regions
    from rucket_platform.front.saved_state import SavedState

_POLL_S: Final = 0.2
_START_S_MAX: Final = 10.0
"""How long a start waits for the saved region, which may be starting too."""

_CHECK_PAUSE_S: Final = 1.0
_BACKOFF_S: Final = 10.0
"""The time after a pause that clients suffered in vain. It doubles with each further pause."""

_DOUBLINGS_MAX: Final = 5
_PATIENT_ATTEMPTS: Final = 2
"""How often a failback gives way to running requests before it interrupts them."""

_PAIR: Final = 2
"""With only this many regions, every move returns to the region that the clients have left."""

_logger = logging.getLogger(__name__)


class Steering:
    """Keeps the clients in the pinned region, or else in the first region that is healthy."""

    def __init__(self, regions: Regions, listener: Listener, saved: SavedState) -> None:
        self._regions = regions
        self._listener = listener
        self._saved = saved
        self._routing = Routing()
        self._next_attempt_s = self._next_review_s = -math.inf
        self._vain_pause_count = 0
        self._blocked_count = 0  # The pauses that ended because requests were still running.

    async def start(self, check_health: Callable[[], Awaitable[None]]) -> None:
        """Choose the first active region. Call this before any client is accepted."""
        regions, deadline_s = self._regions, self._regions.now_s() + _START_S_MAX
        await check_health()
        while (region := regions.named((self._saved.read() or Routing()).active)) is not None:
            if region.is_up or len(regions.regions) == 1 or regions.now_s() > deadline_s:
                break
            await asyncio.sleep(_POLL_S)
            await check_health()
        self._routing = self._saved.read() or Routing()
        if regions.named(self._routing.pinned) is None:
            self._routing = replace(self._routing, pinned="")
        regions.on_move.append(self._record_move)
        regions.move_to(region or await self._most_complete_region())
        self._saved.write(self._routing)
        _logger.info("clients use region %s", self._routing.active)
        regions.report_changes()

    async def _most_complete_region(self) -> Region:
        """Return the first region that has the writes of all others, or else one that may have."""
        healthy = [region for region in self._regions.regions if region.is_up]
        if len(healthy) <= 1:
            return (healthy or self._regions.regions)[0]
        results = await asyncio.gather(
            *(confirm_writes(it, [other for other in healthy if other is not it]) for it in healthy)
        )
        if True in results:
            return healthy[results.index(True)]
        _logger.warning("no region confirms that it has the writes of the other regions")
        return healthy[results.index(None) if None in results else 0]

    async def run(self) -> None:
        """Steer until cancelled."""
        while True:
            self._follow_other_process()
            request = self._saved.request()
            if request is not None and request.id != self._routing.answered:
                await self._obey(request)
            else:
                await self._move_to_better_region()
                await self._forget_earlier_regions()
            await asyncio.sleep(_POLL_S)

    def _follow_other_process(self) -> None:
        saved = self._saved.read()
        if saved is None:
            self._saved.write(self._routing)
        elif saved != self._routing and (region := self._regions.named(saved.active)) is not None:
            self._routing = saved
            self._regions.move_to(region)

    @property
    def _earlier(self) -> list[Region]:
        return [each for each in self._regions.regions if each.name in self._routing.earlier]

    async def _forget_earlier_regions(self) -> None:
        """Once all regions have the writes of the earlier regions, no move depends on those."""
        regions, earlier, active = self._regions, self._earlier, self._regions.active
        is_due = earlier and regions.now_s() >= self._next_review_s
        if not is_due or not all(region.is_up for region in regions.regions):
            return
        results = await asyncio.gather(*(confirm_writes(it, earlier) for it in regions.regions))
        self._next_review_s = regions.now_s() + _BACKOFF_S
        self._follow_other_process()
        if all(results) and regions.active is active and self._earlier == earlier:
            self._update(replace(self._routing, earlier=[]))

    # --- Failback, and leaving a degraded region

    async def _move_to_better_region(self) -> None:
        regions, source = self._regions, self._source
        ranked = sorted(regions.regions, key=lambda region: region.name != self._routing.pinned)
        position = ranked.index(source)
        better = ranked[:position]
        if regions.has_stayed_degraded(source):
            better += [each for each in ranked[position:] if each.is_better_than(source)]
        if better and regions.now_s() < self._next_attempt_s:
            return
        reasons = []
        for target in better:
            try:
                self._require_no_worse(target)
                self._require_stable(target)
                interrupts = self._blocked_count >= _PATIENT_ATTEMPTS
                await self._move(target, interrupts=interrupts)
            except PostponedError as error:
                reasons.append(str(error))
            else:
                return
        self._report_waiting("; ".join(reasons))

    def _require_no_worse(self, target: Region) -> None:
        is_worse = not (target.can_write and target.degradations <= self._source.degradations)
        if target.is_up and is_worse:
            raise PostponedError(target.describe_degradations())

    def _require_stable(self, target: Region) -> None:
        if target.is_up and self._regions.is_on_probation(target):
            raise PostponedError(
                f"region {target.name} must stay ready for {self._regions.probation_s(target):g} s"
            )

    # --- Requests of the operator

    async def _obey(self, request: PinRequest) -> None:
        handover, refusal = None, ""
        try:
            if request.region:
                handover = await self._move_on_request(request)
        except PostponedError as error:
            refusal = str(error)
        self._next_attempt_s = -math.inf
        self._vain_pause_count = self._blocked_count = 0
        self._update(
            replace(
                self._routing,
                pinned=self._routing.pinned if refusal else request.region,
                earlier=[] if request.is_forced and not refusal else self._routing.earlier,
                waiting="",
                answered=request.id,
                refusal=refusal,
                pause_s=None if handover is None else handover.pause_s,
                interrupted_count=0 if handover is None else handover.interrupted_count,
            )
        )

    async def _move_on_request(self, request: PinRequest) -> Handover | None:
        """Keep trying until the request expires. Returns None if the clients are already there."""
        target = self._regions.named(request.region)
        if target is None:
            raise PostponedError(f"the load balancer has no region {request.region}")
        interrupts = request.interrupts or request.is_forced
        if target is (source := self._source):
            return None
        if self._regions.has_stayed_degraded(target) and source.is_better_than(target):
            raise PostponedError(target.describe_degradations())  # The clients would leave again.
        while target is not self._regions.active:
            pause_count = self._vain_pause_count
            try:
                return await self._move(target, interrupts=interrupts, is_forced=request.is_forced)
            except PostponedError as error:
                pause_s = _BACKOFF_S if self._vain_pause_count > pause_count else _CHECK_PAUSE_S
                is_over = time.time() + pause_s >= request.sent_s + request.timeout_s
                if is_over or not target.is_up or isinstance(error, _UnconfirmableError):
                    raise
                self._report_waiting(str(error))
            await asyncio.sleep(pause_s)
            if self._saved.request() != request:
                raise PostponedError(self._routing.waiting or "the request has expired")
        if request.is_forced:
            return None
        raise PostponedError(
            f"region {source.name} failed during the switch, so its last writes may be missing"
        )

    # --- Moves

    @property
    def _source(self) -> Region:
        assert self._regions.active is not None, "`start` has chosen a region"
        return self._regions.active

    async def _move(self, target: Region, *, interrupts: bool, is_forced: bool = False) -> Handover:
        """Move the clients if `target` has nearly caught up.

        Raises:
            PostponedError: The clients stay where they are.
        """
        regions, source = self._regions, self._source
        if not target.is_up:
            raise PostponedError(f"region {target.name} is not ready")

        # Regions do not forward each other's writes.
        sources = [source, *(each for each in self._earlier if each is not target)]

        async def confirm() -> bool | None:
            return is_forced or await confirm_writes(target, sources)

        async def has_writes() -> bool:
            return bool(await confirm())

        # The same check without holding anyone shows that the pause will be short.
        found = await confirm()
        self._next_attempt_s = max(self._next_attempt_s, regions.now_s() + _CHECK_PAUSE_S)
        if not found and (down := [each.name for each in sources[1:] if not each.is_up]):
            raise PostponedError(
                f"the clients wrote in region {down[0]}, which is not ready, and region "
                f"{target.name} may lack those writes"
            )
        if found is None:
            raise _UnconfirmableError(
                f"region {target.name} cannot confirm that it has the writes of region "
                f"{source.name}, because it does not replicate with that region"
            )
        if not found or regions.active is not source:
            raise PostponedError(f"region {target.name} has not caught up")
        with self._saved.alone():
            try:
                done = await hand_over(
                    regions, self._listener, target, has_writes, interrupts=interrupts
                )
            except PostponedError as error:
                self._back_off(error)
                raise
        _logger.info(
            "clients moved from region %s to region %s after a pause of %.2f s (interrupted "
            "requests: %d)",
            source.name,
            target.name,
            done.pause_s,
            done.interrupted_count,
        )
        return done

    def _back_off(self, error: PostponedError) -> None:
        backoff_s = _BACKOFF_S * (1 << min(self._vain_pause_count, _DOUBLINGS_MAX))
        self._vain_pause_count += 1
        self._blocked_count += isinstance(error, RequestsRunningError)
        self._next_attempt_s = self._regions.now_s() + backoff_s

    def _record_move(self) -> None:
        self._vain_pause_count = self._blocked_count = 0
        self._next_attempt_s = -math.inf
        regions, active = self._regions.regions, self._source.name
        used = {self._routing.active, *self._routing.earlier} - {active}
        earlier = [it.name for it in regions if it.name in used] if len(regions) > _PAIR else []
        self._update(replace(self._routing, active=active, waiting="", earlier=earlier))

    def _report_waiting(self, reason: str) -> None:
        self._follow_other_process()  # An outdated report would undo that process's failover.
        if reason and reason != self._routing.waiting:
            _logger.info("clients stay in region %s: %s", self._routing.active, reason)
        self._update(replace(self._routing, waiting=reason))

    def _update(self, routing: Routing) -> None:
        if routing != self._routing:
            self._routing = routing
            self._saved.write(routing)


class _UnconfirmableError(PostponedError):
    """Waiting does not help, because the region cannot tell whether it has the writes."""
