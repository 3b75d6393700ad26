"""Copies replicas from other nodes, and rebuilds fragments from the fragments of other nodes.

Each generator yields the number of bytes that it has moved, so that the caller can limit the rate.
"""

from __future__ import annotations

import logging
from collections import deque
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import TYPE_CHECKING, Final, override

from rucket.cluster.blobs.coded_blobs import FragmentReader
from rucket.cluster.erasure import HEADER_SIZE_BYTES, Profile, coder_for
from rucket.cluster.placement import group_of
from rucket.cluster.slots import node_of, slot_name, slots_on
from rucket.model.encoding.raw_buffers import fill, uninitialized
from rucket.model.errors import CorruptionError, DeviceError, NoFreeDiskError, StorageFullError
from rucket.model.identifiers.slot_ids import slot_ids
from rucket.model.messages.replica_messages import IDS_PER_REQUEST_MAX
from rucket.ports.blob_streams import TransferBudget
from rucket.state.rows import referenced_among
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.blobs.files.blob_file_format import BLOCK_SIZE_BYTES

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Mapping, Sequence

    from rucket.cluster.blobs.census import Census
    from rucket.cluster.erasure import Coder
    from rucket.cluster.fragments.hedge_delay import HedgeDelay
    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader, BlobWriter
    from rucket.ports.disk import Buffer
    from rucket.ports.index import IndexReader
    from rucket.ports.replicas import BlobPeer, PendingRead, ReplicaStore, SlotSource
    from rucket.ports.threads import Lock

CHUNK_SIZE_BYTES: Final = 1024 * 1024
REQUEST_COST_BYTES: Final = 4096

_TIMEOUT_S: Final = 1.0
_READS_IN_FLIGHT: Final = 2
_PAGE_SIZE_BYTES: Final = 4096
_SOURCE_ERRORS: Final = (CorruptionError, DeviceError, FileNotFoundError)
_DISK_ERRORS: Final = (DeviceError, StorageFullError)

type _Chunks = Generator[tuple[Sequence[Buffer], int]]
"""The next chunk of each file, and the number of bytes that were fetched but not yet charged."""

_logger = logging.getLogger(__name__)


def is_small_replica(census: Census) -> bool:
    """Returns whether the blob has a replica that is small enough to fetch in a single request."""
    return coding_of(census.blob_id) is None and 0 < census.size_bytes <= CHUNK_SIZE_BYTES


class ReadAhead(TransferBudget):
    """Switches read-ahead off for a slow repair, in which it would cause bursts of traffic.

    Memory needs no accounting here, because the number of transfers is limited.
    """

    is_enabled = True

    @override
    def reserve(self, size_bytes: int, share: float) -> bool:
        return self.is_enabled

    @override
    def release(self, size_bytes: int) -> None:
        pass


class BlobFetcher:
    """Stores missing replicas and fragments on this node. All methods block.

    Args:
        local: The local blob store.
        index: Used to check whether a blob is referenced. A blob that was deleted during the
            transfer is not stored.
        lock: Allows several threads to run `fetch_replica` and `build_fragment` for different
            blobs. It is held while the index is read and while `may_store` runs.
        hedging: See `FragmentReader`.
    """

    def __init__(
        self,
        local: ReplicaStore,
        members: Members,
        index: IndexReader,
        lock: Lock,
        hedging: HedgeDelay,
    ) -> None:
        self.read_ahead = ReadAhead()
        self._local = local
        self._members = members
        self._index = index
        self._hedging = hedging
        self._lock = lock
        self._written_bytes: dict[BlobId, int] = {}

    @property
    def unfinished_bytes(self) -> int:
        """The bytes that the transfers in progress have produced so far."""
        return sum(self._written_bytes.values())

    def fetch_batches(
        self, sources: Mapping[BlobId, Sequence[BlobPeer]], on_stored: Callable[[BlobId, int], None]
    ) -> Iterator[int]:
        """Fetches replicas in batches, and stores each batch with a single call to the blob store.

        Args:
            sources: For each blob, the nodes to try in order. A blob is skipped if none of these
                nodes delivers it. Large blobs are never delivered in a batch.
            on_stored: Receives the ID and the size of each blob that has become durable.
        """
        untried = {blob_id: iter(sources[blob_id]) for blob_id in sorted(sources)}
        while untried:
            by_source: dict[BlobPeer, list[BlobId]] = {}
            for blob_id, peers in list(untried.items()):
                if (source := next(peers, None)) is None:
                    del untried[blob_id]
                else:
                    by_source.setdefault(source, []).append(blob_id)
            for source, blob_ids in by_source.items():
                for replicas in _read_batches(source, blob_ids):
                    for blob_id in self._store_replicas(replicas):
                        del untried[blob_id]
                        on_stored(blob_id, len(replicas[blob_id]))
                    # An empty batch costs nothing, so the job pauses after a pass without progress.
                    yield sum(len(data) + REQUEST_COST_BYTES for data in replicas.values())

    def _store_replicas(self, replicas: Mapping[BlobId, Buffer]) -> list[BlobId]:
        """Stores the replicas that are referenced and have no other owner. Returns their IDs."""
        referenced = referenced_among(self._index, replicas)
        if not referenced:
            return []
        with self._local.own(referenced) as owned:
            self._local.store_replicas([(each, replicas[each]) for each in owned])
        return owned

    def likely_sources(self, blob_id: BlobId) -> list[BlobPeer]:
        """Returns the reachable nodes that probably have a replica, in the order to try them.

        The result contains the other holders and the next node in the placement ranking. The next
        node may have been a holder before the cluster grew, and also receives replicas while a
        holder is down.
        """
        cluster_map = self._members.map
        holders = self._members.peers_named(cluster_map.holders(blob_id))
        first = group_of(blob_id) % len(holders) if holders else 0  # This spreads the load.
        next_ranked = cluster_map.ranked(blob_id)[cluster_map.policy.replica_count :][:1]
        peers = holders[first:] + holders[:first] + self._members.peers_named(next_ranked)
        return sorted(
            (each for each in peers if not each.is_unreachable), key=lambda each: each.is_unhealthy
        )

    def _is_referenced(self, blob_id: BlobId) -> bool:
        return bool(referenced_among(self._index, [blob_id]))

    def fetch_small(self, censuses: Sequence[Census]) -> Generator[int, None, list[BlobId]]:
        """Fetches small replicas in batches from the nodes that each census has found.

        Returns:
            The blobs that were stored.
        """
        stored_sizes: dict[BlobId, int] = {}
        by_blob = {census.blob_id: self._sources(census) for census in censuses}
        yield from self.fetch_batches(by_blob, stored_sizes.__setitem__)
        return list(stored_sizes)

    def fetch_replica(self, census: Census) -> Generator[int, None, bool]:
        """Copies a replica from the first node that delivers it. Returns whether it was stored."""
        attempts = [_read_file(each, census, CHUNK_SIZE_BYTES) for each in self._sources(census)]
        attempts.append(self._merge_replicas(census))
        return (yield from self._store(census, attempts, lambda: True))

    def _merge_replicas(self, census: Census) -> _Chunks:
        """Reads each block from any replica that has it intact, including the local replica."""
        blob_id = census.blob_id
        reads = [partial(peer.read, blob_id) for peer in self._sources(census)]
        with ExitStack() as stack:
            with suppress(*_SOURCE_ERRORS):
                local = stack.enter_context(closing(self._local.open(blob_id)))
                reads.insert(0, partial(local.read))
            if len(reads) <= 1:
                return
            for offset in range(0, census.size_bytes, BLOCK_SIZE_BYTES):
                size_bytes = min(BLOCK_SIZE_BYTES, census.size_bytes - offset)
                yield [_read_from_any(reads, offset, size_bytes)], size_bytes

    def build_fragment(
        self,
        census: Census,
        number: int,
        may_store: Callable[[], bool],
        file_id: BlobId | None = None,
    ) -> Generator[int, None, bool]:
        """Copies a fragment if a peer has it, or else rebuilds it. Returns whether it was stored.

        Args:
            may_store: Returns whether the fragment may be stored. It is called when the whole
                fragment is built, just before the file is renamed to its final name.
            file_id: The file to store. None means the file with the ID of the blob.
        """
        coder = _coder_of(census)
        sources = self._fragment_sources(census)
        owners = {name for name, held in census.fragment_numbers.items() if held == number}
        attempts = [
            _copy_fragment(source, census, coder, number)
            for source in self._members.sources_named(sorted(owners), self._local)
        ]
        attempts.append(self._rebuild(sources, census, coder, [number]))
        attempts.append(self._rebuild_with_damaged(census, coder, number))
        return (yield from self._store(census, attempts, may_store, file_id))

    def rebuild_together(
        self, census: Census, numbers: Mapping[BlobId, int], may_store: Callable[[], bool]
    ) -> Generator[int, None, list[BlobId]]:
        """Rebuilds several fragments from one read of the blob. Returns the stored files.

        If a disk fails or fills up, the caller builds the remaining files with `build_fragment`.

        Args:
            numbers: The fragment for each file. If disks are scarce, the first files get them.
            may_store: See `build_fragment`.
        """
        writers: dict[BlobId, BlobWriter] = {}
        stored: list[BlobId] = []
        with suppress(*_DISK_ERRORS), ExitStack() as stack:
            stack.callback(self._written_bytes.pop, census.blob_id, None)
            for file_id in numbers:
                with suppress(NoFreeDiskError):
                    writers[file_id] = self._local.create_replica(file_id, census.size_bytes)
                    stack.callback(writers[file_id].abort)
            sources, wanted = self._fragment_sources(census), [numbers[each] for each in writers]
            chunks = self._rebuild(sources, census, _coder_of(census), wanted)
            stack.callback(chunks.close)
            if writers and (yield from self._write(census, chunks, list(writers.values()))):
                for file_id, writer in writers.items():
                    with suppress(*_DISK_ERRORS):
                        if self._finish(census, writer, may_store):
                            stored.append(file_id)
        return stored

    def _rebuild(
        self,
        sources: Sequence[SlotSource],
        census: Census,
        coder: Coder,
        numbers: Sequence[int],
        local: BlobReader | None = None,
    ) -> _Chunks:
        reader = FragmentReader(
            census.blob_id,
            coder,
            local,
            census.size_bytes,
            sources,
            self.read_ahead,
            is_sequential=True,
            hedging=self._hedging,
        )
        with closing(reader):
            yield from reader.rebuild(numbers)

    def _rebuild_with_damaged(self, census: Census, coder: Coder, number: int) -> _Chunks:
        """Rebuilds a fragment with the help of the files that the census does not count.

        A fragment whose first block is damaged provides no redundancy. However, each piece has its
        own header, so the fragment can still supply a stripe that is damaged on another node.
        """
        blob_id, counted = census.blob_id, census.fragment_numbers
        members, file_ids, local = self._members, slot_ids(blob_id), None
        damaged = [each for each in slots_on(members.local_name, blob_id) if each not in counted]
        for peer in members.peers:
            uncounted = [each for each in file_ids if slot_name(peer.name, each) not in counted]
            if uncounted and peer.name not in census.unreachable and not peer.is_unreachable:
                with suppress(DeviceError):
                    for file_id, size_bytes in zip(uncounted, peer.sizes(uncounted), strict=True):
                        if size_bytes == census.size_bytes:
                            damaged.append(slot_name(peer.name, file_id))
        further = members.sources_named(damaged, self._local)
        with suppress(*_SOURCE_ERRORS):
            local = self._local.open(blob_id)
        if further or local is not None:
            sources = self._fragment_sources(census) + further
            yield from self._rebuild(sources, census, coder, [number], local)

    def _fragment_sources(self, census: Census) -> list[SlotSource]:
        """Like `_sources`, but returns slots. This node's other slots come first."""
        sources = self._members.sources_named(census.fragment_numbers, self._local)
        first = group_of(census.blob_id) % len(sources) if sources else 0
        rotated = sources[first:] + sources[:first]
        return sorted(rotated, key=lambda each: node_of(each.name) != self._members.local_name)

    def _sources(self, census: Census) -> list[BlobPeer]:
        """Returns the peers that hold part of a blob, in an order that spreads the load."""
        peers = self._members.peers_named(census.fragment_numbers)
        first = group_of(census.blob_id) % len(peers) if peers else 0
        return peers[first:] + peers[:first]

    def _store(
        self,
        census: Census,
        attempts: Sequence[_Chunks],
        may_store: Callable[[], bool],
        file_id: BlobId | None = None,
    ) -> Generator[int, None, bool]:
        """Stores the first attempt that delivers the whole file. Returns whether it was stored."""
        blob_id = census.blob_id
        for chunks in attempts:
            writer = self._local.create_replica(file_id or blob_id, census.size_bytes)
            try:
                if (yield from self._write(census, chunks, [writer])):
                    return self._finish(census, writer, may_store)
            finally:
                self._written_bytes.pop(blob_id, None)
                chunks.close()
                writer.abort()  # This does nothing to a finished blob.
        return False

    def _finish(self, census: Census, writer: BlobWriter, may_store: Callable[[], bool]) -> bool:
        with self._local.own([census.blob_id]) as owned:
            with self._lock:
                if not (owned and self._is_referenced(census.blob_id) and may_store()):
                    return False
            writer.finish()
        return True

    def _write(
        self, census: Census, chunks: _Chunks, writers: Sequence[BlobWriter]
    ) -> Generator[int, None, bool]:
        """Writes chunks in runs of whole pages, which bypass the page cache.

        Returns False if the source fails. Errors of the local device are raised.
        """
        blob_id, total_bytes = census.blob_id, 0
        buffers: list[list[Buffer]] = [[] for _ in writers]
        while True:
            try:
                parts, cost_bytes = next(chunks)
            except StopIteration:
                return total_bytes == census.size_bytes
            except _SOURCE_ERRORS as error:
                _logger.info("blob %s cannot be repaired at the moment: %s", blob_id.hex(), error)
                return False
            total_bytes += len(parts[0])
            self._written_bytes[blob_id] = total_bytes * len(writers)
            is_last = total_bytes >= census.size_bytes
            for writer, buffered, part in zip(writers, buffers, parts, strict=True):
                buffered.append(part)
                if is_last or sum(map(len, buffered)) >= CHUNK_SIZE_BYTES:
                    data = _joined(buffered)
                    end = len(data) if is_last else len(data) - len(data) % _PAGE_SIZE_BYTES
                    writer.write(data[:end])
                    buffered[:] = [bytes(data[end:])] if end < len(data) else []
            yield cost_bytes + REQUEST_COST_BYTES


def _joined(parts: Sequence[Buffer]) -> memoryview:
    if len(parts) == 1:
        return memoryview(parts[0])
    data = memoryview(uninitialized(sum(map(len, parts))))
    fill(data, parts)
    return data


def _coder_of(census: Census) -> Coder:
    coding = coding_of(census.blob_id)
    assert coding is not None, "only erasure-coded blobs have fragments"
    return coder_for(Profile(*coding))


def _read_batches(
    source: BlobPeer, blob_ids: Sequence[BlobId]
) -> Iterator[dict[BlobId, bytes | memoryview]]:
    """Yields the blobs in each response, and stops at the first failure."""
    start = 0
    while start < len(blob_ids):
        try:
            batch = source.read_bulk(blob_ids[start : start + IDS_PER_REQUEST_MAX])
        except DeviceError as error:
            _logger.info("cannot fetch replicas from node %s at the moment: %s", source.name, error)
            return
        start += batch.handled_count
        yield dict(batch.blobs)


def _read_from_any(
    reads: Sequence[Callable[[int, int], bytes]], offset: int, size_bytes: int
) -> bytes:
    for read in reads[:-1]:
        with suppress(*_SOURCE_ERRORS):
            return read(offset, size_bytes)
    return reads[-1](offset, size_bytes)


def _wait_for(pending_read: PendingRead) -> bytes:
    while True:  # The read has its own timeout.
        if (data := pending_read.wait(_TIMEOUT_S)) is not None:
            return bytes(data)


def _read_file(source: SlotSource, census: Census, chunk_size_bytes: int) -> _Chunks:
    """Reads a peer's replica or fragment, and keeps the next read in flight."""
    reads: deque[PendingRead] = deque()
    offset = 0
    while reads or offset < census.size_bytes:
        while len(reads) < _READS_IN_FLIGHT and offset < census.size_bytes:
            size_bytes = min(chunk_size_bytes, census.size_bytes - offset)
            reads.append(source.start_read(census.blob_id, offset, size_bytes))
            offset += size_bytes
        data = _wait_for(reads.popleft())
        yield [data], len(data)


def _copy_fragment(source: SlotSource, census: Census, coder: Coder, number: int) -> _Chunks:
    """Reads a peer's fragment in whole pieces, and checks the fragment number of each piece.

    The peer may replace its fragment with a different fragment at any time.
    """
    piece_size_bytes = coder.full_piece_size_bytes
    for (data,), cost_bytes in _read_file(
        source, census, piece_size_bytes * coder.profile.data_count
    ):
        for offset in range(0, len(data), piece_size_bytes):
            if coder.parse_header(data[offset : offset + HEADER_SIZE_BYTES]).number != number:
                raise FileNotFoundError(f"node {source.name} no longer has fragment {number}")
        yield [data], cost_bytes
