"""Limits the memory that a gateway uses for request bodies, regardless of the number of requests.

A buffer of up to 128 KiB is not counted, and a request holds one such buffer at a time. While
memory is available, an upload uses larger buffers and receives the next buffer while the previous
buffer is processed. Otherwise the upload uses small buffers sequentially.

Requests never wait for memory, so slow clients cannot starve other clients. When memory is
exhausted, only documents (bodies that must be buffered in full, such as XML) are rejected, and the
client may retry. A share of the memory is reserved for documents. Documents and the structures that
are parsed from them are charged to their user (`MemoryCharge`), so one user cannot take it all.

The buffers for erasure-coded reads and writes count toward the same limit (`TransferMemory`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.algorithms.fair_shares import FairShares
from rucket.model.errors import SlowDown

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.threads import Lock

BODY_MEMORY_BYTES_MAX: Final = 256 * 1024 * 1024
"""The default memory limit for request bodies.

A large upload needs up to 3 MiB, so about 80 uploads can run at full speed. The first ten or so use
larger buffers, which save CPU time.
"""

UNCOUNTED_BYTES_MAX: Final = 128 * 1024
"""Buffers up to this size do not count toward the memory limit."""

_STREAMING_SHARE: Final = 7 / 8
_SPARE_SHARE: Final = 1 / 2
_ITEM_MARKERS: Final = b"<,[{&"
_BYTES_PER_ITEM: Final = 64


class UploadMemory:
    """Tracks the total size of the body buffers. Callers must release their buffers.

    Args:
        size_bytes_max: The limit for all buffers together.

    Attributes:
        held_bytes: The total size of the current buffers.
        transfer_bytes: The additional memory that `TransferMemory` has reserved.
        charges: The part of `held_bytes` that `MemoryCharge` attributes to users.
    """

    def __init__(self, size_bytes_max: int = BODY_MEMORY_BYTES_MAX) -> None:
        self.size_bytes_max = size_bytes_max
        self._streaming_bytes_max = int(size_bytes_max * _STREAMING_SHARE)
        self.held_bytes = self.transfer_bytes = 0
        self.charges = FairShares(size_bytes_max)

    @property
    def is_full(self) -> bool:
        """Whether request bodies must be received in small pieces."""
        return self.held_bytes + self.transfer_bytes >= self._streaming_bytes_max

    def acquire(self, size_bytes: int) -> bool:
        """Reserves memory for a buffer. Returns False if that would exceed the limit."""
        counted_bytes = size_bytes if size_bytes > UNCOUNTED_BYTES_MAX else 0
        if self.held_bytes + self.transfer_bytes + counted_bytes > self._streaming_bytes_max:
            return False
        self.held_bytes += counted_bytes
        return True

    def acquire_spare(self, size_bytes: int) -> bool:
        """Like `acquire`, for a buffer that is larger than necessary. Leaves memory for others."""
        used_bytes = self.held_bytes + self.transfer_bytes + size_bytes
        return used_bytes <= self.size_bytes_max * _SPARE_SHARE and self.acquire(size_bytes)

    def hold(self, size_bytes_before: int, size_bytes: int) -> bool:
        """Adds a buffer's growth to the memory in use, and returns whether it may grow further.

        The buffer is counted even if the limit is exceeded. This method runs for every piece of
        every upload.
        """
        if size_bytes_before > UNCOUNTED_BYTES_MAX:
            self.held_bytes -= size_bytes_before
        if size_bytes > UNCOUNTED_BYTES_MAX:
            self.held_bytes += size_bytes
        return self.held_bytes + self.transfer_bytes < self._streaming_bytes_max

    def release(self, size_bytes: int) -> None:
        """Releases the memory that was reserved for a buffer of this size."""
        if size_bytes > UNCOUNTED_BYTES_MAX:
            self.held_bytes -= size_bytes


class MemoryCharge(msgspec.Struct, eq=False):
    """The memory that one request uses for documents, archives and parsed structures.

    Whoever creates a charge must call `release` when the request ends.

    Attributes:
        is_administrator: Returns whether the user may use the reserve.
        size_bytes: The estimated size of everything that the request holds.
    """

    memory: UploadMemory
    user: str = ""
    is_administrator: Callable[[], bool] = bool
    size_bytes: int = 0
    _counted_bytes: int = 0
    _is_released: bool = False

    def add(self, size_bytes: int) -> None:
        """Charges more memory, or returns some if `size_bytes` is negative.

        A request's own limits bound its size. It is never charged more than a single user may have,
        so that a valid request succeeds on an idle server.

        Raises:
            SlowDown: The memory is exhausted, or the user has more than a fair share of it.
        """
        if self._is_released:
            return
        memory, shares = self.memory, self.memory.charges
        total_bytes = self.size_bytes + size_bytes
        counted_bytes = (
            min(total_bytes, shares.open_max) if total_bytes > UNCOUNTED_BYTES_MAX else 0
        )
        growth_bytes = counted_bytes - self._counted_bytes
        if growth_bytes > 0:
            if not shares.allows(
                self.user,
                growth_bytes,
                is_administrator=self.is_administrator(),
                untracked=memory.held_bytes + memory.transfer_bytes - shares.total,
            ):
                raise SlowDown
            shares.add(self.user, growth_bytes)
        elif growth_bytes:
            shares.release(self.user, -growth_bytes)
        memory.held_bytes += growth_bytes
        self.size_bytes, self._counted_bytes = total_bytes, counted_bytes

    def add_parsed(self, document: bytes | bytearray) -> None:
        """Charges an estimate for the result of parsing XML, JSON or a URL-encoded form.

        Raises:
            SlowDown: See `add`.
        """
        if len(document) > UNCOUNTED_BYTES_MAX:
            item_count = sum(map(document.count, _ITEM_MARKERS))
            self.add(len(document) + _BYTES_PER_ITEM * item_count)

    def release(self) -> None:
        """Returns all the memory. A task that outlives the request can charge no more."""
        if self._counted_bytes:
            self.add(-self.size_bytes)
        self._is_released = True


class TransferMemory:
    """Implements the `TransferBudget` port on a gateway's memory limit.

    It has a separate counter, so that request bodies need no lock.
    """

    def __init__(self, memory: UploadMemory, lock: Lock) -> None:
        self._memory = memory
        self._lock = lock

    def reserve(self, size_bytes: int, share: float) -> bool:
        """See `TransferBudget.reserve`."""
        memory = self._memory
        with self._lock:
            used_bytes = memory.held_bytes + memory.transfer_bytes
            if used_bytes + size_bytes > memory.size_bytes_max * share:
                return False
            memory.transfer_bytes += size_bytes
            return True

    def release(self, size_bytes: int) -> None:
        """See `TransferBudget.release`."""
        with self._lock:
            self._memory.transfer_bytes -= size_bytes
