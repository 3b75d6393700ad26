"""Deletes the garbage that the leader collected while this node could not be reached.

The leader asks each node once to delete a garbage blob, and then commits `ForgetGarbage`. This job
finds those commands in the log and repeats the deletions locally. After a restart it continues
from a saved position, or with the oldest record that the node has. Anything older is left to the
orphans job. If a device is unavailable, the job returns to the skipped records once the device
works again.

A node with a full disk can neither store nor apply new records. It reads them from its peers
instead, so it can free space without writing anything. It ignores a peer with a different history,
whose garbage may include blobs that this node still references.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import TYPE_CHECKING, Final, Protocol

from rucket import blob_deletion
from rucket.jobs.runner import Job, StepResult, no_work
from rucket.model.errors import DeviceError, DeviceUnavailableError, LogPositionLostError
from rucket.ports.jobs import JobName
from rucket.ports.tasks import for_each_concurrently
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.log import LogEntry, LogReader
    from rucket.ports.replicas import BlobPeer
    from rucket.service.context import ServiceContext

INTERVAL_S: Final = 5.0
SETTLED_S: Final = 60.0
"""The age at which a position is saved. A power failure can undo more recent deletions."""

DEVICE_RETRY_S: Final = 60.0

_STEP_PAUSE_S_MAX: Final = 0.02
"""While records remain, the job pauses for as long as its step took, up to this limit."""

_STEP_SIZE_BYTES: Final = 1024 * 1024

_logger = logging.getLogger(__name__)


class Bookmark(Protocol):
    """Stores a log position across restarts. All methods block, and ignore disk errors."""

    def read(self) -> int:
        """Returns the stored position, or 0."""
        ...

    def write(self, value: int) -> None:
        """Stores a position."""
        ...


class MissedDeletions:
    """Follows the log on a cluster node and repeats the leader's garbage deletions locally.

    Args:
        log: A dedicated reader of this node's log.
        peers: Returns the other nodes.
        is_current: Returns whether this node has recently passed a read barrier.
        bookmark: Spares a restarted node one disk read for each deletion in the retained log.
    """

    def __init__(
        self,
        context: ServiceContext,
        log: LogReader,
        peers: Callable[[], Sequence[BlobPeer]],
        is_current: Callable[[], bool],
        bookmark: Bookmark | None = None,
    ) -> None:
        self._context = context
        self._log = log
        self._peers = peers
        self._is_current = is_current
        self._bookmark = bookmark
        self._position = 0
        self._last_read = 0, 0  # The sequence number and HLC timestamp of a record.
        self._is_resumed = False
        self._unsettled: tuple[int, float] | None = None
        # For each unavailable device, the first deletions that failed and their log position.
        self._skipped: dict[int, tuple[int, blob_deletion.Permit]] = {}
        self._retried_s = context.clock.monotonic_s()

    def job(self) -> Job:
        """Returns the background job that retries the blob deletions that this node missed."""
        return Job(
            name=JobName.MISSED_DELETIONS,
            step=self.step,
            unit="records",
            retry_s=INTERVAL_S,
        )

    async def step(self) -> StepResult:
        """Repeats the deletions in the next records of the log."""
        context, tasks = self._context, self._context.tasks
        started_s = context.clock.monotonic_s()
        with context.index.snapshot() as snapshot:
            applied, applied_hlc = applied_position(snapshot)
        await self._return_to_skipped_records()
        entries = await tasks.run_blocking(self._read, applied, applied_hlc)
        if not entries:
            await self._save_position(applied)
            return no_work(INTERVAL_S)
        permit = await tasks.run_blocking(blob_deletion.permit_collected, entries)
        parts = permit.by_device(context.blobs.device_of)

        async def remove_from(device: int) -> None:
            try:
                await self._remove(device, parts[device])
            except DeviceUnavailableError as error:
                if device not in self._skipped:
                    self._skipped[device] = self._position, parts[device]
                    _logger.warning(
                        "cannot free the space used by deleted blobs at the moment. The space "
                        "will be freed when the device is available again: %s",
                        error,
                    )

        await for_each_concurrently(tasks, parts, remove_from, len(parts))
        self._position = entries[-1].sequence_number
        self._last_read = self._position, entries[-1].hlc
        await self._save_position(applied)
        pause_s = min(context.clock.monotonic_s() - started_s, _STEP_PAUSE_S_MAX)
        return StepResult(INTERVAL_S if self._position == applied else pause_s, len(entries))

    async def _remove(self, device: int, permit: blob_deletion.Permit) -> None:
        tasks, blobs = self._context.tasks, self._context.blobs
        deletion = tasks.run_cacheable_on_device(device, blob_deletion.remove, blobs, permit)
        await tasks.await_device(device, deletion)

    async def _return_to_skipped_records(self) -> None:
        """Tries one batch on each device first, so that a dead device causes no log reads."""
        now_s = self._context.clock.monotonic_s()
        if now_s - self._retried_s < DEVICE_RETRY_S:
            return
        self._retried_s = now_s
        for device, (position, permit) in list(self._skipped.items()):
            with suppress(DeviceUnavailableError):
                await self._remove(device, permit)
                del self._skipped[device]
                self._position = min(self._position, position)

    async def _save_position(self, applied: int) -> None:
        if self._bookmark is None or self._context.tasks.is_dormant():
            return
        now_s = self._context.clock.monotonic_s()
        if self._unsettled is not None:
            position, reached_s = self._unsettled
            if now_s - reached_s < SETTLED_S:
                return
            await self._context.tasks.run_blocking(self._bookmark.write, position)
        skipped = (position for position, _ in self._skipped.values())
        self._unsettled = min(self._position, applied, *skipped), now_s

    def _read(self, applied: int, applied_hlc: int) -> Sequence[LogEntry]:
        """Reads the next committed records, if any are available. This call blocks."""
        if self._bookmark is not None and not self._is_resumed:
            saved, self._is_resumed = self._bookmark.read(), True
            self._position = saved if 0 <= saved <= applied else 0  # The log may be another one.
        while self._position < applied:
            try:
                return self._log.read(self._position, applied, _STEP_SIZE_BYTES)
            except LogPositionLostError as error:
                self._position = max(self._position + 1, error.first_sequence_number - 1)
        if self._is_current():
            return ()
        is_continued = applied < self._position == self._last_read[0]
        self._position, hlc = self._last_read if is_continued else (applied, applied_hlc)
        return self._read_from_peers(self._position, hlc)

    def _read_from_peers(self, after: int, hlc: int) -> Sequence[LogEntry]:
        """Reads from a peer in whose log the record `after` has the timestamp `hlc`."""
        for peer in self._peers():
            with suppress(DeviceError):  # The peer is unreachable or does not have the records.
                entries = peer.read_log(after)
                if not after or peer.read_log(after - 1)[0].hlc == hlc:
                    return entries
        return ()
