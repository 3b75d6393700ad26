"""Finds the largest buckets, and what compression saves in a bucket. Performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.records import BucketStatistics
from rucket.ports.index import Table
from rucket.state.inspection.recount import all_rows
from rucket.state.inspection.stored_extents import read_extents
from rucket.state.rows import BUCKET, find_statistics

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot

REPORTED_BUCKETS_MAX: Final = 500
VERSION_TABLES: Final = (Table.OBJECTS, Table.OBJECT_VERSIONS)


class BucketUsage(NamedTuple):
    """A bucket and its counters."""

    name: str
    bucket_id: int
    statistics: BucketStatistics


def buckets_by_size(snapshot: Snapshot) -> list[BucketUsage]:
    """Returns all buckets, starting with the largest. The size includes noncurrent versions."""
    buckets = (BUCKET.decode(value) for _, value in all_rows(snapshot, Table.BUCKETS))
    usages = [
        BucketUsage(
            each.name,
            each.bucket_id,
            find_statistics(snapshot, each.bucket_id) or BucketStatistics(),
        )
        for each in buckets
    ]
    usages.sort(key=lambda it: -it.statistics.size_bytes - it.statistics.noncurrent_size_bytes)
    return usages


def read_savings(
    snapshot: Snapshot, table: Table, position: bytes, stop: bytes | None
) -> tuple[int, bytes | None]:
    """Returns the bytes that compression saves in a page of rows, and the next position."""
    extents, following = read_extents(snapshot, table, position, stop)
    compressed = (each for each in extents if each.compression is not None)
    return sum(each.original_size_bytes - each.size_bytes for each in compressed), following
