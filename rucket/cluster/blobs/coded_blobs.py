"""Reads erasure-coded blobs in a worker thread, for repair and other background work.

A read requests the pieces of a stripe in parallel, and sequential reads request the following
stripes in advance. If a node fails or is slow, another node is used, and the first node is avoided
for the rest of this blob. S3 requests use `rucket.cluster.fragments.streams` instead.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.cluster.blobs.replica_readers import FAILOVER_ERRORS
from rucket.cluster.erasure import HEADER_SIZE_BYTES, Coder, Profile, coder_for
from rucket.cluster.fragments.gathering import FragmentNodes, Gathering
from rucket.cluster.fragments.open_fragments import open_fragment
from rucket.cluster.fragments.streams import READ_AHEAD_SHARE, RUN_STRIPES_MAX
from rucket.model.errors import (
    CorruptionError,
    DeviceError,
    DeviceUnavailableError,
)
from rucket.store.blobs.blob_ids import coding_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from rucket.cluster.fragments.hedge_delay import HedgeDelay
    from rucket.model.names import BlobId
    from rucket.ports.blob_streams import TransferBudget
    from rucket.ports.blobs import BlobReader, Blobs
    from rucket.ports.disk import Buffer
    from rucket.ports.replicas import PendingRead, SlotSource

_WINDOW_STRIPES: Final = 2 * RUN_STRIPES_MAX
_LONG_RUN_DATA_COUNT_MIN: Final = 3
"""With fewer data fragments, a run of the whole window would exceed the size limit of a read."""

_LOCAL: Final = "(this node)"


def is_fragment_run(blob_id: BlobId, size_bytes: int) -> bool:
    """Returns whether a read covers several pieces of a fragment, and should be streamed.

    A streamed read fails if the header of the fragment's last piece is damaged. Reads of a single
    piece are the fallback, so they are not streamed.
    """
    coding = coding_of(blob_id)
    return coding is not None and size_bytes > coder_for(Profile(*coding)).full_piece_size_bytes


class _Run(NamedTuple):
    """The requests for consecutive stripes."""

    stripes: range
    gathering: Gathering
    reads: dict[str, PendingRead]
    started_s: float


class FragmentReader:
    """Reads the fragments of a blob from any node. All methods block.

    Args:
        local: The local fragment, or None if this node has no fragment.
        peers: The nodes that may hold further fragments, with the most likely node first.
        budget: Limits the memory for read-ahead. None means no limit.
        is_sequential: Whether the whole blob will be read, so that read-ahead can start at once.
        hedging: Adapts the wait for a slow node to the other nodes.
    """

    def __init__(
        self,
        blob_id: BlobId,
        coder: Coder,
        local: BlobReader | None,
        fragment_size_bytes: int,
        peers: Iterable[SlotSource],
        budget: TransferBudget | None = None,
        *,
        is_sequential: bool = False,
        hedging: HedgeDelay,
    ) -> None:
        self._blob_id = blob_id
        self._coder = coder
        self._local = local
        self._size_bytes = fragment_size_bytes
        self._peers = {peer.name: peer for peer in peers}
        names = [*self._peers] if local is None else [_LOCAL, *self._peers]
        self._nodes = FragmentNodes(blob_id, coder.profile.data_count, names)
        self._budget = budget
        self._hedging = hedging
        self._reserved_bytes = 0
        self._runs: deque[_Run] = deque()
        # The time for which repair holds the GIL depends mostly on the number of requests.
        has_long_runs = is_sequential and coder.profile.data_count >= _LONG_RUN_DATA_COUNT_MIN
        self._run_stripes = _WINDOW_STRIPES if has_long_runs else RUN_STRIPES_MAX
        self._next_stripe = 0 if is_sequential else -1
        self.piece_size_bytes = coder.full_piece_size_bytes
        self.stripe_count = -(-fragment_size_bytes // self.piece_size_bytes)

    def pieces(self, stripe: int) -> list[memoryview]:
        """Returns enough distinct pieces of a stripe to decode the stripe.

        Raises:
            DeviceUnavailableError: Too few pieces are readable, and a node is unreachable.
            CorruptionError: Too few pieces are readable, although all nodes responded.
            FileNotFoundError: No node has a fragment any more.
        """
        runs = self._runs
        while runs and stripe not in runs[0].stripes:
            runs.popleft()
        if stripe == self._next_stripe:
            self._read_ahead(stripe)
        self._next_stripe = stripe + 1
        # Fragments that are damaged in different stripes of a run can still provide each stripe.
        if not (runs and self._wait(runs[0])):
            runs.clear()
            self._start(range(stripe, stripe + 1))
            if not self._wait(runs[0]):
                raise runs.pop().gathering.error()
        offset = (stripe - runs[0].stripes.start) * self.piece_size_bytes
        found = runs[0].gathering.found.values()
        return [memoryview(data)[offset : offset + self.piece_size_bytes] for data in found]

    def rebuild(self, numbers: Sequence[int]) -> Iterator[tuple[Sequence[Buffer], int]]:
        """Yields the next bytes of each given fragment, and the number of bytes that were read.

        The next run is in transit while the caller writes. Raises the same errors as `pieces`.
        """
        stripe = 0
        while stripe < self.stripe_count:
            self.pieces(stripe)
            run = self._runs.popleft()
            sources = [memoryview(each) for each in run.gathering.take().values()]
            built, read_bytes = self._coder.rebuild_runs(sources, numbers), sum(map(len, sources))
            self._next_stripe = stripe = run.stripes.stop
            del run, sources
            self._read_ahead(stripe)
            yield built, read_bytes

    def _read_ahead(self, stripe: int) -> None:
        if self._may_read_ahead():
            runs, length = self._runs, self._run_stripes
            starts = range(runs[-1].stripes.stop if runs else stripe, self.stripe_count, length)
            for start in starts[: _WINDOW_STRIPES // length - len(runs)]:
                self._start(range(start, start + length))

    def _may_read_ahead(self) -> bool:
        if self._budget is None or self._reserved_bytes:
            return True
        size_bytes = _WINDOW_STRIPES * self._coder.stripe_size_bytes
        if self._budget.reserve(size_bytes, READ_AHEAD_SHARE):
            self._reserved_bytes = size_bytes
        return self._reserved_bytes > 0

    def _start(self, stripes: range) -> None:
        started_s = self._hedging.clock.monotonic_s()
        self._runs.append(_Run(stripes, Gathering(self._nodes), {}, started_s))
        self._send(self._runs[-1])

    def _range_of(self, run: _Run) -> tuple[int, int]:
        offset = run.stripes.start * self.piece_size_bytes
        return offset, min(len(run.stripes) * self.piece_size_bytes, self._size_bytes - offset)

    def _send(self, run: _Run) -> None:
        for name in run.gathering.next_nodes():
            if name != _LOCAL:
                run.reads[name] = self._peers[name].start_read(self._blob_id, *self._range_of(run))

    def _wait(self, run: _Run) -> bool:
        """Returns whether enough fragments have arrived."""
        gathering, pending = run.gathering, run.gathering.pending
        while not gathering.is_complete:
            self._send(run)
            if not pending:
                return False
            name = max(pending, key=pending.__getitem__)  # Overdue nodes come last.
            try:
                data = self._receive(run, name)
                if data is None:
                    pending[name] = pending.pop(name)  # Overdue nodes take turns.
                    for each in self._runs:
                        each.gathering.hedge([name])
                else:
                    gathering.add(name, self._coder.parse_header(data).number, data)
            except FAILOVER_ERRORS as error:
                gathering.fail(name, error)
        return True

    def _receive(self, run: _Run, name: str) -> Buffer | None:
        if name == _LOCAL and self._local is not None:
            return self._local.read(*self._range_of(run))
        data = run.reads[name].wait(self._hedging.delay_s)
        if data is not None:
            self._hedging.record(run.started_s)
        return data

    def close(self) -> None:
        """Releases the buffers, and closes the local fragment."""
        self._runs.clear()
        if self._budget is not None and self._reserved_bytes:
            self._budget.release(self._reserved_bytes)
            self._reserved_bytes = 0
        if self._local is not None:
            self._local.close()


def open_coded(
    blob_id: BlobId,
    coder: Coder,
    local: Blobs,
    peers: Sequence[SlotSource],
    hedging: HedgeDelay,
    budget: TransferBudget | None = None,
) -> BlobReader:
    """Opens an erasure-coded blob. This call blocks.

    Raises:
        DeviceUnavailableError: No reachable node has a fragment, and a node is unreachable.
        FileNotFoundError, CorruptionError: No node has a fragment.
    """
    try:
        fragment = open_fragment(local, blob_id)
    except FAILOVER_ERRORS as error:
        reader = None
        fragment_size_bytes, size_bytes = _find_on_peers(blob_id, coder, peers, error)
    else:
        reader = fragment.reader
        fragment_size_bytes, size_bytes = reader.size_bytes, fragment.blob_size_bytes
    fragments = FragmentReader(
        blob_id, coder, reader, fragment_size_bytes, peers, budget, hedging=hedging
    )
    return _CodedReader(blob_id, coder, fragments, size_bytes)


def _find_on_peers(
    blob_id: BlobId, coder: Coder, peers: Sequence[SlotSource], local_error: Exception
) -> tuple[int, int]:
    """Returns the size of a fragment and the size of the blob."""
    unresponsive: list[str] = []
    for peer in peers:
        try:
            head = peer.read_first(blob_id, 0, HEADER_SIZE_BYTES)
            if head is None:
                continue
            fragment_size_bytes, header = head
            offset, _ = coder.last_piece(fragment_size_bytes)
            if offset or len(header) != HEADER_SIZE_BYTES:
                header = peer.read(blob_id, offset, HEADER_SIZE_BYTES)
            size_bytes = coder.blob_size_bytes(fragment_size_bytes, header)
        except CorruptionError, FileNotFoundError:
            continue
        except DeviceError:
            unresponsive.append(peer.name)
            continue
        return fragment_size_bytes, size_bytes
    if unresponsive:
        raise DeviceUnavailableError(
            f"no fragment of blob {blob_id.hex()} was found. Fragments may be on nodes that "
            f"cannot be reached: {', '.join(unresponsive)}"
        ) from local_error
    raise local_error


class _CodedReader:
    """A `BlobReader` that decodes stripes on demand and caches the most recent stripe."""

    __slots__ = ("_blob_id", "_coder", "_fragments", "_stripe", "_stripe_number", "size_bytes")

    def __init__(
        self, blob_id: BlobId, coder: Coder, fragments: FragmentReader, size_bytes: int
    ) -> None:
        self._blob_id = blob_id
        self._coder = coder
        self._fragments = fragments
        self.size_bytes = size_bytes
        self._stripe = b""
        self._stripe_number = -1

    def read(self, offset: int, size_bytes: int) -> bytes:
        """See `BlobReader.read`."""
        end = offset + size_bytes
        if end > self.size_bytes:
            detail = f"{end} bytes are needed, but only {self.size_bytes} are present"
            raise CorruptionError(f"blob {self._blob_id.hex()}", detail)
        parts = []
        while offset < end:
            number, start = divmod(offset, self._coder.stripe_size_bytes)
            if number != self._stripe_number:
                self._stripe = self._coder.decode(self._fragments.pieces(number))
                self._stripe_number = number
            part = self._stripe[start : start + end - offset]
            parts.append(part)
            offset += len(part)
        return parts[0] if len(parts) == 1 else b"".join(parts)

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """See `BlobReader.read_cached`."""
        number, start = divmod(offset, self._coder.stripe_size_bytes)
        if number != self._stripe_number or start + size_bytes > len(self._stripe):
            return None
        return memoryview(self._stripe)[start : start + size_bytes]

    def close(self) -> None:
        """See `BlobReader.close`."""
        self._stripe, self._stripe_number = b"", -1
        self._fragments.close()
