"""Restores a cluster backup into an empty cluster of any size.

The backup acts as another region in a full sync, and the cluster stores the data through its normal
write path. The data therefore follows the new cluster's placement, while versions, dates, locks and
settings are preserved. Compressed extents are copied as stored, so they need no more space than
before.

::

    backup rows ──> FullSync ──> OutgoingChanges ──> IncomingChanges ──> cluster
    backup blobs ─────────────────────┘                   └──> progress, in the cluster's log
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.errors import (
    ConfigurationError,
    CorruptionError,
)
from rucket.model.messages.region_messages import (
    Result,
    SentAccessKey,
    SentBucket,
    SentUser,
    SentVersion,
    UploadRequest,
)
from rucket.model.records import Content, Part, Record
from rucket.ports.index import Table
from rucket.ports.tasks import for_each_concurrently
from rucket.ports.transfer_window import TransferWindow
from rucket.service.commits import committed, new_commit_id, store_notes
from rucket.service.geo.membership.closing import close_region
from rucket.service.geo.membership.rejoining import record_origin
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.progress.stream_notes import FULL_SYNC
from rucket.service.geo.receiving.incoming import IncomingChanges, upload_name
from rucket.service.geo.receiving.uploads import commit_piece, open_upload, store_piece
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.service.geo.sending.piece_sending import layout_of, pieces_of
from rucket.service.notifications.set_aside import restore_set_aside
from rucket.service.s3.content_moving import copy_extent
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import (
    AbortMultipartUpload,
    EndStream,
    JoinRegions,
)
from rucket.state.entity_kinds import required_cluster_version
from rucket.state.notes import Note, packed
from rucket.state.regions.restore_notes import JOINED_AS
from rucket.state.regions.serving import CLOSURE, Closure, Reason
from rucket.state.rows import TRANSFERS_ID
from rucket.state.rules.bucket_merging import joined_region_name

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.messages.region_messages import Batch, SentChange
    from rucket.ports.blobs import ReadableBlobs
    from rucket.ports.index import IndexReader, Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.geo.progress.pending import PendingVersion
    from rucket.service.geo.sending.outgoing import LargeVersion, OutgoingBatch
    from rucket.service.geo.sending.piece_sending import Piece
    from rucket.state.changes import Change


_REFUSED: Final = frozenset({Result.WANTED, Result.NOT_NOW, Result.CLASHES})
_SETTLED: Final = frozenset({Result.TAKEN, Result.GONE})
_SMALL_CONCURRENCY: Final = 48
_LARGE_CONCURRENCY: Final = 12
_PIECE_CONCURRENCY: Final = 12
_AHEAD_MS_MAX: Final = 60_000
_PAUSE_S: Final = 0.05
_MS_PER_S: Final = 1000


def is_restoring(snapshot: Snapshot) -> bool:
    """Returns whether a restore is running or was interrupted."""
    return _PROGRESS.exists(snapshot)


class RestoreProgress(Record, frozen=True):
    """The progress of a restore, as stored in the cluster.

    Attributes:
        counts: The numbers of restored buckets, users, access keys and versions.
    """

    backup: str
    filling: bytes
    counts: tuple[int, int, int, int] = (0, 0, 0, 0)
    left_out: int = 0


_PROGRESS: Final = Note("restore", b"progress", packed(msgpack_decoder(RestoreProgress)), None)


@dataclass(frozen=True, slots=True)
class RestoreSource:
    """The backup to restore from.

    Attributes:
        name: The name of the backup, including the ID of its store.
        index: A dedicated reader for the backup's rows.
        sealing_key: The key that encrypts the backup's secret access keys, or None to leave those
            keys out.
    """

    name: str
    index: IndexReader
    blobs: ReadableBlobs
    sealing_key: bytes | None = field(repr=False)


@dataclass(slots=True)
class RestoreReport:
    """The result of a restore.

    Attributes:
        left_out_count: The number of versions that could not be restored, including in earlier
            runs.
        problems: The versions that this run could not restore, each with the reason.
        skipped_key_count: The number of access keys that were left out, because the sealing key
            is unavailable.
        is_closed: Whether the store serves no clients, because the backup belongs to a region.
    """

    bucket_count: int = 0
    user_count: int = 0
    access_key_count: int = 0
    version_count: int = 0
    left_out_count: int = 0
    problems: list[str] = field(default_factory=list)
    skipped_key_count: int = 0
    is_closed: bool = False


class Restore:
    """Restores the entire contents of a backup into a cluster.

    Args:
        progress: Called with the number of versions restored so far.
    """

    def __init__(
        self, context: ServiceContext, source: RestoreSource, progress: Callable[[int], None]
    ) -> None:
        self._context = context
        self._source = source
        self._progress = progress
        self._window = TransferWindow(context.tasks, context.clock)
        self._incoming = IncomingChanges(context)
        self._changes = OutgoingChanges(
            "", source.index, source.blobs, context.encryption, source.sealing_key
        )
        self._report = RestoreReport()

    async def run(self) -> RestoreReport:
        """Runs the restore, resuming an interrupted restore of the same backup.

        Raises:
            ConfigurationError: The cluster is not empty. Nothing was changed.
            EncryptionKeyError: A master key is missing. Add the key and run the restore again.
            OperatingError: A read or write failed. Run the restore again.
        """
        run = self._context.tasks.run_blocking
        await self._check_cluster_version()
        full_sync: FullSync | None = await self._begin()
        await close_region(self._context, Reason.RESTORING)
        await record_origin(self._context, self._source.index)
        while full_sync is not None:
            changes, following = await run(full_sync.next, self._source.index)
            await self._restore(changes)
            if following is not None:
                await self._save_progress(following)
            full_sync = following
        # Events come last, because their consumers may read the objects.
        await restore_set_aside(self._context, self._source.index)
        # This renews the deadline.
        is_region = await record_origin(self._context, self._source.index)
        commit_id = self._new_id()
        committed(await self._context.commits.commit(JoinRegions(commit_id, "")))
        if is_region:
            closure = Closure(Reason.RESTORED.value, self._context.clock.wall_ms())
            await store_notes(self._context, CLOSURE.stream, CLOSURE.update(closure))
            self._report.is_closed = self._context.settings.region_rank is None
        else:
            await store_notes(self._context, CLOSURE.stream, CLOSURE.deletion())
        committed(await self._context.commits.commit(EndStream(self._new_id(), _PROGRESS.stream)))
        return self._report

    def _new_id(self) -> bytes:
        return new_commit_id(self._context)

    async def _check_cluster_version(self) -> None:
        """Checks that the cluster can store the backup's entities."""
        context = self._context
        needed = await context.tasks.run_blocking(self._source.index.read, required_cluster_version)
        if (version := context.index.read(cluster_version)) < needed:
            raise ConfigurationError(
                f"the backup needs cluster version {needed}, but this cluster has version "
                f"{version}. Upgrade all nodes to this Rucket release, run `rucket cluster "
                "finish-upgrade`, and restore again"
            )

    async def _begin(self) -> FullSync:
        if self._context.cluster is not None:
            await self._context.cluster.read_barrier()
        with self._context.index.snapshot() as snapshot:
            progress = _PROGRESS.read(snapshot)
            has_rows = any(
                snapshot.scan(table, b"", None, 1)
                for table in (Table.BUCKETS, Table.USERS, Table.ACCESS_KEYS)
            )
            joined = joined_region_name(snapshot)
        if progress is None:
            if has_rows:
                raise ConfigurationError(
                    "this cluster isn't empty. A restore requires a cluster with no buckets or "
                    "users. Start a cluster with new data directories"
                )
            if joined or self._context.settings.other_regions:
                raise ConfigurationError(
                    "this cluster replicates with other regions. Restore into a cluster that "
                    "has no [geo] section in its settings, and add the other regions afterwards"
                )
            full_sync = FullSync()
            await self._save_progress(full_sync)
            commit_id = self._new_id()
            committed(await self._context.commits.commit(JoinRegions(commit_id, JOINED_AS)))
            return full_sync
        if progress.backup != self._source.name:
            raise ConfigurationError(
                "an earlier restore into this cluster was interrupted. Finish restoring backup "
                f"{progress.backup}, or start a cluster with new data directories"
            )
        if not joined:
            commit_id = self._new_id()
            committed(await self._context.commits.commit(JoinRegions(commit_id, JOINED_AS)))
        self._report = RestoreReport(*progress.counts, progress.left_out)
        return FULL_SYNC.codec.decode(progress.filling)

    async def _save_progress(self, full_sync: FullSync) -> None:
        report = self._report
        counts = (
            report.bucket_count,
            report.user_count,
            report.access_key_count,
            report.version_count,
        )
        saved = RestoreProgress(
            self._source.name, FULL_SYNC.codec.encode(full_sync), counts, report.left_out_count
        )
        await store_notes(self._context, _PROGRESS.stream, _PROGRESS.update(saved))

    async def _restore(self, changes: Sequence[Change]) -> None:
        report = self._report
        while changes:
            outgoing = await self._context.tasks.run_blocking(self._build_batch, changes)
            for version, error in outgoing.unreadable:
                if not isinstance(error, CorruptionError):
                    raise error  # The next run can restore the version, given its master key.
                self._record_skipped(version)
            small = [each for each in range(len(outgoing.contents)) if _is_small(outgoing, each)]
            sent = await self._attach_data(outgoing, small)
            await self._apply(msgspec.structs.replace(outgoing.batch, changes=tuple(sent)))
            large = [
                outgoing.extract_version(index)
                for index in {*range(len(outgoing.contents))} - {*small}
            ]
            await for_each_concurrently(
                self._context.tasks, large, self._restore_large, _LARGE_CONCURRENCY
            )
            self._progress(report.version_count)
            changes = changes[outgoing.change_count :]

    def _build_batch(self, changes: Sequence[Change]) -> OutgoingBatch:
        return self._changes.build_batch(changes, with_data=False)

    async def _attach_data(
        self, outgoing: OutgoingBatch, indexes: Sequence[int]
    ) -> list[SentChange]:
        """Returns the selected changes of a batch with their data, omitting unreadable versions."""
        found: dict[int, SentChange | None] = {}

        async def read(index: int) -> None:
            found[index] = await self._read(outgoing, index)

        await for_each_concurrently(self._context.tasks, indexes, read, _SMALL_CONCURRENCY)
        return [each for index in indexes if (each := found[index]) is not None]

    async def _read(self, outgoing: OutgoingBatch, index: int) -> SentChange | None:
        sent, content = outgoing.batch.changes[index], outgoing.contents[index]
        if content is None or not isinstance(sent, SentVersion):
            return sent
        try:
            async with self._window.transfer(sent.metadata.size_bytes):
                data = await self._context.tasks.run_blocking(
                    self._changes.read, content, sent.metadata
                )
        except CorruptionError as error:
            self._record_skipped(outgoing.as_pending(index, str(error)))
            return None
        return msgspec.structs.replace(sent, data=data)

    def _record_skipped(self, skipped: PendingVersion) -> None:
        name, version_id = f"{skipped.bucket_name}/{skipped.key}", skipped.version.version_id.hex()
        self._report.problems.append(f"{name}, version {version_id}: {skipped.reason}")
        self._report.left_out_count += 1

    async def _restore_large(self, version: LargeVersion) -> None:
        """Restores a version in pieces, reusing pieces from an interrupted run."""
        context, batch = self._context, version.batch
        (sent,) = batch.changes
        assert isinstance(sent, SentVersion), "only object versions have data"
        response = await self._incoming.apply(batch)
        if response.results[0] in _SETTLED:  # An interrupted run has already restored the version.
            self._count(sent)
            return
        name = upload_name(sent.metadata)
        layout = layout_of(sent.metadata, version.content)
        pieces = pieces_of(version.content, metadata=sent.metadata)
        will_encrypt = sent.metadata.encryption is None and context.encryption.is_enabled
        if copies_extents := sent.is_compressed and not will_encrypt:
            layout += " as stored"  # The first piece of a compressed extent stands for all of it.
            pieces = (each for each in pieces if each.compressed is None or not each.offset)
        state = await open_upload(context, UploadRequest(name, sent.metadata, layout=layout))
        received = frozenset(state.numbers)

        async def restore_piece(numbered: tuple[int, Piece]) -> None:
            number, piece = numbered
            if copies_extents and piece.compressed is not None:
                extent, storage_class = piece.compressed.extent, sent.metadata.storage_class
                async with self._window.transfer(extent.size_bytes):
                    copy = await copy_extent(
                        context, extent, storage_class, source=self._source.blobs
                    )
                    part, content = (
                        Part(0, extent.original_size_bytes, ""),
                        Content(extents=(copy,)),
                    )
                    await commit_piece(context, name, state.upload_id, number, part, content)
                return
            async with self._window.transfer(piece.size_bytes):
                data = await context.tasks.run_blocking(self._changes.read_range, *piece)
                await store_piece(context, name, state.upload_id, number, data)

        try:
            missing = [each for each in enumerate(pieces, 1) if each[0] not in received]
            await for_each_concurrently(context.tasks, missing, restore_piece, _PIECE_CONCURRENCY)
        except CorruptionError as error:
            self._record_skipped(version.as_pending(str(error)))
            upload_ref = TRANSFERS_ID, name, state.upload_id
            await context.commits.commit(AbortMultipartUpload(self._new_id(), *upload_ref))
            return
        completed = msgspec.structs.replace(sent, upload_id=state.upload_id)
        await self._apply(msgspec.structs.replace(batch, changes=(completed,)))

    async def _apply(self, batch: Batch) -> None:
        """Applies a batch to the cluster, retrying changes whose timestamps are in the future."""
        while True:
            response = await self._incoming.apply(batch)
            if response.ahead_ms > _AHEAD_MS_MAX:
                raise ConfigurationError(
                    f"the backup has timestamps that are {response.ahead_ms // _MS_PER_S} s ahead "
                    "of this node's clock. Correct the clock and restore again"
                )
            for change, result in zip(batch.changes, response.results, strict=True):
                if result in _REFUSED:
                    raise ConfigurationError(
                        f"cannot restore {_name_of(batch, change)} ({result.name}), because "
                        "clients have written to the cluster. Restore into an empty, unused "
                        "cluster"
                    )
                if result is not Result.AHEAD:
                    self._count(change)
            ahead = [
                change
                for change, result in zip(batch.changes, response.results, strict=True)
                if result is Result.AHEAD
            ]
            if not ahead:
                return
            batch = msgspec.structs.replace(batch, changes=tuple(ahead))
            await self._context.tasks.sleep(_PAUSE_S + response.ahead_ms / _MS_PER_S)

    def _count(self, change: SentChange) -> None:
        report = self._report
        match change:
            case SentVersion():
                report.version_count += 1
            case SentBucket():
                report.bucket_count += 1
            case SentUser(user=user) if user is not None:
                report.user_count += 1
            case SentAccessKey(secret=secret) if secret:
                report.access_key_count += 1
            case _:
                pass


def _is_small(outgoing: OutgoingBatch, index: int) -> bool:
    """Returns whether a version is sent in its batch, where ciphertext cannot stay compressed."""
    sent = outgoing.batch.changes[index]
    if isinstance(sent, SentVersion) and sent.is_compressed and sent.metadata.encryption:
        return False
    return outgoing.is_small(index)


def _name_of(batch: Batch, change: SentChange) -> str:
    if isinstance(change, SentVersion | SentBucket):
        bucket = batch.buckets[change.bucket].name
        return f"{bucket}/{change.key}" if isinstance(change, SentVersion) else f"bucket {bucket}"
    return str(getattr(change, "name", "a change"))
