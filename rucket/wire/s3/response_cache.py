"""A bounded store for rendered responses. `rucket.wire.immediate_reads` validates the entries."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.algorithms.cache_scale import CACHE_SCALE

if TYPE_CHECKING:
    from collections.abc import Sequence
    from weakref import ReferenceType

    from rucket.policy.requester import Requester
    from rucket.ports.index import ReadSet
    from rucket.wire.http.request_target import RequestTarget
    from rucket.wire.s3.isolated_reads import ConditionRead
    from rucket.wire.s3.resident_blobs import BlobRange

SIZE_BYTES_MAX: Final = 16 * 1024 * 1024

_ENTRY_OVERHEAD_BYTES: Final = 1536
_ITEM_OVERHEAD_BYTES: Final = 200
"""Python's memory overhead for each header, row, condition or blob range of an entry."""

type CacheKey = tuple[str | bytes | None, ...]


class CachedResponse(msgspec.Struct, frozen=True):
    """A rendered response, and everything that it depends on besides its key.

    Attributes:
        requester: the object that authentication returned. Any change to a user, a key or a policy
            replaces this object. The reference is weak, so that old policies use no memory.
        status_line, head, tail: the bytes before the date header, between the date header and the
            request ID, and after the request ID.
        headers, body_size_bytes: the values for the logs.
        blob_range: the body, if `tail` does not include it.
    """

    requester: ReferenceType[Requester]
    rows: ReadSet
    conditions: tuple[tuple[ConditionRead, Sequence[str] | None], ...]
    target: RequestTarget
    operation: str
    status: int
    status_line: bytes
    head: bytes
    tail: bytes
    headers: Sequence[tuple[str, str]]
    body_size_bytes: int
    blob_range: BlobRange | None = None


class ResponseCache:
    """Keeps two generations of entries, and drops the old one when the young one is full."""

    def __init__(self, size_bytes_max: int = SIZE_BYTES_MAX) -> None:
        self._generation_size_bytes_max = CACHE_SCALE.of(size_bytes_max) // 2
        self._size_bytes = 0
        self._young: dict[CacheKey, CachedResponse] = {}
        self._old: dict[CacheKey, CachedResponse] = {}

    def get(self, key: CacheKey) -> CachedResponse | None:
        """Returns an entry, which may be out of date."""
        entry = self._young.get(key)
        if entry is None and (entry := self._old.pop(key, None)) is not None:
            self.put(key, entry)
        return entry

    def put(self, key: CacheKey, entry: CachedResponse) -> None:
        """Adds or replaces an entry. An entry that exceeds a generation is not stored."""
        self.discard(key)
        size_bytes = _size_bytes(key, entry)
        if size_bytes > self._generation_size_bytes_max:
            return
        if self._size_bytes + size_bytes > self._generation_size_bytes_max:
            self._old, self._young, self._size_bytes = self._young, {}, 0
        self._young[key] = entry
        self._size_bytes += size_bytes

    def discard(self, key: CacheKey) -> None:
        """Removes an entry if it exists."""
        self._old.pop(key, None)
        if (entry := self._young.pop(key, None)) is not None:
            self._size_bytes -= _size_bytes(key, entry)


def _size_bytes(key: CacheKey, entry: CachedResponse) -> int:
    """Estimates the memory of an entry. A string may use four bytes for each character."""
    key_length = sum(map(len, filter(None, key)))
    character_count = key_length + sum(
        len(condition.key) + sum(map(len, values or ())) for condition, values in entry.conditions
    )
    item_count = len(entry.headers) + len(entry.rows) + len(entry.conditions)
    item_count += entry.blob_range is not None
    return (
        _ENTRY_OVERHEAD_BYTES
        + item_count * _ITEM_OVERHEAD_BYTES
        + key_length
        + 4 * character_count
        + 2 * len(entry.head)  # The headers are also kept for the logs.
        + len(entry.tail)
    )
