"""Draining a device, so that it can be taken out: its blobs move to others, under the same ids.

::

    each file                       each segment
    copy, each block verified       lock ── copy live records, each block verified
    name and sync the copy          name and sync the copies
    still there? remove it          is one missing? leave it
    (else remove the copy)          forget records moved into it in the maps
                                    remove copies of records deleted meanwhile ── remove it

A copy is a file, also of a packed blob: a packed one's id names the segment it was born in. Readers
ask the device in the id first and the others then, and readers of an open blob go on. Killed
anywhere, nothing is lost: the source goes last, after its copy is durable; the rest of a copy after
a crash is removed before the next one gets its name. A pass goes over everything. When one finds
nothing left, the device is empty; no new blobs have gone to it since the start that began to drain
it. Damaged blobs stay, for the scrubber to put into quarantine. A device that takes no writes can't
be emptied; then `rucket.store.blobs.rescue` copies its blobs.
"""

from __future__ import annotations

import logging
from collections import Counter
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from rucket import removal
from rucket.model.errors import CorruptionError, DeviceError
from rucket.model.names import BlobId
from rucket.store.blobs.packed.segment_contents import SegmentContents, SegmentSurvey
from rucket.store.blobs.packed.segment_walk import read_record_header
from rucket.store.blobs.passes import Passes

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from rucket.observe.device_metrics import DeviceDrainMetrics
    from rucket.ports.disk import File
    from rucket.store.blobs.blob_ids import PackedBirth
    from rucket.store.blobs.device_blobs import DeviceBlobs
    from rucket.store.blobs.node_blobs import NodeBlobs
    from rucket.store.blobs.packed.moved_map_format import Place

    NamedBlobs = Callable[[bytes], Iterator[bytes]]
    """The ids that rows name among those that were born in a segment of this device."""

PIECE_SIZE_BYTES: Final = 1024 * 1024

_IDS_PER_LIST: Final = 500
_OPEN_COST_BYTES: Final = 64 * 1024
_HEADER_COST_BYTES: Final = 4096

_logger = logging.getLogger(__name__)


def copy_blob(
    others: NodeBlobs,
    holder: int,
    blob_id: BlobId,
    size_bytes: int,
    read: Callable[[int, int], bytes],
) -> Iterator[int]:
    """Copies a blob to another device than its holder, step by step; each returns how many bytes it
    has read and written. At the end there is a whole and durable copy.

    Raises:
        CorruptionError: it isn't what was written. There is no new copy.
    """
    writer = others.adopt(blob_id, size_bytes, holder)
    try:
        for offset in range(0, size_bytes, PIECE_SIZE_BYTES):
            piece = read(offset, min(PIECE_SIZE_BYTES, size_bytes - offset))
            writer.write(piece)
            yield 2 * len(piece)
        # A copy that a crash has left, maybe without all of its bytes.
        removal.remove_device_copies(others, holder, blob_id)
        writer.finish()
    except BaseException:
        writer.abort()
        raise


class DeviceDrain:
    """Empties a device, in steps. Blocks; one thread at a time.

    Args:
        source: its blobs; no process writes new ones to it, or compacts it.
        named_blobs: the blobs that rows name, from the index.

    Attributes:
        is_empty: whether a pass has found nothing any more.
    """

    def __init__(
        self,
        number: int,
        source: DeviceBlobs,
        others: NodeBlobs,
        named_blobs: NamedBlobs,
        observer: DeviceDrainMetrics,
    ) -> None:
        self.is_empty = False
        self._number = number
        self._files = source.files
        self._packed = source.packed
        self._directory = source.packed.directory
        self._disk = source.packed.disk
        self._others = others
        self._named_blobs = named_blobs
        self._observer = observer
        self._survey = SegmentSurvey(number, self._find_map, self._directory.has_segment)
        self._arrival_counts: Counter[bytes] = Counter()
        self._left_count = 0
        self._passes = Passes(self._pass)

    def step(self) -> int:
        """Does a bounded piece of work.

        Returns:
            How many bytes it has read and written; 0 when a pass over the device is complete.

        Raises:
            CorruptionError: rows can't be read.
            DeviceError: the device can't be read or written, or no other takes blobs.
            StorageFullError: the others have no room. This pass can't go on; the next one may.
        """
        if self.is_empty:
            return 0
        size_bytes = self._passes.step()
        return 0 if self._passes.is_complete else size_bytes

    def _pass(self) -> Iterator[int]:
        self._left_count = moved_count = 0
        after: BlobId | None = None
        while found := self._files.list_ids(after, _IDS_PER_LIST):
            for blob_id, _ in found:
                moved_count += 1
                yield from self._move_file(blob_id)
            after = found[-1][0]
        self._arrival_counts = Counter()
        for segment_id in self._directory.moved_map_ids():
            self._arrival_counts.update(
                place.segment_id for place in self._find_map(segment_id).values()
            )
            yield _OPEN_COST_BYTES
        for segment_id in list(self._directory.segment_ids()):
            moved_count += 1
            yield from self._move_segment(segment_id)
        self._observer.passed(self._left_count)
        # The next pass sees blobs that come back from quarantine, or were just being written.
        self.is_empty = not moved_count

    def _leave(self, what: str, why: str) -> None:
        self._left_count += 1
        _logger.error("draining device %d: %s can't be moved: %s", self._number, what, why)

    @contextmanager
    def _changing(self) -> Iterator[None]:
        """Marks the device after a failed change, so that it isn't tried again and again."""
        try:
            yield
        except DeviceError as error:
            self._others.note_trouble(self._number, error)
            raise

    def _move_file(self, blob_id: BlobId) -> Iterator[int]:
        yield _OPEN_COST_BYTES
        try:
            reader = self._files.open(blob_id)
        except FileNotFoundError:
            return
        except CorruptionError as error:
            self._leave(f"blob {blob_id.hex()}", str(error))
            return
        try:
            yield from copy_blob(
                self._others, self._number, blob_id, reader.size_bytes, reader.read
            )
        except CorruptionError as error:
            self._leave(f"blob {blob_id.hex()}", str(error))
            return
        finally:
            reader.close()
        try:
            self._files.open(blob_id).close()
        except FileNotFoundError:
            # Deleted meanwhile, maybe before the copy had a name to be deleted by.
            removal.remove_device_copies(self._others, self._number, blob_id)
            return
        with self._changing():
            is_moved = removal.remove_drained_file(self._files, self._others, self._number, blob_id)
        if is_moved:
            self._observer.moved(reader.size_bytes)

    def _move_segment(self, segment_id: bytes) -> Iterator[int]:
        yield _OPEN_COST_BYTES
        path = self._directory.segment_path(segment_id)
        try:
            with self._changing():
                file = self._disk.open(path, writable=True)
        except FileNotFoundError:
            return
        try:
            if not file.try_lock():
                self._leave(f"segment {segment_id.hex()}", "another process has it open")
                return
            yield from self._move_records(file, segment_id, path)
        except CorruptionError as error:
            self._leave(f"segment {segment_id.hex()}", str(error))
        finally:
            file.close()

    def _move_records(self, file: File, segment_id: bytes, path: str) -> Iterator[int]:
        contents = SegmentContents(file.size_bytes())
        for _ in self._survey.survey(file, segment_id, path, contents):
            yield _HEADER_COST_BYTES
        # Records that no map leads to may be needed: then they are found from now on.
        records = [*contents.live, *contents.lost]
        for record in records:
            blob_id, size_bytes = BlobId(record.header.blob_id), record.header.data_size_bytes
            read = record.blocks(file, path).read
            yield from copy_blob(self._others, self._number, blob_id, size_bytes, read)
        missing = contents.missing(
            segment_id,
            self._find_map(segment_id),
            self._named_blobs(segment_id),
            self._arrival_counts[segment_id],
            lambda blob_id: self._others.is_elsewhere(blob_id, self._number),
        )
        if missing:
            self._leave(f"segment {segment_id.hex()}", missing)
            return
        with self._changing():
            self._forget(segment_id, [*(each.birth for each in records), *contents.dead_arrivals])
        for record in records:
            at = record.place.offset_bytes
            found = read_record_header(file, segment_id, at, path)
            if found is not None and found.is_deleted:
                blob_id = BlobId(record.header.blob_id)
                removal.remove_device_copies(self._others, self._number, blob_id)
        with self._changing():
            removal.remove_emptied_segment(self._disk, self._packed.moved, path)
        for record in records:
            self._observer.moved(record.header.data_size_bytes)

    def _forget(self, segment_id: bytes, births: list[PackedBirth]) -> None:
        """Has no map lead into a segment any more. Durable on return."""
        born_in = {birth.segment_id for birth in births} - {segment_id}
        self._packed.moved.save(
            {
                born: {
                    at: place
                    for at, place in self._find_map(born).items()
                    if place.segment_id != segment_id
                }
                for born in sorted(born_in)
            }
        )

    def _find_map(self, segment_id: bytes) -> Mapping[int, Place]:
        """The map of a segment; records of a damaged one count as lost, and are moved as well."""
        try:
            return self._packed.moved.whole(segment_id)
        except CorruptionError as error:
            _logger.warning("%s", error)
            return {}
