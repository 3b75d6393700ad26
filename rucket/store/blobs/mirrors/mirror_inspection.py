"""Inspects mirrors for `rucket inspect` and `rucket verify`. Blocking and read-only."""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING

from rucket.store.blobs.mirrors.mirror_format import PENDING, segment_id_of
from rucket.store.blobs.mirrors.mirror_records import is_intact, read_record, walk_mirror
from rucket.store.blobs.mirrors.mirrored_blobs import locate
from rucket.store.blobs.packed.segment_inspection import RecordInspection, damaged_blocks
from rucket.store.blobs.packed.segment_walk import FoundRecord

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.names import BlobId
    from rucket.store.blobs.mirrors.mirrored_blobs import MirroredBlobs
    from rucket.store.blobs.packed.segment_inspection import SegmentsCheck


def inspect_mirrored_blob(mirrors: MirroredBlobs, blob_id: BlobId) -> RecordInspection:
    """Reads a whole replica and records any damage.

    Raises:
        FileNotFoundError: The blob has no record in a mirror, or the record is deleted.
    """
    prefix, offset = locate(blob_id)
    path = mirrors.directory.segment_path(prefix)
    with closing(mirrors.disk.open(path)) as file:
        record = read_record(file, prefix, offset, path)
        if record is None or record.is_deleted:
            raise FileNotFoundError(f"{path}@{offset}")
        inspection = RecordInspection(path, offset, record.header, damage=record.damage)
        if record.header is not None:
            inspection.data_offset_bytes = offset + record.header.size_bytes
            inspection.damaged_blocks = damaged_blocks(file, record.header, offset)
    return inspection


def mirror_records(mirrors: MirroredBlobs, segment_id: bytes) -> Iterator[FoundRecord]:
    """Yields the records in the mirror of a segment, in order.

    Raises:
        FileNotFoundError: The segment has no mirror.
    """
    for prefix in mirrors.directory.prefixes():
        if segment_id_of(prefix) == segment_id:
            return _records(mirrors, prefix)
    raise FileNotFoundError(segment_id.hex())


def check_mirrors(mirrors: MirroredBlobs, check: SegmentsCheck) -> None:
    """Checks every record header of every mirror, and adds the results to `check`."""
    for prefix in mirrors.directory.prefixes():
        check.segment_count += 1
        for record in _records(mirrors, prefix):
            if record.damage and not record.is_deleted:
                check.unreadable_count += 1
            elif record.header is not None and record.is_deleted:
                check.dead_bytes += record.header.record_size_bytes
            elif record.header is not None:
                check.live_bytes += record.header.record_size_bytes


def _records(mirrors: MirroredBlobs, prefix: bytes) -> Iterator[FoundRecord]:
    path = mirrors.directory.segment_path(prefix)
    with closing(mirrors.disk.open(path)) as file:
        for record in walk_mirror(file, prefix, path):
            is_torn = record.state == PENDING and not is_intact(file, record)
            damage = "the write of this replica was interrupted" if is_torn else record.damage
            yield FoundRecord(record.offset_bytes, record.header, damage, record.is_deleted)
