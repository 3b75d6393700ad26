"""Replaces the unreadable extents of a version with data from other regions.

::

    each piece: readable here? ── no ──> the first region that has it
    new blobs ──> all data matches the digests? ──> `MoveExtent` ──> the old blobs become garbage

A damaged blob stays referenced until its replacement is verified and durable, and its intact pieces
are reused. `MoveExtent` applies only if the row still has the extent, so a concurrent overwrite or
deletion wins. The metadata of the version never changes, and Object Lock is not involved.

SSE-S3 data is encrypted with its original key and nonces. Encrypting other plaintext in that way
would break AES-GCM, so such data is always verified first, and stored in a second pass. The proof
is a digest, or a region whose replica has the same key and nonces. Data that still decrypts is
never replaced with different data.
"""

from __future__ import annotations

import hashlib
from collections import OrderedDict
from contextlib import suppress
from itertools import groupby
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from rucket import blob_deletion
from rucket.model.messages.refetch_messages import DataRead
from rucket.model.names import BlobId
from rucket.model.records import Content, Extent
from rucket.ports.index import Table
from rucket.service.commits import new_commit_id
from rucket.service.data.blocking_work import BlockingWork
from rucket.service.geo.refetch.digests import VersionDigests
from rucket.service.geo.refetch.recompression import DoesNotFitError, Recompression
from rucket.service.geo.refetch.sources import DataUnavailableError
from rucket.service.geo.refetch.stored_versions import (
    UNREADABLE,
    StoredVersion,
    identity_of,
    raise_if_inconclusive,
    sealed_identity_of,
)
from rucket.service.s3.ingest import applied_hlc, commit_new_blobs, discard
from rucket.state.changes import VersionChange, find_changed_versions
from rucket.state.commands import MoveExtent
from rucket.state.outcomes import Committed
from rucket.state.rows import find_object_with_content, object_row_key, version_row_key
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstones import history_key

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Sequence

    from rucket.model.records import ObjectMetadata
    from rucket.ports.blobs import BlobWriter
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.data.reading import ByteSpan
    from rucket.service.geo.refetch.notes import LostVersion
    from rucket.service.geo.refetch.sources import DataSources
    from rucket.service.geo.refetch.stored_versions import Piece

UNCOMMITTED_S_MAX: Final = 30 * 60.0
"""How long new blobs may wait for the verification of the whole version.

Older blobs could be removed as orphans. A slower transfer therefore only verifies the data. A
second transfer then commits one extent at a time, and checks each piece against the first.
"""

_CACHE_SIZE_BYTES_MAX: Final = 4 * 1024 * 1024
"""How much SSE-S3 data a transfer keeps in memory, so that the second pass needs no request."""

_HASH_SIZE_BYTES: Final = 16
_COPIES_MAX: Final = 10_000
_ROUNDS_MAX: Final = 4


class _MismatchError(DataUnavailableError):
    """The assembled data is not the data of the version."""


def find_lost(snapshot: Snapshot, lost: LostVersion) -> tuple[ObjectMetadata, Content] | None:
    """Returns the current row of a lost version, or None if the version no longer exists."""
    change = VersionChange(lost.bucket_id, lost.bucket_name, lost.key, lost.version)
    return next(iter(find_changed_versions(snapshot, change)), None)


class VersionFetcher:
    """Refetches versions. Several versions may be refetched concurrently.

    Args:
        reserve_space: See `rucket.cluster.refetch_space.RefetchSpace.reserve`.
    """

    def __init__(
        self,
        context: ServiceContext,
        sources: DataSources,
        reserve_space: Callable[[str, int, int], int | None],
    ) -> None:
        self._reserve_space = reserve_space
        self._unfinished_bytes = 0
        self._context = context
        self._sources = sources
        self._copies: OrderedDict[Extent, Extent] = OrderedDict()

    async def refetch(self, lost: LostVersion) -> bool:
        """Ensures that a version is readable or deleted. Returns whether data was replaced.

        Raises:
            DataUnavailableError: No region has supplied the correct data.
            HeldError: The data does not fit into the space budget.
            OperatingError: The data cannot be stored, or its master key is missing.
        """
        context, is_replaced, recompresses = self._context, False, True
        for _ in range(_ROUNDS_MAX):
            found = await context.index.look_up(find_lost, lost)
            if found is None:
                return is_replaced
            if await self._share_copies(lost, found[1]):
                is_replaced = True
                continue
            version = StoredVersion(context, *found)
            version.recompresses = recompresses
            damage = await version.find_damage(context.tasks)
            if damage is None:
                return is_replaced
            if not damage.extents or (damage.is_mismatch and version.is_resealed):
                raise DataUnavailableError(f"{damage.reason}. Upload the object again")
            try:
                await self._replace(lost, version, damage.extents, trusts=not damage.is_mismatch)
                is_replaced = True  # The next round reads the new blobs back.
            except DoesNotFitError:
                recompresses = False
            except DataUnavailableError:
                current = await context.index.look_up(find_lost, lost)
                if current is not None and current[1] == version.content:
                    raise
        raise DataUnavailableError("the version kept changing or stayed unreadable")

    async def _share_copies(self, lost: LostVersion, content: Content) -> bool:
        """Reuses the extents that were refetched for another version with the same blobs."""
        is_shared = False
        for extent in dict.fromkeys(content.extents):
            if (moved := self._copies.get(extent)) is not None:
                is_shared |= await self._commit(lost, extent, moved, is_shared=True)
        return is_shared

    async def _replace(
        self,
        lost: LostVersion,
        version: StoredVersion,
        extents: Collection[Extent],
        *,
        trusts: bool,
    ) -> None:
        """Tries each region as the first source, and finally distrusts all local data too."""
        names, mismatch = self._sources.names, None
        if version.is_resealed and VersionDigests(version.metadata).is_empty:
            transfer = _Transfer(self._context, self._sources, lost, version, names)
            transfer.needs_same_key = True
            with suppress(DataUnavailableError):
                await self._run(transfer, extents)
                return
        # Encrypted pieces that are still readable have used their nonces, even if they are wrong.
        distrusts = () if version.is_resealed else (False,)
        for trusts_local in (True, *distrusts) if trusts else distrusts:
            for first in range(len(names)):
                order = names[first:] + names[:first]
                transfer = _Transfer(self._context, self._sources, lost, version, order)
                transfer.trusts_local = trusts_local
                try:
                    await self._run(transfer, extents if trusts_local else version.content.extents)
                except _MismatchError as error:
                    mismatch = error
                else:
                    return
        raise mismatch or DataUnavailableError("no other region is configured")

    async def _run(self, transfer: _Transfer, extents: Collection[Extent]) -> None:
        size_of = attrgetter(
            "size_bytes" if transfer.version.recompresses else "original_size_bytes"
        )
        size_bytes = sum(map(size_of, set(extents)))
        needed = transfer.version.metadata.storage_class, size_bytes, self._unfinished_bytes
        self._unfinished_bytes += size_bytes
        try:
            transfer.device = await self._context.tasks.run_blocking(self._reserve_space, *needed)
            await self._copy_and_commit(transfer, extents)
        finally:
            self._unfinished_bytes -= size_bytes

    async def _copy_and_commit(self, transfer: _Transfer, extents: Collection[Extent]) -> None:
        context, version = self._context, transfer.version
        deadline_s = context.clock.monotonic_s() + UNCOMMITTED_S_MAX
        needs_digest = version.is_resealed and not transfer.needs_same_key
        digests, wanted = VersionDigests(version.metadata, presumes_etag=needs_digest), set(extents)
        hashes: dict[Extent, bytes] = {}
        try:
            for extent, pieces in groupby(version.pieces(), attrgetter("extent")):
                is_new = extent in wanted and extent not in hashes
                may_store = not version.is_resealed and context.clock.monotonic_s() < deadline_s
                digest = await transfer.copy(pieces, digests, stores=is_new and may_store)
                if is_new:
                    hashes[extent] = digest
            if mismatch := digests.mismatch():
                regions = ", ".join(sorted(transfer.used))
                raise _MismatchError(f"the data from {regions} does not match the {mismatch}")
            if context.clock.monotonic_s() >= deadline_s:
                await transfer.discard()
            for extent, pieces in groupby(version.pieces(), attrgetter("extent")):
                if (expected := hashes.pop(extent, None)) is None:
                    continue
                if extent not in transfer.copies:
                    await transfer.copy(pieces, expected=expected)
                await self._commit(transfer.lost, extent, transfer.copies[extent], is_shared=False)
        finally:
            context.tasks.spawn(transfer.discard(), "discard refetched blobs")

    async def _commit(
        self, lost: LostVersion, extent: Extent, moved: Extent, *, is_shared: bool
    ) -> bool:
        """Makes the version's row reference a copy. Returns False if the row has changed."""
        context = self._context
        table, row_key = await context.index.look_up(_row_of, lost)
        command = MoveExtent(new_commit_id(context), table, row_key, extent, moved, is_shared)
        new = Content() if is_shared else Content(extents=(moved,))
        if not isinstance(await commit_new_blobs(context, command, new), Committed):
            self._copies.pop(extent, None)
            return False
        self._copies[extent] = moved
        if len(self._copies) > _COPIES_MAX:
            self._copies.popitem(last=False)
        return True


def _row_of(snapshot: Snapshot, lost: LostVersion) -> tuple[Table, bytes]:
    current = find_object_with_content(snapshot, lost.bucket_id, lost.key)
    if current is not None and name_of(current[0]) == lost.version:
        return Table.OBJECTS, object_row_key(lost.bucket_id, lost.key)
    if find_version(snapshot, lost.bucket_id, lost.key, lost.version) is None:
        return Table.CONFLICTS, history_key(lost.bucket_name, lost.key, lost.version)
    return Table.OBJECT_VERSIONS, version_row_key(lost.bucket_id, lost.key, lost.version)


class _Transfer:
    """One attempt to assemble a version from local pieces and the pieces of other regions.

    Attributes:
        copies: The new blobs, by the extent that each replaces.
        device: The device for the new blobs, or None for any device.
        needs_same_key: Whether only a region with the same data key and nonces may supply data.
        used: The regions that have supplied data.
    """

    def __init__(
        self,
        context: ServiceContext,
        sources: DataSources,
        lost: LostVersion,
        version: StoredVersion,
        order: Sequence[str],
    ) -> None:
        self.lost = lost
        self.version = version
        self.device: int | None = None
        self.trusts_local = True
        self.needs_same_key = False
        self.copies: dict[Extent, Extent] = {}
        self.used: set[str] = set()
        self._context = context
        self._sources = sources
        self._order = list(order)
        self._cache: dict[ByteSpan, bytes] = {}
        self._cacheable_bytes = _CACHE_SIZE_BYTES_MAX if version.is_resealed else 0
        self._writer: BlobWriter | None = None
        self._recompression: Recompression | None = None
        self._finished: Extent | None = None
        self._work: BlockingWork[object] | None = None

    async def copy(
        self,
        pieces: Iterable[Piece],
        digests: VersionDigests | None = None,
        *,
        stores: bool = True,
        expected: bytes | None = None,
    ) -> bytes:
        """Obtains an extent, optionally writes it to a new blob, and returns its pieces' hashes.

        If the pieces repeat the extent, only the first occurrence is written and hashed.

        Args:
            expected: The result of an earlier call. A piece that differs is never written.
        """
        context, hashes, is_first = self._context, bytearray(), True
        begun_hlc = applied_hlc(context)

        def consume(piece: Piece, data: bytes) -> None:
            if digests is not None:
                digests.update(data)
            if is_first:
                digest = hashlib.sha256(data).digest()[:_HASH_SIZE_BYTES]
                if expected is not None and not expected.startswith(digest, len(hashes)):
                    raise DataUnavailableError("the data changed between two transfers")
                hashes.extend(digest)
                if stores:
                    self._write(piece, data)

        for piece in pieces:
            await self._blocking(consume, piece, await self._obtain(piece))
            is_first = is_first and piece.stored.end < piece.extent.original_size_bytes
            if self._finished is not None:
                context.new_blobs.add(BlobId(self._finished.blob_id), begun_hlc)
                self.copies[piece.extent] = self._finished
                self._finished = None
        return bytes(hashes)

    async def _obtain(self, piece: Piece) -> bytes:
        if not piece.common.size_bytes:
            return b""
        if (cached := self._cache.get(piece.common)) is not None:
            return cached
        if self.trusts_local:
            try:
                return await self._context.tasks.run_blocking(self.version.read, piece)
            except UNREADABLE as error:
                raise_if_inconclusive(error)
        identify = sealed_identity_of if self.needs_same_key else identity_of
        lost, identity = self.lost, identify(self.version.metadata)
        span = piece.common.offset, piece.common.size_bytes
        request = DataRead(lost.bucket_name, lost.key, lost.version, identity, *span)
        name, data = await self._sources.read(request, self._order)
        self._order.sort(key=lambda each: each != name)
        self.used.add(name)
        if len(data) <= self._cacheable_bytes:
            self._cacheable_bytes -= len(data)
            self._cache[piece.common] = data
        return data

    def _write(self, piece: Piece, data: bytes) -> None:
        size_bytes = piece.extent.original_size_bytes
        is_last = piece.stored.end == size_bytes
        if piece.extent.compression is not None and self.version.recompresses:
            if self._recompression is None:
                self._recompression = self.version.recompress(piece.extent, self.device)
            self._recompression.write(data, is_last=is_last)
            if is_last:
                self._finished, self._recompression = self._recompression.finish(), None
            return
        if self._writer is None:
            storage_class = self.version.metadata.storage_class
            self._writer = self._context.blobs.create(storage_class, size_bytes, self.device)
        self._writer.write(self.version.to_stored(piece, data))
        if is_last:
            self._finished, self._writer = Extent(self._writer.finish(), size_bytes), None

    async def _blocking(self, work: Callable[..., object], *arguments: object) -> None:
        self._work = BlockingWork(self._context.tasks, "refetch blob", None, work, *arguments)
        await self._work.result()

    async def discard(self) -> None:
        """Removes the new blobs that no command references."""
        context = self._context
        if self._work is not None:
            await self._work.wait()
        for writer in (self._writer, self._recompression):
            if writer is not None:
                await context.tasks.run_blocking(writer.abort)
        if self._finished is not None:
            blob_ids = [BlobId(self._finished.blob_id)]
            await context.tasks.run_blocking(
                blob_deletion.remove_unpublished, context.blobs, blob_ids
            )
        copies, self.copies = tuple(self.copies.values()), {}
        self._writer = self._recompression = self._finished = None
        await discard(context, Content(extents=copies))
