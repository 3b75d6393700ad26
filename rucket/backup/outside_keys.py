"""Names the encryption keys that a backup needs but never contains."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.objects.encryption import SSE_KMS, SSE_S3, decode_encryption_record
from rucket.ports.index import Table
from rucket.state.keys.master_key_usage import ENCRYPTED_TABLES, encryption_of_row

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.store.checkpoints.checkpoint_format import TableRow

KEYED_TABLES: Final = ENCRYPTED_TABLES - {Table.UPLOADS}
"""The tables with objects that a restore must be able to decrypt."""

_KEYS_MAX: Final = 100
_OTHER_KEYS: Final = "further keys that are not listed here"


def count_outside_keys(batches: Iterable[list[TableRow]]) -> Counter[str]:
    """Returns the number of object versions that need each key, by the key's description."""
    counts: Counter[str] = Counter()
    for rows in batches:
        for table, _, value, _ in rows:
            if table in KEYED_TABLES and (key := _describe_key(table, value)):
                counts[key if key in counts or len(counts) < _KEYS_MAX else _OTHER_KEYS] += 1
    return counts


def describe_outside_keys(subject: str, counts: Counter[str]) -> list[str]:
    """Returns a sentence for each key. `subject` names the backup."""
    return [
        f"{subject} needs {key} for {count:,} object version{'s' * (count != 1)}"
        for key, count in sorted(counts.items())
    ]


def _describe_key(table: Table, value: bytes) -> str:
    with suppress(CorruptionError, UnknownFormatError):  # No key can decrypt a malformed row.
        if (encoded := encryption_of_row(table, value)) is not None:
            record = decode_encryption_record(encoded)
            if record.method == SSE_S3:
                return f"the master key with the ID {record.key_id.hex()} (storage.encryption)"
            if record.method == SSE_KMS:
                return f"the KMS key {record.kms_key_id!r}"
            return "the clients' own keys (SSE-C)"
    return ""
