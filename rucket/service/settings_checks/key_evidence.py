"""Tries a node's keys on the stored data, because a fingerprint cannot show which key is right.

One successful decryption proves a key. A store may also have data from a node that once ran with a
wrong key, and that data must not count against the right key.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.objects.encryption import SSE_KMS, decode_encryption_record
from rucket.ports.index import Table
from rucket.service.identity.key_wrapping import unwrap_key
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.state.credentials.service_keys import SERVICE_KEY
from rucket.state.inspection.recount import all_rows
from rucket.state.inspection.row_scan import read_rows
from rucket.state.keys.master_key_usage import ENCRYPTED_TABLES, encryption_of_row
from rucket.state.regions.entities import ENTITY, kind_prefix
from rucket.state.rows import ACCESS_KEY

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

ROWS_PER_BATCH: Final = 1000


def is_sealing_key_disproved(snapshot: Snapshot, sealing_key: bytes) -> bool:
    """Returns whether there are access keys or service keys, and the key decrypts none of them."""
    try:
        return _decrypts_no_secret(snapshot, sealing_key)
    except CorruptionError:
        return False  # A damaged table is no evidence about a key.


def _decrypts_no_secret(snapshot: Snapshot, sealing_key: bytes) -> bool:
    has_secrets = False
    for _, row in all_rows(snapshot, Table.ACCESS_KEYS):
        has_secrets = True
        with suppress(CorruptionError, UnknownFormatError):
            sealer_of(sealing_key).open(ACCESS_KEY.decode(row))
            return False
    for _, row in all_rows(snapshot, Table.ENTITIES, kind_prefix(SERVICE_KEY.number)):
        if (value := ENTITY.decode(row).value) is not None:
            has_secrets = True
            with suppress(CorruptionError):
                unwrap_key(SERVICE_KEY.codec.decode(value).secret, sealing_key)
                return False
    return has_secrets


class KmsKeyTrial:
    """One pass over the objects, which ends early when each of the given keys has decrypted one.

    Args:
        names: The names of the KMS keys to try. A key that the node lacks decrypts nothing.

    Attributes:
        unchecked: The keys without a result so far.
        failed: The keys that have failed on an object so far.
        disproved: The keys that have objects, and decrypt none of them.
    """

    def __init__(self, context: ServiceContext, names: Iterable[str]) -> None:
        self._context = context
        self._tables = sorted(ENCRYPTED_TABLES)
        self._position = b""
        self.failed: set[str] = set()
        self.unchecked = set(names)
        self.disproved: set[str] = set()

    async def step(self) -> None:
        """Reads the next batch of rows. A failed step can be retried."""
        table = self._tables[0]
        batch = await self._context.index.query(
            read_rows, table, self._position, None, ROWS_PER_BATCH
        )
        for name in sorted(self.unchecked):
            text = name.encode()
            # Few rows contain the name, and searching is much faster than decoding.
            for value in (value for _, value in batch.rows if text in value):
                if name in self.unchecked:
                    await self._try(name, table, value)
        self._position = batch.position or b""
        if batch.position is None:
            del self._tables[0]
        if not self._tables:
            self.disproved |= self.unchecked & self.failed
            self.unchecked.clear()

    async def _try(self, name: str, table: Table, value: bytes) -> None:
        try:
            encoded = encryption_of_row(table, value)
            record = None if encoded is None else decode_encryption_record(encoded)
        except CorruptionError, UnknownFormatError:
            return  # A damaged row is no evidence about a key.
        if record is None or record.method != SSE_KMS or record.kms_key_id != name:
            return
        service = self._context.encryption.key_service
        if service is None or not service.has_key(name):
            self.disproved.add(name)
        else:
            try:
                await self._context.tasks.run_blocking(
                    service.decrypt_key, name, record.sealed_key, record.context
                )
            except CorruptionError:
                self.failed.add(name)
                return
        self.unchecked.remove(name)
