"""Creates a backup of a cluster.

::

    unfinished/NAME ──> rows ──> blobs that the target lacks ──> confirmation ──> backups/NAME

The contents of the target determine which files are copied. Earlier manifests are not consulted. A
backup therefore replaces files that the target has lost, and resumes an interrupted backup. The
unfinished manifest is written first, so that expiry can find every file of an interrupted backup.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import groupby, islice
from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import BackupTargetError, ClusterRequiredError, CorruptionError
from rucket.ports.tasks import for_each_concurrently
from rucket.ports.transfer_window import TRANSFERS_MAX
from rucket.store.backups.blob_pieces import (
    PIECE_FILE_SIZE_BYTES_MAX,
    PIECE_FILE_SIZE_BYTES_MIN,
    PIECE_SIZE_BYTES,
    parse_piece_name,
    piece_sizes,
    probe_blob,
    put_piece,
)
from rucket.store.backups.blob_table import BlobTable
from rucket.store.backups.manifest import (
    COMPLETE,
    UNFINISHED,
    ClusterBackup,
    read_backup,
    write_backup_manifest,
)
from rucket.store.backups.referenced_blobs import blobs_referenced_by
from rucket.store.backups.row_chunks import (
    ROWS,
    describe_chunk,
    encode_chunk,
    read_frame,
    split_into_chunks,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.backup_target import BackupTarget
    from rucket.ports.blobs import BlobReader, BlobSource
    from rucket.ports.tasks import Tasks
    from rucket.ports.transfer_window import TransferWindow
    from rucket.store.backups.manifest import RowChunk
    from rucket.store.checkpoints.checkpoint_format import TableRow

THREAD_COUNT: Final = TRANSFERS_MAX + 2
"""The number of threads that `BackupPorts.tasks` needs to fill a distant link."""

_CHUNKS_AT_ONCE: Final = 8
_PIECES_AT_ONCE: Final = 16
_BLOBS_PER_STEP: Final = 2000


@dataclass(frozen=True, slots=True)
class BackupPorts:
    """The dependencies of a backup run.

    Attributes:
        tasks: Task runner with dedicated threads, because copying can take a long time.
        blobs: Reads blobs from anywhere in the cluster.
        wait_s: Rate limiter that returns the delay before copying a given number of bytes.
        window: Limits the concurrent writes to the target.
    """

    target: BackupTarget
    tasks: Tasks
    blobs: BlobSource
    wait_s: Callable[[int], float]
    window: TransferWindow


async def create_cluster_backup(
    ports: BackupPorts,
    initial_manifest: ClusterBackup,
    read_rows: Callable[[], Iterable[list[TableRow]]],
    *,
    skip_damaged: bool = False,
    trusts_target: bool = True,
) -> tuple[ClusterBackup, dict[str, str]]:
    """Creates a backup, and publishes it after confirming that all of its files exist.

    The caller holds the target's lock, and protects the referenced blobs from garbage collection.

    Args:
        initial_manifest: the manifest, without the fields that are filled in here.
        read_rows: returns the rows of the index in order. Every call returns the same rows.
        skip_damaged: leaves out blobs that cannot be read.
        trusts_target: whether a listing proves that a blob exists. If not, every piece is
            requested.

    Returns:
        The manifest, and the error for each missing blob, by ID.

    Raises:
        BackupTargetError: the target has backups of another store, or has lost a file.
        CorruptionError: some blobs cannot be read. The blobs that were already copied stay on the
            target, so the next run can reuse them.
    """
    run, target = ports.tasks.run_blocking, ports.target
    await run(_require_same_store, target, initial_manifest.store)
    chunks = await run(lambda: tuple(map(describe_chunk, split_into_chunks(read_rows()))))
    backup = replace(initial_manifest, chunks=chunks)
    await run(write_backup_manifest, target, backup, UNFINISHED)
    await run(_put_rows, target, chunks, read_rows())
    transfer = _Transfer(ports, skip_damaged, trusts_target)
    try:
        await transfer.copy_all(backup)
        backup = replace(
            backup,
            missing_blobs=tuple(sorted(transfer.problems)),
            blob_count=transfer.count,
            blob_bytes=transfer.size_bytes,
        )
        await transfer.confirm_all(backup)
    except CorruptionError as error:
        if error.subject.startswith(f"{ROWS}/"):
            raise _missing_file_error(error.subject) from error
        raise
    await run(_confirm_rows, target, backup)
    await run(_publish, target, backup)
    return backup, transfer.problems


def complete_backups(target: BackupTarget) -> list[str]:
    """Returns the names of all complete backups, oldest first."""
    return target.list_names(COMPLETE)


def _require_same_store(target: BackupTarget, store: str) -> None:
    """Raises if the newest readable manifest belongs to a different store.

    Damaged manifests are skipped, because they must not prevent new backups.
    """
    for name in reversed(complete_backups(target)):
        with suppress(CorruptionError, FileNotFoundError):
            if read_backup(target, name).store != store:
                raise BackupTargetError(
                    "the backup target already contains backups of a different Rucket "
                    "deployment. Choose another directory or prefix"
                )
            return


def _put_rows(
    target: BackupTarget, chunks: Sequence[RowChunk], rows: Iterable[list[TableRow]]
) -> None:
    """Writes every row chunk that is missing or damaged on the target.

    Existing chunks are verified, because a single bad chunk would prevent any restore.
    """
    missing: set[RowChunk] = set()

    def check(chunk: RowChunk) -> None:
        try:
            read_frame(target, chunk)
        except CorruptionError:
            missing.add(chunk)

    target.for_each(chunks, check, _CHUNKS_AT_ONCE)
    files = (
        (f"{ROWS}/{chunk.digest}", encode_chunk(chunk_rows))
        for chunk, chunk_rows in zip(chunks, split_into_chunks(rows), strict=True)
        if chunk in missing
    )
    target.for_each(files, lambda file: target.write(*file), _CHUNKS_AT_ONCE)


def _confirm_rows(target: BackupTarget, backup: ClusterBackup) -> None:
    try:
        target.for_each(backup.chunks, partial(read_frame, target), _CHUNKS_AT_ONCE)
    except CorruptionError as error:
        raise _missing_file_error(error.subject) from error


def _publish(target: BackupTarget, backup: ClusterBackup) -> None:
    """Publishes the backup by writing its manifest.

    The target's lock is checked before and after the write, because another process could delete
    the backup's files if the lock were lost.
    """
    target.check_lock()
    write_backup_manifest(target, backup)
    try:
        read_backup(target, backup.name)
    except (FileNotFoundError, CorruptionError) as error:
        raise _missing_file_error(f"{COMPLETE}/{backup.name}") from error
    target.check_lock()


def _missing_file_error(description: str) -> BackupTargetError:
    return BackupTargetError(
        f"the backup failed: {description} was stored on the target, but is now missing or "
        "damaged. Check the target and any lifecycle rule or program that deletes files there, "
        "then run the backup again."
    )


@dataclass(slots=True)
class _Transfer:
    """Copies the blobs of one backup, and confirms that they exist.

    Attributes:
        count, size_bytes: the number and total size of the copied blobs.
        problems: the error for each unreadable blob, by ID.
        piece_counts: the piece count for each blob that was found or copied.
    """

    ports: BackupPorts
    skip_damaged: bool
    trusts_target: bool
    count: int = 0
    size_bytes: int = 0
    problems: dict[str, str] = field(default_factory=dict)
    piece_counts: BlobTable = field(default_factory=BlobTable)

    async def copy_all(self, backup: ClusterBackup) -> None:
        run, target = self.ports.tasks.run_blocking, self.ports.target
        inventory = await run(Inventory, target) if self.trusts_target else None

        def unconfirmed_blobs() -> Iterator[BlobId]:
            for blob_id in blobs_referenced_by(target, backup):
                if inventory is not None and inventory.is_complete(blob_id):
                    self.piece_counts.add(blob_id, inventory.piece_count(blob_id))
                else:
                    yield blob_id

        async def ensure(blob_id: BlobId) -> None:
            listed = 0 if inventory is None else inventory.piece_count(blob_id)
            count = 0
            if listed or inventory is None:
                count = await run(probe_blob, target, blob_id, listed)
            self.piece_counts.add(blob_id, count or await self._copy(blob_id))

        await self._for_each(unconfirmed_blobs(), ensure)

    async def confirm_all(self, backup: ClusterBackup) -> None:
        run, target = self.ports.tasks.run_blocking, self.ports.target
        inventory = await run(Inventory, target) if self.trusts_target else None

        def is_listed(blob_id: BlobId) -> bool:
            needed = self.piece_counts.get(blob_id) or 0
            return inventory is not None and 0 < needed <= inventory.piece_count(blob_id)

        async def confirm(blob_id: BlobId) -> None:
            if not await run(probe_blob, target, blob_id):
                raise _missing_file_error(f"blob {blob_id.hex()}")

        unlisted = (each for each in blobs_referenced_by(target, backup) if not is_listed(each))
        await self._for_each(unlisted, confirm)

    async def _for_each(
        self, blob_ids: Iterator[BlobId], work: Callable[[BlobId], Coroutine[Any, Any, None]]
    ) -> None:
        tasks = self.ports.tasks
        while batch := await tasks.run_blocking(lambda: list(islice(blob_ids, _BLOBS_PER_STEP))):
            await for_each_concurrently(tasks, batch, work, TRANSFERS_MAX)
            if self.problems and not self.skip_damaged:
                blob_id, reason = next(iter(self.problems.items()))
                raise CorruptionError(
                    f"blob {blob_id}",
                    f"{reason}. No backup was created. Run `rucket verify` to list the affected "
                    "objects, or use --skip-damaged to omit them",
                )

    async def _copy(self, blob_id: BlobId) -> int:
        """Copies a blob. Returns its number of pieces, or 0 if it cannot be read."""
        ports, run = self.ports, self.ports.tasks.run_blocking
        try:
            reader = await run(ports.blobs.open, blob_id)
        except (FileNotFoundError, CorruptionError, ClusterRequiredError) as error:
            is_missing = isinstance(error, FileNotFoundError)
            return await self._handle_unreadable(
                blob_id, "the blob is missing" if is_missing else str(error)
            )
        try:
            count = await self._put_pieces(blob_id, reader)
        except CorruptionError as error:
            return await self._handle_unreadable(blob_id, str(error))
        finally:
            reader.close()
        self.count += 1
        self.size_bytes += reader.size_bytes
        return count

    async def _put_pieces(self, blob_id: BlobId, reader: BlobReader) -> int:
        """Writes the pieces of a blob concurrently, and returns their number."""
        ports, run = self.ports, self.ports.tasks.run_blocking
        sizes = piece_sizes(reader.size_bytes)
        last_read = ports.tasks.promise()
        last_read.set_result(None)

        async def read(number: int) -> bytes:
            nonlocal last_read
            previous_read, own_read = last_read, ports.tasks.promise()
            last_read = own_read
            try:
                await previous_read  # A reader supports only one call at a time.
                return await run(reader.read, number * PIECE_SIZE_BYTES, sizes[number])
            finally:
                own_read.set_result(None)

        async def put(number: int) -> None:
            await ports.tasks.sleep(ports.wait_s(sizes[number]))
            async with ports.window.transfer(sizes[number]):
                data = await read(number)
                await run(put_piece, ports.target, blob_id, reader.size_bytes, number, data)

        await for_each_concurrently(ports.tasks, range(1, len(sizes)), put, _PIECES_AT_ONCE)
        await put(0)
        return len(sizes)

    async def _handle_unreadable(self, blob_id: BlobId, reason: str) -> int:
        """Handles an unreadable blob by checking whether the target already has a copy.

        Returns that copy's piece count. If there is no copy, records the blob as missing
        and returns 0.
        """
        count = await self.ports.tasks.run_blocking(probe_blob, self.ports.target, blob_id)
        if not count:
            self.problems[blob_id.hex()] = reason
        return count


class Inventory:
    """An inventory of a target's blobs. The constructor blocks while it lists the target.

    A listing can prove that a file exists, but not that a file is missing.
    """

    def __init__(self, target: BackupTarget) -> None:
        # The number of consecutive pieces from piece 0 on. It is negative if more may be needed.
        self._counts = BlobTable()
        pieces = (
            (*piece, file.size_bytes)
            for file in target.list_blob_files()
            if (piece := parse_piece_name(file.name)) is not None
            and (file.size_bytes is None or file.size_bytes >= PIECE_FILE_SIZE_BYTES_MIN)
        )
        for blob_id, group in groupby(pieces, key=lambda piece: piece[0]):
            sizes = {number: size_bytes for _, number, size_bytes in group}
            count = 0
            while count in sizes:
                count += 1
            if count:
                last = sizes[count - 1]
                is_complete = (
                    count == len(sizes) and last is not None and last < PIECE_FILE_SIZE_BYTES_MAX
                )
                self._counts.add(blob_id, count if is_complete else -count)

    def piece_count(self, blob_id: BlobId) -> int:
        """Counts a blob's pieces in the listing, from the first piece up to the first gap."""
        return abs(self._counts.get(blob_id) or 0)

    def is_complete(self, blob_id: BlobId) -> bool:
        """Returns whether the listing shows that all pieces of a blob exist.

        That is certain only if the last listed piece is smaller than the maximum piece size.
        """
        return (self._counts.get(blob_id) or 0) > 0
