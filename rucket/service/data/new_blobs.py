"""Tracks the blobs that this process has written and not yet committed.

A blob may be discarded only while it is tracked here. Tracking ends as soon as a command that
references the blob may have been committed, so a later cleanup cannot delete the blob by mistake.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.names import BlobId

COUNT_MAX: Final = 100_000
"""The maximum number of tracked blobs.

An entry leaks only if its request ends after writing the blob and before committing it.
"""

_OLDEST_HLC: Final = 1


class NewBlobs:
    """Tracks this process's uncommitted blobs. Used only on the event loop."""

    def __init__(self) -> None:
        self._begun_hlc: dict[BlobId, int] = {}

    def add(self, blob_id: BlobId, begun_hlc: int) -> None:
        """Starts tracking a blob. `begun_hlc` is a log timestamp from before the blob was
        created.
        """
        self._begun_hlc[blob_id] = max(begun_hlc, _OLDEST_HLC)
        if len(self._begun_hlc) > COUNT_MAX:
            del self._begun_hlc[next(iter(self._begun_hlc))]

    def begun_hlc(self, blob_ids: Iterable[BlobId]) -> int:
        """Returns a timestamp at which none of the blobs existed, or 0 if there are no blobs."""
        return min((self._begun_hlc.get(each, _OLDEST_HLC) for each in blob_ids), default=0)

    def untrack(self, blob_ids: Iterable[BlobId]) -> list[BlobId]:
        """Stops tracking the blobs, and returns those that were tracked."""
        return [each for each in blob_ids if self._begun_hlc.pop(each, None) is not None]
