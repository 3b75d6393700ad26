"""Reads the blob references of selected placement groups, and skips the other references.

A blob's group is the low 12 bits of the first four bytes of its ID. All IDs with the same first
four bytes form a *slice*, which is a contiguous range of the reference table and belongs to a
single group. A group has 16 slices for each combination of blob kind and device.

Blobs of the same group have the same holders if they have the same *shape*. The shape is 0 for a
replicated blob, and the fragment count for a blob with one fragment per node.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.cluster.placement import GROUP_COUNT, group_of, shape
from rucket.model.identifiers.slot_ids import StripeLayout, layout_of, slot_count_of
from rucket.model.names import ID_SIZE_BYTES, BlobId
from rucket.ports.index import KeyGrouping, Table, read_ahead
from rucket.store.blobs.blob_ids import BlobKind, coding_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rucket.cluster.placement import ClusterMap
    from rucket.ports.index import IndexReader, ReadSnapshot, Row, Snapshot

REPLICATED: Final = 0
"""The fragment count of a blob that is not erasure-coded."""

INITIAL_ROW_COUNT: Final = 64
"""The number of rows that a scan reads before it starts to skip unwanted groups.

If the table is small, reading all of it in one query is cheaper than skipping.
"""

LOOKAHEAD_SLICES: Final = 512
"""After this many empty slices, a scan reads a single row to skip ahead to the next reference."""

_ROWS_PER_PAGE: Final = 1000
_QUERIES_PER_PAGE: Final = 200
_SLICE_SIZE_BYTES: Final = 4
_SLICES_PER_PREFIX: Final = 1 << 16
_SLICE_COUNT: Final = 1 << 32
_AFTER_ALL_IDS: Final = b"\xff" * (ID_SIZE_BYTES + 1)
_SLICES: Final = KeyGrouping(b"", _SLICE_SIZE_BYTES)
_ROWS_PER_SLICE_MIN: Final = 4
_LISTED_SLICES_PER_READ: Final = 16


def fragment_count_of(blob_id: bytes) -> int:
    """Returns the number of fragments of a blob, or `REPLICATED`."""
    coding = coding_of(blob_id)
    return REPLICATED if coding is None else sum(coding)


def shape_of(blob_id: bytes) -> int:
    """Returns the `rucket.cluster.placement.shape` of a blob, or `REPLICATED`."""
    return shape(fragment_count_of(blob_id), slot_count_of(blob_id))


def group_holders(cluster_map: ClusterMap, group: int, fragment_count: int) -> Sequence[str]:
    """Returns the nodes that should hold a blob, given its placement group and its shape."""
    if fragment_count == REPLICATED:
        return cluster_map.holders_in(group)
    return cluster_map.fragment_holders_in(group, fragment_count)


def references_in_group(
    snapshot: Snapshot, group: int, first: bytes, last: bytes, rows_max: int
) -> list[BlobId] | None:
    """Returns a placement group's referenced blobs with IDs between `first` and `last`.

    Returns None if the search reaches the limit of `rows_max` rows.
    """
    found: list[BlobId] = []
    position: bytes | None = first
    stop = last + b"\0"
    while position is not None and position < stop:
        if rows_max <= 0:
            return None
        rows = snapshot.scan(Table.BLOB_REFERENCES, position, stop, 1)
        if not rows:
            break
        number = _slice_of(rows[0][0])
        distance = (group - number) % GROUP_COUNT
        position = _start_of(number + (distance or 1))
        if not distance:
            slice_stop = min(position or stop, stop)
            rows = snapshot.scan(Table.BLOB_REFERENCES, rows[0][0], slice_stop, rows_max)
            if len(rows) == rows_max:
                return None
            found += (BlobId(key) for key, _ in rows)
        rows_max -= len(rows)
    return found


class GroupScan:
    """Reads the references of the wanted groups in ID order, a page at a time. Not thread-safe.

    Args:
        is_wanted: Returns whether to read the blobs with a given group and shape. The
            selection may change between pages.
        fragment_counts: Returns the shapes used by erasure-coded blobs. If it returns
            None, the references to all erasure-coded blobs are read.
        stop: The scan ends once it has passed this position.

    Attributes:
        position: All wanted references below this key have been returned.
        is_complete: Whether the last page has been returned.
        seen_counts: The shapes of the erasure-coded blobs seen so far.
        seen_layouts: The layouts of those blobs.
    """

    def __init__(
        self,
        index: IndexReader,
        is_wanted: Callable[[int, int], bool],
        fragment_counts: Callable[[], Iterable[int] | None] = lambda: None,
        stop: bytes | None = None,
    ) -> None:
        self.is_complete = False
        self.seen_counts: set[int] = set()
        self.seen_layouts: set[StripeLayout] = set()
        self._index = index
        self._is_wanted = is_wanted
        self._fragment_counts = fragment_counts
        self._stop = stop
        self.position = b""
        self._empty_count = 0
        self._rows_per_slice = _ROWS_PER_SLICE_MIN

    def next_page(self) -> list[BlobId]:
        """Does a bounded amount of work, and returns the references found. This call blocks.

        An empty page does not mean that the scan is complete.

        Raises:
            CorruptionError: A row is unreadable. The next call repeats the page.
        """
        read = self._read_together if self._index.is_remote() else self._read_separately
        with self._index.snapshot() as snapshot:
            keys, position = read(snapshot)
        if position is not None and self._is_past_stop(position):
            position = None
        self.position, self.is_complete = position or self.position, position is None
        page = []
        for key in keys:
            fragment_count = REPLICATED
            if key[0] == BlobKind.CODED:
                fragment_count = shape_of(key)
                self.seen_counts.add(fragment_count)
                if layout := layout_of(key):
                    self.seen_layouts.add(layout)
            if self._is_wanted(group_of(key), fragment_count):
                page.append(BlobId(key))
        return page

    def _is_past_stop(self, position: bytes) -> bool:
        return self._stop is not None and position >= self._stop

    def _should_read(self, key: bytes) -> bool:
        counts = self._fragment_counts() if key[0] == BlobKind.CODED else (REPLICATED,)
        return counts is None or any(self._is_wanted(group_of(key), each) for each in counts)

    def _read_together(self, snapshot: ReadSnapshot) -> tuple[list[bytes], bytes | None]:
        """Lists the next slices that have rows, and reads the wanted slices in one round trip.

        Returns the keys, and the next position or None at the end.
        """
        limit = self._rows_per_slice
        read_count = max(1, 4 * _ROWS_PER_PAGE // limit)
        listed_count = min(_LISTED_SLICES_PER_READ * read_count, _ROWS_PER_PAGE)
        firsts = snapshot.scan_groups(
            Table.BLOB_REFERENCES, self.position, _AFTER_ALL_IDS, _SLICES, listed_count
        )
        wanted = [key for key, _ in firsts if self._should_read(key)]
        position = _end_of_slice(firsts[-1][0]) if len(firsts) == listed_count else None
        if len(wanted) > read_count:
            wanted, position = wanted[:read_count], wanted[read_count]

        def read(rows: Snapshot, first: bytes) -> list[Row]:
            return rows.scan(Table.BLOB_REFERENCES, first, _end_of_slice(first), limit)

        keys: list[bytes] = []
        largest_count = 0
        for first in read_ahead(snapshot, wanted, read, read_count):
            found = read(snapshot, first)
            keys += (key for key, _ in found)
            largest_count = max(largest_count, len(found))
            if len(found) == limit:
                position = keys[-1] + b"\0"
                break
        # The next limit suffices for slices that are a few times larger than these slices.
        limit = max(4 * largest_count, limit // 2, _ROWS_PER_SLICE_MIN)
        self._rows_per_slice = min(limit, 4 * _ROWS_PER_PAGE)
        return keys, position

    def _read_separately(self, snapshot: ReadSnapshot) -> tuple[list[bytes], bytes | None]:
        """Like `_read_together`, with one query for each run of wanted slices."""
        keys: list[bytes] = []
        position: bytes | None = self.position
        for _ in range(_QUERIES_PER_PAGE):
            if position is None or len(keys) >= _ROWS_PER_PAGE:
                break
            found, position = self._read(snapshot, position, _ROWS_PER_PAGE - len(keys))
            keys += found
            if position is not None and self._is_past_stop(position):
                break
        return keys, position

    def _read(
        self, snapshot: Snapshot, position: bytes, limit: int
    ) -> tuple[list[bytes], bytes | None]:
        """Runs at most one query. Returns the keys, and the next position or None at the end."""
        if not position or self._empty_count >= LOOKAHEAD_SLICES:
            limit = 1 if position else INITIAL_ROW_COUNT
            keys = [key for key, _ in snapshot.scan(Table.BLOB_REFERENCES, position, None, limit)]
            self._empty_count = 0
            return keys, keys[-1] + b"\0" if len(keys) == limit else None
        first = _slice_of(position)
        prefix_end = first - first % _SLICES_PER_PREFIX + _SLICES_PER_PREFIX
        end_max = min(first + LOOKAHEAD_SLICES, prefix_end)
        counts = self._fragment_counts() if position[0] == BlobKind.CODED else (REPLICATED,)

        def should_read(number: int) -> bool:
            group = number % GROUP_COUNT
            return counts is None or any(self._is_wanted(group, each) for each in counts)

        is_wanted = should_read(first)
        end = next(
            (
                candidate
                for candidate in range(first + 1, end_max)
                if should_read(candidate) != is_wanted
            ),
            end_max,
        )
        stop = _start_of(end)
        rows = snapshot.scan(Table.BLOB_REFERENCES, position, stop, limit) if is_wanted else []
        keys = [key for key, _ in rows]
        self._empty_count = 0 if keys else self._empty_count + end - first
        if len(keys) == limit:
            return keys, keys[-1] + b"\0"
        if end == prefix_end:  # Most combinations of kind and device are unused.
            self._empty_count = LOOKAHEAD_SLICES
        return keys, stop


def _slice_of(key: bytes) -> int:
    return int.from_bytes(key[:_SLICE_SIZE_BYTES], "big")


def _end_of_slice(key: bytes) -> bytes | None:
    return _start_of(_slice_of(key) + 1)


def _start_of(number: int) -> bytes | None:
    """Returns the lowest key of a slice, or None after the last slice."""
    return number.to_bytes(_SLICE_SIZE_BYTES, "big") if number < _SLICE_COUNT else None
