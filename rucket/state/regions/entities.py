"""Declaration, storage and merging of replicated entities. No I/O.

::

    ENTITIES   kind (u16), ordered(owner), name   Entity

Every entity is merged independently, so a write never undoes a write to a different entity. A
deletion leaves a tombstone. `rucket.state.entity_kinds` lists the declarations.
"""

from __future__ import annotations

import json
import struct
import sys
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from rucket.model.entities import Entity, EntityKey, EntityWrite
from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.replay_versions import ENTITIES_VERSION
from rucket.state.rows import Codec, decode_ordered, ordered, prefix_end

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.index import Snapshot, Transaction


ENTITY: Final = Codec(Entity)

_KIND = struct.Struct(">H")


def latest_or_deleted(entity: Entity) -> tuple[int, int, bool, bytes]:
    """Last-writer-wins merge rule in which a deletion wins a tie. Use this for grants."""
    return entity.hlc, entity.inferred_hlc, entity.value is None, entity.value or b""


def latest_or_present(entity: Entity) -> tuple[int, int, bool, bytes]:
    """Last-writer-wins merge rule in which a deletion loses a tie. Use this for restrictions."""
    return entity.hlc, entity.inferred_hlc, entity.value is not None, entity.value or b""


def is_deletion(value: object) -> bool:
    """Repeat rule for grants. Only a deletion is written again."""
    return value is None


def is_denial(document: bytes | None) -> bool:
    """Repeat rule for policies. A deletion, or a policy without any Allow, is written again."""
    if document is None:
        return True
    found = json.loads(document).get("Statement", [])
    statements = [found] if isinstance(found, dict) else found
    return all(statement.get("Effect") == "Deny" for statement in statements)


def always(_value: object) -> bool:
    """Repeat rule for entities whose every write must pass a precondition."""
    return True


def never(_value: object) -> bool:
    """Repeat rule for settings whose every value could replace a stricter value."""
    return False


@dataclass(frozen=True, slots=True, eq=False)
class EntityKind[T]:
    """Declares an entity kind.

    Attributes:
        number: Identifies the kind on disk and in messages. Never reuse a number.
        name: Identifies the kind in reports.
        key_parts: Labels for the owner part of a key and, if present, the name part.
        codec: Encodes the values.
        merge_rule: Ranks the states of an entity. The highest rank wins, so the result does not
            depend on the order in which states arrive.
        since_version: The first cluster version that supports the kind.
        affects_authorization: Whether a permission may depend on the kind. If so, every write
            advances the authorization epoch (`rucket.state.access.authorization_epoch`).
        repeat_rule: Whether a value is written even if the entity already has it. Such a write
            overrides changes that have not yet arrived from other regions, so only restrictions
            qualify. Use `bool` for a flag that restricts access. While the guarantees between
            regions are in force, `rucket.state.access.repetitions` decides instead.
    """

    number: int
    name: str
    key_parts: tuple[str] | tuple[str, str]
    codec: Codec[T]
    merge_rule: Callable[[Entity], tuple[Any, ...]]
    since_version: int = ENTITIES_VERSION
    affects_authorization: bool = True
    repeat_rule: Callable[[T | None], bool] = is_deletion

    def key(self, owner: str, name: str = "") -> EntityKey:
        """Builds the key for an entity of this kind."""
        return EntityKey(self.number, owner, name)

    def write(self, owner: str, value: T | None, name: str = "") -> EntityWrite:
        """Builds a write for `PutEntities`. A `value` of None deletes the entity."""
        encoded = None if value is None else self.codec.encode(value)
        return EntityWrite(self.key(owner, name), encoded)

    def get(self, snapshot: Snapshot, owner: str, name: str = "") -> T | None:
        """Returns the value of an entity, or None if it does not exist or was deleted."""
        entity = find_entity(snapshot, self.key(owner, name))
        return None if entity is None or entity.value is None else self.codec.decode(entity.value)

    def entities_of(self, snapshot: Snapshot, owner: str) -> list[Entity]:
        """Returns an owner's entities of this kind in name order, including tombstones."""
        prefix = entity_row_key(self.key(owner))
        rows = snapshot.scan(Table.ENTITIES, prefix, prefix_end(prefix), sys.maxsize)
        return [ENTITY.decode(value) for _, value in rows]

    def is_unchanged(self, snapshot: Snapshot, write: EntityWrite) -> bool:
        """Returns whether an entity already has the value of a write."""
        value = None if write.value is None else self.codec.decode(write.value)
        stored = self.get(snapshot, write.key.owner, write.key.name)
        return value == stored or (value is False and stored is None)

    def is_repeated_grant(self, snapshot: Snapshot, write: EntityWrite) -> bool:
        """Returns whether a write changes nothing here and could undo a revocation elsewhere."""
        value = None if write.value is None else self.codec.decode(write.value)
        return self.is_unchanged(snapshot, write) and not self.repeat_rule(value)

    def merge(self, transaction: Transaction, entity: Entity) -> bool:
        """Stores an entity if it wins under the merge rule. Returns whether it was stored."""
        stored = find_entity(transaction, entity.key)
        if stored is not None and self.merge_rule(stored) >= self.merge_rule(entity):
            return False
        put_entity(transaction, entity)
        return True


def supports_entities(snapshot: Snapshot) -> bool:
    """Returns whether the active cluster version supports entities."""
    return cluster_version(snapshot) >= ENTITIES_VERSION


def kind_prefix(number: int) -> bytes:
    """Returns the key prefix of all ENTITIES rows of a kind."""
    return _KIND.pack(number)


def entity_row_key(key: EntityKey) -> bytes:
    """The key of an ENTITIES row."""
    return kind_prefix(key.kind) + ordered(key.owner) + key.name.encode()


def key_of_entity_row(row_key: bytes) -> EntityKey:
    """The inverse of `entity_row_key`."""
    owner, end = decode_ordered(row_key, _KIND.size)
    return EntityKey(_KIND.unpack_from(row_key)[0], owner, row_key[end:].decode())


def find_entity(snapshot: Snapshot, key: EntityKey) -> Entity | None:
    """Returns the state of an entity, which may be a tombstone, or None if it was never written."""
    value = snapshot.get(Table.ENTITIES, entity_row_key(key))
    return None if value is None else ENTITY.decode(value)


def stored_value(snapshot: Snapshot, key: EntityKey) -> bytes | None:
    """Returns the encoded value of an entity, or None if it does not exist or was deleted."""
    entity = find_entity(snapshot, key)
    return None if entity is None else entity.value


def put_entity(transaction: Transaction, entity: Entity) -> None:
    """Stores an entity unconditionally."""
    transaction.put(Table.ENTITIES, entity_row_key(entity.key), ENTITY.encode(entity))


def purge_entity(transaction: Transaction, key: EntityKey) -> None:
    """Removes an entity without leaving a tombstone.

    The caller must ensure that some other row prevents replication from restoring the entity.
    """
    transaction.delete(Table.ENTITIES, entity_row_key(key))
