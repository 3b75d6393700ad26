"""Lets the nodes of a cluster share the index scan that precedes the deletion of orphans.

A blob without a reference count is an orphan only if the counts are undamaged. Nodes that share an
index do not each search all rows. A node records a request in the log, and one node then verifies
that every blob that a row references has a count. A scan serves all requests that precede it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NoReturn

from rucket.jobs.runner import RateLimitedErrorReporter
from rucket.model.errors import CorruptionError, OperatingError, UnknownFormatError
from rucket.service.commits import store_notes
from rucket.state.inspection.blob_users import REFERENCING_TABLES
from rucket.state.inspection.row_contents import extents_of, read_full_row
from rucket.state.notes import Note, unsigned
from rucket.state.rows import applied_position, filter_referenced

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.index import Snapshot, Table
    from rucket.service.context import ServiceContext

STREAM: Final = "reference-audit"
POLL_INTERVAL_S: Final = 2.0
WAIT_S_MAX: Final = 24 * 60 * 60.0

_REQUESTED: Final = Note(STREAM, b"requested", unsigned(8), 0)
_INTACT: Final = Note(STREAM, b"intact", unsigned(8), 0)
_DAMAGED: Final = Note(STREAM, b"damaged", unsigned(8), 0)
_ROWS_PER_PAGE: Final = 500
_PAUSE_TO_WORK_RATIO: Final = 10
_PAUSE_S_MAX: Final = 60 * 60.0


class ReferenceAudit:
    """Requests audits, and performs them while `is_scanner` returns True.

    Each note of the stream is an HLC timestamp. A result has the timestamp at which its scan began.
    """

    def __init__(self, context: ServiceContext, is_scanner: Callable[[], bool]) -> None:
        self._context = context
        self._is_scanner = is_scanner
        self._errors = RateLimitedErrorReporter("reference audit", context.clock)

    async def confirm_counts(self) -> bool:
        """Returns True if a scan that began after this node's current state found no damage."""
        clock = self._context.clock
        deadline_s = clock.monotonic_s() + WAIT_S_MAX
        since_hlc = self._context.index.read(applied_position)[1] + 1
        while self._audited_hlc() < since_hlc and clock.monotonic_s() < deadline_s:
            if self._read(_REQUESTED) < since_hlc:  # An older request may overwrite this request.
                await self._write(_REQUESTED, since_hlc)
            await self._context.tasks.sleep(POLL_INTERVAL_S)
        return self._read(_DAMAGED) < since_hlc <= self._read(_INTACT)

    async def run(self) -> NoReturn:
        """Serves requests until cancelled. Pauses after each scan, so that requests accumulate."""
        clock = self._context.clock
        while True:
            started_s = clock.monotonic_s()
            try:
                if self._is_scanner() and self._read(_REQUESTED) > self._audited_hlc():
                    _, begun_hlc = self._context.index.read(applied_position)
                    await self._write(_INTACT if await self._scan() else _DAMAGED, begun_hlc)
            except OperatingError as error:
                self._errors.report(error)
            pause_s = min(_PAUSE_TO_WORK_RATIO * (clock.monotonic_s() - started_s), _PAUSE_S_MAX)
            await self._context.tasks.sleep(POLL_INTERVAL_S + pause_s)

    async def _scan(self) -> bool:
        for table in REFERENCING_TABLES:
            position: bytes | None = b""
            while position is not None:
                try:
                    position = await self._context.index.query(_verify_page, table, position)
                except CorruptionError, UnknownFormatError:
                    return False  # The requesting nodes search the rows and report the damage.
                except OperatingError as error:  # An outage must not restart a long scan.
                    self._errors.report(error)
                    await self._context.tasks.sleep(POLL_INTERVAL_S)
        return True

    def _audited_hlc(self) -> int:
        return max(self._read(_INTACT), self._read(_DAMAGED))

    def _read(self, note: Note[int, int]) -> int:
        return self._context.index.read(note.read)

    async def _write(self, note: Note[int, int], hlc: int) -> None:
        await store_notes(self._context, STREAM, note.update(hlc))


def _verify_page(snapshot: Snapshot, table: Table, position: bytes) -> bytes | None:
    """Returns the position of the next page, or None after the last page.

    Raises:
        CorruptionError: A row is unreadable, or references a blob that has no reference count.
    """
    rows = snapshot.scan(table, position, None, _ROWS_PER_PAGE)
    decoded = (read_full_row(snapshot, table, key, value) for key, value in rows)
    blob_ids = [extent.blob_id for row in decoded for extent in extents_of(row)]
    if filter_referenced(snapshot, blob_ids) != blob_ids:
        raise CorruptionError(f"the table {table.name}", "a blob has no reference count")
    return rows[-1][0] + b"\0" if len(rows) == _ROWS_PER_PAGE else None
