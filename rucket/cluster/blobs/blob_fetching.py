"""Copies replicas from other nodes, and rebuilds fragments from the fragments of other nodes.

Each generator yields the number of bytes that it has moved, so that the caller can limit the rate.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs.coded_blobs import Fragments
from rucket.cluster.erasure import Profile, coder_for
from rucket.model.errors import CorruptionError, DeviceError
from rucket.store.blobs.blob_ids import coding_of

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Sequence

    from rucket.cluster.blobs.census import Census
    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.ports.copies import BlobPeer, ReplicaStore

PIECE_SIZE_BYTES: Final = 1024 * 1024
REQUEST_COST_BYTES: Final = 4096

_PATIENCE_S: Final = 1.0

_logger = logging.getLogger(__name__)


def is_small_replica(census: Census) -> bool:
    """Whether a node has a replica that a single request can fetch."""
    return coding_of(census.blob_id) is None and 0 < census.size_bytes <= PIECE_SIZE_BYTES


class BlobFetcher:
    """Stores missing replicas and fragments on this node. All methods block.

    Args:
        own: The local blob store.
        is_named: Returns whether a row references a blob. A blob that was deleted during the
            transfer is not stored.
    """

    def __init__(
        self, own: ReplicaStore, members: Members, is_named: Callable[[BlobId], bool]
    ) -> None:
        self._own = own
        self._members = members
        self._is_named = is_named

    def fetch_small(self, censuses: Sequence[Census]) -> Generator[int, None, list[Census]]:
        """Fetches small replicas from several nodes in parallel, and syncs them together.

        Returns:
            The blobs that were stored.
        """
        asked = []
        for position, census in enumerate(censuses):
            if sources := self._sources(census):
                source = sources[position % len(sources)]
                asked.append((census, source.read_soon(census.blob_id, 0, census.size_bytes)))
        stored: list[Census] = []
        copies: list[tuple[BlobId, bytes]] = []
        for census, reading in asked:
            data = None
            try:
                while data is None:
                    data = reading.wait(_PATIENCE_S)
            except (DeviceError, FileNotFoundError):
                continue
            if self._is_named(census.blob_id):
                stored.append(census)
                copies.append((census.blob_id, data))
        if copies:
            self._own.take_copies(copies)
            yield sum(len(data) + REQUEST_COST_BYTES for _, data in copies)
        return stored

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
            may_store: called once the whole fragment is built, just before the file gets its name.
        """
        coding = coding_of(census.blob_id)
        assert coding is not None, "only erasure-coded blobs have fragments"
        coder = coder_for(Profile(*coding))
        sources = self._sources(census)
        fragments = Fragments(census.blob_id, coder, None, census.size_bytes, sources)

        def rebuild() -> Iterator[tuple[bytes, int]]:
            for stripe in range(fragments.stripe_count):
                pieces = fragments.pieces(stripe)
                yield coder.rebuild(pieces, number), sum(map(len, pieces))

        return (yield from self._store(census, rebuild(), may_store))

    def _sources(self, census: Census) -> list[BlobPeer]:
        return self._members.of(census.numbers)

    def _store(
        self, census: Census, pieces: Iterator[tuple[bytes, int]], may_store: Callable[[], bool]
    ) -> Generator[int, None, bool]:
        """Writes pieces, each of which comes with the number of bytes that were read for it."""
        blob_id = census.blob_id
        writer = self._own.take_copy(blob_id, census.size_bytes)
        try:
            while True:
                try:
                    piece, cost_bytes = next(pieces)
                except StopIteration:
                    break
                except (CorruptionError, DeviceError, FileNotFoundError) as error:
                    _logger.info("blob %s cannot be repaired now: %s", blob_id.hex(), error)
                    return False
                writer.write(piece)
                yield cost_bytes + REQUEST_COST_BYTES
            if not (self._is_named(blob_id) and may_store()):
                return False
            writer.finish()
        finally:
            writer.abort()  # This does nothing to a finished blob.
        return True


def _read_replica(source: BlobPeer, census: Census) -> Iterator[tuple[bytes, int]]:
    for offset in range(0, census.size_bytes, PIECE_SIZE_BYTES):
        size_bytes = min(PIECE_SIZE_BYTES, census.size_bytes - offset)
        yield source.read(census.blob_id, offset, size_bytes), size_bytes
