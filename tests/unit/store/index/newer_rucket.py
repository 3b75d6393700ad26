"""A Rucket that has one more table: it puts a row into that, unless it only opens or reads the
index, and prints the rows of all tables.

python -m tests.unit.store.index.newer_rucket PATH (write|open|read)
"""

from __future__ import annotations

import enum
import sys
from typing import TYPE_CHECKING

import rucket.ports.index

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot

Table = rucket.ports.index.Table
NEW_TABLE = max(Table) + 1
_TABLES = {table.name: table.value for table in Table} | {"TABLE_OF_THE_FUTURE": NEW_TABLE}


def _print_rows(snapshot: Snapshot) -> None:
    for table in rucket.ports.index.Table:
        for row in snapshot.scan_with_attachments(table, b"", 100):
            print(table.name, row)


def main() -> None:
    """Runs with the new table known to everything that is imported from here on."""
    rucket.ports.index.Table = enum.IntEnum("Table", _TABLES)  # type: ignore[misc]
    from rucket.disk.os_disk import OsDisk  # noqa: PLC0415
    from rucket.store.index.sqlite_index import (  # noqa: PLC0415
        SqliteIndex,
        SqliteIndexReader,
    )

    path, mode = sys.argv[1:]
    if mode == "read":
        reader = SqliteIndexReader(path, is_read_only=True)
        with reader.snapshot() as snapshot:
            _print_rows(snapshot)
        assert reader.structure_problems() == []
        reader.close()
        return
    index = SqliteIndex(path, OsDisk())
    if mode == "write":
        with index.transaction() as transaction:
            transaction.put(rucket.ports.index.Table(NEW_TABLE), b"new", b"value", b"attachment")
    with index.snapshot() as snapshot:
        _print_rows(snapshot)
    index.close()


if __name__ == "__main__":
    main()
