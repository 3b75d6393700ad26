"""Encodes a blob into runs, which are consecutive ranges of its fragments. No I/O.

Each byte of the blob is copied once, to its place in the run of a data fragment. The parity is
computed in the runs of the other fragments. A run starts on a page, both in memory and in its
fragment, so a disk can write it directly::

|    buffer of a fragment    carry │ piece │ piece
|                            ╰─────── run ───────╯╰ carry for the next buffer

A run is never modified after it has been returned, so a slow disk or link may keep it for any time.
The allocator reuses its memory once nothing references it
(`rucket.daemon.children.process_control`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.cluster.erasure import HEADER_SIZE_BYTES
from rucket.model.encoding.raw_buffers import PAGE_SIZE_BYTES, page_aligned

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.erasure import Coder
    from rucket.ports.blob_streams import TransferBudget
    from rucket.ports.disk import Buffer

RUN_SIZE_BYTES: Final = 1024 * 1024
"""Stripes are collected until each fragment has this many bytes."""

RUN_ALIGNMENT_BYTES: Final = PAGE_SIZE_BYTES
"""The size of every run except the last is a multiple of this value."""

RUN_SHARE: Final = 1 / 2
"""If more than this share of the memory budget is in use, a run holds only one stripe."""


class RunEncoder:
    """Encodes one blob. Call `close` afterwards.

    Args:
        size_bytes: The exact size of the blob.
        budget: Limits the memory for collecting stripes. None means no limit.

    Attributes:
        remaining_bytes: The number of bytes that the blob still lacks. It is negative if too many
            bytes were written. Those bytes are ignored.
    """

    def __init__(self, coder: Coder, size_bytes: int, budget: TransferBudget | None) -> None:
        self.remaining_bytes = size_bytes
        self._coder = coder
        self._fragment_size_bytes = coder.fragment_size_bytes(size_bytes)
        self._budget = budget
        self._reserved_bytes = 0
        self._buffers: list[memoryview] = []
        self._carries = [b""] * coder.profile.fragment_count
        self._piece_start = 0  # The offset of the current stripe's piece in each buffer.
        self._filled_bytes = 0  # The part of the current stripe that has arrived.

    def write(self, data: Buffer, send: Callable[[list[memoryview]], None]) -> None:
        """Appends `data`, and calls `send` with one run per fragment whenever the runs are full."""
        view, stripe_bytes_max = memoryview(data), self._coder.stripe_size_bytes
        while view and self.remaining_bytes > 0:
            if not self._buffers:
                self._start_runs()
            stripe_bytes = min(stripe_bytes_max, self._filled_bytes + self.remaining_bytes)
            piece_bytes = self._coder.piece_size_bytes(stripe_bytes)
            view = self._copy(view, stripe_bytes, piece_bytes - HEADER_SIZE_BYTES)
            if self._filled_bytes == stripe_bytes:
                self._complete_stripe(stripe_bytes, piece_bytes)
                if self._piece_start == len(self._buffers[0]):
                    self._send_runs(send)
        self.remaining_bytes -= len(view)

    def close(self) -> None:
        """Releases the memory. Closing twice is harmless."""
        self._buffers = []
        self._release()

    def _start_runs(self) -> None:
        coder = self._coder
        piece_bytes = coder.full_piece_size_bytes
        rest_bytes = coder.fragment_size_bytes(self.remaining_bytes)
        size_bytes = -(-RUN_SIZE_BYTES // piece_bytes) * piece_bytes
        if rest_bytes <= size_bytes + size_bytes // 4:  # A short rest is not worth another write.
            size_bytes = rest_bytes
        # The earlier runs may still be in transit while these runs are collected.
        if not self._reserve(min(2 * size_bytes, self._fragment_size_bytes)):
            size_bytes = min(piece_bytes, rest_bytes)
        self._piece_start = len(self._carries[0])
        self._allocate(coder.profile.data_count, self._piece_start + size_bytes)

    def _allocate(self, count: int, size_bytes: int) -> None:
        """Adds buffers until there are `count` of them."""
        for carry in self._carries[len(self._buffers) : count]:
            buffer = page_aligned(size_bytes)
            buffer[: len(carry)] = carry
            self._buffers.append(buffer)

    def _reserve(self, size_bytes: int) -> bool:
        """Renews the reservation for each run, so that a long upload yields to memory pressure."""
        if self._budget is None:
            return True
        self._release()
        size_bytes *= len(self._carries)
        if self._budget.reserve(size_bytes, RUN_SHARE):
            self._reserved_bytes = size_bytes
        return self._reserved_bytes > 0

    def _release(self) -> None:
        if self._budget is not None and self._reserved_bytes:
            self._budget.release(self._reserved_bytes)
            self._reserved_bytes = 0

    def _copy(self, view: memoryview, stripe_bytes: int, body_bytes: int) -> memoryview:
        """Copies bytes into the data pieces of the current stripe, and returns the other bytes."""
        while view and self._filled_bytes < stripe_bytes:
            number, offset = divmod(self._filled_bytes, body_bytes)
            size_bytes = min(len(view), body_bytes - offset, stripe_bytes - self._filled_bytes)
            start = self._piece_start + HEADER_SIZE_BYTES + offset
            self._buffers[number][start : start + size_bytes] = view[:size_bytes]
            view = view[size_bytes:]
            self._filled_bytes += size_bytes
            self.remaining_bytes -= size_bytes
        return view

    def _complete_stripe(self, stripe_bytes: int, piece_bytes: int) -> None:
        # Parity is allocated late, so that a slow upload without a reservation holds one stripe.
        self._allocate(len(self._carries), len(self._buffers[0]))
        start, end = self._piece_start, self._piece_start + piece_bytes
        self._coder.encode_in_place([each[start:end] for each in self._buffers], stripe_bytes)
        self._piece_start, self._filled_bytes = end, 0

    def _send_runs(self, send: Callable[[list[memoryview]], None]) -> None:
        end = self._piece_start
        if self.remaining_bytes:
            end -= end % RUN_ALIGNMENT_BYTES
        runs = [each[:end] for each in self._buffers]
        self._carries, self._buffers = [bytes(each[end:]) for each in self._buffers], []
        if end:
            send(runs)
