"""Counts the space that compression saves. Each blob counts once, while any row references it.

::

    META  compression    the original and the stored size of all compressed blobs (2 x u64)

The row is absent if no blob is compressed.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.ports.index import Table

if TYPE_CHECKING:
    from rucket.model.records import Extent
    from rucket.ports.index import Snapshot, Transaction

COMPRESSION_TOTALS: Final = b"compression"

_VALUE: Final = struct.Struct(">QQ")


class CompressionTotals(NamedTuple):
    """The sizes of all compressed data, without redundancy."""

    original_bytes: int = 0
    stored_bytes: int = 0

    @property
    def saved_bytes(self) -> int:
        """How much more space the data would need without compression."""
        return max(0, self.original_bytes - self.stored_bytes)


def decode_totals(value: bytes) -> CompressionTotals:
    """Decodes the row."""
    return CompressionTotals(*_VALUE.unpack(value))


def compression_totals(snapshot: Snapshot) -> CompressionTotals:
    """Returns the current totals."""
    value = snapshot.get(Table.META, COMPRESSION_TOTALS)
    return CompressionTotals() if value is None else decode_totals(value)


def count_compressed(transaction: Transaction, extent: Extent, sign: int) -> None:
    """Adds a compressed blob to the totals, or subtracts it if `sign` is -1."""
    totals = compression_totals(transaction)
    original_bytes = totals.original_bytes + sign * extent.original_size_bytes
    stored_bytes = totals.stored_bytes + sign * extent.size_bytes
    if original_bytes > 0 and stored_bytes > 0:
        transaction.put(Table.META, COMPRESSION_TOTALS, _VALUE.pack(original_bytes, stored_bytes))
    else:
        transaction.delete(Table.META, COMPRESSION_TOTALS)
