"""Verifies blobs in steps of bounded size. All calls block."""

from __future__ import annotations

from contextlib import closing
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, Protocol

from rucket.jobs.scrubbing.row_scrubbing import OPEN_COST_BYTES
from rucket.jobs.scrubbing.scrub_findings import Finding, FindingKind, ScrubStepResult
from rucket.model.algorithms.work_queue import WorkQueue
from rucket.model.errors import (
    CorruptionError,
    DeviceError,
    DeviceUnavailableError,
    UnknownFormatError,
)
from rucket.model.identifiers.slot_ids import blob_of
from rucket.model.jobs.scrub_cursor import ScrubCursor, ScrubStage
from rucket.model.names import ID_SIZE_BYTES, BlobId
from rucket.ports.index import Table
from rucket.state.inspection.row_scan import read_rows
from rucket.state.rows import prefix_end, referenced_among

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket.ports.blobs import BlobReader, BlobSource
    from rucket.ports.index import IndexReader

RANDOM_OFFSET_BYTES: Final = 2
"""Offset of the random part of a blob ID. The preceding bytes hold the kind and the device."""

BLOBS_PER_STEP: Final = 64
REMOTE_BLOBS_PER_LOOKUP: Final = 1024
BYTES_PER_STEP: Final = 8 * 1024 * 1024
_CHUNK_SIZE_BYTES: Final = 1024 * 1024


def key_at_fraction(index: IndexReader, fraction: float) -> bytes:
    """Returns a scan position roughly `fraction` of the way through the sorted blob IDs.

    This call blocks.
    """
    prefixes: list[bytes] = []
    position: bytes | None = b""
    try:
        with index.snapshot() as snapshot:
            while position is not None and (
                rows := snapshot.scan(Table.BLOB_REFERENCES, position, None, 1)
            ):
                prefixes.append(rows[0][0][:RANDOM_OFFSET_BYTES])
                position = prefix_end(prefixes[-1])
    except CorruptionError:
        return b""  # The row scrub reports this damage.
    if not prefixes or not fraction:
        return b""
    number, rest = divmod(fraction * len(prefixes), 1)
    return prefixes[int(number)] + int(rest * (1 << 32)).to_bytes(4, "big")


class BlobsToScrub(Protocol):
    """Lists the blobs to verify in a scrub cycle."""

    def page(self, start: bytes, stop: bytes | None) -> tuple[Sequence[bytes], bytes | None]:
        """Returns a page of blob IDs between `start` and `stop`, and the position of the next page.

        The position is None after the last page.
        """
        ...


class ReferencedBlobs:
    """Lists every referenced blob, because a standalone server must store them all."""

    def __init__(self, index: IndexReader) -> None:
        self._index = index

    def page(self, start: bytes, stop: bytes | None) -> tuple[Sequence[bytes], bytes | None]:
        """See `BlobsToScrub.page`."""
        with self._index.snapshot() as snapshot:
            # The row scrub reports damaged rows. Here, a damaged row only shortens the list.
            read = read_rows(snapshot, Table.BLOB_REFERENCES, start, stop, BLOBS_PER_STEP)
        return [key for key, _ in read.rows], read.position


class HeldBlobs:
    """Lists the referenced blobs that are on this node's devices. The repair job, not the scrubber,
    finds the blobs that are missing from the node.

    Args:
        list_ids: See `NodeBlobs.list_files`. Continuing a listing is cheaper than starting a new
            listing.
    """

    def __init__(
        self,
        index: IndexReader,
        list_ids: Callable[[BlobId | None, int], Sequence[tuple[BlobId, int]]],
    ) -> None:
        self._index = index
        self._list_ids = list_ids
        self._start = b""
        self._listed: list[BlobId] = []
        self._referenced: set[BlobId] = set()

    def page(self, start: bytes, stop: bytes | None) -> tuple[Sequence[bytes], bytes | None]:
        """See `BlobsToScrub.page`. The page is cached, because a step may process only part of
        it.
        """
        listed = [each for each in self._listed if each >= start] if start >= self._start else []
        if not listed:
            count = REMOTE_BLOBS_PER_LOOKUP if self._index.is_remote() else BLOBS_PER_STEP
            listed = [each for each, _ in self._list_ids(_id_before(start), count)]
            listed = [each for each in listed if stop is None or each < stop]
            try:
                live = set(referenced_among(self._index, map(blob_of, listed)))
                self._referenced = {each for each in listed if blob_of(each) in live}
            except CorruptionError:
                self._referenced = {each for each in listed if _is_referenced(self._index, each)}
        self._start, self._listed = start, listed
        page = [each for each in listed[:BLOBS_PER_STEP] if stop is None or each < stop]
        referenced = [each for each in page if each in self._referenced]
        return referenced, page[-1] + b"\0" if page else None


def _id_before(position: bytes) -> BlobId | None:
    """Returns the greatest blob ID that sorts before `position`, or None if there is none."""
    if len(position) > ID_SIZE_BYTES:
        return BlobId(position[:ID_SIZE_BYTES])
    number = int.from_bytes(position.ljust(ID_SIZE_BYTES, b"\0"))
    return BlobId((number - 1).to_bytes(ID_SIZE_BYTES)) if number else None


def scrub_blobs(
    index: IndexReader, blobs: BlobSource, cursor: ScrubCursor, selection: BlobsToScrub
) -> ScrubStepResult:
    """Verifies the next few blobs, or part of a large blob, starting at the cursor.

    The scan starts at `ScrubCursor.first_blob` and wraps around to cover the earlier blobs.
    """
    keys, next_position = selection.page(cursor.position, _stop_of(cursor))
    result = ScrubStepResult(cursor)
    for key in keys:
        offset = cursor.offset_bytes if key == cursor.position else 0
        resume_offset = _verify_range(index, blobs, BlobId(key), offset, result)
        if resume_offset is not None:
            result.cursor = replace(cursor, position=key, offset_bytes=resume_offset)
            return result
        next_key = key + b"\0"
        result.cursor = replace(cursor, position=next_key, offset_bytes=0)
        if result.cost_bytes >= BYTES_PER_STEP:
            return result
    result.cursor = _cursor_after_page(cursor, next_position)
    return result


def _stop_of(cursor: ScrubCursor) -> bytes | None:
    return cursor.first_blob if cursor.position < cursor.first_blob else None


def _cursor_after_page(cursor: ScrubCursor, next_position: bytes | None) -> ScrubCursor:
    if next_position is not None:
        return replace(cursor, position=next_position, offset_bytes=0)
    if _stop_of(cursor) is None and cursor.first_blob:
        return replace(cursor, position=b"", offset_bytes=0)
    return replace(
        cursor, stage=ScrubStage.RESTING, table=0, position=b"", offset_bytes=0, first_blob=b""
    )


class ParallelPage:
    """Verifies the page of blobs at a cursor on all devices at the same time.

    Attributes:
        queue: Has one item per device. Call `finish` when it is empty.
    """

    def __init__(
        self,
        blobs: BlobSource,
        cursor: ScrubCursor,
        selection: BlobsToScrub,
        device_of: Callable[[BlobId], int],
    ) -> None:
        keys, next_position = selection.page(cursor.position, _stop_of(cursor))
        by_device: dict[int, list[BlobId]] = {}
        for blob_id in map(BlobId, keys):
            by_device.setdefault(device_of(blob_id), []).append(blob_id)
        self._blobs = blobs
        self._next_cursor = _cursor_after_page(cursor, next_position)
        self._results: list[ScrubStepResult] = []
        self._suspects: list[tuple[BlobId, int]] = []
        self.queue = WorkQueue()
        self.queue.extend(map(self._verify, by_device.values()))

    def finish(self, index: IndexReader) -> ScrubStepResult:
        """Reads each range that failed again, and returns the result of the whole page."""
        self.queue.raise_error()
        result = ScrubStepResult(
            self._next_cursor,
            blob_count=sum(each.blob_count for each in self._results),
            size_bytes=sum(each.size_bytes for each in self._results),
        )
        for blob_id, offset in self._suspects:
            position: int | None = offset
            while position is not None:
                position = _verify_range(index, self._blobs, blob_id, position, result)
        return result

    def _verify(self, blob_ids: Sequence[BlobId]) -> Iterator[int]:
        result = ScrubStepResult(self._next_cursor)
        self._results.append(result)
        for blob_id in blob_ids:
            offset: int | None = 0
            while offset is not None:
                result.cost_bytes = 0
                outcome = _read(self._blobs, blob_id, offset, result)
                if outcome.kind is not None:
                    self._suspects.append((blob_id, offset))
                elif outcome.stop is None:
                    result.blob_count += 1
                offset = outcome.stop
                yield result.cost_bytes


def scrub_unlisted(
    index: IndexReader, blobs: BlobSource, blob_id: BlobId, result: ScrubStepResult
) -> None:
    """Reports a blob that cannot be opened.

    The regular blob scan could miss such a blob, because `HeldBlobs` might not list it.
    """
    _verify_range(index, blobs, blob_id, 0, result)


def verify_blob(reader: BlobReader, start: int, stop: int) -> None:
    """Reads a blob from `start` to `stop`, which verifies the checksum of every block.

    Raises:
        CorruptionError: The data is corrupt.
        DeviceError: The data cannot be read.
    """
    for offset in range(start, stop, _CHUNK_SIZE_BYTES):
        reader.read(offset, min(_CHUNK_SIZE_BYTES, stop - offset))


def _verify_range(
    index: IndexReader, blobs: BlobSource, blob_id: BlobId, offset: int, result: ScrubStepResult
) -> int | None:
    """Verifies a blob from `offset`, up to the size limit of a step.

    Returns:
        The offset at which to resume, or None if the blob is finished or cannot be read further.
    """
    outcome = _read(blobs, blob_id, offset, result)
    if outcome.kind is FindingKind.BLOB_CORRUPT:
        # Confirm the damage before quarantining the blob.
        outcome = _read(blobs, blob_id, offset, result)
    if outcome.kind is not None:
        if _is_referenced(index, blob_id):
            result.findings.append(Finding(outcome.kind, blob_id.hex(), outcome.detail, blob_id))
        return None
    if outcome.stop is None:
        result.blob_count += 1
    return outcome.stop


@dataclass(frozen=True, slots=True)
class _ReadOutcome:
    """The result of a read, which is either the offset at which to resume or the damage found."""

    stop: int | None = None
    kind: FindingKind | None = None
    detail: str = ""


def _read(blobs: BlobSource, blob_id: BlobId, offset: int, result: ScrubStepResult) -> _ReadOutcome:
    result.cost_bytes += OPEN_COST_BYTES
    try:
        with closing(blobs.open(blob_id)) as reader:
            size_bytes = reader.size_bytes
            start = min(offset, size_bytes)
            stop = min(start + BYTES_PER_STEP, size_bytes)
            result.cost_bytes += stop - start
            verify_blob(reader, start, stop)
    except DeviceUnavailableError:
        return _ReadOutcome()  # A lost device is reported once, not per blob.
    except FileNotFoundError:
        return _ReadOutcome(kind=FindingKind.BLOB_MISSING, detail="there is no such blob")
    except CorruptionError as error:
        return _ReadOutcome(kind=FindingKind.BLOB_CORRUPT, detail=str(error))
    except (DeviceError, UnknownFormatError) as error:
        if isinstance(error, DeviceError) and error.is_inconclusive:
            raise  # The job reports the error, and repeats the step later.
        return _ReadOutcome(kind=FindingKind.BLOB_UNREADABLE, detail=str(error))
    result.size_bytes += stop - start
    return _ReadOutcome(stop=stop if stop < size_bytes else None)


def _is_referenced(index: IndexReader, blob_id: BlobId) -> bool:
    """Returns whether a fresh snapshot references the blob. An unreadable row counts as a
    reference.
    """
    try:
        return bool(referenced_among(index, [blob_of(blob_id)]))
    except CorruptionError:
        return True
