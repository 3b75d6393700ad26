"""Encrypts the secrets in entities at rest, and decrypts them for transfer to another region.

Every region has its own sealing key. AES key wrap (RFC 3394) is deterministic, so a key that
arrives twice is stored as the same bytes, and merging stays idempotent.
"""

from __future__ import annotations

import hmac
from contextlib import suppress
from typing import TYPE_CHECKING, Final

import msgspec
from cryptography.hazmat.primitives.keywrap import InvalidUnwrap, aes_key_unwrap, aes_key_wrap

from rucket.model.errors import CorruptionError, RegionRejectedError, UnknownFormatError
from rucket.model.rotating_key import accepted_keys
from rucket.ports.index import Table
from rucket.state.credentials.service_keys import SERVICE_KEY
from rucket.state.inspection.recount import all_rows
from rucket.state.regions.entities import ENTITY, kind_prefix
from rucket.state.rules.resealing import SEALED_KINDS

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.entities import Entity
    from rucket.ports.index import Snapshot

KEY_SIZE_BYTES: Final = 32


def wrap_key(secret: bytes, sealing_key: bytes) -> bytes:
    """Encrypts a session key with a key derived from the sealing key."""
    return aes_key_wrap(_wrapping_key(sealing_key), secret)


def unwrap_key(wrapped: bytes, sealing_key: bytes) -> bytes:
    """Decrypts a session key that was encrypted by `wrap_key`.

    Raises:
        CorruptionError: The key was modified, or was wrapped with another sealing key.
    """
    for key in accepted_keys(sealing_key):
        with suppress(InvalidUnwrap, ValueError):
            return aes_key_unwrap(_wrapping_key(key), wrapped)
    raise CorruptionError(
        "a session key", "the value cannot be decrypted with this node's sealing key"
    )


def has_secret(entity: Entity) -> bool:
    """Returns whether a stored entity can be exported only with the sealing key."""
    return entity.key.kind in SEALED_KINDS and entity.value is not None


def count_sealed_keys(snapshot: Snapshot) -> int:
    """Returns the number of access keys and service keys. Session keys are simply replaced."""
    service_keys = all_rows(snapshot, Table.ENTITIES, kind_prefix(SERVICE_KEY.number))
    return sum(1 for _ in all_rows(snapshot, Table.ACCESS_KEYS)) + sum(
        has_secret(ENTITY.decode(row)) for _, row in service_keys
    )


def export_entity(entity: Entity, sealing_key: bytes) -> Entity:
    """Converts a stored entity of any kind to the form used for transfer to another region.

    Raises:
        CorruptionError: See `unwrap_key`.
    """
    return _convert_secret(entity, unwrap_key, sealing_key)


def import_entity(entity: Entity, sealing_key: bytes) -> Entity:
    """Converts a received entity of any kind to the form used for storage in this region.

    Raises:
        RegionRejectedError: The entity is a malformed session key or service key.
    """
    try:
        return _convert_secret(entity, wrap_key, sealing_key)
    except (CorruptionError, UnknownFormatError, ValueError) as error:
        raise RegionRejectedError(f"the key {entity.key.owner} cannot be decoded") from error


def _convert_secret(
    entity: Entity, convert: Callable[[bytes, bytes], bytes], sealing_key: bytes
) -> Entity:
    kind = SEALED_KINDS.get(entity.key.kind)
    if kind is None or entity.value is None:
        return entity
    key = kind.codec.decode(entity.value)
    key = msgspec.structs.replace(key, secret=convert(key.secret, sealing_key))
    return msgspec.structs.replace(entity, value=kind.codec.encode(key))


def _wrapping_key(sealing_key: bytes) -> bytes:
    return hmac.digest(sealing_key, b"rucket session keys v1", "sha256")
