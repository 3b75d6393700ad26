"""Helpers for listing blobs in ID order and by placement group, in linear time."""

from __future__ import annotations

import heapq
import itertools
import struct
from typing import TYPE_CHECKING, Final

from rucket.model.names import BlobId

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

ListedBlob = tuple[BlobId, int]
"""A blob ID and the blob's write time in milliseconds since the Unix epoch."""

_CURSORS_MAX: Final = 16
_LISTED: Final = struct.Struct("<16sq")


class Pager:
    """Paginates a blob listing by keeping its iterator between pages, so that no work is repeated.

    A page that continues the previous page resumes the same iterator. Any other page starts a new
    iterator. A listing includes every blob that exists for the whole duration of the listing.
    Thread-safe.

    Args:
        walk: Yields the blobs after an ID, in order. It must hold no file open while suspended.
    """

    def __init__(self, walk: Callable[[BlobId | None], Iterator[ListedBlob]]) -> None:
        self._walk = walk
        self._serials = itertools.count()
        self._cursors: dict[tuple[BlobId | None, int], tuple[int, Iterator[ListedBlob]]] = {}

    def page(self, after: BlobId | None, limit: int) -> list[ListedBlob]:
        """See `DeviceBlobStore.list_ids`."""
        cursor = self._cursors.pop((after, limit), None) or (next(self._serials), self._walk(after))
        found = list(itertools.islice(cursor[1], limit))
        if found and len(found) == limit:
            key = (found[-1][0], limit)
            # If two listings reach the same position, the newer iterator is valid for both.
            if self._cursors.get(key, cursor)[0] <= cursor[0]:
                self._cursors[key] = cursor
            for oldest in list(self._cursors)[:-_CURSORS_MAX]:
                self._cursors.pop(oldest, None)
        return found


def merge_walks(walks: Iterable[Iterator[ListedBlob]]) -> Iterator[ListedBlob]:
    """Merges sorted blob listings into one, and removes duplicates."""
    previous = None
    for listed in heapq.merge(*walks):
        if listed[0] != previous:
            previous = listed[0]
            yield listed


def read_ahead(walk: Iterator[ListedBlob]) -> Iterator[ListedBlob]:
    """Reads a whole listing into memory (24 bytes per blob), and returns an iterator."""
    buffer = bytearray()
    for listed in walk:
        buffer += _LISTED.pack(*listed)
    return _LISTED.iter_unpack(buffer)


def merge_groups(listings: Iterable[Iterable[list[BlobId]]]) -> Iterator[list[BlobId]]:
    """Merges listings of the same placement groups. Yields the sorted IDs of each group."""
    for parts in zip(*listings, strict=True):
        yield sorted(set().union(*parts))
