"""Finds the rows of a backup that need its sealing key, and drops them if that key is lost."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.backup.key_wrapping import name_secrets
from rucket.model.errors import ConfigurationError, CorruptionError, UnknownFormatError
from rucket.ports.index import Table
from rucket.service.identity.key_wrapping import has_secret, unwrap_key
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.state.credentials.service_keys import SERVICE_KEY
from rucket.state.inspection.recount import all_rows
from rucket.state.regions.entities import ENTITY, kind_prefix, purge_entity
from rucket.state.regions.registers import RegisterKind, delete_register
from rucket.state.rows import ACCESS_KEY
from rucket.state.rules.resealing import SEALED_KINDS
from rucket.state.users.user_merging import delete_key_rows

if TYPE_CHECKING:
    from rucket.ports.index import Transaction
    from rucket.store.checkpoints.checkpoint_format import TableRow
    from rucket.store.wrapped_keys import WrappedKeys

_SERVICE_KEYS: Final = kind_prefix(SERVICE_KEY.number)


def is_sealed_key(row: TableRow) -> bool:
    """Returns whether a row holds the secret of an access key or a service key."""
    table, key, value, _ = row
    if table is Table.ENTITIES and key.startswith(_SERVICE_KEYS):
        with suppress(CorruptionError, UnknownFormatError):
            return has_secret(ENTITY.decode(value))
    return table is Table.ACCESS_KEYS


def can_open(row: TableRow, sealing_key: bytes) -> bool:
    """Returns whether a key decrypts a row for which `is_sealed_key` holds."""
    table, _, value, _ = row
    try:
        if table is Table.ACCESS_KEYS:
            sealer_of(sealing_key).open(ACCESS_KEY.decode(value))
        else:
            record = SERVICE_KEY.codec.decode(ENTITY.decode(value).value or b"")
            unwrap_key(record.secret, sealing_key)
    except CorruptionError, UnknownFormatError:
        return False
    return True


def missing_secret_error(key_count: int, wrapped: WrappedKeys | None) -> ConfigurationError:
    """Returns the refusal for a backup whose access keys none of the given secrets decrypts."""
    if names := name_secrets(wrapped):
        advice = f"Run the command again with {names} of the backed-up store in the settings"
        if wrapped is not None and wrapped.by_root_secret:
            advice += ". You can pass the root secret key in RUCKET__AUTH__SECRET_KEY"
        advice += ". If that secret is lost"
    else:
        advice = "The backup does not contain the sealing key. If you have no other backup"
    return ConfigurationError(
        f"cannot decrypt the {key_count} access keys in the backup, so nothing was restored. "
        f"{advice}, pass --skip-sealed-keys to restore everything except the access keys"
    )


def drop_sealed_secrets(transaction: Transaction) -> None:
    """Removes all access keys, service keys and session keys, so that any sealing key fits.

    No tombstone or register remains. Other regions therefore keep these keys, and send them back.
    """
    for _, row in list(all_rows(transaction, Table.ACCESS_KEYS)):
        access_key = ACCESS_KEY.decode(row)
        delete_key_rows(access_key, transaction)
        delete_register(transaction, RegisterKind.ACCESS_KEY, access_key.access_key_id)
    for number in SEALED_KINDS:
        for _, row in list(all_rows(transaction, Table.ENTITIES, kind_prefix(number))):
            if has_secret(entity := ENTITY.decode(row)):
                purge_entity(transaction, entity.key)
