"""Reads and compares all rows and log entries of an index and a database, in bounded memory."""

from __future__ import annotations

from itertools import islice, zip_longest
from typing import TYPE_CHECKING, Final

from rucket.database.batches import decode_entries
from rucket.model.errors import CorruptionError
from rucket.ports.database import KEY_SPACE_END, KeyRange, stored_key
from rucket.ports.index import Table
from rucket.recovery.database.stopped_node import DatabaseChangedError
from rucket.state.rows import applied_position
from rucket.state.rules.stream_rules import REMOTE_LOG_PREFIX, stream_positions

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rucket.ports.database import Database, Mark, StoredRow
    from rucket.ports.index import FullRow, Snapshot
    from rucket.ports.log import LogEntry
    from rucket.recovery.report import Progress


_PAGE_LENGTH: Final = 500
_LOG_PAGE_SIZE_BYTES: Final = 1024 * 1024


def pages_of[T](items: Iterable[T]) -> Iterator[list[T]]:
    """Splits items into lists that fit one statement."""
    remaining = iter(items)
    while page := list(islice(remaining, _PAGE_LENGTH)):
        yield page


def counted[T](items: Iterable[T], label: str, progress: Progress) -> Iterator[T]:
    """Yields the items, and reports their number."""
    count = 0
    for page in pages_of(items):
        yield from page
        count += len(page)
        progress(label, count, None)


def index_rows(snapshot: Snapshot) -> Iterator[FullRow]:
    """Yields all rows of an index with their stored keys, in order."""
    for table in sorted(Table):
        start = b""
        while rows := snapshot.scan_with_attachments(table, start, _PAGE_LENGTH):
            yield from ((stored_key(table, key), value, rest) for key, value, rest in rows)
            start = rows[-1][0] + b"\0"


def database_rows(database: Database, mark: Mark) -> Iterator[FullRow]:
    """Yields all index rows of a database, which must stay at `mark`."""
    start = stored_key(min(Table), b"")
    while True:
        page = KeyRange(start, KEY_SPACE_END, _PAGE_LENGTH)
        head, (rows,) = database.scan([page], with_attachments=True)
        if head.mark != mark:
            raise DatabaseChangedError
        if not rows:
            return
        yield from rows
        start = rows[-1][0] + b"\0"


def database_entries(database: Database, after: int) -> Iterator[LogEntry]:
    """Yields the retained log entries that follow a position, without gaps."""
    is_first = True
    while batches := database.read_log(after, _LOG_PAGE_SIZE_BYTES)[1]:
        for batch in batches:
            if not is_first and batch.first != after + 1:
                raise DatabaseChangedError
            yield from (each for each in decode_entries(batch) if each.sequence_number > after)
            after, is_first = batch.last, False


def delivered_position(snapshot: Snapshot) -> int:
    """Returns the last log entry that no event, audit or replication stream still needs."""
    positions = (
        position.sequence_number
        for name, position in stream_positions(snapshot).items()
        if not name.startswith(REMOTE_LOG_PREFIX)
    )
    return min([applied_position(snapshot)[0], *positions])


def differences(
    wanted: Iterable[FullRow], present: Iterator[FullRow]
) -> Iterator[tuple[bytes, StoredRow | None]]:
    """Yields the changes that turn the present rows into the wanted rows. Both must be sorted."""
    other = next(present, None)
    for row in wanted:
        while other is not None and other[0] < row[0]:
            yield other[0], None
            other = next(present, None)
        if other != row:
            yield row[0], (row[1], row[2])
        if other is not None and other[0] == row[0]:
            other = next(present, None)
    while other is not None:
        yield other[0], None
        other = next(present, None)


def verify[T](original: Iterable[T], copy: Iterable[T], kind: str, progress: Progress) -> int:
    """Checks that a copy equals its original, and returns the number of items.

    Raises:
        CorruptionError: The copy differs.
    """
    count = 0
    for expected, found in counted(zip_longest(original, copy), f"verified {kind}", progress):
        if expected != found:
            raise CorruptionError(
                "the copy of the metadata",
                f"the copy differs from the original after {count:,} {kind}. The original is "
                "unchanged. Check the disks, and repeat the command",
            )
        count += 1
    return count
