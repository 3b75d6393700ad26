"""Sends permission changes to another region ahead of the replication stream.

The lane follows the log with its own position, thread and connection, and never carries object
bytes. It tells the receiver what each change must follow and how far the stream has come, so the
receiver can apply restrictions at once and keep grants pending (`rucket.state.grants.ordering`).

The stream still sends every change. The lane therefore skips whatever it cannot deliver for good,
and only the stream reports the state of the link.
"""

from __future__ import annotations

import logging
import math
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.jobs.regions.removals import gap_of
from rucket.jobs.regions.restrictions.outbox import Outbox
from rucket.jobs.regions.withholding import supported_changes
from rucket.jobs.runner import Job, StepResult, no_work
from rucket.model.errors import OperatingError, RegionRejectedError, RegionUnreachableError
from rucket.model.grant_order import DeliveryProgress
from rucket.model.hlc import LOGICAL_BITS
from rucket.model.messages.region_messages import PROTOCOL_VERSION, Result
from rucket.model.records import StreamPosition
from rucket.ports.jobs import JobName
from rucket.service.geo.permissions.grant_order import (
    delivery_report,
    forget_removed_regions,
    grants_waiting_for,
    late_losses,
    may_lack_removals,
)
from rucket.service.geo.progress.stream_notes import (
    LANE_PROGRESS,
    MISSED_ACLS,
    LaneProgress,
)
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.state.changes import BucketChange, VersionChange
from rucket.state.regions.removals import last_removal_hlc
from rucket.state.rows import applied_position
from rucket.state.rules.bucket_merging import joined_region_name
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.jobs.regions.ports import StreamPorts
    from rucket.jobs.regions.removals import Gap, RemovalsAhead
    from rucket.jobs.regions.restrictions.outbox import Origin
    from rucket.model.grant_order import GrantOrder, PendingSummary
    from rucket.model.jobs.holds import Hold
    from rucket.model.messages.region_messages import Batch
    from rucket.ports.index import Snapshot
    from rucket.state.changes import Change

_CHANGES_PER_MESSAGE: Final = 200
_POLL_S: Final = 0.05
_RETRY_S: Final = 0.5
_REPORT_S: Final = 1.0
_URGENT_REPORT_S: Final = 0.1
_REMOVAL_REPORT_S: Final = 0.25
_GRANT_POLL_S: Final = 0.5
"""The interval of reports while removals are undelivered. Responses reveal pending grants."""

_REFRESH_S: Final = 5.0
"""The interval of handshakes, of unchanged reports, and of commits of the position."""

_LIST_INTERVAL_S: Final = 1.0
_HEAD_START_S_MAX: Final = 2.0
_HEAD_START_POLL_S: Final = 0.005
_ANNOUNCEMENT_WAIT_S_MAX: Final = 0.5

_logger = logging.getLogger(__name__)


class RestrictionLane:
    """Sends the permission changes of this region to one other region.

    Args:
        ports: Ports that the replication stream does not share.

    Attributes:
        stream_progress: Returns what the running stream has delivered, if it knows.
        removals: Runs while the other region has pending grants that may wait for removals, or
            serves a version whose changed ACL the lane could not send.
    """

    def __init__(self, ports: StreamPorts) -> None:
        self._ports = ports
        self.removals: RemovalsAhead | None = None
        self._gap: Gap = None
        self._is_backfilling = self._has_late_losses = False
        self._removal_hlc = 0
        self._missed_acl_hlc = self._stored_acl_hlc = 0  # See `MISSED_ACLS`.
        self._now_s = ports.gateway.clock.monotonic_s
        self.stream_progress: Callable[[], DeliveryProgress | None] = lambda: None
        self._outbox: Outbox | None = None
        self._saved: LaneProgress | None = None
        self._peer_version = self._epoch_hlc = 0
        self._peer_grants: PendingSummary | None = None
        self._reported: GrantOrder | None = None
        self._lost: StreamPosition | None = None
        self._started_hlc = ports.gateway.clock.wall_ms() << LOGICAL_BITS
        self._rescanned: tuple[int, int] | None = None
        self._sent_number = self._needed_hlc = self._page_hlc = 0
        self._holds: list[Hold] = []
        self._listed_at_s = -math.inf
        self._handshake_at_s = self._sent_at_s = self._saved_at_s = self._retry_at_s = -math.inf

    def job(self) -> Job:
        """Returns the lane's job, which an operator pauses together with the stream.

        Its holds are the grants in this region that wait for changes from the other region.
        """
        return Job(
            name=JobName.REGION_REPLICATION,
            part=f"{self._ports.other.name} restrictions",
            step=self.step,
            leader_only=True,
            retry_s=_RETRY_S,
            corruption_retry_s=_RETRY_S,
            stand_by=self.reset,
            holds=lambda: self._holds,
        )

    def reset(self) -> None:
        """Discards in-memory progress, because another node may advance the stored position."""
        self._outbox = self._reported = self._rescanned = None
        self._holds = []
        self._handshake_at_s = -math.inf
        self._reset_removals()

    def _reset_removals(self) -> None:
        if self.removals is not None:
            self.removals.reset()

    async def wait_until_ahead(self) -> bool:
        """Waits briefly until the lane has sent all current changes to identities and buckets.

        A grant that the stream delivers first is pending until the lane's report arrives, so a
        client would see the new setting a moment before it works. Returns whether the lane is
        ahead.
        """
        context = self._ports.gateway
        applied, _ = context.index.read(applied_position)
        deadline_s = self._now_s() + _HEAD_START_S_MAX
        while self._outbox and self._sent_number < applied and self._now_s() < deadline_s:
            await context.tasks.sleep(_HEAD_START_POLL_S)
        return self._sent_number >= applied

    async def step(self) -> StepResult:
        """Sends the next changes.

        Raises:
            OperatingError: The local region cannot be read or written at the moment.
        """
        if self._outbox is None or self._has_late_losses:
            await forget_removed_regions(self._ports.gateway)
            self._has_late_losses = False
        if self._outbox is None:
            self._outbox = self._ports.gateway.index.read(self._load)
        if (outbox := self._outbox) is None:
            return StepResult(_POLL_S)
        found = await self._ports.tasks.run_blocking(self._read, outbox, self.stream_progress())
        has_read, report = found
        if report is None:
            self.reset()
            return StepResult(_POLL_S)
        report, has_sent = self._with_removals(report, outbox), False
        if self._now_s() >= self._retry_at_s:
            try:
                has_sent = await self._send(outbox, report)
            except (RegionUnreachableError, RegionRejectedError) as error:
                _logger.debug("restrictions for region %s: %s", self._ports.other.name, error)
                # The lane keeps reading the log, so that it is up to date when the link returns.
                self._retry_at_s, self._handshake_at_s = self._now_s() + _RETRY_S, -math.inf
                self._reset_removals()
        if not outbox.has_settings:
            self._sent_number = outbox.position.sequence_number
        # A commit that hangs must not delay a queued change.
        if outbox.is_empty:
            await self._save(outbox, report)
        if has_read or has_sent:
            return StepResult(0.0)
        if not outbox.is_empty or self._needs_removals(report):
            return StepResult(_POLL_S, is_working=True)
        report_at_s = self._sent_at_s + self._report_interval_s(report)
        return no_work(_POLL_S, report_at_s - self._now_s())

    @property
    def _has_peer_grants(self) -> bool:
        return self._peer_grants is not None and self._peer_grants.count > 0

    def _lacks_removals(self, report: GrantOrder) -> bool:
        """Returns whether a grant in the other region would have to wait for a later report."""
        return report.progress.removals_hlc() < self._removal_hlc

    def _needs_removals(self, report: GrantOrder) -> bool:
        """Returns whether removals must overtake the stream."""
        if self.removals is None or self._is_backfilling or not self._lacks_removals(report):
            return False
        return self._has_peer_grants or report.progress.removals_hlc() < self._missed_acl_hlc

    def _with_removals(self, report: GrantOrder, outbox: Outbox) -> GrantOrder:
        """Adds the progress of the removals that have overtaken the stream, and sends more."""
        if self._is_backfilling:
            report = msgspec.structs.replace(report, progress=DeliveryProgress(0))
        if self.removals is None:
            return report
        if self._is_backfilling or self.removals.gap != self._gap:
            self.removals.reset(self._gap)
        if (ahead := self.removals.progress) is not None:
            # As in `_read`, a progress record must not cause another report.
            ahead = msgspec.structs.replace(ahead, hlc=min(ahead.hlc, outbox.moved_hlc))
            progress = msgspec.structs.replace(report.progress, removals=ahead)
            report = msgspec.structs.replace(report, progress=progress)
        self.removals.update(is_wanted=self._needs_removals(report))
        return report

    def _load(self, snapshot: Snapshot) -> Outbox | None:
        """Returns None until the stream has begun, which first sends all identities anyway."""
        ports = self._ports
        position = stream_position(snapshot, ports.stream)
        if position is None or not joined_region_name(snapshot):
            return None
        note = LANE_PROGRESS.encoded(snapshot, ports.stream)
        progress = LaneProgress(position, position.hlc)
        self._saved = LANE_PROGRESS.codec.decode(note) if note else progress
        self._peer_grants = self._saved.peer_grants
        self._stored_acl_hlc = MISSED_ACLS.read(snapshot, ports.stream)
        self._missed_acl_hlc = max(self._missed_acl_hlc, self._stored_acl_hlc)
        return Outbox(ports.index, ports.log, self._saved)

    def _read(
        self, outbox: Outbox, recent: DeliveryProgress | None
    ) -> tuple[bool, GrantOrder | None]:
        if recent is not None:
            # Storing a report adds a progress record, which must not cause another report.
            recent = msgspec.structs.replace(recent, hlc=min(recent.hlc, outbox.moved_hlc))
        with self._ports.index.snapshot() as snapshot:
            report = delivery_report(snapshot, self._ports.stream, recent)
            self._gap = gap_of(snapshot, self._ports.stream)
            self._removal_hlc = last_removal_hlc(snapshot, "")
            if outbox.may_miss_acls:
                self._missed_acl_hlc, outbox.may_miss_acls = self._removal_hlc, False
            has_third_region = len(self._ports.gateway.settings.other_regions) > 1
            self._is_backfilling = has_third_region and may_lack_removals(
                snapshot, self._ports.stream
            )
            self._epoch_hlc = authorization_epoch(snapshot)
            if self._now_s() - self._listed_at_s >= _LIST_INTERVAL_S:
                self._holds = grants_waiting_for(snapshot, self._ports.other.name)
                peers = self._ports.gateway.settings.other_regions
                self._has_late_losses = bool(late_losses(snapshot, peers))
                self._listed_at_s = self._now_s()
        if self._gap is not None and self._gap != self._rescanned:
            # The other region may have lost what the lane has sent.
            self._rescanned = self._gap
            outbox.rescan(self._gap[0])
        return outbox.collect(), report

    async def _send(self, outbox: Outbox, report: GrantOrder) -> bool:
        """Sends one message if there is any news. Returns whether changes were delivered."""
        ports, queued = self._ports, outbox.peek(_CHANGES_PER_MESSAGE)
        await self._refresh_handshake(outbox)
        has_news = self._now_s() - self._sent_at_s >= self._report_interval_s(report)
        if not queued and not has_news:
            return False
        changes = supported_changes(list(queued), self._peer_version)
        # The receiver knows whether a deleted and recreated bucket has been deleted there yet.
        current = [BucketChange(c.name) if isinstance(c, BucketChange) else c for c in changes]
        page_hlc = self._page_hlc
        sent = await ports.tasks.run_blocking(
            partial(ports.outgoing.build_batch, current, with_data=False, lane_page_hlc=page_hlc)
        )
        sources = set(sent.sources)
        outbox.may_miss_acls |= any(
            isinstance(change, VersionChange) and change.acl is not None and source not in sources
            for source, change in enumerate(current[: sent.change_count])
        )
        # The batch comes from the index, which can be far ahead of the lane's position.
        announced = await ports.tasks.run_blocking(self._applied) if queued else None
        if announced is not None and self._lost is None:
            # The other region may store the announcement although this process never sees the
            # response.
            outbox.announced_hlc = max(outbox.announced_hlc, announced.hlc)
        # A revocation must be sent even if this region cannot commit. `_save` tries again.
        with suppress(OperatingError, TimeoutError):
            await ports.gateway.tasks.within(
                _ANNOUNCEMENT_WAIT_S_MAX, self._store_announcement(outbox)
            )
        progress = msgspec.structs.replace(report.progress, announced=announced)
        order = msgspec.structs.replace(
            report,
            progress=progress,
            lost=self._lost,
            resumed_hlc=self._started_hlc if self._lost else 0,
        )
        batch = _ordered(sent.batch, queued, order)
        response = await ports.tasks.run_blocking(ports.other.send_changes, batch)
        self._peer_grants = response.pending_grants
        if known := [each.hlc for each in (announced, self._lost) if each]:
            outbox.announced_hlc, self._lost = max(outbox.announced_hlc, *known), None
        if Result.AHEAD in response.results:
            self._retry_at_s = self._now_s() + min(response.ahead_ms / 1000, _RETRY_S) + _POLL_S
            return False
        self._page_hlc = 0 if batch.pending is None else batch.pending.next_hlc
        self._reported, self._sent_at_s = report, self._now_s()
        needed = (each.needs_hlc for each in queued.values() if each is not None)
        self._needed_hlc = max([self._needed_hlc, *needed])
        unsent = set(changes[sent.change_count :])
        outbox.remove([each for each in queued if each not in unsent])
        return bool(queued)

    def _applied(self) -> StreamPosition:
        return StreamPosition(*self._ports.index.read(applied_position))

    def _report_interval_s(self, report: GrantOrder) -> float:
        if self._reported is None:
            return 0.0
        lacks_removals = self._lacks_removals(self._reported)
        if report.progress == self._reported.progress:
            if lacks_removals:
                return _GRANT_POLL_S
            return _REPORT_S if self._page_hlc else _REFRESH_S
        if self._has_peer_grants or self._reported.progress.complete_hlc() < self._needed_hlc:
            return _URGENT_REPORT_S
        if not lacks_removals:
            return _REPORT_S
        return _REMOVAL_REPORT_S if self._lacks_removals(report) else _URGENT_REPORT_S

    async def _refresh_handshake(self, outbox: Outbox) -> None:
        """Learns the other region's cluster version, and keeps the connection open."""
        ports = self._ports
        if self._now_s() - self._handshake_at_s < _REFRESH_S:
            return
        found = await ports.tasks.run_blocking(ports.other.handshake, ports.gateway.settings.region)
        if (found.protocol_version, found.region) != (PROTOCOL_VERSION, ports.other.name):
            raise RegionRejectedError(f"the server is not region {ports.other.name}")
        self._lost = None
        if found.announced is not None and found.announced.hlc > outbox.announced_hlc:
            if ports.gateway.cluster is not None:
                await ports.gateway.cluster.read_barrier()  # A new leader's index may be behind.
            if await ports.tasks.run_blocking(outbox.has_lost, found.announced):
                self._lost = found.announced
            else:
                outbox.announced_hlc = found.announced.hlc
        self._peer_version, self._handshake_at_s = found.cluster_version, self._now_s()

    async def _save(self, outbox: Outbox, report: GrantOrder) -> None:
        age_s = self._now_s() - self._saved_at_s
        is_due = outbox.has_moved and age_s >= _REFRESH_S
        is_due |= age_s >= _REPORT_S and self._has_new_status(outbox)
        # The position must not pass an unsent ACL before the next step has accounted for it.
        if is_due and not outbox.may_miss_acls:
            progress = outbox.progress(report.progress.complete_hlc())
            await self._store(msgspec.structs.replace(progress, peer_grants=self._peer_grants))
            outbox.has_moved, self._saved_at_s = False, self._now_s()
        else:
            await self._store_announcement(outbox)

    async def _store_announcement(self, outbox: Outbox) -> None:
        """Stores the newest announcement, because the log may no longer have it after a restart."""
        if self._saved is not None and self._saved.announced_hlc < outbox.announced_hlc:
            await self._store(
                msgspec.structs.replace(self._saved, announced_hlc=outbox.announced_hlc)
            )

    def _has_new_status(self, outbox: Outbox) -> bool:
        """Returns whether storing the progress would change what ``geo status`` shows."""
        if self._saved is None or self._peer_grants is None:
            return False
        has_sent = self._saved.position.hlc < self._epoch_hlc <= outbox.position.hlc
        return has_sent or self._peer_grants != self._saved.peer_grants

    async def _store(self, progress: LaneProgress) -> None:
        hlc = self._missed_acl_hlc
        notes = [MISSED_ACLS.update(hlc)] if hlc > self._stored_acl_hlc else []
        await self._ports.commit_notes(LANE_PROGRESS.update(progress), *notes)
        self._saved, self._stored_acl_hlc = progress, hlc


def _ordered(batch: Batch, queued: dict[Change, Origin | None], report: GrantOrder) -> Batch:
    """Adds what the receiver needs to order grants."""
    progress, cleared, prerequisites = report.progress, [], {}
    for change, origin in queued.items():
        if origin is None:
            continue
        if isinstance(change, VersionChange):
            scope = change.bucket_name
        else:
            scope = change.name if isinstance(change, BucketChange) else ""
            prerequisites[origin.hlc] = origin.needs_hlc
        if origin.needs_hlc <= progress.complete_hlc(scope):
            cleared.append(origin.hlc)
    progress = msgspec.structs.replace(progress, prerequisites=prerequisites)
    order = msgspec.structs.replace(report, progress=progress, cleared=tuple(cleared))
    return msgspec.structs.replace(batch, order=order)
