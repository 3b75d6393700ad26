"""Recomputes the counters that `apply` maintains, in time proportional to the number of rows."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

import msgspec

from rucket.model.records import BucketStatistics
from rucket.ports.index import Table, read_ahead
from rucket.state.buckets.quota_counters import is_counted, part_sizes
from rucket.state.rows import OBJECT, bucket_prefix, find_statistics, key_of_upload_row, prefix_end

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.records import QuotaCounters
    from rucket.ports.index import Row, Snapshot

_ROWS_PER_SCAN = 1000


def all_rows(snapshot: Snapshot, table: Table, prefix: bytes = b"") -> Iterator[Row]:
    """Yields the rows of a table whose keys start with `prefix`.

    Raises:
        CorruptionError: A row is corrupt.
    """
    position, stop = prefix, prefix_end(prefix)
    while rows := snapshot.scan(table, position, stop, _ROWS_PER_SCAN):
        yield from rows
        if len(rows) < _ROWS_PER_SCAN:
            return
        position = rows[-1][0] + b"\0"


def recount_bucket(snapshot: Snapshot, bucket_id: int) -> BucketStatistics:
    """Recomputes a bucket's counters from its rows. The versioning state is returned as stored.

    Raises:
        CorruptionError: A row is corrupt.
    """
    prefix = bucket_prefix(bucket_id)
    stored = find_statistics(snapshot, bucket_id)
    object_count = size_bytes = 0
    for _, value in all_rows(snapshot, Table.OBJECTS, prefix):
        object_count += 1
        size_bytes += OBJECT.decode(value).size_bytes
    upload_count = sum(1 for _ in all_rows(snapshot, Table.UPLOADS, prefix))
    noncurrent_count = noncurrent_size_bytes = delete_marker_count = 0
    for _, value in all_rows(snapshot, Table.OBJECT_VERSIONS, prefix):
        metadata = OBJECT.decode(value)
        delete_marker_count += metadata.is_delete_marker
        noncurrent_count += not metadata.is_delete_marker
        noncurrent_size_bytes += metadata.size_bytes
    return BucketStatistics(
        object_count,
        size_bytes,
        upload_count,
        noncurrent_count,
        noncurrent_size_bytes,
        delete_marker_count,
        "" if stored is None else stored.versioning,
        None if stored is None else recount_quota(snapshot, bucket_id, stored.quota),
        stored is not None and stored.is_importing,
        "" if stored is None else stored.quota_account_id,
    )


def recount_quota(
    snapshot: Snapshot, bucket_id: int, quota: QuotaCounters | None
) -> QuotaCounters | None:
    """Recomputes the total size of a bucket's incomplete uploads.

    The other fields are returned as stored.

    Raises:
        CorruptionError: A row is corrupt.
    """
    if quota is None:
        return None
    uploads = (
        key_of_upload_row(row_key)[1]
        for row_key, _ in all_rows(snapshot, Table.UPLOADS, bucket_prefix(bucket_id))
        if is_counted(quota, row_key)
    )
    upload_bytes = 0
    while page := list(islice(uploads, _ROWS_PER_SCAN)):
        for upload_id in read_ahead(snapshot, page, part_sizes):
            upload_bytes += sum(part_sizes(snapshot, upload_id))
    return msgspec.structs.replace(quota, upload_bytes=upload_bytes)
