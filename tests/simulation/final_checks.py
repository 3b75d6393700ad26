"""What must be true of the rows and the blobs when nothing is going on any more."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

import msgspec

from rucket.jobs.reclaiming.garbage import remove_orphans
from rucket.model.errors import CorruptionError, DeviceForgottenError
from rucket.model.names import BlobId
from rucket.model.records import BucketStatistics
from rucket.ports.index import Table
from rucket.state.rows import (
    BUCKET,
    CONFLICT,
    CONTENT,
    OBJECT,
    bucket_prefix,
    find_bucket,
    find_object_with_content,
    find_statistics,
    prefix_end,
    reference_count,
)
from tests.simulator.errors import SimulationError
from tests.unit.collecting import collect_garbage

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.model.records import BucketInfo, Content
    from rucket.ports.blobs import Blobs
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_ROW_COUNT_MAX = 100_000
_REMOVAL_TRY_COUNT = 5
_REMOVAL_PAUSE_S = 5.0


class RowsDisagreeError(SimulationError):
    """Rows contradict each other, or the blobs."""


def check_rows(gateway: ServiceContext, may_be_lost: Collection[BlobId] = ()) -> set[bytes]:
    """Recounts what the rows say, and opens every blob they name.

    Returns:
        Those of `may_be_lost` that are.

    Raises:
        RowsDisagreeError: something doesn't fit.
    """
    with (gateway.offloading_index or gateway.index).snapshot() as snapshot:
        for _, value in snapshot.scan(Table.BUCKETS, b"", None, _ROW_COUNT_MAX):
            _check_bucket(snapshot, BUCKET.decode(value))
        needed = needed_blobs(snapshot)
        counted = {
            key: reference_count(snapshot, key)
            for key, _ in snapshot.scan(Table.BLOB_REFERENCES, b"", None, _ROW_COUNT_MAX)
        }
        garbage = [key for key, _ in snapshot.scan(Table.GARBAGE, b"", None, _ROW_COUNT_MAX)]
    if counted != {blob_id: count for blob_id, (count, _) in needed.items()}:
        raise RowsDisagreeError("the reference counts aren't what the rows' extents add up to")
    if any(blob_id in needed for blob_id in garbage):
        raise RowsDisagreeError("a blob is needed and on the list of garbage")
    lost: set[bytes] = set()
    for blob_id, (_, size_bytes) in needed.items():
        try:
            _check_blob(gateway.blobs, BlobId(blob_id), size_bytes)
        except (RowsDisagreeError, CorruptionError, DeviceForgottenError) as error:
            if BlobId(blob_id) not in may_be_lost:
                raise RowsDisagreeError(f"blob {blob_id.hex()} is lost: {error}") from error
            lost.add(blob_id)
    return lost


def _check_bucket(snapshot: Snapshot, bucket: BucketInfo) -> None:
    prefix = bucket_prefix(bucket.bucket_id)
    end = prefix_end(prefix)
    objects = [
        OBJECT.decode(value)
        for _, value in snapshot.scan(Table.OBJECTS, prefix, end, _ROW_COUNT_MAX)
    ]
    others = [
        OBJECT.decode(value)
        for _, value in snapshot.scan(Table.OBJECT_VERSIONS, prefix, end, _ROW_COUNT_MAX)
    ]
    marker_count = sum(known.is_delete_marker for known in others)
    uploads = snapshot.scan(Table.UPLOADS, prefix, end, _ROW_COUNT_MAX)
    recounted = BucketStatistics(
        len(objects),
        sum(known.size_bytes for known in objects),
        len(uploads),
        len(others) - marker_count,
        sum(known.size_bytes for known in others),
        marker_count,
        bucket.versioning,
    )
    statistics = find_statistics(snapshot, bucket.bucket_id)
    if msgspec.structs.replace(statistics, quota=None) != recounted:
        raise RowsDisagreeError(f"bucket {bucket.name} holds {recounted}, and says otherwise")
    # It has said so since before the first object.
    if "encryption" in bucket.configurations and not all(known.encryption for known in objects):
        raise RowsDisagreeError(f"bucket {bucket.name} encrypts, and holds what is plain")


def needed_blobs(snapshot: Snapshot) -> dict[bytes, tuple[int, int]]:
    """For each blob that a row names how many extents do, and how long it has to be."""
    counts: Counter[bytes] = Counter()
    sizes: dict[bytes, int] = {}
    for content in _contents(snapshot):
        for extent in content.extents:
            counts[extent.blob_id] += 1
            end = extent.offset + extent.size_bytes
            sizes[extent.blob_id] = max(end, sizes.get(extent.blob_id, 0))
    return {blob_id: (counts[blob_id], sizes[blob_id]) for blob_id in counts}


def _contents(snapshot: Snapshot) -> list[Content]:
    contents = []
    for table in (Table.OBJECTS, Table.OBJECT_VERSIONS, Table.PARTS):
        for key, _ in snapshot.scan(table, b"", None, _ROW_COUNT_MAX):
            row = snapshot.get_with_attachment(table, key)
            assert row is not None
            contents.append(CONTENT.decode(row[1]))
    leftovers = snapshot.scan(Table.LEFTOVERS, b"", None, _ROW_COUNT_MAX)
    contents += [CONTENT.decode(value) for _, value in leftovers if value]
    conflicts = snapshot.scan(Table.CONFLICTS, b"", None, _ROW_COUNT_MAX)
    contents += [CONFLICT.decode(value).content for _, value in conflicts]
    return contents


def _check_blob(blobs: Blobs, blob_id: BlobId, size_bytes: int) -> None:
    try:
        reader = blobs.open(blob_id)
    except FileNotFoundError as error:
        raise RowsDisagreeError(f"blob {blob_id.hex()} is needed and not there") from error
    try:
        if reader.size_bytes < size_bytes:
            raise RowsDisagreeError(f"blob {blob_id.hex()} is too short")
        reader.read(0, reader.size_bytes)
    finally:
        reader.close()


async def check_that_nothing_is_left_over(
    gateway: ServiceContext, may_be_lost: Collection[BlobId] = ()
) -> None:
    """Has garbage and orphans removed, at a time when all orphans are old enough; then the blobs on
    disk are those the rows name. Not always at once: what is deleted while a segment is compacted
    has a copy that can't be removed before the segment is gone.

    Raises:
        RowsDisagreeError: there are others.
    """
    on_disk: list[bytes] = []
    needed: list[bytes] = []
    for _ in range(_REMOVAL_TRY_COUNT):
        while await collect_garbage(gateway):
            pass
        await remove_orphans(gateway)
        lost = await gateway.tasks.run_blocking(check_rows, gateway, may_be_lost)
        listed = await gateway.tasks.run_blocking(gateway.blobs.list_ids, None, _ROW_COUNT_MAX)
        on_disk = [blob_id for blob_id, _ in listed]
        with gateway.index.snapshot() as snapshot:
            needed = sorted(needed_blobs(snapshot))
        if set(needed) - lost <= set(on_disk) <= set(needed):
            return
        await gateway.tasks.sleep(_REMOVAL_PAUSE_S)
    raise RowsDisagreeError(f"{len(on_disk)} blobs are on disk, {len(needed)} are needed")


def needs_any(gateway: ServiceContext, bucket: str, key: str, blob_ids: Collection[BlobId]) -> bool:
    """Whether an object needs one of the blobs."""
    with gateway.index.snapshot() as snapshot:
        info = find_bucket(snapshot, bucket)
        found = None if info is None else find_object_with_content(snapshot, info.bucket_id, key)
    return found is not None and any(each.blob_id in blob_ids for each in found[1].extents)
