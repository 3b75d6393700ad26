"""Opens a closed region to clients once it has caught up (`rucket.state.regions.serving`).

::

    each peer:   responds ──> ends its full sync ──> delivers a barrier ──┐
    all peers:   open <── grants work <── readmission <── comparison <────┘

A peer delivers its changes whether or not it serves clients itself, so regions that are all closed
cannot wait for each other. An absent peer may hold the only current data. The region therefore
waits for that peer, unless another peer serves clients. It then knows as much as that peer.

A peer that has declared this region away must readmit it, as
`rucket.service.geo.membership.absences` describes. An absent peer has probably made the same
declaration. That peer is then left out only if it is away itself. The same holds for a peer that
refuses this region, because a peer does not wait for a region that it does not list.

A backfill from its only peer completes a new region. In all other cases, only a comparison finds
the changes that this region has made and lost, and the deleted versions that it has kept or
received.
"""

from __future__ import annotations

import enum
import logging
import math
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rucket.jobs.runner import Job, StepResult, no_work
from rucket.model.errors import OperatingError, RegionRejectedError
from rucket.model.jobs.holds import Hold, HoldReason
from rucket.model.messages.region_messages import BARRIER, Batch
from rucket.ports.index import Table
from rucket.ports.jobs import JobName
from rucket.service.commits import store_notes
from rucket.service.geo.comparison import notes as comparison
from rucket.service.geo.membership.closing import (
    PeerReport,
    check_report,
    close_region,
    open_region,
)
from rucket.service.geo.progress.watermarks import has_reported_progress, received_position
from rucket.service.geo.sending.peers import RESPONSE_TIMEOUT_S
from rucket.state.grants.pending_grants import pending_grants
from rucket.state.regions.serving import (
    ACKNOWLEDGED,
    CLOSURE,
    FIRST_DEPLOYMENT,
    STREAM,
    WAITS,
    Reason,
)
from rucket.state.rules.bucket_merging import joined_region_name

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.model.messages.region_messages import RegionHandshake
    from rucket.ports.index import Snapshot
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext
    from rucket.state.regions.serving import Closure


_OPEN_POLL_S: Final = 1.0
_POLL_S_MIN: Final = 0.1
_POLL_S_MAX: Final = 1.0
_QUICK_POLLS_S: Final = 20.0
_CALL_TIMEOUT_S: Final = 10.0
_BARRIER_INTERVAL_S: Final = 5.0
_JOIN_S_MAX: Final = 3.0
_GRANT_WAIT_S_MAX: Final = 10.0
_OVERRIDE: Final = "`rucket geo serve --yes`"

_logger = logging.getLogger(__name__)


class _Stage(enum.Enum):
    ABSENT = enum.auto()
    """The peer does not respond, or refuses this region."""

    UNJOINED = enum.auto()
    SENDING = enum.auto()
    ARRIVED = enum.auto()
    """This region has every change that the peer had acknowledged when its full sync ended."""


@dataclass(slots=True)
class _Peer:
    """What is known about a peer during one closure.

    Attributes:
        handshake: The peer's last response.
        absent_since_s: When the peer began to be absent or unjoined.
        is_refusing: Whether the peer is running and refuses this region. It may not list it yet.
        has_skipped: Whether the peer may have made changes without this region after the barrier.
        ends_absence_ms: The peer's declaration that the next barrier ends.
    """

    wait: str = ""
    stage: _Stage = _Stage.SENDING
    handshake: RegionHandshake | None = None
    absent_since_s: float = math.inf
    barrier_hlc: int = 0
    barrier_sent_s: float = -math.inf
    may_have_old_state: bool = False
    is_refusing: bool = False
    has_skipped: bool = False
    ends_absence_ms: int = 0

    @property
    def is_source(self) -> bool:
        """Whether this region has the changes of this peer, and this peer serves clients."""
        is_serving = self.handshake is not None and not self.handshake.is_catching_up
        return self.stage is _Stage.ARRIVED and is_serving

    @property
    def absences(self) -> Mapping[str, int]:
        """The regions that this peer has declared away."""
        return (self.handshake and self.handshake.absences) or {}


class RegionOpening:
    """Follows the catch-up with all peers.

    Args:
        regions: Each peer, with threads that only this job uses.
    """

    def __init__(
        self, context: ServiceContext, regions: Mapping[str, tuple[PeerRegion, Tasks]]
    ) -> None:
        self._context = context
        self._now_s = context.clock.monotonic_s
        self._regions = regions
        self._is_deciding = False
        self._begin(None)

    def _begin(self, closure: Closure | None, reports: tuple[int, ...] = ()) -> None:
        self._closure, self._reports = closure, reports
        self._was_away = closure is not None and closure.reason == Reason.OUTDATED
        self._peers = {name: _Peer() for name in self._regions}
        self._begun_s, self._caught_up_s = self._now_s(), math.inf
        self._compared_peers: object = None
        self._trigger_hlc = 0

    def jobs(self) -> list[Job]:
        """Returns one job for each peer, so that a silent peer does not delay the others."""
        return [
            Job(
                name=JobName.REGION_REPLICATION,
                part=f"{name} catch-up",
                step=partial(self.step, name),
                leader_only=True,
                retry_s=_POLL_S_MAX,
                corruption_retry_s=_POLL_S_MAX,
                stand_by=partial(self._begin, None),
                holds=partial(self._holds, name),
            )
            for name in self._regions
        ]

    def _holds(self, name: str) -> list[Hold]:
        wait = self._peers[name].wait
        return [Hold(HoldReason.CATCHING_UP, wait)] if wait else []

    async def step(self, name: str) -> StepResult:
        """Polls one peer, and opens the region if nothing else is missing.

        Raises:
            OperatingError: The local region cannot be read or written at the moment.
        """
        index = self._context.index
        closure, reports = index.read(self._read_closure)
        if (closure, reports) != (self._closure, self._reports):
            self._begin(closure, reports)
        if not index.read(joined_region_name):
            is_starting = self._now_s() - self._begun_s < _QUICK_POLLS_S
            return no_work(_POLL_S_MIN if is_starting else _OPEN_POLL_S)
        if closure is None or closure.reason == Reason.RESTORING:
            return no_work(_OPEN_POLL_S)
        peer = self._peers[name]
        await self._poll(name, peer, closure)
        if peer is self._peers[name] and not self._is_deciding:
            self._is_deciding = True
            try:
                await self._decide(closure)
            finally:
                self._is_deciding = False
        is_recent = self._now_s() - self._begun_s < _QUICK_POLLS_S
        return StepResult(_POLL_S_MIN if is_recent else _POLL_S_MAX, is_working=True)

    def _read_closure(self, snapshot: Snapshot) -> tuple[Closure | None, tuple[int, ...]]:
        """Returns the closure, and the peers' reports. A new report restarts the catch-up."""
        reports = tuple(ACKNOWLEDGED[name].read(snapshot) for name in self._regions)
        return CLOSURE.read(snapshot), reports

    # --- One peer

    async def _poll(self, name: str, peer: _Peer, closure: Closure) -> None:
        context, local = self._context, self._context.settings.region
        region, _ = self._regions[name]
        # A position that arrives during the handshake could conceal that this region has lost data.
        received = context.index.read(partial(received_position, region=name))
        started_s = self._now_s()
        try:
            handshake = await self._call(name, region.handshake, local)
            if handshake.region != name:
                raise OperatingError(f"its address leads to region {handshake.region}")  # noqa: TRY301 -- like any other failed call
            is_following = has_reported_progress(received, handshake, local)
            # A peer that has been rolled back may have lost the barrier.
            is_due = started_s - peer.barrier_sent_s > _BARRIER_INTERVAL_S
            if is_following and is_due and peer.stage is not _Stage.ARRIVED:
                barrier = Batch(local, (), (BARRIER,), ends_absence_ms=peer.ends_absence_ms)
                response = await self._call(name, region.send_changes, barrier)
                peer.barrier_hlc = peer.barrier_hlc or response.barrier_hlc
                peer.barrier_sent_s = started_s
        except (OperatingError, TimeoutError) as error:
            wait = (
                f"region {name} is unavailable ({str(error) or 'timed out'}), and may have data "
                f"that this region lacks. Start that region. If it has no data or is lost, run "
                f"{_OVERRIDE}"
            )
            peer.is_refusing = isinstance(error, RegionRejectedError)
            self._mark_absent(peer, _Stage.ABSENT, wait, started_s)
            return
        if not handshake.joined_as:
            # A region without data joins by itself.
            wait = f"region {name} has not joined yet"
            is_late = (
                peer.stage is _Stage.UNJOINED and started_s - peer.absent_since_s > _JOIN_S_MAX
            )
            if is_late and not handshake.is_catching_up:
                wait = f"region {name} has its own data. Run `rucket geo join` in that region"
            self._mark_absent(peer, _Stage.UNJOINED, wait, started_s)
            return
        await check_report(context, PeerReport(name, 0, handshake.outdated_hlc))
        peer.handshake, peer.absent_since_s = handshake, math.inf
        if local in peer.absences:
            self._was_away = True
            peer.has_skipped |= peer.absences[local] != peer.ends_absence_ms
        was_closed = handshake.is_catching_up or handshake.caught_up_ms > closure.closed_ms
        peer.may_have_old_state |= was_closed and handshake.catch_up_reason != Reason.NEW
        if peer.stage is _Stage.ARRIVED:
            return
        if is_following and 0 < peer.barrier_hlc <= handshake.told[local]:
            peer.stage, peer.wait = _Stage.ARRIVED, ""
            return
        missing = "latest changes" if is_following else "full sync"
        peer.stage = _Stage.SENDING
        peer.wait = (
            f"region {name} has not finished sending its {missing}. Run `rucket geo status` there"
        )

    def _mark_absent(self, peer: _Peer, stage: _Stage, wait: str, since_s: float) -> None:
        is_new = peer.stage not in (stage, _Stage.ARRIVED)
        peer.absent_since_s = since_s if is_new else min(peer.absent_since_s, since_s)
        if peer.stage is not _Stage.ARRIVED:
            peer.stage, peer.wait = stage, wait

    async def _call[T](self, name: str, method: Callable[[Any], T], argument: object) -> T:
        _, tasks = self._regions[name]
        return await tasks.within(_CALL_TIMEOUT_S, tasks.run_blocking(method, argument))

    # --- All peers

    async def _decide(self, closure: Closure) -> None:
        context, peers = self._context, self._peers
        missing = [each for each in peers.values() if each.stage is not _Stage.ARRIVED]
        is_first = closure.reason == Reason.NEW and context.index.read(FIRST_DEPLOYMENT.exists)
        is_assumed = is_first and all(each.stage is _Stage.ABSENT for each in missing)
        has_source = any(each.is_source for each in peers.values())
        are_gone = all(self._now_s() - each.absent_since_s > RESPONSE_TIMEOUT_S for each in missing)
        may_leave_out = has_source and are_gone and self._may_leave_out_missing()
        is_complete = not missing or is_assumed or may_leave_out
        has_gaps = bool(missing) and not is_assumed
        if not (is_complete and await self._is_compared(closure, has_gaps=has_gaps)):
            self._caught_up_s = math.inf
        elif peers is self._peers and self._is_readmitted() and self._have_grants_settled():
            await self._open(closure, is_assumed=bool(missing) and is_assumed)
            return
        await self._record_waits()

    def _may_leave_out_missing(self) -> bool:
        """Returns whether no missing peer can be making changes without this region."""
        sources = [each.handshake for each in self._peers.values() if each.is_source]
        if all(each and each.absences is None for each in sources):
            return True  # Release 0.7.0 never waits for a region.
        blocking = {
            name: peer
            for name, peer in self._peers.items()
            if peer.stage is not _Stage.ARRIVED
            and (self._was_away or peer.is_refusing)
            and not self._is_away(name)
        }
        for name, peer in blocking.items():
            problem, remedy = "is unavailable", "Restore the connection"
            if peer.is_refusing:
                problem, remedy = "refuses requests", "Check geo.regions there"
            peer.wait = (
                f"region {name} {problem}, and may still make changes without this region. "
                f"{remedy}. If that region is down, run `rucket geo away {name}` in a region that "
                "serves clients"
            )
        return not blocking

    def _is_away(self, name: str) -> bool:
        return any(name in each.absences for each in self._peers.values() if each.is_source)

    def _is_readmitted(self) -> bool:
        """Starts a second barrier in each peer that has skipped this region, if there is one."""
        local, is_readmitted = self._context.settings.region, True
        for name, peer in self._peers.items():
            if peer.stage is _Stage.ARRIVED and (peer.has_skipped or local in peer.absences):
                peer.stage, peer.barrier_hlc, peer.barrier_sent_s = _Stage.SENDING, 0, -math.inf
                peer.has_skipped, peer.ends_absence_ms = False, peer.absences.get(local, 0)
                peer.wait = f"region {name} has not readmitted this region yet"
                is_readmitted = False
        return is_readmitted

    async def _open(self, closure: Closure, *, is_assumed: bool) -> None:
        context, reports = self._context, self._reports
        if context.index.read(self._read_closure) != (closure, reports):
            return
        absent = {
            name: not is_assumed
            for name, peer in self._peers.items()
            if peer.stage is not _Stage.ARRIVED and (is_assumed or self._is_away(name))
        }
        await open_region(context, closure, absent, is_settled=not is_assumed)
        self._begin(None)
        if context.index.read(self._read_closure)[1] != reports:
            await close_region(context, Reason.OUTDATED)  # A report has raced with the opening.

    async def _is_compared(self, closure: Closure, *, has_gaps: bool) -> bool:
        """Starts a comparison if one is needed, and returns whether it permits the opening."""
        peers = self._peers
        has_old_state = any(each.may_have_old_state for each in peers.values())
        # One of several peers may have been rolled back without knowing it yet.
        is_mixed = len(peers) > 1 and self._context.index.read(_has_buckets)
        if closure.reason == Reason.NEW and not (has_old_state or has_gaps or is_mixed):
            return True
        compared = {
            name: each.handshake
            for name, each in peers.items()
            if each.stage is _Stage.ARRIVED and each.handshake and _must_compare(each.handshake)
        }
        # A peer that stands in for an absent peer must be compared with its complete data.
        standing = {name: has_gaps and peers[name].is_source for name in compared}
        if standing != self._compared_peers and compared:
            trigger = comparison.trigger_note(self._context)
            self._trigger_hlc = await comparison.commit_notes(self._context, trigger)
            self._compared_peers = standing
        waits = {name: self._comparison_wait(closure, each) for name, each in compared.items()}
        has_source = any(peers[name].is_source and not waits[name] for name in waits)
        for name, peer in peers.items():
            if peer.stage is _Stage.ARRIVED:
                is_gone = self._now_s() - peer.absent_since_s > RESPONSE_TIMEOUT_S
                peer.wait = "" if is_gone and has_source else waits.get(name, "")
        return not any(peers[name].wait for name in compared)

    def _comparison_wait(self, closure: Closure, handshake: RegionHandshake) -> str:
        name = handshake.region
        state = self._context.index.read(comparison.PAIRS[name].read)
        if not (state.inbound and state.outbound) or state.compared_hlc < self._trigger_hlc:
            cause = f" ({state.obstacle.reason})" if state.obstacle else ""
            return f"the comparison with region {name} has not finished{cause}"
        if state.inbound.unrepaired_count:
            return (
                f"some changes from region {name} could not be repaired here "
                f"({state.inbound.reason}). Fix the cause and run `rucket geo verify`, or run "
                f"{_OVERRIDE}"
            )
        # If that region was closed too, neither region has a better claim to be current.
        is_current = not handshake.is_catching_up and handshake.caught_up_ms <= closure.closed_ms
        if state.outbound.undecided_count and is_current:
            return (
                f"this region has versions that region {name} may have deleted long ago. List "
                "them with `rucket geo verify`, and keep or delete them with `rucket geo resolve`"
            )
        return ""

    def _have_grants_settled(self) -> bool:
        """Waits briefly for the reports that release grants. A lost grant would never settle."""
        self._caught_up_s = min(self._caught_up_s, self._now_s())
        has_pending = self._context.index.read(partial(pending_grants, limit=1))
        return not has_pending or self._now_s() - self._caught_up_s > _GRANT_WAIT_S_MAX

    async def _record_waits(self) -> None:
        with self._context.index.snapshot() as snapshot:
            changed = {
                name: peer.wait
                for name, peer in self._peers.items()
                if peer.wait != WAITS[name].read(snapshot)
            }
        if changed:
            notes = (WAITS[name].update(wait) for name, wait in changed.items())
            await store_notes(self._context, STREAM, *notes)
        for wait in filter(None, changed.values()):
            _logger.info("this region serves no clients yet, because %s", wait)


def _has_buckets(snapshot: Snapshot) -> bool:
    return bool(snapshot.scan(Table.BUCKETS, b"", None, 1))


def _must_compare(handshake: RegionHandshake) -> bool:
    """A peer that is being backfilled cannot be compared until it has all data."""
    return not (handshake.is_catching_up and handshake.catch_up_reason == Reason.NEW)
