"""Scans a table while skipping damaged rows. No I/O."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.model.errors import CorruptionError, CorruptRowError

if TYPE_CHECKING:
    from rucket.ports.index import Row, Snapshot, Table


@dataclass(frozen=True, slots=True)
class ScanResult:
    """A batch of rows in key order.

    Attributes:
        damage: The error for the next row, if that row was unreadable.
        position: The key at which to resume. None at the end of the table, or if the damage
            prevents further reading.
    """

    rows: list[Row]
    damage: CorruptionError | None
    position: bytes | None


def read_rows(
    snapshot: Snapshot, table: Table, position: bytes, stop: bytes | None, limit: int
) -> ScanResult:
    """Reads up to `limit` rows with position <= key < stop, stopping at the first damaged row."""
    try:
        rows = snapshot.scan(table, position, stop, limit)
    except CorruptionError as error:
        return _read_until_damage(snapshot, table, position, stop, (limit, error))
    return ScanResult(rows, None, rows[-1][0] + b"\0" if len(rows) == limit else None)


def _read_until_damage(
    snapshot: Snapshot,
    table: Table,
    position: bytes,
    stop: bytes | None,
    failed: tuple[int, CorruptionError],
) -> ScanResult:
    """Uses bisection to find the readable rows that precede a damaged row.

    `failed` holds the row limit of a scan that failed, and that scan's error.
    """
    failing_limit, damage = failed
    rows: list[Row] = []
    while failing_limit - len(rows) > 1:
        middle = (len(rows) + failing_limit) // 2
        try:
            rows = snapshot.scan(table, position, stop, middle)
        except CorruptionError as error:
            failing_limit, damage = middle, error
        else:
            if len(rows) < middle:
                return ScanResult(rows, None, None)  # The damage has disappeared.
    last = rows[-1][0] if rows else position
    # A damaged key can have any value, so resuming after it may skip some rows.
    if isinstance(damage, CorruptRowError) and damage.key >= last:
        return ScanResult(rows, damage, damage.key + b"\0")
    return ScanResult(rows, damage, None)
