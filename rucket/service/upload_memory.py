"""Limits the memory that a gateway uses for request bodies, regardless of the number of requests.

A buffer of up to 128 KiB is not counted, and a request holds one such buffer at a time. While
memory is available, an upload uses larger buffers and receives the next buffer while the previous
buffer is processed. Otherwise the upload uses small buffers sequentially.

Requests never wait for memory, so slow clients cannot starve other clients. When memory is
exhausted, only documents (bodies that must be buffered in full, such as XML) are rejected, and the
client may retry. A share of the memory is reserved for documents.

The buffers for erasure-coded reads and writes count toward the same limit (`TransferMemory`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.ports.threads import Lock

BODY_MEMORY_BYTES_MAX: Final = 256 * 1024 * 1024
"""The default memory limit for request bodies.

A large upload uses up to 3 MiB, so about 80 uploads can run at full speed.
"""

UNCOUNTED_BYTES_MAX: Final = 128 * 1024
"""Buffers up to this size do not count toward the memory limit."""

_STREAMING_SHARE: Final = 7 / 8


class UploadMemory:
    """Tracks the total size of the body buffers. Callers must release their buffers.

    Args:
        size_bytes_max: The limit for all buffers together.

    Attributes:
        held_bytes: The total size of the current buffers.
        transfer_bytes: The additional memory that `TransferMemory` has reserved.
    """

    def __init__(self, size_bytes_max: int = BODY_MEMORY_BYTES_MAX) -> None:
        self.size_bytes_max = size_bytes_max
        self._streaming_bytes_max = int(size_bytes_max * _STREAMING_SHARE)
        self.held_bytes = self.transfer_bytes = 0

    @property
    def is_full(self) -> bool:
        """Whether request bodies must be received in small pieces."""
        return self.held_bytes + self.transfer_bytes >= self._streaming_bytes_max

    def acquire(self, size_bytes: int) -> bool:
        """Reserves memory for a buffer. Returns False if that would exceed the limit."""
        if self.held_bytes + self.transfer_bytes + _counted(size_bytes) > self._streaming_bytes_max:
            return False
        self.held_bytes += _counted(size_bytes)
        return True

    def acquire_for_document(self, size_bytes_before: int, size_bytes: int) -> bool:
        """Reserves memory to grow a document's buffer. Returns False if the limit is reached."""
        held_bytes = self.held_bytes + _counted(size_bytes) - _counted(size_bytes_before)
        if held_bytes + self.transfer_bytes > self.size_bytes_max:
            return False
        self.held_bytes = held_bytes
        return True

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
        self.held_bytes -= _counted(size_bytes)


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


def _counted(size_bytes: int) -> int:
    return size_bytes if size_bytes > UNCOUNTED_BYTES_MAX else 0
