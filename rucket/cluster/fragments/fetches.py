"""The two kinds of request that a stream sends to the fragments of a blob.

::

    run      whole pieces of consecutive stripes, from `data_count` fragments
    slice    part of a single piece, from the one data fragment that contains it

If that fragment is unavailable, a slice is decoded from the same bytes of other fragments.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, override

from rucket.cluster.erasure import HEADER_SIZE_BYTES
from rucket.cluster.fragments.gathering import Gathering
from rucket.model.errors import CorruptionError

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator, Mapping

    from rucket.cluster.erasure import Coder
    from rucket.cluster.fragments.gathering import FragmentNodes
    from rucket.cluster.fragments.hedge_delay import HedgeDelay
    from rucket.ports.blob_streams import FragmentSource, StoredBytes
    from rucket.ports.disk import Buffer


@dataclass(slots=True)
class StreamedBlob:
    """A blob of which a stream reads one range.

    Attributes:
        index: The position of the range in the stream.
        end: The end of the range.
        size_bytes_min: The assumed size of the blob, which determines the last stripe's layout.
        check: Lets `Members.require_all_tried` replace the error of a failed read.
    """

    index: int
    end: int
    size_bytes_min: int
    coder: Coder
    nodes: FragmentNodes
    sources: Mapping[str, FragmentSource]
    hedging: HedgeDelay
    check: Callable[[Exception], None]

    def too_short(self) -> CorruptionError:
        """Returns the error for a blob that ends before its range does."""
        detail = f"at least {self.size_bytes_min} bytes are expected, but the blob is shorter"
        return CorruptionError(f"blob {self.nodes.blob_id.hex()}", detail)


class Fetch(ABC):
    """Reads the bytes of a blob from `start` up to `end`.

    Attributes:
        buffer_bytes: The memory that the fetch needs.
        reserved_bytes: The memory that the stream has reserved for the fetch.
        on_change: Called when the fetch is complete or needs another `send`.
    """

    buffer_bytes: int

    def __init__(
        self, blob: StreamedBlob, start: int, end: int, stored: range, wanted: Collection[int]
    ) -> None:
        self.blob = blob
        self.start = start
        self.end = end
        self.reserved_bytes = 0
        self.on_change: Callable[[], None] | None = None
        self.gathering = Gathering(blob.nodes, wanted)
        self._stored = stored
        self._stripe = start // blob.coder.stripe_size_bytes
        self._stripe_size_bytes = 0

    def send(self) -> None:
        """Sends the first requests, and replaces requests that have failed or are overdue."""
        while names := self.gathering.next_nodes():
            for name in names:
                self._request(name, self._stored.start)

    def _request(self, name: str, offset: int) -> None:
        blob = self.blob
        on_done = partial(self._receive, name, offset, blob.hedging.clock.monotonic_s())
        size_bytes = self._stored.stop - offset
        blob.sources[name].read_fragment(blob.nodes.blob_id, offset, size_bytes, on_done)

    def _receive(
        self, name: str, offset: int, sent_s: float, outcome: StoredBytes | Exception
    ) -> None:
        gathering = self.gathering
        header_offset = self._stripe * self.blob.coder.full_piece_size_bytes
        if isinstance(outcome, Exception):
            gathering.fail(name, outcome)
        elif outcome.piece is not None or offset == header_offset:
            self.blob.hedging.record(sent_s)
            self._add(name, offset, outcome)
        elif not gathering.is_complete:
            # The node has not labeled the data, so only the header identifies the fragment.
            self._request(name, header_offset)
        if self.on_change is not None and (gathering.is_complete or not gathering.is_on_track):
            self.on_change()

    def _add(self, name: str, offset: int, found: StoredBytes) -> None:
        try:
            number, stripe_size_bytes = found.piece or self.blob.coder.parse_header(found.data)
        except CorruptionError as error:
            self.gathering.fail(name, error)
            return
        if not self.gathering.is_complete:
            self._stripe_size_bytes = stripe_size_bytes
        skipped_bytes = self._stored.start - offset
        data = bytes(found.data[skipped_bytes:]) if skipped_bytes else found.data
        self.gathering.add(name, number, data)

    @abstractmethod
    def take(self) -> Iterator[Buffer] | None:
        """Returns the bytes of a complete fetch, which are decoded on demand.

        Returns None if the fetch assumed the wrong blob size. The size has then been corrected.

        Raises:
            CorruptionError: The blob is too short, or its fragments are inconsistent.
        """


class Run(Fetch):
    """Reads all stripes that overlap a range."""

    def __init__(self, blob: StreamedBlob, start: int, end: int) -> None:
        coder = blob.coder
        first, stop = start // coder.stripe_size_bytes, -(-end // coder.stripe_size_bytes)
        stored = range(first * coder.full_piece_size_bytes, stop * coder.full_piece_size_bytes)
        super().__init__(blob, start, end, stored, range(coder.profile.data_count))
        self.buffer_bytes = (stop - first) * coder.stripe_size_bytes

    @override
    def take(self) -> Iterator[Buffer]:
        coder = self.blob.coder
        runs = [memoryview(run) for run in self.gathering.take().values()]
        position, step = self._stripe * coder.stripe_size_bytes, coder.full_piece_size_bytes
        for offset in range(0, len(runs[0]), step):
            for part in coder.data_of([run[offset : offset + step] for run in runs]):
                if wanted := part[max(0, self.start - position) : max(0, self.end - position)]:
                    yield wanted
                position += len(part)
        if position < self.end:
            raise self.blob.too_short()


class Slice(Fetch):
    """Reads as much of a range as lies in the piece in which the range starts."""

    def __init__(self, blob: StreamedBlob, start: int, end: int) -> None:
        coder = blob.coder
        stripe, within = divmod(start, coder.stripe_size_bytes)
        self._assumed_bytes = coder.size_of_stripe(stripe, blob.size_bytes_min)
        width = coder.piece_size_bytes(self._assumed_bytes) - HEADER_SIZE_BYTES
        self._number, column = divmod(within, width)
        self.buffer_bytes = size = min(end - start, width - column, self._assumed_bytes - within)
        offset = stripe * coder.full_piece_size_bytes + HEADER_SIZE_BYTES + column
        super().__init__(blob, start, start + size, range(offset, offset + size), [self._number])

    @override
    def take(self) -> Iterator[Buffer] | None:
        blob, found = self.blob, self.gathering.take()
        if self._stripe_size_bytes > self._assumed_bytes:
            stripe_start = self._stripe * blob.coder.stripe_size_bytes
            blob.size_bytes_min = stripe_start + self._stripe_size_bytes
            return None
        is_truncated = any(len(data) != self.buffer_bytes for data in found.values())
        if is_truncated or self._stripe_size_bytes < self._assumed_bytes:
            raise blob.too_short()
        return iter([found.get(self._number) or blob.coder.rebuild_slice(found, self._number)])
