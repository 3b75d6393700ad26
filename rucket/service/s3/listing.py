"""Lists the objects of a bucket by prefix and delimiter.

Keys that contain the delimiter after the prefix are rolled up into a common prefix, which ends with
the delimiter. A page holds the first `limit` keys and common prefixes after its start position, in
byte order.

The cost of a page depends on its entries and not on the number of keys rolled up, because only the
first key of each common prefix is read. Rows are read in slices with separate snapshots, and other
requests can run in between. Different parts of a listing may therefore reflect different points in
time.

Source: S3 API, ListObjectsV2, and S3 User Guide, "Organizing objects using prefixes".
"""

from __future__ import annotations

import bisect
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from rucket.ports.index import KeyGrouping, Table
from rucket.service.index_prefetch import read_index
from rucket.state.rows import OBJECT_SUMMARY, bucket_prefix, prefix_end

if TYPE_CHECKING:
    from rucket.model.records import ObjectSummary
    from rucket.ports.index import ReadSnapshot, Row
    from rucket.service.context import ServiceContext

ROWS_PER_SNAPSHOT_MAX = 1001  # A full page, plus a row to detect truncation.
_INITIAL_SLICE_ROWS = 32
_SLICE_GROWTH = 4


ListedObject = tuple[str, "ObjectSummary"]
"""An object's key and summary. A page has up to 1,000 entries, so this is a plain tuple for
speed.
"""


@dataclass(frozen=True, slots=True)
class ObjectPage:
    """A page of a listing.

    Attributes:
        next_after: The last key or common prefix of this page, after which the next page starts.
            None on the last page.
    """

    objects: list[ListedObject]
    common_prefixes: list[str]
    next_after: str | None

    @property
    def is_truncated(self) -> bool:
        """Whether more entries follow."""
        return self.next_after is not None


@dataclass(frozen=True, slots=True)
class ListingQuery:
    """The parameters of a listing.

    Attributes:
        prefix: Only keys with this prefix are listed.
        delimiter: The string that ends a common prefix. Empty disables grouping.
        after: Only keys and common prefixes greater than this value are listed.
        limit: Maximum number of keys and common prefixes. A limit of 0 returns an empty,
            untruncated page.
    """

    bucket_id: int
    prefix: str = ""
    delimiter: str = ""
    after: str = ""
    limit: int = 1000


async def list_objects(context: ServiceContext, query: ListingQuery) -> ObjectPage:
    """Returns a page of a bucket's objects."""
    scan = _PageScan(query)
    if query.limit == 0:
        return scan.page()
    while True:
        await read_index(context, partial(_scan_snapshot, scan))
        if scan.is_complete:
            return scan.page()
        await context.tasks.sleep(0)


def _scan_snapshot(scan: _PageScan, snapshot: ReadSnapshot) -> None:
    """Continues the scan until the page is complete or the per-snapshot row limit is reached."""
    row_count = 0
    while not scan.is_complete and row_count + scan.slice_size <= ROWS_PER_SNAPSHOT_MAX:
        row_count += scan.slice_size
        scan.add_rows(scan.read(snapshot))


@dataclass(slots=True)
class _PageScan:
    """The state of a scan that builds a page.

    Attributes:
        position: The smallest row key that has not been scanned yet.
    """

    query: ListingQuery
    position: bytes = b""
    stop: bytes = b""
    slice_size: int = ROWS_PER_SNAPSHOT_MAX
    is_complete: bool = False
    _key_start: int = 0
    _group_end: KeyGrouping | None = None
    _uses_skip_scan: bool = False
    _objects: list[ListedObject] = field(default_factory=list)
    _common_prefixes: list[str] = field(default_factory=list)
    _last: str = ""
    _is_truncated: bool = False

    def __post_init__(self) -> None:
        bucket = bucket_prefix(self.query.bucket_id)
        start = bucket + self.query.prefix.encode()
        stop = prefix_end(start)
        assert stop is not None, "a bucket ID is never the largest possible value"
        self.position, self.stop = start, stop
        self._key_start = len(bucket)
        self.slice_size = min(self.query.limit + 1, ROWS_PER_SNAPSHOT_MAX)
        if self.query.delimiter:
            self._group_end = KeyGrouping(self.query.delimiter.encode(), len(start))
            self._uses_skip_scan = True
            self.slice_size = min(self.slice_size, _INITIAL_SLICE_ROWS)
        if self.query.after:
            after = bucket + self.query.after.encode()
            group = self._group(after)
            self.position = max(start, self._end_of_group(group) if group else after + b"\0")

    def read(self, snapshot: ReadSnapshot) -> list[Row]:
        """Reads the next slice of rows."""
        if self._group_end is None or not self._uses_skip_scan:
            return snapshot.scan(Table.OBJECTS, self.position, self.stop, self.slice_size)
        return snapshot.scan_groups(
            Table.OBJECTS, self.position, self.stop, self._group_end, self.slice_size
        )

    def add_rows(self, rows: list[Row]) -> None:
        """Processes a slice of rows that starts at `position`."""
        was_whole_slice = len(rows) == self.slice_size
        object_count = len(self._objects)
        if self._group_end is None:
            took_all = self._take_objects(rows)
        elif self._uses_skip_scan:
            took_all = self._take_first_of_groups(rows, self._group_end)
        else:
            took_all = self._take_grouped(rows)
        if not took_all:
            self._is_truncated = self.is_complete = True
            return
        self.is_complete = not was_whole_slice
        # Skipping costs a seek per entry, so it pays off only if most rows are rolled up.
        self._uses_skip_scan = (len(self._objects) - object_count) * 2 < len(rows)
        wanted = self.query.limit - self._count() + 1
        self.slice_size = min(self.slice_size * _SLICE_GROWTH, wanted, ROWS_PER_SNAPSHOT_MAX)

    def _take_objects(self, rows: list[Row]) -> bool:
        """Adds every row as an object. Returns whether all rows fit in the page."""
        remaining = self.query.limit - self._count()
        self._add_objects(rows[:remaining])
        return len(rows) <= remaining

    def _take_first_of_groups(self, rows: list[Row], group_end: KeyGrouping) -> bool:
        """Adds the rows of a skip scan. Returns whether all rows fit in the page.

        Usually each row is the first key under a common prefix, so the rows can be added in bulk.
        """
        mark, offset = group_end.delimiter, group_end.offset
        taken = rows[: self.query.limit - self._count()]
        ends = [row_key.find(mark, offset) for row_key, _ in taken]
        if not taken or min(ends) < 0:
            return self._take_grouped(rows)
        start, mark_size = self._key_start, len(mark)
        self._common_prefixes += [
            row_key[start : end + mark_size].decode()
            for (row_key, _), end in zip(taken, ends, strict=True)
        ]
        self._last = self._common_prefixes[-1]
        self.position = self._end_of_group(taken[-1][0][: ends[-1] + mark_size])
        return len(taken) == len(rows)

    def _take_grouped(self, rows: list[Row]) -> bool:
        """Adds rows as objects or common prefixes. Returns whether all rows fit in the page."""
        row_number = 0
        while row_number < len(rows):
            if self._count() == self.query.limit:
                return False
            row_key, _ = rows[row_number]
            group = self._group(row_key)
            if group is None:
                self._add_objects(rows[row_number : row_number + 1])
                row_number += 1
                continue
            self._last = group[self._key_start :].decode()
            self._common_prefixes.append(self._last)
            self.position = self._end_of_group(group)
            row_number += 1
            if row_number < len(rows) and rows[row_number][0] < self.position:
                row_number = bisect.bisect_left(rows, self.position, row_number, key=_row_key)
        return True

    def page(self) -> ObjectPage:
        """Returns the page of entries collected so far."""
        next_after = self._last if self._is_truncated else None
        return ObjectPage(self._objects, self._common_prefixes, next_after)

    def _count(self) -> int:
        return len(self._objects) + len(self._common_prefixes)

    def _end_of_group(self, group: bytes) -> bytes:
        """Returns the smallest row key after all keys that are rolled up into `group`."""
        end = prefix_end(group)
        assert end is not None, "a common prefix ends in a UTF-8 delimiter, never in 0xFF"
        return end

    def _group(self, row_key: bytes) -> bytes | None:
        """Returns the common prefix of `row_key` as a row key prefix, or None if it is not rolled
        up.
        """
        return None if self._group_end is None else self._group_end.group(row_key)

    def _add_objects(self, rows: list[Row]) -> None:
        if not rows:
            return
        keys = [row_key[self._key_start :].decode() for row_key, _ in rows]
        self._objects += zip(
            keys, OBJECT_SUMMARY.decode_all([value for _, value in rows]), strict=True
        )
        self._last = self._objects[-1][0]
        self.position = rows[-1][0] + b"\0"


def _row_key(row: Row) -> bytes:
    return row[0]
