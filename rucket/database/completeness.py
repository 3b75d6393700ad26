"""Detects a database whose rows do not belong to its head.

A restore from a dump loads one table at a time and may continue after an error. The head can then
be current while the rows are missing, which would make every blob look like an orphan. Each commit
writes its position to both the head and a row, so the two positions must be equal. A count of the
rows detects a restore that has loaded only a part of the table.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import DataDirectoryError
from rucket.ports.database import DatabaseUnavailableError, stored_key
from rucket.ports.index import Table
from rucket.state.rows import APPLIED

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.ports.database import Database, Head, RowSource, StoredRow

_POSITION_KEY: Final = stored_key(Table.META, APPLIED)
_POSITION_SIZE_BYTES: Final = 8


class MissingRowsError(DataDirectoryError):
    """A restore has omitted rows. The server must stop."""

    def __init__(self, count: int) -> None:
        super().__init__(
            f"the metadata database is incomplete: rucket_rows lacks {count:,} of its rows after "
            "a restore. All nodes stop, so that no blobs are deleted. Restore the whole database "
            "again, or run `rucket database recover` on each node to give up the missing rows"
        )


def fetch_if_complete(
    source: RowSource, keys: Collection[bytes]
) -> tuple[Head, dict[bytes, StoredRow]]:
    """Fetches rows of the large tables, and checks the database with the same statement.

    Raises:
        DatabaseUnavailableError: The rows do not belong to the head.
    """
    head, rows = source.fetch([_POSITION_KEY, *keys])
    value, _ = rows.pop(_POSITION_KEY, (b"", b""))
    if (position := int.from_bytes(value[:_POSITION_SIZE_BYTES])) != head.mark.position:
        raise DatabaseUnavailableError(
            f"the metadata database is incomplete: rucket_head is at log record "
            f"{head.mark.position}, but rucket_rows is at record {position}. Restore all tables "
            "from the same backup, and wait until the restore has finished"
        )
    return head, rows


def require_complete(source: RowSource) -> None:
    """Checks the database. Raises like `fetch_if_complete`."""
    fetch_if_complete(source, ())


def require_all_rows(database: Database) -> None:
    """Like `require_complete`, but also counts the rows if the database has been restored.

    Raises:
        MissingRowsError: The server must stop.
    """
    require_complete(database)
    if count := database.count_missing_rows():
        raise MissingRowsError(count)
