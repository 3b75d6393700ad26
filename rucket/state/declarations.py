"""The entity kinds that record which declarations of access were applied. No I/O.

An *item* is a part of the settings that is compared as a whole, such as a bucket's policy or a
user's key. A *fingerprint* identifies one declared value of an item. See
`rucket.service.declarations.access`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rucket.model.feature_versions import DECLARED_ACCESS_VERSION
from rucket.model.records import Record
from rucket.ports.index import Table
from rucket.state.regions.entities import ENTITY, EntityKind, kind_prefix, latest_or_present
from rucket.state.rows import Codec, prefix_end

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot


_ROWS_MAX: Final = 2**62


class DeclaredValue(Record, frozen=True):
    """The latest declaration of an item.

    Attributes:
        fingerprint: Empty if the item has been removed from the settings.
        base: What the store contains unless somebody has changed it by hand. None if unknown.
        revision: The highest value of the setting ``declare.revision`` so far.
        is_settled: Whether the store has had the value. Later changes by hand then stay.
        is_held: Whether the value may come from a superseded file, and so may only restrict.
        is_forced: Whether the operator has chosen the value over the changes by hand.
        kept: The values that were still limits when a held value replaced them. They stay limits.
    """

    fingerprint: str
    value: bytes
    base: bytes | None
    revision: int = 0
    is_settled: bool = False
    is_held: bool = False
    is_forced: bool = False
    kept: tuple[bytes, ...] = ()


class DeclaredSecret(Record, frozen=True):
    """The SHA-256 digest of a declared secret key, encrypted with the sealing key."""

    secret: bytes


class DeclaredLimit(Record, frozen=True):
    """The declared permissions of a user, group or managed policy whose stored ones differ.

    Attributes:
        document: The document of a managed policy.
        is_chosen: Never stored as True. It marks the state in which a request is checked against
            these permissions (`rucket.state.grants.disputed_rows`).
        further: More permissions that requests must pass (`DeclaredValue.kept`).
    """

    policy_ids: tuple[str, ...] = ()
    group_ids: tuple[str, ...] = ()
    document: bytes = b""
    is_chosen: bool = False
    further: tuple[DeclaredLimit, ...] = ()


def _kind[T](
    number: int, name: str, key_parts: tuple[str] | tuple[str, str], value_type: type[T]
) -> EntityKind[T]:
    codec = Codec(value_type)
    return EntityKind(number, name, key_parts, codec, latest_or_present, DECLARED_ACCESS_VERSION)


DECLARED_VALUE: Final = _kind(130, "declared-value", ("item",), DeclaredValue)
DECLARED_BEFORE: Final = _kind(131, "declared-before", ("item", "fingerprint"), bool)
"""Marks each value that an item has had. A file with an earlier value is superseded."""

DECLARED_BY_NODE: Final = _kind(132, "declared-by-node", ("node",), dict[str, str])
"""The fingerprint of each item in the file with which a node has last started."""

DECLARED_SECRET: Final = _kind(133, "declared-secret", ("token",), DeclaredSecret)
"""Lets a random token stand for a secret, so that a backup cannot confirm a guessed secret."""

DECLARED_LIMIT: Final = _kind(134, "declared-limit", ("id",), DeclaredLimit)

DECLARATION_KINDS: Final[dict[int, EntityKind[Any]]] = {
    kind.number: kind
    for kind in (DECLARED_VALUE, DECLARED_BEFORE, DECLARED_BY_NODE, DECLARED_SECRET, DECLARED_LIMIT)
}


def values_by_owner[T](snapshot: Snapshot, kind: EntityKind[T]) -> dict[str, T]:
    """Returns all values of a kind whose keys have no name."""
    prefix = kind_prefix(kind.number)
    rows = snapshot.scan(Table.ENTITIES, prefix, prefix_end(prefix), _ROWS_MAX)
    entities = (ENTITY.decode(row) for _, row in rows)
    return {it.key.owner: kind.codec.decode(it.value) for it in entities if it.value is not None}


def chosen_limit(snapshot: Snapshot, owner_id: str) -> DeclaredLimit | None:
    """Returns the permissions that replace the stored ones in this state, if any."""
    limit = DECLARED_LIMIT.get(snapshot, owner_id)
    return limit if limit is not None and limit.is_chosen else None
