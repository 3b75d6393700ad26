"""Stores secrets that were encrypted with another sealing key. No I/O.

The secrets and their timestamps stay the same, so neither clients nor other regions see a change.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.credentials.service_keys import SERVICE_KEY
from rucket.state.credentials.session_kinds import SESSION_KEY
from rucket.state.declarations import DECLARED_SECRET
from rucket.state.outcomes import Committed, Conflicted, Outcome
from rucket.state.regions.entities import find_entity, put_entity
from rucket.state.replay_versions import GUARANTEES_VERSION
from rucket.state.rows import ACCESS_KEY, find_access_key

if TYPE_CHECKING:
    from rucket.ports.index import Transaction
    from rucket.state.commands import ResealedSecret, ResealSecrets
    from rucket.state.regions.entities import EntityKind

SEALED_KINDS: Final[dict[int, EntityKind[Any]]] = {
    kind.number: kind for kind in (SESSION_KEY, SERVICE_KEY, DECLARED_SECRET)
}
"""The entity kinds whose field `secret` is encrypted with the sealing key."""


def reseal_secrets(command: ResealSecrets, hlc: int, transaction: Transaction) -> Outcome:
    """Replaces each secret that has not been changed or deleted since it was read."""
    if cluster_version(transaction) < GUARANTEES_VERSION:
        return Conflicted()
    for secret in command.secrets:
        if secret.entity_kind is None:
            _reseal_access_key(secret, transaction)
        elif secret.entity_kind in SEALED_KINDS:
            _reseal_entity(SEALED_KINDS[secret.entity_kind], secret, transaction)
    return Committed(hlc)


def _reseal_access_key(secret: ResealedSecret, transaction: Transaction) -> None:
    key = find_access_key(transaction, secret.key_id)
    if key is not None and key.sealed_secret == secret.expected:
        value = ACCESS_KEY.encode(replace(key, sealed_secret=secret.sealed))
        transaction.put(Table.ACCESS_KEYS, secret.key_id.encode(), value)


def _reseal_entity(kind: EntityKind[Any], secret: ResealedSecret, transaction: Transaction) -> None:
    entity = find_entity(transaction, kind.key(secret.key_id))
    if entity is None or entity.value is None:
        return
    key = kind.codec.decode(entity.value)
    if key.secret == secret.expected:
        value = kind.codec.encode(replace(key, secret=secret.sealed))
        put_entity(transaction, replace(entity, value=value))
