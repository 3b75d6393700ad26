"""Writes replicas into mirrors. Any number of threads and processes may write to one mirror.

1. Lock the byte range of the records, and check that the mirror has not been removed.
2. Write each record whose range is a hole, as a pending record.
3. Sync the mirror. Concurrent writers in the same process share the sync.
4. Seal the records and release the lock.

A record is written only into a hole, so no stored replica is ever overwritten. Records are aligned
to 4 KiB, so a torn write cannot reach a neighbouring record. If a replica's range is locked, or
contains anything other than an intact record of the same blob, the caller stores the replica as a
file instead. A writer therefore never waits for another process.
"""

from __future__ import annotations

import itertools
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import DeviceError, OperatingError
from rucket.store.blobs.blob_ids import RECORD_ALIGNMENT_BYTES, PackedOrigin, blob_origin
from rucket.store.blobs.files.blob_file_format import BLOCK_SIZE_BYTES
from rucket.store.blobs.mirrors.mirror_format import (
    ABANDONED,
    PREFIX_SIZE_BYTES,
    SEALED,
    STATE_OFFSET_BYTES,
    as_pending,
    segment_id_of,
)
from rucket.store.blobs.mirrors.mirror_records import (
    MIRROR_SIZE_BYTES_MAX,
    is_intact,
    read_record,
)
from rucket.store.blobs.packed.segment_format import (
    SEGMENT_HEADER_SIZE_BYTES,
    RecordHeader,
    encode_record_header,
    record_size_bytes,
)
from rucket.store.blobs.verified_blocks import block_checksums

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Buffer
    from rucket.store.blobs.mirrors.open_mirrors import OpenMirror, OpenMirrors

_PADDING: Final = memoryview(bytes(RECORD_ALIGNMENT_BYTES))

_SPLIT_THRESHOLD_BYTES: Final = 256 * 1024
"""For a blob of at least this size, the record's first block is written separately.

A single large write might bypass the page cache. Sealing the record would then have to read the
first block back from the disk.
"""


class _Replica(NamedTuple):
    start: int
    end: int
    blob_id: BlobId
    data: Buffer


class MirrorWriter:
    """Stores the replicas of packed blobs. Blocking and thread-safe."""

    def __init__(self, mirrors: OpenMirrors, clock: Clock) -> None:
        self._mirrors = mirrors
        self._clock = clock

    def store(
        self, blobs: Sequence[tuple[BlobId, Buffer]], size_bytes_max: int
    ) -> list[tuple[BlobId, Buffer]]:
        """Durably stores replicas of packed blobs, except those over the size limit.

        Returns the replicas that were not stored, which the caller must store as files.

        Raises:
            StorageFullError, DeviceError: A mirror cannot be written. Some replicas may already
                have been stored.
        """
        unstored: list[tuple[BlobId, Buffer]] = []
        by_mirror: dict[bytes, dict[int, _Replica]] = {}
        for blob_id, data in blobs:
            origin = blob_origin(blob_id)
            if isinstance(origin, PackedOrigin) and 0 < len(data) <= size_bytes_max:
                start = origin.offset_bytes
                end = start + record_size_bytes(len(data), BLOCK_SIZE_BYTES)
                if start >= SEGMENT_HEADER_SIZE_BYTES and end <= MIRROR_SIZE_BYTES_MAX:
                    replicas = by_mirror.setdefault(blob_id[:PREFIX_SIZE_BYTES], {})
                    replicas.setdefault(start, _Replica(start, end, blob_id, data))
                    continue
            unstored.append((blob_id, data))
        for prefix, replicas in by_mirror.items():
            refused = self._store_in(prefix, [replicas[start] for start in sorted(replicas)])
            unstored += [(replica.blob_id, replica.data) for replica in refused]
        return unstored

    def _store_in(self, prefix: bytes, replicas: list[_Replica]) -> list[_Replica]:
        for _ in range(2):  # The cached handle may belong to a mirror that has been removed.
            mirror = self._mirrors.acquire(prefix)
            if mirror is None:
                break
            try:
                refused = self._lock_and_write(mirror, replicas)
                if refused is not None:
                    return refused
                self._mirrors.evict(mirror)
            except BaseException:
                self._mirrors.evict(mirror)
                raise
            finally:
                self._mirrors.release(mirror)
        return replicas

    def _lock_and_write(
        self, mirror: OpenMirror, replicas: list[_Replica]
    ) -> list[_Replica] | None:
        """Writes replicas into a mirror, and returns those that must be stored as files instead.

        Returns None if the mirror has been removed.
        """
        refused: list[_Replica] = []
        new: list[_Replica] = []
        already_stored: list[_Replica] = []
        with ExitStack() as locks:
            for run in _adjacent_runs(replicas):
                start, end = run[0].start, run[-1].end
                if not mirror.try_lock(start, end):
                    refused += run
                    continue
                locks.callback(mirror.unlock, start, end)
                used = mirror.file.data_ranges(start, end)
                for replica in run:
                    if not any(replica.start < b and a < replica.end for a, b in used):
                        new.append(replica)
                    else:
                        (already_stored if _is_stored(mirror, replica) else refused).append(replica)
            if not mirror.file.is_linked():
                return None
            # The sync also covers the tombstones of refused replicas. Otherwise, a damaged record
            # could reappear after a power failure and hide the file that replaces it.
            self._write_and_sync(mirror, new)
            for replica in itertools.chain(new, already_stored):
                mirror.file.write_at(replica.start + STATE_OFFSET_BYTES, [SEALED])
        return refused

    def _write_and_sync(self, mirror: OpenMirror, replicas: list[_Replica]) -> None:
        written_ms = self._clock.wall_ms()
        started: list[_Replica] = []
        try:
            for replica in replicas:
                started.append(replica)
                _write(mirror, replica, written_ms)
            mirror.group.sync()
        except OperatingError:
            # After a failed sync, the page cache may show records that the disk does not have.
            for replica in started:
                with suppress(OperatingError):
                    mirror.file.write_at(replica.start + STATE_OFFSET_BYTES, [ABANDONED])
            raise


def _adjacent_runs(replicas: list[_Replica]) -> Iterator[list[_Replica]]:
    """Splits sorted replicas into runs without gaps or overlaps."""
    first = 0
    for index in range(1, len(replicas) + 1):
        if index == len(replicas) or replicas[index].start != replicas[index - 1].end:
            yield replicas[first:index]
            first = index


def _is_stored(mirror: OpenMirror, replica: _Replica) -> bool:
    try:
        record = read_record(mirror.file, mirror.prefix, replica.start, mirror.path)
        return record is not None and not record.is_deleted and is_intact(mirror.file, record)
    except DeviceError:
        return False  # A bad sector. The caller stores the replica as a file.


def _write(mirror: OpenMirror, replica: _Replica, written_ms: int) -> None:
    start, end, blob_id, data = replica
    checksums = block_checksums(data, BLOCK_SIZE_BYTES)
    header = RecordHeader(blob_id, len(data), BLOCK_SIZE_BYTES, written_ms, checksums)
    encoded = as_pending(encode_record_header(header, segment_id_of(blob_id), start))
    padding = _PADDING[: end - start - len(encoded) - len(data)]
    if len(data) < _SPLIT_THRESHOLD_BYTES:
        mirror.file.write_at(start, [encoded, data, padding])
    else:
        view, split = memoryview(data), RECORD_ALIGNMENT_BYTES - len(encoded)
        mirror.file.write_at(start + RECORD_ALIGNMENT_BYTES, [view[split:], padding])
        mirror.file.write_at(start, [encoded, view[:split]])
