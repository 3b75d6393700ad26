"""Names the encryption keys that a backup needs but never contains."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.backup.key_wrapping import name_secrets
from rucket.backup.lost_sealing_key import is_sealed_key
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.objects.encryption import SSE_KMS, SSE_S3, decode_encryption_record
from rucket.ports.index import Table
from rucket.state.keys.master_key_usage import ENCRYPTED_TABLES, encryption_of_row

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.store.checkpoints.checkpoint_format import TableRow
    from rucket.store.wrapped_keys import WrappedKeys

KEYED_TABLES: Final = ENCRYPTED_TABLES - {Table.UPLOADS}
"""The tables with objects that a restore must be able to decrypt."""

SEALED_TABLES: Final = frozenset({Table.ACCESS_KEYS, Table.ENTITIES})
"""The tables with rows that need the sealing key."""

_SEALING_KEY: Final = "the sealing key"
_KEYS_MAX: Final = 100
_OTHER_KEYS: Final = "further keys that are not listed here"


def count_outside_keys(batches: Iterable[list[TableRow]]) -> Counter[str]:
    """Returns the number of rows that need each key, by the key's description."""
    counts: Counter[str] = Counter()
    for rows in batches:
        for row in rows:
            table, _, value, _ = row
            if table in KEYED_TABLES and (key := _describe_key(table, value)):
                counts[key if key in counts or len(counts) < _KEYS_MAX else _OTHER_KEYS] += 1
            elif table in SEALED_TABLES and is_sealed_key(row):
                counts[_SEALING_KEY] += 1
    return counts


def describe_outside_keys(
    subject: str, counts: Counter[str], wrapped: WrappedKeys | None, *, has_plain_key: bool
) -> list[str]:
    """Returns a sentence for each key. `subject` names the backup."""
    sentences = [
        f"{subject} needs {key} for {count:,} object version{'s' * (count != 1)}"
        for key, count in sorted(counts.items())
        if key != _SEALING_KEY
    ]
    if count := counts[_SEALING_KEY]:
        keys = f"{count:,} access key{'s' * (count != 1)}"
        sealing = _describe_sealing_key(keys, wrapped, has_plain_key=has_plain_key)
        sentences.insert(0, f"{subject} {sealing}")
    return sentences


def _describe_sealing_key(keys: str, wrapped: WrappedKeys | None, *, has_plain_key: bool) -> str:
    if has_plain_key:
        return f"contains the unencrypted sealing key, so anyone who reads it can use its {keys}"
    if wrapped is None:
        return (
            f"does not contain the sealing key. To restore its {keys}, you need that key as "
            "auth.sealing_key. See docs/guides/backup.md"
        )
    if not (names := name_secrets(wrapped)):
        return (
            f"cannot restore its {keys}, because no secret was available to encrypt the sealing "
            "key. Create backups with the server's settings, and with a master key or a root "
            "secret key that nobody can guess"
        )
    return (
        f"needs {names} for {keys}. Keep a copy away from this server. `rucket credentials` "
        "prints a generated root key"
    )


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
