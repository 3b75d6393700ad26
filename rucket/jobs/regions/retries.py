"""Records and retries the versions that a region stream could not deliver.

Each version becomes a durable note (`rucket.service.geo.progress.pending`), so it does not block
later changes.
"""

from __future__ import annotations

import logging
import math
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rucket.jobs.regions.queue import ChangeQueue
from rucket.model.errors import (
    CorruptionError,
    DeviceForgottenError,
    OperatingError,
    RegionRejectedError,
)
from rucket.model.messages.region_messages import SentVersion
from rucket.service.geo.progress.pending import (
    PENDING,
    PendingBacklog,
    pending_backlog,
    pending_versions,
)
from rucket.service.geo.sending.delivery import MERGED
from rucket.service.geo.sending.piece_sending import pieces_of
from rucket.state.versions.lock_history import has_locks

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.jobs.regions.link import Link
    from rucket.ports.index import Snapshot
    from rucket.service.geo.progress.pending import PendingVersion
    from rucket.service.geo.sending.outgoing import OutgoingBatch
    from rucket.state.changes import Change
    from rucket.state.commands import StreamNote

_PAGE_SIZE: Final = 100
_RETRIED_PER_PAGE: Final = 1000
_LOGGED_PER_PAGE_MAX: Final = 3
_PAUSE_S_MIN: Final = 1.0
_PAUSE_S_MAX: Final = 30.0
_MEASURE_INTERVAL_S: Final = 1.0

_logger = logging.getLogger(__name__)


class Retries:
    """Tracks the undelivered versions of one stream.

    Args:
        prepare: Returns the changes of a page that must be sent.

    Attributes:
        queue: The versions that are being retried.
        backlog: The stored pending versions, as of the last measurement.
    """

    def __init__(
        self,
        link: Link,
        prepare: Callable[[Sequence[Change]], Awaitable[Sequence[Change]]],
    ) -> None:
        self._link = link
        self._ports = link.ports
        self._clock = link.ports.gateway.clock
        self._stream = link.ports.stream
        self._prepare = prepare
        self.backlog = PendingBacklog()
        self._skipped: list[PendingVersion] = []
        self.queue: ChangeQueue[None] = self.new_queue(is_scan=True)
        self._page: list[PendingVersion] = []
        self._after = b""
        self._due_s = self._measured_at_s = -math.inf
        self._pause_s = _PAUSE_S_MIN

    def new_queue(self, *, is_scan: bool) -> ChangeQueue[Any]:
        """Returns a queue whose undeliverable versions are retried by this object."""
        return ChangeQueue(self._link, self.skip, is_scan=is_scan)

    def reset(self) -> None:
        """Discards the in-memory state, because the stream returns to its committed progress."""
        if not self.queue.is_idle and self._due_s < self._clock.monotonic_s():
            self._pause()  # The stream must advance between the attempts.
        self.queue.abandon()
        self.queue = self.new_queue(is_scan=True)
        self._skipped, self._page = [], []
        self._measured_at_s = -math.inf

    @property
    def has_unrecorded(self) -> bool:
        """Whether any skipped version is not stored as pending yet."""
        return bool(self._skipped)

    @property
    def is_empty(self) -> bool:
        """Whether it is known that no version is pending."""
        is_measured = self._measured_at_s > -math.inf
        return is_measured and not self._skipped and not self.backlog.version_count

    def skip(self, version: PendingVersion) -> None:
        """Adds an undelivered version. Call `record` before storing progress that passes it."""
        self._skipped.append(version)

    async def record(self) -> None:
        """Commits the skipped versions."""
        while page := self._skipped[:_PAGE_SIZE]:
            with self._ports.gateway.index.snapshot() as snapshot:
                new = [
                    each
                    for each in page
                    if not PENDING[each.note_name].exists(snapshot, self._stream)
                ]
            for each in new[:_LOGGED_PER_PAGE_MAX]:
                _logger.error(
                    "cannot replicate object %s/%s to region %s: %s. The version remains pending "
                    "and will be retried",
                    each.bucket_name,
                    each.key,
                    self._ports.other.name,
                    each.reason,
                )
            await self._commit([each.note for each in new])
            del self._skipped[: len(page)]

    def measure(self, snapshot: Snapshot) -> None:
        """Updates `backlog` and its metric."""
        previous, self.backlog = self.backlog, pending_backlog(snapshot, self._stream)
        self._measured_at_s = self._clock.monotonic_s()
        if self.backlog.version_count != previous.version_count:
            self._ports.observer.has_pending(self._ports.other.name, self.backlog.version_count)

    async def step(self) -> bool:
        """Retries a page of pending versions, if one is due. Returns whether any were resolved."""
        await self.record()
        now_s = self._clock.monotonic_s()
        if now_s - self._measured_at_s >= _MEASURE_INTERVAL_S:
            await self._ports.tasks.run_blocking(self._ports.index.read, self.measure)
        try:
            if not self._page and not self.backlog.version_count:
                self._pause_s, self._due_s, self._after = _PAUSE_S_MIN, now_s, b""
            elif not self._page and now_s >= self._due_s:
                await self._send_page()
            return bool(self._page) and self.queue.is_idle and await self._resolve_page()
        except RegionRejectedError:
            self._pause()  # The stream must advance between the attempts.
            raise

    def _pause(self) -> None:
        self._due_s = self._clock.monotonic_s() + self._pause_s
        self._pause_s = min(2 * self._pause_s, _PAUSE_S_MAX)

    async def _send_page(self) -> None:
        with self._ports.gateway.index.snapshot() as snapshot:
            self._page = pending_versions(snapshot, self._stream, _RETRIED_PER_PAGE, self._after)
        if len(self._page) == _RETRIED_PER_PAGE:
            self._after = self._page[-1].note_name
        else:
            self._after = b""
            self._pause()
        await self.queue.add(await self._prepare([each.retried for each in self._page]), None)

    async def _resolve_page(self) -> bool:
        """Deletes the notes of the versions whose current state the other region confirms.

        A finished transfer is not enough, because the version may have changed in the meantime.
        """
        ports, resolved = self._ports, []
        page, self._page = self._page, []
        allowed = set(await self._prepare([each.retried for each in page]))
        page = [each for each in page if each.retried in allowed]
        while page:
            changes = [each.retried for each in page]
            sent = await ports.tasks.run_blocking(
                partial(ports.outgoing.build_batch, changes, with_data=False, data_size_bytes_max=0)
            )
            unconfirmed: set[Change] = {each.version.change for each in sent.unreadable}
            if sent.batch.changes:
                response = await ports.tasks.run_blocking(ports.other.send_changes, sent.batch)
                for index, result in enumerate(response.results):
                    if result not in MERGED and not await self._is_lost_conflict(sent, index):
                        unconfirmed.add(changes[sent.sources[index]])
            covered, page = page[: sent.change_count], page[sent.change_count :]
            resolved += [each for each in covered if each.retried not in unconfirmed]
        for start in range(0, len(resolved), _PAGE_SIZE):
            page = resolved[start : start + _PAGE_SIZE]
            await self._commit([PENDING[each.note_name].deletion() for each in page])
        return bool(resolved)

    async def _is_lost_conflict(self, sent: OutgoingBatch, index: int) -> bool:
        """Returns whether a version is hidden by a conflict, and its data is lost for good.

        Such a version can be neither repaired nor deleted, so it would stay pending until the
        conflict expires. A locked version may become visible again, and so stays pending.
        """
        version, ports = sent.batch.changes[index], self._ports
        if not isinstance(version, SentVersion) or version.winner is None:
            return False
        content, pending = sent.contents[index], sent.as_pending(index, "")
        if content is None or has_locks(version.metadata):
            return False
        try:
            for piece in pieces_of(content, metadata=version.metadata):
                await ports.tasks.run_blocking(ports.outgoing.read_range, *piece)
        except (CorruptionError, DeviceForgottenError, FileNotFoundError) as error:
            if await ports.tasks.run_blocking(ports.outgoing.reread, pending.change) != content:
                return False
            _logger.warning(
                "a hidden version of %s/%s has lost its data, and is not replicated to region %s: "
                "%s. The version that won the conflict is not affected",
                pending.bucket_name,
                pending.key,
                ports.other.name,
                error,
            )
            return True
        except OperatingError:
            pass  # The device may return.
        return False

    async def _commit(self, notes: Sequence[StreamNote]) -> None:
        if not notes:
            return
        await self._ports.commit_notes(*notes)
        if self.backlog.version_count <= _PAGE_SIZE:
            self._ports.gateway.index.read(self.measure)
