"""Detects a restore that has omitted rows, by counting the rows after each restore.

The head has three columns for this purpose:

- ``row_count`` never exceeds the number of rows that should exist. Every commit adds the
  difference that it makes, and the first count makes the value exact.
- ``counted_at`` is the log position that ``row_count`` belongs to. An earlier release does not
  update the columns, so its commits invalidate the count.
- ``counted_xid`` is the transaction that stored the last count, or 0. That transaction also wrote
  the row with the key ``ff``, which belongs to no table.

PostgreSQL keeps the ID of the transaction that wrote a row in ``xmin``. Physical copies preserve
that ID, and are complete. Dumps and logical replication insert the row again, which changes the ID.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.database.postgres import statements
from rucket.database.postgres.connection import bigint

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from psycopg.pq.abc import PGresult

    Execute = Callable[[bytes, Sequence[bytes]], PGresult]

ROWS_PER_PAGE: Final = 20_000


class RowCount(NamedTuple):
    """The stored count. `marker_xid` is the ``xmin`` of the row ``ff``, or -1 without that row."""

    term_id: bytes
    row_count: int
    counted_xid: int
    marker_xid: int

    @property
    def needs_check(self) -> bool:
        """Whether the table was loaded again since the rows were counted."""
        return self.counted_xid not in (0, self.marker_xid)


def read_row_count(execute: Execute) -> RowCount | None:
    """Returns the stored count, or None if the last commit has not maintained it."""
    result = execute(statements.READ_ROW_COUNT, ())
    if not result.ntuples:
        return None
    term_id, *numbers = (result.get_value(0, column) or b"" for column in range(4))
    return RowCount(term_id, *(int.from_bytes(each, signed=True) for each in numbers))


def count_rows(execute: Execute, is_cancelled: Callable[[], bool]) -> int | None:
    """Counts the rows of one snapshot, in pages. Returns None if the count is cancelled."""
    after, count = b"", 0
    while (page := execute(statements.SKIP_ROWS, [after, bigint(ROWS_PER_PAGE)])).ntuples:
        if is_cancelled():
            return None
        after, count = page.get_value(0, 0) or b"", count + ROWS_PER_PAGE
    return count + int.from_bytes(execute(statements.COUNT_ROWS, [after]).get_value(0, 0) or b"")
