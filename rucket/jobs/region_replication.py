"""The replication stream that sends every local change to another region at least once.

The stream reads the applied log records after its position and deduplicates the changed rows. It
sends the current state of those rows in batches. Once the other region has stored a batch durably,
the position advances. The position is committed every second, so that a new leader can resume.

If the other region needs a version's data (WANTED), the data is sent in chunks in the background.
The stream retries indefinitely if that region is unreachable, rejects the request, or reports that
a change's timestamp is ahead of its own clock (AHEAD).

If there is no position yet or the log has been truncated past it, a full sync runs concurrently
(`rucket.service.geo.full_sync`). The position advances past a change only after the other region
has received the change, or after a durable record obliges the stream to send it later. An
unreadable version is recorded as pending (`rucket.jobs.region_retries`). An entity that the other
region does not support yet is withheld, and all entities are sent after that region's upgrade.
"""

from __future__ import annotations

import logging
import math
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.jobs.region_changes import (
    ChangedRows,
    access_changes,
    attribute_changes,
    has_later_bucket_deletion,
    read_changes,
)
from rucket.jobs.region_ports import StreamPorts
from rucket.jobs.region_retries import Retries
from rucket.jobs.runner import Job, StepResult
from rucket.jobs.stream_backlog import lag_s
from rucket.model.errors import (
    LogPositionLostError,
    OperatingError,
    RegionRejectedError,
    RegionUnreachableError,
)
from rucket.model.feature_versions import IAM_VERSION, IMPORTS_VERSION
from rucket.model.hlc import LOGICAL_BITS, physical_ms_of
from rucket.model.imported_ids import is_imported
from rucket.model.records import StreamPosition
from rucket.model.region_messages import PROTOCOL_VERSION, Batch, Result
from rucket.ports.jobs import JobName
from rucket.service.commits import committed, new_commit_id
from rucket.service.geo.full_sync import FullSync
from rucket.service.geo.joining import join_if_new
from rucket.service.geo.relayed_removals import relayed_removals
from rucket.service.geo.stream_notes import (
    FULL_SYNC_KEY,
    SENT_KEY,
    STATE_KEY,
    STREAM_PREFIX,
    TARGETS_KEY,
    WITHHELD_KEY,
    StreamState,
    decode_state,
)
from rucket.service.geo.watermarks import replicated_to_targets
from rucket.service.region_support import LACKS_IAM_KEY
from rucket.state.changes import (
    BucketChange,
    EntityChange,
    VersionChange,
    changes_of,
    should_replicate,
)
from rucket.state.cluster_version import OLDEST_CLUSTER_VERSION
from rucket.state.commands import NoteStream, StreamNote, decode_command
from rucket.state.entity_kinds import KINDS
from rucket.state.iam.indexing import supports_iam_records
from rucket.state.rows import applied_position
from rucket.state.rules.stream_rules import stream_note, stream_position

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.region_messages import BatchResponse, RegionHandshake
    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry
    from rucket.service.geo.sending import Uploads
    from rucket.state.changes import Change

__all__ = ["RegionStream", "StreamPorts"]

_READ_SIZE_BYTES_MAX: Final = 1024 * 1024
_READS_AHEAD_MAX: Final = 16
_COMMIT_INTERVAL_S: Final = 1.0
_CLOCK_SKEW_NOISE_MS: Final = 100
_HANDSHAKE_INTERVAL_S: Final = 5.0
_SENT_NOTE_INTERVAL_MS: Final = 10 * 60 * 1000
_POLL_INTERVAL_S: Final = 0.05
_RETRY_S: Final = 1.0
_RETRY_DELAY_S_MIN: Final = 0.2
_RETRY_DELAY_S_MAX: Final = 2.0
_AHEAD_PAUSE_S_MAX: Final = 1.0
_MS_PER_S: Final = 1000
_NO_POSITION: Final = StreamPosition(0, 0)
_OWES_SYNC: Final = "some versions could not be sent and will be retried. See the server log"
_CLASHES: Final = "a bucket with the same name has a different owner in that region"
_STATES: Final = {
    "following": "the region is receiving new changes",
    "filling": "the region is receiving a full sync",
}

_logger = logging.getLogger(__name__)


class _ClockAheadError(Exception):
    """The other region's clock is behind the local clock."""

    def __init__(self, ahead_ms: int) -> None:
        super().__init__()
        self.ahead_ms = ahead_ms


class RegionStream:
    """Sends changes to another region.

    Attributes:
        name: The stream name under which the position is stored.
        lag_reported_at_s: See `WatchedStream`.
        replicated: The other region's bucket replication progress (`RegionHandshake`).
    """

    def __init__(self, ports: StreamPorts) -> None:
        self._ports = ports
        self._tasks = ports.tasks
        self._clock = ports.gateway.clock
        self.name = STREAM_PREFIX + ports.other.name
        self.lag_reported_at_s = -math.inf
        self.replicated: dict[str, int] | None = {}
        self._created_hlc = self._now_hlc()
        self._position: StreamPosition | None = None
        self._heard: StreamPosition | None = None  # The other region has stored this position.
        self._full_sync: FullSync | None = None
        self._next_sync_step: tuple[FullSync | None] | None = None
        resend = partial(self._send_changes, position=_NO_POSITION, with_data=False)
        self._retries = Retries(ports, self.name, resend)
        self._uploads = self._retries.new_uploads()
        self._sync_uploads = self._retries.new_uploads()
        self._state = StreamState("following")
        self._committed: tuple[StreamPosition, StreamState, FullSync | None] | None = None
        self._committed_at_s = 0.0
        self._read_ahead = _NO_POSITION
        self._has_moved = False
        self._handshake_at_s = 0.0
        self._sent_ms = 0
        self._peer_version = 0
        self._withheld_at_version: int | None = None
        self._ahead_ms = 0
        self._sent_count = 0
        self._delay_s = _RETRY_DELAY_S_MIN

    def job(self) -> Job:
        """Returns the replication job.

        The job does not send anything until this region has joined multi-region replication.
        """
        has_joined = False

        async def replicate() -> StepResult:
            nonlocal has_joined
            has_joined = has_joined or await join_if_new(self._ports.gateway)
            return StepResult(await self.step() if has_joined else _RETRY_S)

        return Job(
            name=JobName.REGION_REPLICATION,
            part=self._ports.other.name,
            step=replicate,
            leader_only=True,
            retry_s=_RETRY_S,
            corruption_retry_s=_RETRY_S,
            stand_by=self.reset,
        )

    async def step(self) -> float:
        """Sends the next changes and returns the delay until the next step.

        Raises:
            OperatingError: The local region cannot be read or written at the moment.
        """
        try:
            if self._position is None:
                await self._begin()
            elif self._clock.monotonic_s() - self._handshake_at_s > _HANDSHAKE_INTERVAL_S:
                await self._refresh_handshake()
            await self._send_withheld()
            self._uploads.check()
            pause_s = await self._send_next()
        except _ClockAheadError as error:
            self._ports.observer.waits(self._ports.other.name)
            if self._state.state != "waiting":
                self._set_state(
                    StreamState("waiting", "the remote region's clock is behind", error.ahead_ms)
                )
                await self._commit(None)
            return min(error.ahead_ms / _MS_PER_S, _AHEAD_PAUSE_S_MAX)
        except RegionUnreachableError as error:
            return await self._handle_failure("unreachable", str(error))
        except RegionRejectedError as error:
            with suppress(OperatingError, _ClockAheadError):
                await self._send_access_changes()
            return await self._handle_failure("refused", str(error))
        except OperatingError:
            self.reset()  # A failed transfer is repeated only from the committed position.
            raise
        self._delay_s = _RETRY_DELAY_S_MIN
        return pause_s

    def reset(self) -> None:
        """Discards in-memory progress, because another node may advance the committed position."""
        self._uploads.cancel()
        self._sync_uploads.cancel()
        self._retries.reset()
        self._next_sync_step = self._position = self._full_sync = self._committed = None

    async def _handle_failure(self, state: str, reason: str) -> float:
        """Reverts to the committed position and returns an exponential backoff delay."""
        failed = StreamState(state, reason, self._ahead_ms)
        self.reset()  # The next node that responds may have lost data.
        if failed != self._state:
            self._set_state(failed)
            await self._commit(None)
        delay_s = self._delay_s * self._ports.gateway.random.uniform(0.5, 1.0)
        self._delay_s = min(2 * self._delay_s, _RETRY_DELAY_S_MAX)
        return delay_s

    def _set_state(self, state: StreamState) -> None:
        if state.state != self._state.state:
            level = logging.INFO if state.state in ("following", "filling") else logging.WARNING
            reason = _STATES.get(state.state, state.reason)
            _logger.log(level, "region %s: %s", self._ports.other.name, reason)
        self._state = state
        self._ports.observer.is_in(self._ports.other.name, state.state)

    # --- Handshake and position

    async def _handshake(self) -> RegionHandshake:
        """Performs the handshake and validates the identity and state of the other region."""
        local_name, name = self._ports.gateway.settings.region, self._ports.other.name
        handshake = await self._tasks.run_blocking(self._ports.other.handshake, local_name)
        if handshake.protocol_version != PROTOCOL_VERSION:
            raise RegionRejectedError(
                f"region {name} uses version {handshake.protocol_version} of the inter-region "
                f"protocol, but this region uses version {PROTOCOL_VERSION}. Run the same release "
                "in both regions"
            )
        if handshake.region != name:
            raise RegionRejectedError(
                f"the address configured for region {name} points to a server in region "
                f"{handshake.region}. Correct geo.regions"
            )
        if not handshake.joined_as:
            raise RegionRejectedError(
                f"region {name} has its own data and has not joined the deployment. Run `rucket "
                "geo join` in that region"
            )
        self._handshake_at_s = self._clock.monotonic_s()
        self.replicated = handshake.replicated
        self._peer_version = handshake.cluster_version
        ahead_ms = self._clock.wall_ms() - handshake.wall_ms
        self._ports.observer.clock_differs(name, ahead_ms)
        # Smaller differences are round-trip noise.
        if abs(ahead_ms - self._ahead_ms) > _CLOCK_SKEW_NOISE_MS:
            self._ahead_ms = ahead_ms
        await self._record_sent(handshake.told)
        await self._record_iam_support()
        await self._record_target_progress()
        return handshake

    async def _record_target_progress(self) -> None:
        """Records the other region's bucket replication progress, which every gateway needs."""
        with self._ports.gateway.index.snapshot() as snapshot:
            recorded = replicated_to_targets(snapshot, self._ports.other.name)
        if recorded != self.replicated:
            note = StreamNote(TARGETS_KEY, msgspec.msgpack.encode(self.replicated))
            await self._commit_notes(None, note)

    async def _record_iam_support(self) -> None:
        """Records whether the other region's release is too old to enforce the IAM groups and
        permissions boundaries that are in use.
        """
        # A new cluster has the oldest version only for the moments before it raises the version.
        is_behind = OLDEST_CLUSTER_VERSION < self._peer_version < IAM_VERSION
        with self._ports.gateway.index.snapshot() as snapshot:
            is_behind = is_behind and supports_iam_records(snapshot)
            is_recorded = stream_note(snapshot, self.name, LACKS_IAM_KEY) is not None
        if is_behind != is_recorded:
            await self._commit_notes(None, StreamNote(LACKS_IAM_KEY, b"1" if is_behind else None))

    async def _record_sent(self, sent_hlcs: dict[str, int]) -> None:
        """Periodically records the other region's replication progress.

        For each of that region's peers, the record holds the timestamp up to which changes have
        been replicated.

        See `rucket.service.geo.watermarks`.
        """
        if not sent_hlcs or len(sent_hlcs) < len(self._ports.gateway.settings.other_regions):
            return
        sent_ms = physical_ms_of(min(sent_hlcs.values()))
        if sent_ms - self._sent_ms > _SENT_NOTE_INTERVAL_MS:
            await self._commit_notes(None, StreamNote(SENT_KEY, msgspec.msgpack.encode(sent_hlcs)))
            self._sent_ms = sent_ms

    async def _refresh_handshake(self) -> bool:
        """Repeats the handshake, and restarts the stream if the other region has lost data.

        This detects data loss even if the connection was never interrupted. Returns whether the
        stream was restarted.
        """
        heard, known = (await self._handshake()).heard, self._heard
        if known is None or (heard is not None and heard.sequence_number >= known.sequence_number):
            return False
        self.reset()
        await self._begin()
        return True

    async def _begin(self) -> None:
        handshake = await self._handshake()
        position, self._full_sync = await self._tasks.run_blocking(self._load)
        heard, new_sync = handshake.heard, None
        if heard is None:  # The region is new or has lost its data.
            new_sync = self._new_full_sync(position)
        elif heard.sequence_number < position.sequence_number:
            # The region was restored from a backup. Its own later writes are not in the local log.
            new_sync, position = self._new_full_sync(position, heard.hlc), heard
        self._full_sync = new_sync or self._full_sync
        state = "following" if self._full_sync is None else "filling"
        self._set_state(StreamState(state, ahead_ms=self._ahead_ms))
        if new_sync is not None:
            # Once the region has received a position, its handshake no longer reveals the loss.
            await self._commit(position, StreamNote(FULL_SYNC_KEY, new_sync.encode()))
        self._position, self._heard = position, None if heard is None else position

    def _load(self) -> tuple[StreamPosition, FullSync | None]:
        with self._ports.index.snapshot() as snapshot:
            position = stream_position(snapshot, self.name)
            full_sync = stream_note(snapshot, self.name, FULL_SYNC_KEY)
            state = stream_note(snapshot, self.name, STATE_KEY)
            withheld = stream_note(snapshot, self.name, WITHHELD_KEY)
            applied = StreamPosition(*applied_position(snapshot))
        self._withheld_at_version = None if withheld is None else int.from_bytes(withheld)
        if state is not None:
            self._sent_count = decode_state(state).sent_count
        if full_sync is not None:
            return position or applied, FullSync.decode(full_sync)
        return position or applied, self._new_full_sync(applied) if position is None else None

    def _new_full_sync(self, position: StreamPosition, since_hlc: int = 0) -> FullSync:
        """Returns the initial state for a full sync.

        While the sync runs, the stream continues to follow the log from `position`.

        `since_hlc` is the time at which the other region fell behind. The default is the current
        time.
        """
        return FullSync(since_hlc=since_hlc or self._now_hlc(), told_from_hlc=position.hlc)

    def _now_hlc(self) -> int:
        return self._clock.wall_ms() << LOGICAL_BITS

    async def _start_full_sync(self, reason: str) -> None:
        """Starts a full sync and skips to the current end of the log."""
        assert self._position is not None, "the replication stream has started"
        _logger.warning(
            "starting a full sync with region %s, because %s", self._ports.other.name, reason
        )
        since_hlc = self._position.hlc
        if self._full_sync is not None:
            since_hlc = min(since_hlc, self._full_sync.since_hlc or since_hlc)
        self._position = await self._tasks.run_blocking(self._applied)
        self._full_sync = self._new_full_sync(self._position, since_hlc)
        self._next_sync_step = None  # Discard the progress of an unfinished full sync.
        self._set_state(StreamState("filling", ahead_ms=self._ahead_ms))

    async def _withhold_unsupported(self, changes: Sequence[Change]) -> Sequence[Change]:
        """Filters out the entities that the other region does not support, and durably records that
        entities were withheld.

        Raises:
            RegionRejectedError: The other region could not resolve the ID of an imported version.
        """
        if self._peer_version < IMPORTS_VERSION and any(
            isinstance(each, VersionChange)
            and each.version
            and is_imported(each.version.version_id)
            for each in changes
        ):
            raise RegionRejectedError(
                f"region {self._ports.other.name} cannot store imported objects. Upgrade that "
                "region and finalize the upgrade"
            )
        supported = [
            change
            for change in changes
            if not isinstance(change, EntityChange)
            or KINDS[change.key.kind].since_version <= self._peer_version
        ]
        recorded = self._withheld_at_version
        if len(supported) < len(changes) and (recorded is None or recorded > self._peer_version):
            note = StreamNote(WITHHELD_KEY, self._peer_version.to_bytes(2))
            await self._commit_notes(None, note)
            self._withheld_at_version = self._peer_version
        return supported

    async def _send_withheld(self) -> None:
        """Starts a sync of all entities if some were withheld and the other region has since been
        upgraded.
        """
        recorded = self._withheld_at_version
        if recorded is None or recorded >= self._peer_version or self._full_sync is not None:
            return
        full_sync = FullSync.entities_only(self._now_hlc())
        notes = StreamNote(FULL_SYNC_KEY, full_sync.encode()), StreamNote(WITHHELD_KEY, None)
        await self._commit_notes(None, *notes)
        self._full_sync, self._withheld_at_version = full_sync, None

    def _applied(self) -> StreamPosition:
        with self._ports.index.snapshot() as snapshot:
            return StreamPosition(*applied_position(snapshot))

    async def _save_progress(self, *, is_urgent: bool = False) -> None:
        """Records the position up to which all changes have arrived, so that a new leader can
        resume.

        The position is stored in the other region first and then locally. The local position
        is therefore never ahead of what the other region is known to have stored.
        """
        assert self._position is not None, "the replication stream has started"
        position = self._uploads.resume_position(self._position)
        await self._retries.record()  # This covers every transfer that `position` has passed.
        self._update_state()
        full_sync = self._full_sync
        if (owed := self._retries.owed_sync) is not None:
            told_from_hlc = max(owed.told_from_hlc, full_sync.told_from_hlc if full_sync else 0)
            full_sync = msgspec.structs.replace(owed, told_from_hlc=told_from_hlc)
        recorded = position, self._state, full_sync
        now_s = self._clock.monotonic_s()
        has_state_changed = self._committed is None or recorded[1:] != self._committed[1:]
        is_due = is_urgent or now_s - self._committed_at_s >= _COMMIT_INTERVAL_S
        if recorded == self._committed or not (has_state_changed or (self._has_moved and is_due)):
            return
        if now_s - self._handshake_at_s > _COMMIT_INTERVAL_S and await self._refresh_handshake():
            return  # The new position would have concealed that the region has lost data.
        region = self._ports.gateway.settings.region
        batch = Batch(region, (), (), told=position, told_after=self._heard)
        await self._tasks.run_blocking(self._ports.other.send_changes, batch)
        progress = None if full_sync is None else full_sync.encode()
        await self._commit(position, StreamNote(FULL_SYNC_KEY, progress))
        self._committed, self._committed_at_s, self._heard = recorded, now_s, position
        self._has_moved = position != self._position

    async def _commit(self, position: StreamPosition | None, *notes: StreamNote) -> None:
        state = msgspec.structs.replace(self._state, sent_count=self._sent_count)
        await self._commit_notes(
            position, StreamNote(STATE_KEY, msgspec.msgpack.encode(state)), *notes
        )

    async def _commit_notes(self, position: StreamPosition | None, *notes: StreamNote) -> None:
        command = NoteStream(new_commit_id(self._ports.gateway), self.name, position, notes)
        committed(await self._ports.gateway.commits.commit(command))

    # --- Sending

    async def _send_next(self) -> float:
        """Sends a batch of new changes, and then advances the full sync if one is running."""
        assert self._position is not None, "the replication stream has started"
        try:
            found = await self._tasks.run_blocking(self._next_changes, self._position)
        except LogPositionLostError:
            await self._start_full_sync(
                "the changes that the region still needs have been removed from the log"
            )
            return 0.0
        self._report_current_lag(found.before, found.applied)
        if found.has_records:
            await self._relay_removals(found.changes, found.before)
            await self._send_changes(found.changes, self._uploads, found.before)
            self._position = found.position
            self._has_moved |= found.needs_commit
            if found.needs_full_sync:
                await self._start_full_sync("a bucket was renamed")
        has_synced = self._full_sync is not None and await self._send_sync_batch(self._full_sync)
        has_retried = await self._retries.step()
        self._full_sync = self._full_sync or self._retries.take_due_sync()
        self._update_state()
        if found.changes or has_synced or not found.has_records:
            await self._save_progress(is_urgent=not found.has_records and not has_synced)
        # A new position reveals if the region is later restored to a state before the retry.
        self._has_moved |= has_retried
        return 0.0 if found.has_records or has_synced or has_retried else _POLL_INTERVAL_S

    async def _relay_removals(self, changes: Sequence[Change], position: StreamPosition) -> None:
        """Sends the tombstones from third regions that bucket deletions in `changes` rely on."""
        regions = self._ports.gateway.settings.other_regions
        if len(regions) > 1 and any(isinstance(change, BucketChange) for change in changes):
            pages = relayed_removals(self._ports.index, changes, self._ports.other.name, regions)
            while (page := await self._tasks.run_blocking(lambda: next(pages, None))) is not None:
                await self._send_changes(page, self._uploads, position)

    async def _send_access_changes(self) -> None:
        """Sends later changes to permissions and bucket settings while the region refuses versions.

        A revocation must not wait until a full disk has free space. The position does not advance,
        so the stream sends these changes again.
        """
        if (stalled_at := self._position) is None:
            return
        if self._read_ahead.sequence_number < stalled_at.sequence_number:
            self._read_ahead = stalled_at
        for _ in range(_READS_AHEAD_MAX):
            found = await self._tasks.run_blocking(self._next_changes, self._read_ahead)
            if not found.has_records:
                return
            if changes := access_changes(found.changes, stalled_at):
                await self._handshake()  # The refusal may have come from the wrong region.
                await self._send_changes(changes, self._uploads, stalled_at)
            if changes := attribute_changes(found.changes):
                await self._handshake()
                await self._offer_attributes(changes)
            self._read_ahead = found.position

    async def _offer_attributes(self, changes: Sequence[Change]) -> None:
        """Updates the versions that the other region already has, and transfers no data."""
        while changes:
            sent = await self._tasks.run_blocking(
                partial(self._ports.outgoing.build_batch, changes, with_data=False)
            )
            # An earlier release refuses these changes, which must not delay later revocations.
            with suppress(RegionRejectedError):
                reply = await self._tasks.run_blocking(self._ports.other.send_changes, sent.batch)
                if Result.AHEAD in reply.results:
                    raise _ClockAheadError(reply.ahead_ms)
            changes = changes[sent.change_count :]

    def _update_state(self) -> None:
        reason = "" if self._retries.owed_sync is None else _OWES_SYNC
        state = "filling" if reason or self._full_sync is not None else "following"
        self._set_state(StreamState(state, reason, self._ahead_ms))

    async def _send_sync_batch(self, full_sync: FullSync) -> bool:
        """Sends the next full sync batch, omitting data that the other region may already have.

        Returns False while earlier large versions are still in transit.
        """
        self._sync_uploads.check()
        if not self._sync_uploads.is_idle:
            return False
        if self._next_sync_step is not None:
            self._full_sync = self._next_sync_step[0]
            self._next_sync_step = None
            return True
        changes, next_sync = await self._tasks.run_blocking(full_sync.next, self._ports.index)
        # A bucket's deletion must follow the tombstones that precede it in the log. Otherwise, a
        # version that is still in transit would restore the bucket.
        assert self._position is not None, "the replication stream has started"
        if await self._tasks.run_blocking(
            has_later_bucket_deletion, self._ports.index, changes, self._position.hlc
        ):
            return False
        await self._send_changes(changes, self._sync_uploads, _NO_POSITION, with_data=False)
        self._next_sync_step = (next_sync,)
        return True

    def _next_changes(self, position: StreamPosition) -> ChangedRows:
        return read_changes(self._ports.index, self._ports.log, position, _READ_SIZE_BYTES_MAX)

    # --- Replication lag

    def _report_current_lag(self, position: StreamPosition, applied: int) -> None:
        settled = self._uploads.resume_position(position)
        count = applied - settled.sequence_number
        full_sync = self._retries.owed_sync or self._full_sync
        found = [settled.hlc] if count else []
        found += [full_sync.since_hlc] if full_sync is not None and full_sync.since_hlc else []
        self.report_lag(count, min(found, default=0))

    def report_lag(self, record_count: int, since_hlc: int) -> None:
        """See `WatchedStream.report_lag`."""
        self.lag_reported_at_s = self._clock.monotonic_s()
        pending, now_ms = self._retries.backlog, self._clock.wall_ms()
        record_count += pending.version_count
        behind_s = max(lag_s(now_ms, since_hlc), lag_s(now_ms, pending.oldest_hlc))
        self._ports.observer.is_behind_by(self._ports.other.name, record_count, behind_s)

    def needs_sending(self, snapshot: Snapshot, entry: LogEntry) -> bool:
        """See `WatchedStream.needs_sending`."""
        command = decode_command(entry.payload)
        return bool(changes_of(command, entry.hlc)) and should_replicate(snapshot, command)

    def oldest_pending_hlc(self, snapshot: Snapshot, position: StreamPosition | None) -> int:
        """See `WatchedStream.oldest_pending_hlc`. If the region has never been reached, all changes
        count as pending.
        """
        self._retries.measure(snapshot)  # `report_lag` adds the pending versions.
        full_sync = stream_note(snapshot, self.name, FULL_SYNC_KEY)
        if full_sync is not None:
            return FullSync.decode(full_sync).since_hlc
        return self._created_hlc if position is None else 0

    async def _send_changes(
        self,
        changes: Sequence[Change],
        uploads: Uploads,
        position: StreamPosition,
        *,
        with_data: bool = True,
    ) -> None:
        """Sends changes and waits until all have arrived, are in transfer or have been skipped.

        Raises:
            _ClockAheadError: The other region's clock has not yet reached the timestamp of a
                change.
        """
        changes = await self._withhold_unsupported(changes)
        while changes:
            sent = await self._tasks.run_blocking(
                partial(self._ports.outgoing.build_batch, changes, with_data=with_data)
            )
            for unreadable in sent.unreadable:
                self._retries.skip(unreadable.version)
            if sent.batch.changes:
                response = await self._tasks.run_blocking(
                    self._ports.other.send_changes, sent.batch
                )
                for index, result in enumerate(response.results):
                    if result is Result.CLASHES:
                        self._retries.skip(sent.as_pending(index, _CLASHES))
                wanted = []
                for index in self._wanted_indexes(response):
                    if not with_data and sent.is_small(index):
                        wanted.append(sent.sources[index])
                    else:
                        await uploads.add(sent, index, position)
                count = len(response.results) - len(wanted)
                self._sent_count += count
                self._ports.observer.sent(self._ports.other.name, count)
                to_resend = [changes[source] for source in dict.fromkeys(wanted)]
                await self._send_changes(to_resend, uploads, position)
            changes = changes[sent.change_count :]

    def _wanted_indexes(self, response: BatchResponse) -> list[int]:
        """Returns the batch indexes of the versions whose data the other region lacks."""
        if Result.AHEAD in response.results:
            raise _ClockAheadError(response.ahead_ms)
        if Result.NOT_NOW in response.results:
            raise RegionRejectedError(
                f"region {self._ports.other.name} is not ready to apply the replicated changes yet"
            )
        return [index for index, each in enumerate(response.results) if each is Result.WANTED]
