"""Copies replicas from other nodes, and rebuilds fragments from the fragments of other nodes.

Each generator yields the number of bytes that it has moved, so that the caller can limit the rate.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs.coded_blobs import FragmentReader
from rucket.cluster.blobs.group_references import referenced_among
from rucket.cluster.erasure import Profile, coder_for
from rucket.cluster.placement import group_of
from rucket.model.errors import CorruptionError, DeviceError
from rucket.model.group_messages import GROUPS_VERSION
from rucket.model.replica_messages import IDS_PER_REQUEST_MAX
from rucket.store.blobs.blob_ids import coding_of

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Mapping, Sequence

    from rucket.cluster.blobs.census import Census
    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.ports.index import IndexReader
    from rucket.ports.replicas import BlobPeer, ReplicaStore

CHUNK_SIZE_BYTES: Final = 1024 * 1024
REQUEST_COST_BYTES: Final = 4096

_TIMEOUT_S: Final = 1.0

_logger = logging.getLogger(__name__)


def is_small_replica(census: Census) -> bool:
    """Returns whether the blob has a replica that is small enough to fetch in a single request."""
    return coding_of(census.blob_id) is None and 0 < census.size_bytes <= CHUNK_SIZE_BYTES


class BlobFetcher:
    """Stores missing replicas and fragments on this node. All methods block.

    Args:
        local: The local blob store.
        index: Used to check whether a blob is referenced. A blob that was deleted during the
            transfer is not stored.
    """

    def __init__(self, local: ReplicaStore, members: Members, index: IndexReader) -> None:
        self._local = local
        self._members = members
        self._index = index

    @property
    def supports_batches(self) -> bool:
        """Whether all nodes support the batch requests that `fetch_batches` sends."""
        return self._members.cluster_version >= GROUPS_VERSION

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
                    referenced = referenced_among(self._index, replicas)
                    if referenced:
                        self._local.store_replicas([(each, replicas[each]) for each in referenced])
                    for blob_id in referenced:
                        del untried[blob_id]
                        on_stored(blob_id, len(replicas[blob_id]))
                    # An empty batch costs nothing, so the job pauses after a pass without progress.
                    yield sum(len(data) + REQUEST_COST_BYTES for data in replicas.values())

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
        """Fetches small replicas from several nodes in parallel, and syncs them together.

        Returns:
            The blobs that were stored.
        """
        if self.supports_batches:
            stored_sizes: dict[BlobId, int] = {}
            by_blob = {census.blob_id: self._sources(census) for census in censuses}
            yield from self.fetch_batches(by_blob, stored_sizes.__setitem__)
            return list(stored_sizes)
        requested = []
        for position, census in enumerate(censuses):
            if sources := self._sources(census):
                source = sources[position % len(sources)]
                requested.append((census, source.start_read(census.blob_id, 0, census.size_bytes)))
        replicas: list[tuple[BlobId, bytes]] = []
        for census, pending_read in requested:
            data = None
            try:
                while data is None:
                    data = pending_read.wait(_TIMEOUT_S)
            except (DeviceError, FileNotFoundError):
                continue
            if self._is_referenced(census.blob_id):
                replicas.append((census.blob_id, data))
        if replicas:
            self._local.store_replicas(replicas)
            yield sum(len(data) + REQUEST_COST_BYTES for _, data in replicas)
        return [blob_id for blob_id, _ in replicas]

    def fetch_replica(self, census: Census) -> Generator[int, None, bool]:
        """Copies a replica from the first node that delivers it. Returns whether it was stored."""
        for source in self._sources(census):
            if (yield from self._store(census, _read_replica(source, census), lambda: True)):
                return True
        return False

    def build_fragment(
        self, census: Census, number: int, may_store: Callable[[], bool]
    ) -> Generator[int, None, bool]:
        """Builds a fragment, and returns whether it was stored.

        Args:
            may_store: Returns whether the fragment may be stored. It is called when the whole
                fragment is built, just before the file is renamed to its final name.
        """
        coding = coding_of(census.blob_id)
        assert coding is not None, "only erasure-coded blobs have fragments"
        coder = coder_for(Profile(*coding))
        sources = self._sources(census)
        fragments = FragmentReader(census.blob_id, coder, None, census.size_bytes, sources)

        def rebuild() -> Iterator[tuple[bytes, int]]:
            for stripe in range(fragments.stripe_count):
                pieces = fragments.pieces(stripe)
                yield coder.rebuild(pieces, number), sum(map(len, pieces))

        return (yield from self._store(census, rebuild(), may_store))

    def _sources(self, census: Census) -> list[BlobPeer]:
        return self._members.peers_named(census.fragment_numbers)

    def _store(
        self, census: Census, chunks: Iterator[tuple[bytes, int]], may_store: Callable[[], bool]
    ) -> Generator[int, None, bool]:
        """Writes a replica or fragment chunk by chunk, and returns whether it was stored.

        Each chunk is paired with the number of bytes that were read to produce it.
        """
        blob_id = census.blob_id
        writer = self._local.create_replica(blob_id, census.size_bytes)
        try:
            while True:
                try:
                    chunk, cost_bytes = next(chunks)
                except StopIteration:
                    break
                except (CorruptionError, DeviceError, FileNotFoundError) as error:
                    _logger.info(
                        "blob %s cannot be repaired at the moment: %s", blob_id.hex(), error
                    )
                    return False
                writer.write(chunk)
                yield cost_bytes + REQUEST_COST_BYTES
            if not (self._is_referenced(blob_id) and may_store()):
                return False
            writer.finish()
        finally:
            writer.abort()  # This does nothing to a finished blob.
        return True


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


def _read_replica(source: BlobPeer, census: Census) -> Iterator[tuple[bytes, int]]:
    for offset in range(0, census.size_bytes, CHUNK_SIZE_BYTES):
        size_bytes = min(CHUNK_SIZE_BYTES, census.size_bytes - offset)
        yield source.read(census.blob_id, offset, size_bytes), size_bytes
