"""Lists the versions and delete markers of a bucket, newest first for each key.

Current and noncurrent versions are stored in two tables that are both ordered by key, so a page is
a merge of two scans. As in other listings, keys that contain the delimiter after the prefix are
rolled up and skipped.

Source: S3 API Reference, ListObjectVersions.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from rucket.model.records import VersionName
from rucket.ports.index import KeyGrouping, Table
from rucket.service.index_prefetch import read_index
from rucket.state.rows import (
    OBJECT,
    bucket_prefix,
    ordered,
    prefix_end,
    version_row_key,
    versions_prefix,
)
from rucket.state.versions.object_versions import find_version, name_of

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import ReadSnapshot, Row, Snapshot
    from rucket.service.context import ServiceContext

_ROWS_PER_SLICE = 1001  # A full page, plus a row to detect truncation.
_INITIAL_SLICE_ROWS = 32
_SLICE_GROWTH = 4
_KEY_START = len(bucket_prefix(0))
_END = ordered("")
_UNESCAPE = ordered("\0")[: -len(_END)], b"\0"
BEFORE_ALL = VersionName(2**64 - 1, b"")
"""A version marker that is newer than every version of a key."""


@dataclass(frozen=True, slots=True)
class VersionQuery:
    """The parameters of a listing.

    Attributes:
        prefix: Only keys with this prefix are listed.
        delimiter: The string that ends a common prefix. Empty disables grouping.
        key_marker: Only keys and common prefixes greater than this value are listed.
        version_marker: Also lists the versions of `key_marker` that are older than this version.
        limit: Maximum number of versions and common prefixes.
        latest_only: Whether to list only the newest version or delete marker of each key.
    """

    bucket_id: int
    prefix: str = ""
    delimiter: str = ""
    key_marker: str = ""
    version_marker: VersionName | None = None
    limit: int = 1000
    latest_only: bool = False


class ListedVersion(NamedTuple):
    """A version or delete marker in a listing."""

    key: str
    metadata: ObjectMetadata
    is_latest: bool


@dataclass(slots=True)
class VersionPage:
    """A page of a listing.

    Attributes:
        entries: The versions and common prefixes (as strings), in order.
        is_truncated: Whether more entries follow.
    """

    entries: list[ListedVersion | str] = field(default_factory=list)
    is_truncated: bool = False


async def list_versions(context: ServiceContext, query: VersionQuery) -> VersionPage:
    """Returns a page of a bucket's versions."""
    page = VersionPage()
    if query.limit == 0:
        return page
    scan = _Scan(query, page)
    while True:
        await read_index(context, scan.scan_next)
        if scan.is_complete:
            return page
        await context.tasks.sleep(0)


class _Scan:
    """The state of a scan that builds a page of versions.

    Attributes:
        is_complete: Whether the page is full or no rows remain.
    """

    def __init__(self, query: VersionQuery, page: VersionPage) -> None:
        self._query = query
        self._page = page
        self._prefix = query.prefix.encode()
        self._delimiter = query.delimiter.encode()
        self._last_key: bytes | None = None  # The last key whose newest version has been seen.
        self._last_group: bytes | None = None
        self.is_complete = False
        self._slice_size = _INITIAL_SLICE_ROWS if query.delimiter else _ROWS_PER_SLICE
        self._uses_skip_scan = bool(query.delimiter)
        bucket = bucket_prefix(query.bucket_id)
        marker = query.key_marker.encode()
        self._current = bucket + self._prefix  # The next unscanned row key in OBJECTS.
        self._noncurrent = bucket + _escaped(self._prefix)
        if marker:
            group = self._group(marker)
            if group is not None and query.version_marker is None:
                self._skip_group(group)
            elif query.version_marker is None or query.latest_only:
                self._skip_key(query.key_marker)

    def scan_next(self, snapshot: ReadSnapshot) -> None:
        """Reads and merges the next slices of rows from OBJECTS and OBJECT_VERSIONS."""
        query, entries = self._query, self._page.entries
        if query.latest_only:
            if self._last_key is not None:
                self._skip_key(self._last_key.decode())
        elif entries and isinstance(entries[-1], ListedVersion):
            self._resume_after(snapshot, entries[-1].key, name_of(entries[-1].metadata))
        elif not entries and query.key_marker and query.version_marker is not None:
            self._resume_after(snapshot, query.key_marker, query.version_marker)
        limit = min(self._slice_size, _ROWS_PER_SLICE)
        if not query.latest_only:  # Otherwise, a page may need more rows than it has entries.
            limit = min(limit, query.limit - len(entries) + 1)
        current, noncurrent = self._read(snapshot, limit)
        count = len(entries)
        self._merge(current, noncurrent, limit)
        self._slice_size = min(self._slice_size * _SLICE_GROWTH, _ROWS_PER_SLICE)
        if self._delimiter:
            # Skipping costs a seek per row, so it is avoided while no rows are rolled up.
            self._uses_skip_scan = any(isinstance(each, str) for each in entries[count:])

    def _read(self, snapshot: ReadSnapshot, limit: int) -> tuple[list[Row], list[Row]]:
        """Returns the next rows of both tables. It may omit all but the first row of a group."""

        def read(table: Table, start: bytes, prefix: bytes, grouping: KeyGrouping) -> list[Row]:
            stop = prefix_end(prefix)
            assert stop is not None, "a bucket ID is never the largest possible value"
            if self._uses_skip_scan:
                return snapshot.scan_groups(table, start, stop, grouping, limit)
            return snapshot.scan(table, start, stop, limit)

        bucket = bucket_prefix(self._query.bucket_id)
        plain, escaped = bucket + self._prefix, bucket + _escaped(self._prefix)
        by_key = KeyGrouping(self._delimiter, len(plain))
        by_escaped_key = KeyGrouping(_escaped(self._delimiter), len(escaped), _END)
        return (
            read(Table.OBJECTS, self._current, plain, by_key),
            read(Table.OBJECT_VERSIONS, self._noncurrent, escaped, by_escaped_key),
        )

    def _merge(self, current: list[Row], noncurrent: list[Row], limit: int) -> None:
        """Adds the rows of two slices, each of which is complete unless it has `limit` rows."""
        # Each row becomes its object's key, a flag that sorts the current version first, its row
        # key and its value. Comprehensions avoid a call per row.
        slices = (
            [(key[_KEY_START:], False, key, value) for key, value in current],
            [
                (
                    key[_KEY_START : key.index(_END, _KEY_START)].replace(*_UNESCAPE),
                    True,
                    key,
                    value,
                )
                for key, value in noncurrent
            ],
        )
        # Stop at the end of a full slice, because that table may have more rows that sort first.
        end = min((rows[-1][0] for rows in slices if len(rows) == limit), default=None)
        for key, _, _, value in sorted(slices[0] + slices[1]):
            if end is not None and key > end:
                return
            if not self._add_row(key, value):
                return
        self.is_complete = end is None

    def _resume_after(self, snapshot: Snapshot, key: str, version: VersionName) -> None:
        """Positions the scans of both tables after the last listed version.

        Versions move between the tables while the listing runs. If a client has deleted the listed
        versions of the key, an older version is now current and must be listed.
        """
        bucket_id = self._query.bucket_id
        listed = version_row_key(bucket_id, key, version)
        newest = find_version(snapshot, bucket_id, key, None)
        is_passed = (
            newest is not None and version_row_key(bucket_id, key, name_of(newest[0])) <= listed
        )
        self._last_key = key.encode() if is_passed else None
        start = key.encode() + b"\0" if is_passed else key.encode()
        self._current = bucket_prefix(bucket_id) + max(self._prefix, start)
        self._noncurrent = max(self._noncurrent, listed + b"\0")

    def _add_row(self, key: bytes, value: bytes) -> bool:
        """Adds a row to the page. Returns whether to continue with the next row."""
        page = self._page
        if self._query.latest_only and key == self._last_key:
            return True
        group = self._group(key) if self._delimiter else None
        if group is not None and group == self._last_group:
            return True
        if len(page.entries) == self._query.limit:
            page.is_truncated = self.is_complete = True
            return False
        if group is not None:
            page.entries.append(group.decode())
            self._last_group = group
            self._skip_group(group)
            return True
        page.entries.append(
            ListedVersion(key.decode(), OBJECT.decode(value), key != self._last_key)
        )
        self._last_key = key
        return True

    def _group(self, key: bytes) -> bytes | None:
        """Returns the common prefix of a key, or None if the key is not rolled up."""
        if not self._delimiter or not key.startswith(self._prefix):
            return None
        found = key.find(self._delimiter, len(self._prefix))
        return None if found < 0 else key[: found + len(self._delimiter)]

    def _skip_key(self, key: str) -> None:
        bucket_id = self._query.bucket_id
        self._current = max(self._current, bucket_prefix(bucket_id) + key.encode() + b"\0")
        self._noncurrent = max(self._noncurrent, prefix_end(versions_prefix(bucket_id, key)) or b"")

    def _skip_group(self, group: bytes) -> None:
        bucket = bucket_prefix(self._query.bucket_id)
        end, noncurrent_end = prefix_end(bucket + group), prefix_end(bucket + _escaped(group))
        assert end is not None, "a common prefix ends in a UTF-8 delimiter, never in 0xFF"
        assert noncurrent_end is not None, (
            "a common prefix ends in a UTF-8 delimiter, never in 0xFF"
        )
        self._current = max(self._current, end)
        self._noncurrent = max(self._noncurrent, noncurrent_end)


def _escaped(text: bytes) -> bytes:
    """Encodes an object key prefix as it appears in OBJECT_VERSIONS row keys."""
    return ordered(text.decode())[: -len(_END)]
