"""Schedules the comparison with another region (`rucket.service.geo.comparison`).

A comparison consists of two passes, one in each direction. Each region runs its own pass, and polls
the peer for the peer's requests and results. A pass begins:

- if there has been none, as in a new or newly upgraded region,
- when the interval has passed, or sooner if the last pass left differences,
- after a start, if the last pass is so old that the peer may have purged later tombstones,
- when an operator in either region requests it,
- when this region has received its own versions back, which a third region may lack,
- when any region has been removed or has lost data. That region may have sent its last changes to
  only some of its peers,
- when the peer reports a pass that began before this process did. The pass may describe a state
  that a rollback has undone.
"""

from __future__ import annotations

import logging
import math
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from rucket.jobs.regions.comparison_pass import (
    ComparisonPass,
    ReplicationBehindError,
)
from rucket.jobs.runner import Cycles, Job, StepResult, no_work
from rucket.model.errors import OperatingError, RegionRejectedError, RegionUnreachableError
from rucket.model.hlc import LOGICAL_BITS, physical_ms_of
from rucket.model.jobs.holds import Hold, HoldReason
from rucket.model.messages.comparison_messages import PassReport, PeerStatus, StatusQuery
from rucket.ports.jobs import JobCycle, JobName
from rucket.service.commits import new_commit_id
from rucket.service.geo.comparison import notes
from rucket.service.geo.comparison.reports import view_peer
from rucket.service.geo.comparison.responder import unavailability
from rucket.service.geo.membership.rejoining import record_empty_start
from rucket.service.geo.membership.unrecorded_changes import record_deleted_keys
from rucket.service.geo.progress.stream_notes import (
    FULL_SYNC,
    STREAM_PREFIX,
)
from rucket.service.geo.refetch.notes import record_peer_status
from rucket.state.regions.restore_notes import may_have_unrecorded_changes
from rucket.state.regions.returned_versions import RETURNED
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from rucket.jobs.regions.comparison_pass import ComparisonPorts
    from rucket.model.messages.comparison_messages import Trigger
    from rucket.observe.metrics.comparison_metrics import ComparisonMetrics
    from rucket.state.commands import StreamNote

_POLL_INTERVAL_S: Final = 1.0
_IDLE_POLL_INTERVAL_S: Final = 5.0
_OBSTACLE_GRACE_S: Final = 5.0
"""How long an obstacle must last before it is reported, which allows for a leader election."""

_REPEAT_S_MIN: Final = 5.0
_REPEAT_FACTOR: Final = 4
_MS_PER_S: Final = 1000

_logger = logging.getLogger(__name__)


class _Local(NamedTuple):
    """This region's state in one snapshot."""

    pair: notes.PairState
    trigger: Trigger
    applied_hlc: int
    is_filling: bool
    is_available: bool


class RegionComparison:
    """Compares this region with one peer."""

    def __init__(
        self, ports: ComparisonPorts, observer: ComparisonMetrics, interval_s: float
    ) -> None:
        self._ports = ports
        self._context = ports.context
        self._clock = ports.context.clock
        self._created_hlc = self._clock.wall_ms() << LOGICAL_BITS
        self._name = ports.peer.name
        self._observer = observer
        self._interval_s = interval_s
        self._repeat_s = _REPEAT_S_MIN
        self._pass: ComparisonPass | None = None
        self._peer: PeerStatus | None = None
        self._polled_at_s = -math.inf
        self._hold: Hold | None = None
        self._blocked: tuple[bytes, float] | None = None
        self._is_requested = False
        self._has_outdated_passes = False
        self._cycles = Cycles()

    def job(self) -> Job:
        """Returns the comparison job."""
        return Job(
            name=JobName.REGION_COMPARISON,
            part=self._name,
            step=self.step,
            unit="rows",
            leader_only=True,
            yields=True,
            retry_s=_POLL_INTERVAL_S,
            corruption_retry_s=_REPEAT_S_MIN,
            stand_by=self._stand_by,
            run_now=self._request,
            holds=lambda: () if self._hold is None else (self._hold,),
            cycles=lambda: self._cycles,
        )

    async def step(self) -> StepResult:
        """Polls the peer, and compares the next range if a pass is due.

        Raises:
            OperatingError: The local region cannot be read or written at the moment.
        """
        self._report_metrics()
        await notes.record_baseline(self._context)
        await record_empty_start(self._context)
        if not self._read().is_available:
            return StepResult(_POLL_INTERVAL_S)
        await self._record_triggers()
        try:
            result = await self._compare()
        except (ReplicationBehindError, RegionUnreachableError, RegionRejectedError) as error:
            is_behind = isinstance(error, ReplicationBehindError)
            reason = HoldReason.REGION_BEHIND if is_behind else HoldReason.REGION_UNAVAILABLE
            self._hold = Hold(reason, f"the comparison cannot continue: {error}")
            await self._record_obstacle(error)
            return StepResult(_POLL_INTERVAL_S)
        except OperatingError as error:
            await self._record_obstacle(error)
            raise
        self._blocked = self._hold = None
        await self._update(obstacle=None)
        return result

    def _request(self) -> None:
        self._is_requested = True

    def _stand_by(self) -> None:
        self._pass = self._blocked = None
        self._report_metrics()

    def _report_metrics(self) -> None:
        with self._context.index.snapshot() as snapshot:
            view = view_peer(snapshot, self._context.settings, self._name)
        differences = {"unrepaired": view.unrepaired, "undecided": view.undecided}
        self._observer.compared(self._name, view.result, view.compared_ms, differences)
        if view.compared_ms and (last := self._read().pair.outbound) is not None:
            due_ms = last.finished_ms + round(self._pause_s(last) * _MS_PER_S)
            cycle = JobCycle(view.compared_ms, str(view.result))
            self._cycles = Cycles(cycle, due_ms if self._pass is None else None)

    def _read(self) -> _Local:
        with self._context.index.snapshot() as snapshot:
            return _Local(
                notes.PAIRS[self._name].read(snapshot),
                notes.TRIGGER.read(snapshot),
                applied_position(snapshot)[1],
                FULL_SYNC.exists(snapshot, STREAM_PREFIX + self._name),
                not unavailability(snapshot, self._context.settings.region),
            )

    async def _update(self, *other_notes: StreamNote, **fields: Any) -> None:
        """Commits changed fields of the pair's state, together with other notes."""
        stored = self._read().pair
        changed = msgspec.structs.replace(stored, **fields)
        if changed != stored or other_notes:
            note = notes.PAIRS[self._name].update(changed)
            await notes.commit_notes(self._context, note, *other_notes)

    # --- Reasons to compare

    async def _record_triggers(self) -> None:
        pair, regions = self._read().pair, self._context.settings.other_regions
        if removed := sorted(set(pair.regions) - set(regions)):
            await self._record_loss(f"{', '.join(removed)} left the deployment", regions=regions)
        incarnation = pair.incarnation or new_commit_id(self._context)
        requests = [notes.trigger_note(self._context)] if self._is_requested else []
        await self._update(*requests, incarnation=incarnation, regions=regions)
        self._is_requested = False

    async def _record_loss(self, reason: str, **fields: Any) -> None:
        _logger.info("comparing with all other regions, because %s", reason)
        self._pass = None
        await self._update(*notes.loss_notes(self._context), **fields)

    async def _poll_peer(self) -> PeerStatus:
        pair = self._read().pair
        known_hlc = 0 if pair.inbound is None else pair.inbound.sender_hlc
        query = StatusQuery(known_hlc, reads_data_status=True)
        incarnation, status = await self._ports.query(query, PeerStatus)
        await record_peer_status(self._context, self._name, status.data)
        is_emptied = pair.peer_incarnation not in (b"", incarnation)
        is_restored = status.report_hlc < known_hlc or (
            self._peer is not None and status.applied_number < self._peer.applied_number
        )
        if is_emptied or is_restored:
            await self._record_loss(
                f"region {self._name} has lost data",
                peer_incarnation=incarnation,
                inbound=None,
            )
        else:
            # The peer's report may describe data that this region has since lost.
            report = status.report
            is_valid = report is not None and report.receiver_incarnation == pair.incarnation
            inbound = report if is_valid else pair.inbound
            # A disk snapshot keeps the incarnation, so an earlier pass may predate a rollback.
            is_recent = inbound is not None and inbound.receiver_hlc >= self._created_hlc
            if is_valid and not is_recent and not self._has_outdated_passes:
                await self._record_loss(
                    f"this region may have lost data that region {self._name} has compared"
                )
                self._has_outdated_passes = True
            await self._update(peer_incarnation=incarnation, inbound=inbound)
            if inbound is not None and inbound.is_clean and is_recent and status.horizon:
                await notes.extend_horizon(self._context, status.horizon)
        self._peer, self._polled_at_s = status, self._clock.monotonic_s()
        return status

    def _is_due(self, local: _Local, peer: PeerStatus) -> bool:
        last = local.pair.outbound
        if last is None or last.trigger_ids != (local.trigger.id, peer.trigger.id):
            return True
        if self._has_returned_versions(last):
            return True
        if not local.pair.covers_purges(physical_ms_of(self._created_hlc), self._clock.wall_ms()):
            return True
        return abs(self._clock.wall_ms() - last.finished_ms) >= self._pause_s(last) * _MS_PER_S

    def _pause_s(self, last: PassReport) -> float:
        return self._interval_s if last.is_clean else min(self._repeat_s, self._interval_s)

    def _has_returned_versions(self, last: PassReport) -> bool:
        merged_hlc = self._context.index.read(RETURNED.read).merged_hlc
        if len(self._context.settings.other_regions) == 1 or merged_hlc <= last.sender_hlc:
            return False
        # A pass would have to be repeated if versions were still arriving.
        return abs(self._clock.wall_ms() - physical_ms_of(merged_hlc)) >= _REPEAT_S_MIN * _MS_PER_S

    # --- Passes

    async def _compare(self) -> StepResult:
        is_poll_due = self._clock.monotonic_s() - self._polled_at_s >= _POLL_INTERVAL_S
        if self._pass is not None and is_poll_due:
            await self._poll_peer()  # This discards the pass if the peer has lost data.
        if self._pass is None:
            peer = await self._poll_peer()
            if not self._is_due(self._read(), peer):
                return no_work(_POLL_INTERVAL_S, _IDLE_POLL_INTERVAL_S)
            if self._context.index.read(may_have_unrecorded_changes):
                await record_deleted_keys(self._context)
            self._pass = self._begin(self._read(), peer)
        current = self._pass
        if self._read().is_filling:
            self._pass = None
            raise ReplicationBehindError(f"waiting for the full sync of region {self._name}")
        count = 0 if current.is_finished else await current.advance()
        if current.is_finished:
            await self._finish(current)
        return StepResult(0.0, count)

    def _begin(self, local: _Local, peer: PeerStatus) -> ComparisonPass:
        last, now_ms = local.pair.outbound, self._clock.wall_ms()
        # A decision applies once, and only where the operator was shown undecided versions.
        resolutions = [
            trigger.resolution
            for trigger in (local.trigger, peer.trigger)
            if last is not None and last.undecided_count and trigger.id not in last.trigger_ids
            if trigger.resolution is not None and now_ms < trigger.resolution.expires_ms
        ]
        trigger_ids = local.trigger.id, peer.trigger.id
        is_requested = last is None or last.trigger_ids != trigger_ids
        if is_requested:
            self._repeat_s = _REPEAT_S_MIN
        report = PassReport(
            local.applied_hlc, peer.applied_hlc, local.pair.peer_incarnation, trigger_ids
        )
        return ComparisonPass(self._ports, report, resolutions, logs_gaps=is_requested)

    async def _finish(self, finished: ComparisonPass) -> None:
        report = msgspec.structs.replace(finished.report, finished_ms=self._clock.wall_ms())
        # Further regions may have the deleted versions. The new request retains a local decision,
        # which some peers may not have read yet.
        again = notes.trigger_note(self._context, self._read().trigger.resolution)
        requests = [again] if finished.has_deleted else []
        await self._update(*requests, outbound=report, obstacle=None)
        self._pass = None
        longer_s = min(_REPEAT_FACTOR * self._repeat_s, self._interval_s)
        self._repeat_s = _REPEAT_S_MIN if report.is_clean else longer_s
        self._observer.repaired(self._name, report.repaired_count)
        _logger.log(
            logging.INFO if report.is_clean else logging.WARNING,
            "compared %d rows with region %s: %d repaired, %d not repaired, %d undecided",
            report.compared_count,
            self._name,
            report.repaired_count,
            report.unrepaired_count,
            report.undecided_count,
        )

    async def _record_obstacle(self, error: Exception) -> None:
        local, now_s = self._read(), self._clock.monotonic_s()
        self._polled_at_s = -math.inf
        if self._blocked is None or self._blocked[0] != local.trigger.id:
            self._blocked = local.trigger.id, now_s
        if now_s - self._blocked[1] < _OBSTACLE_GRACE_S:
            return
        stored, cause = local.pair.obstacle, (str(error), local.trigger.id)
        if stored is None or (stored.reason, stored.trigger_id) != cause:
            is_failure = isinstance(error, OperatingError)
            obstacle = notes.Obstacle(*cause, is_failure, local.applied_hlc)
            await self._update(obstacle=obstacle)
