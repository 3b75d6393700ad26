"""Records the blobs that a read, the scrubber or replica repair could not read.

A report is only a suspicion. The region reads the blob again before it treats the data as lost.
"""

from __future__ import annotations

import logging
from collections import deque
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.model.names import BlobId
from rucket.service.commits import store_notes
from rucket.state.notes import RAW, Note

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.records import Content
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.state.commands import StreamNote

STREAM: Final = "refetch"
"""`rucket.service.geo.refetch.notes` declares the other notes of this stream."""

SUSPECTS: Final = Note(STREAM, b"suspect/", RAW, None)

QUEUED_MAX: Final = 10_000
"""Further reports are dropped. So many suspects cause a check of all blobs anyway."""

_NOTES_PER_COMMIT: Final = 500
_PAUSE_S: Final = 1.0
_RETRY_S: Final = 5.0

_logger = logging.getLogger(__name__)


async def commit_notes(context: ServiceContext, *notes: StreamNote) -> None:
    """Stores notes atomically."""
    if notes:
        await store_notes(context, STREAM, *notes)


def suspect_blobs(snapshot: Snapshot, limit: int) -> list[BlobId]:
    """Returns the first blobs that were reported as unreadable and are not yet investigated."""
    return [BlobId(name) for name in SUSPECTS.names(snapshot, limit)]


def suspect_note(blob_id: bytes) -> StreamNote:
    """Builds the note that adds a blob to `suspect_blobs`."""
    return SUSPECTS[blob_id].update(b"\1")


class SuspectQueue:
    """Collects the suspect blobs of a process, and commits them in batches."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._queued: deque[bytes] = deque(maxlen=QUEUED_MAX)
        self._is_flushing = False

    def add(self, blob_id: bytes) -> None:
        """Queues a blob for the next `flush`. Thread-safe and non-blocking."""
        if self._context.settings.other_regions:
            self._queued.append(blob_id)

    async def record(self, blob_ids: Iterable[bytes]) -> None:
        """Durably records blobs as suspect. Raises the same errors as `flush`."""
        for blob_id in blob_ids:
            self.add(blob_id)
        await self.flush()

    async def flush(self) -> None:
        """Commits the queued blobs.

        Raises:
            OperatingError: The commit failed. The blobs stay queued.
        """
        blob_ids = sorted({self._queued.popleft() for _ in range(len(self._queued))})
        for start in range(0, len(blob_ids), _NOTES_PER_COMMIT):
            batch = blob_ids[start : start + _NOTES_PER_COMMIT]
            try:
                await commit_notes(self._context, *map(suspect_note, batch))
            except OperatingError:
                self._queued.extend(blob_ids[start:])
                raise

    def flush_soon(self) -> None:
        """Commits the queued blobs in the background, at most once a second."""
        if self._queued and not self._is_flushing:
            self._is_flushing = True
            self._context.tasks.spawn(self._flush_until_empty(), "report unreadable blobs")

    async def _flush_until_empty(self) -> None:
        try:
            while self._queued:
                try:
                    await self.flush()
                except OperatingError as error:
                    _logger.debug("cannot record unreadable blobs at the moment: %s", error)
                    await self._context.tasks.sleep(_RETRY_S)
                await self._context.tasks.sleep(_PAUSE_S)
        finally:
            self._is_flushing = False


def report_unreadable(context: ServiceContext, content: Content) -> None:
    """Reports that a blob of the content is missing or damaged. Does not wait."""
    queue = context.singleton(SuspectQueue)
    for extent in content.extents:
        queue.add(extent.blob_id)
    queue.flush_soon()
