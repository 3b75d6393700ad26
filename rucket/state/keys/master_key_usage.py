"""Counts the rows whose data key is wrapped with each master key. No I/O.

A scan cannot prove that a key is unused, because rows move while the scan runs. The state machine
therefore keeps a counter per key. The counters cover exactly the rows before `uncounted_from`.
Every write to such a row adjusts them, and `CountMasterKeyUsage` advances the position in log
order. A row that moves across the position is a deletion and an insertion, so it is counted once.

::

    META   "master_key_usage"   KeyUsage, present once a node has declared a master key
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.objects.encryption import SSE_S3, decode_encryption_record
from rucket.model.records import Record
from rucket.ports.index import Table
from rucket.state.rows import CONFLICT, OBJECT, UPLOAD, Codec

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Snapshot, Transaction

MASTER_KEY_USAGE: Final = b"master_key_usage"

ENCRYPTED_TABLES: Final = frozenset(
    {Table.OBJECTS, Table.UPLOADS, Table.OBJECT_VERSIONS, Table.CONFLICTS}
)
"""The tables whose rows can need a master key. UPLOADS includes transfers from other regions.

COMPLETED_UPLOADS also holds encryption records, but their data keys are never unwrapped.
"""


class KeyUsage(Record, frozen=True):
    """The number of rows under each master key.

    Attributes:
        row_counts: The nonzero counters, by key ID.
        uncounted_from: The table number and key of the first row that the counters do not cover.
            None if they cover all rows.
    """

    row_counts: dict[bytes, int] = msgspec.field(default_factory=dict)
    uncounted_from: bytes | None = b""

    def row_count(self, key_id: bytes) -> int | None:
        """Returns the number of rows that need a key, or None until all rows are counted."""
        return self.row_counts.get(key_id, 0) if self.uncounted_from is None else None


KEY_USAGE: Final = Codec(KeyUsage)


def key_usage(snapshot: Snapshot) -> KeyUsage:
    """Returns the counters. They cover no rows until counting has started."""
    value = snapshot.get(Table.META, MASTER_KEY_USAGE)
    return KeyUsage() if value is None else KEY_USAGE.decode(value)


def put_key_usage(transaction: Transaction, usage: KeyUsage) -> None:
    """Stores the counters."""
    transaction.put(Table.META, MASTER_KEY_USAGE, KEY_USAGE.encode(usage))


def counted_tables(snapshot: Snapshot) -> frozenset[Table]:
    """Returns the tables whose writes affect the counters. There are none without master keys."""
    return frozenset() if snapshot.get(Table.META, MASTER_KEY_USAGE) is None else ENCRYPTED_TABLES


def master_key_of(record: bytes | None) -> bytes | None:
    """Returns the ID of the server's master key that an encryption record needs, if any.

    A malformed record needs no key, because no key can unwrap it.
    """
    if record is None:
        return None
    try:
        decoded = decode_encryption_record(record)
    except CorruptionError, UnknownFormatError:
        return None
    return decoded.key_id if decoded.method == SSE_S3 else None


def count_changes(
    transaction: Transaction, replaced: Mapping[tuple[Table, bytes], bytes | None]
) -> None:
    """Adjusts the counters after a command. `replaced` holds the old value of each written row."""
    usage = key_usage(transaction)
    position, counts = usage.uncounted_from, dict(usage.row_counts)
    for (table, key), old in replaced.items():
        if position is None or bytes([table]) + key < position:
            for value, change in ((old, -1), (transaction.get(table, key), 1)):
                if value is not None and (key_id := _master_key_of_row(table, value)):
                    counts[key_id] = counts.get(key_id, 0) + change
    if counts != usage.row_counts:
        put_key_usage(transaction, _normalized(counts, position))


def count_next_rows(snapshot: Snapshot, usage: KeyUsage, limit: int) -> KeyUsage:
    """Returns the counters after they have been extended to at most `limit` more rows.

    Raises:
        CorruptionError: One of those rows is corrupt.
    """
    position, counts = usage.uncounted_from, Counter(usage.row_counts)
    if position is None:
        return usage
    for table in sorted(ENCRYPTED_TABLES):
        prefix = bytes([table])
        if prefix < position[:1]:
            continue
        rows = snapshot.scan(table, max(position, prefix)[1:], None, limit)
        counts.update(filter(None, (_master_key_of_row(table, value) for _, value in rows)))
        limit -= len(rows)
        if not limit:
            return _normalized(counts, prefix + rows[-1][0] + b"\0")
    return _normalized(counts, None)


def _master_key_of_row(table: Table, value: bytes) -> bytes | None:
    return master_key_of(encryption_of_row(table, value))


def encryption_of_row(table: Table, value: bytes) -> bytes | None:
    """Returns the encryption record in a row of one of the `ENCRYPTED_TABLES`, if it has one."""
    metadata: ObjectMetadata
    if table is Table.UPLOADS:
        metadata = UPLOAD.decode(value).template
    elif table is Table.CONFLICTS:
        metadata = CONFLICT.decode(value).metadata
    else:
        metadata = OBJECT.decode(value)
    return metadata.encryption


def _normalized(counts: Mapping[bytes, int], position: bytes | None) -> KeyUsage:
    return KeyUsage({key_id: count for key_id, count in sorted(counts.items()) if count}, position)
