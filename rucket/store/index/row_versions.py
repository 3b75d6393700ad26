"""Shared memory in which the index writer marks changed rows for all processes of a node.

::

    word 0       number of the newest completed transaction
    word 1 …     for each group of rows (a hash of table and key): number of the newest
                 transaction that changes a row of the group, written before the commit
    last word    the node's read lease (`rucket.store.read_lease`)

A row that was read when `newest` was N is unchanged as long as its group's word is at most N.
Words are 8 bytes and aligned, so reads and writes are atomic. Only the index writer updates the
words.
"""

from __future__ import annotations

import zlib
from array import array
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import mmap

    from rucket.ports.index import Table

_WORD_SIZE_BYTES: Final = 8
_GROUP_COUNT: Final = 1 << 16
SIZE_BYTES: Final = (1 + _GROUP_COUNT + 1) * _WORD_SIZE_BYTES


def group_of(table: Table, key: bytes) -> int:
    """Returns the position of the shared counter that tracks changes to a row."""
    return 1 + zlib.crc32(key, table) % _GROUP_COUNT


class RowVersions:
    """Reads and updates the shared-memory counters that track which index rows have changed.

    Args:
        memory: A buffer of `SIZE_BYTES` bytes, initially zero.

    Attributes:
        lease: The word that holds the read lease.
    """

    __slots__ = ("_number", "lease", "words")

    def __init__(self, memory: mmap.mmap | bytearray) -> None:
        all_words = memoryview(memory).cast("Q")
        self.words, self.lease = all_words[:-1], all_words[-1:]
        self._number = 0

    @property
    def newest(self) -> int:
        """The number of the newest committed transaction.

        Read this value before taking a snapshot whose rows will be cached.
        """
        return self.words[0]

    def begin(self) -> None:
        """Starts a transaction. The previous transaction must have been committed or aborted."""
        self._number = self.words[0] + 1

    def mark_changed(self, table: Table, key: bytes) -> None:
        """Marks a row as changed by the current transaction. Call this before the commit."""
        self.words[group_of(table, key)] = self._number

    def mark_all_changed(self) -> None:
        """Marks all rows as changed by the current transaction."""
        self.words[1:] = array("Q", [self._number]) * _GROUP_COUNT

    def end(self) -> None:
        """Records that the current transaction has been committed."""
        self.words[0] = self._number
