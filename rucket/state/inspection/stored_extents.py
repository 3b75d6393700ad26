"""Reads the extents of all objects and parts, to find out how their data is stored. No I/O."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.ports.index import Table
from rucket.state.inspection.row_contents import extents_of, read_full_row
from rucket.state.inspection.row_scan import read_rows

if TYPE_CHECKING:
    from rucket.model.records import Extent
    from rucket.ports.index import Snapshot

EXTENT_TABLES: Final = (Table.OBJECTS, Table.OBJECT_VERSIONS, Table.CONFLICTS, Table.PARTS)

_ROWS_PER_PAGE: Final = 500


def read_extents(
    snapshot: Snapshot, table: Table, position: bytes, stop: bytes | None = None
) -> tuple[list[Extent], bytes | None]:
    """Returns the extents in a page of rows, and the next position. Skips damaged rows."""
    page = read_rows(snapshot, table, position, stop, _ROWS_PER_PAGE)
    extents: list[Extent] = []
    for key, value in page.rows:
        with suppress(CorruptionError, UnknownFormatError):
            if (row := read_full_row(snapshot, table, key, value)) is not None:
                extents += extents_of(row)
    return extents, page.position
