"""Finds the stored secrets that are not encrypted with the key of the first cluster secret."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import CorruptionError
from rucket.model.rotating_key import accepted_keys
from rucket.ports.index import Table
from rucket.service.identity.key_wrapping import unwrap_key, wrap_key
from rucket.service.identity.sealed_secrets import SecretSealer
from rucket.state.commands import ResealedSecret
from rucket.state.credentials.session_kinds import SESSION_KEY
from rucket.state.inspection.recount import all_rows
from rucket.state.notes import TEXT, Note
from rucket.state.regions.entities import ENTITY, kind_prefix
from rucket.state.rows import ACCESS_KEY
from rucket.state.rules.resealing import SEALED_KINDS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.model.records import AccessKey
    from rucket.ports.index import Snapshot
    from rucket.ports.random import Random

SUCCESSOR: Final = Note("cluster-secrets", b"s", TEXT, "")
"""By the ID of a secret, the ID of the secret that all nodes last used while they accepted it."""

_SECRETS_MAX: Final = 10_000


class StaleSecrets(NamedTuple):
    """The stored secrets that the first sealing key does not decrypt.

    Attributes:
        resealed: The secrets that another accepted key decrypts, encrypted with the first key.
        unreadable: The IDs of the access keys and service keys that no accepted key decrypts.
    """

    resealed: list[ResealedSecret]
    unreadable: list[str]


def successors(snapshot: Snapshot) -> dict[str, str]:
    """Returns all `SUCCESSOR` notes."""
    return {name.decode(): it for name, it in SUCCESSOR.scan(snapshot, _SECRETS_MAX).items()}


def find_stale_secrets(snapshot: Snapshot, sealing_key: bytes, random: Random) -> StaleSecrets:
    """Decrypts every stored secret. The rows, and not a counter, are the evidence."""
    stale = StaleSecrets([], [])
    for key_id, kind, sealed, reseal in _stored_secrets(snapshot, sealing_key, random):
        try:
            if (resealed := reseal()) is not None:
                stale.resealed.append(ResealedSecret(key_id, sealed, resealed, kind))
        except CorruptionError:
            if kind != SESSION_KEY.number:  # An unreadable session key is simply replaced.
                stale.unreadable.append(key_id)
    return stale


def _stored_secrets(
    snapshot: Snapshot, sealing_key: bytes, random: Random
) -> Iterator[tuple[str, int | None, bytes, Callable[[], bytes | None]]]:
    first = accepted_keys(sealing_key)[0]
    first_sealer, any_sealer = SecretSealer(first), SecretSealer(sealing_key)

    def reseal(key: AccessKey) -> bytes | None:
        with suppress(CorruptionError):
            first_sealer.open(key)
            return None
        user_name = key.sealed_for or key.user_name
        return first_sealer.seal(any_sealer.open(key), key.access_key_id, user_name, random)

    def rewrap(wrapped: bytes) -> bytes | None:
        with suppress(CorruptionError):
            unwrap_key(wrapped, first)
            return None
        return wrap_key(unwrap_key(wrapped, sealing_key), first)

    for _, row in all_rows(snapshot, Table.ACCESS_KEYS):
        key = ACCESS_KEY.decode(row)
        yield key.access_key_id, None, key.sealed_secret, partial(reseal, key)
    for number, kind in SEALED_KINDS.items():
        for _, row in all_rows(snapshot, Table.ENTITIES, kind_prefix(number)):
            if (entity := ENTITY.decode(row)).value is not None:
                wrapped = kind.codec.decode(entity.value).secret
                yield entity.key.owner, number, wrapped, partial(rewrap, wrapped)
