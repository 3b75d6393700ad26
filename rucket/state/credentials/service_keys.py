"""Service keys, which are user-created access keys with an optional expiry and policy. No I/O.

The policy can only restrict the user's permissions. Each property is a separate entity, so a change
in one region never undoes a restriction from another region. A deleted key's ID can be reused, so
each property is stored under both the ID and the key's random `instance` value.

A key exists only while all of its entities exist. It therefore never works in a region that has not
yet received its policy, and a concurrent change cannot restore it after a deletion.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rucket.model.errors import EntityAlreadyExists
from rucket.model.records import Record
from rucket.state.outcomes import Rejected
from rucket.state.regions.entities import (
    EntityKind,
    find_entity,
    is_deletion,
    latest_or_deleted,
    latest_or_present,
    put_entity,
)
from rucket.state.replay_versions import SERVICE_KEYS_VERSION
from rucket.state.rows import Codec, find_access_key

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.entities import Entity, EntityWrite
    from rucket.ports.index import Snapshot, Transaction


class ServiceKeyRecord(Record, frozen=True):
    """The owner and the secret of a service key.

    Attributes:
        secret: Wrapped with the region's sealing key, except in messages between regions.
        instance: Distinguishes keys that had the same ID.
        user_id: The canonical ID of the owner.
        user_created_hlc: Distinguishes users that had the same ID. 0 for a configured user.
    """

    secret: bytes
    instance: str
    user_id: str
    user_created_hlc: int
    created_ms: int

    def party(self, *, is_owner: bool) -> str:
        """Returns the name of one of the key's two `DISABLED_BY` entities."""
        return f"{self.instance}/{'owner' if is_owner else 'administrator'}"


def _property(
    number: int, name: str, codec: Codec[Any], repeat_rule: Callable[[Any], bool] = is_deletion
) -> EntityKind[Any]:
    parts = "access_key_id", "instance"
    return EntityKind(
        number, name, parts, codec, latest_or_deleted, SERVICE_KEYS_VERSION, repeat_rule=repeat_rule
    )


SERVICE_KEY: Final = EntityKind(
    70,
    "service-key",
    ("access_key_id",),
    Codec(ServiceKeyRecord),
    latest_or_deleted,
    SERVICE_KEYS_VERSION,
)
PROPERTIES: Final = {
    "policy": _property(71, "service-key-policy", Codec(bytes)),
    "is_disabled": _property(72, "service-key-disabled", Codec(bool), repeat_rule=bool),
    "expires_ms": _property(73, "service-key-expiry", Codec(int)),
    "name": _property(74, "service-key-name", Codec(str)),
    "description": _property(75, "service-key-description", Codec(str)),
}
"""The entity kind that stores each mutable field of `ServiceKey`."""

OWNED_KEY: Final = EntityKind(
    76,
    "service-key-owner",
    ("user_id", "access_key_id"),
    Codec(bool),
    latest_or_deleted,
    SERVICE_KEYS_VERSION,
)
"""An index of the service keys that each user owns. It grants no permissions."""

DISABLED_BY: Final = EntityKind(
    78,
    "service-key-disabled-by",
    ("access_key_id", "instance_and_party"),
    Codec(bool),
    latest_or_present,
    since_version=6,
    repeat_rule=bool,
)
"""Records who disabled a key, with one entity for the owner and one for administrators.

The administrators' entity disables the key by itself, so nothing that the owner does concurrently
can enable the key. The owner's entity counts only while it has the timestamp of `is_disabled`.
"""

SERVICE_KEY_KINDS: Final[dict[int, EntityKind[Any]]] = {
    kind.number: kind for kind in (SERVICE_KEY, *PROPERTIES.values(), OWNED_KEY, DISABLED_BY)
}

ID_TAKEN: Final = Rejected(
    EntityAlreadyExists.code, "Another access key has this ID. Choose a different ID."
)


class ServiceKey(NamedTuple):
    """A service key with its properties.

    Attributes:
        policy: The JSON policy that narrows the owner's rights. Empty if there is none.
        expires_ms: The expiry time, or 0 if the key never expires.
    """

    access_key_id: str
    record: ServiceKeyRecord
    policy: bytes
    is_disabled: bool
    expires_ms: int
    name: str
    description: str


def find_service_key(snapshot: Snapshot, access_key_id: str) -> ServiceKey | None:
    """Returns a service key, even if it is disabled or expired, or its owner has been deleted."""
    record = SERVICE_KEY.get(snapshot, access_key_id)
    if record is None:
        return None
    values: dict[str, Any] = {
        field: kind.get(snapshot, access_key_id, record.instance)
        for field, kind in PROPERTIES.items()
    }
    if None in values.values():
        return None
    if DISABLED_BY.get(snapshot, access_key_id, record.party(is_owner=False)):
        values["is_disabled"] = True
    return ServiceKey(access_key_id, record, **values)


def is_disabled_by_owner(snapshot: Snapshot, key: ServiceKey) -> bool:
    """Returns whether it is recorded that the owner, and nobody else, disabled a key."""
    key_id, record = key.access_key_id, key.record
    if DISABLED_BY.get(snapshot, key_id, record.party(is_owner=False)):
        return False
    status = find_entity(snapshot, PROPERTIES["is_disabled"].key(key_id, record.instance))
    marker = find_entity(snapshot, DISABLED_BY.key(key_id, record.party(is_owner=True)))
    return status is not None and marker is not None and status.hlc == marker.hlc


def user_block_name(user_id: str) -> str:
    """Returns the name of the `DISABLED_BY` entity that bars a user from restoring a key ID."""
    return f"{user_id}/administrator"


class ServiceKeyView:
    """The `View` of `SERVICE_KEY`. If two requests create the same key ID, the second fails."""

    def check(self, snapshot: Snapshot, writes: Sequence[EntityWrite]) -> Rejected | None:
        """See `View.check`."""
        for write in writes:
            if write.value is None:
                continue
            stored = find_service_key(snapshot, write.key.owner)
            instance = SERVICE_KEY.codec.decode(write.value).instance
            if stored is not None and stored.record.instance != instance:
                return ID_TAKEN
            if find_access_key(snapshot, write.key.owner) is not None:
                return ID_TAKEN
        return None

    def write(self, entities: Sequence[Entity], region: str, transaction: Transaction) -> None:
        """See `View.write`."""
        del region
        for entity in entities:
            put_entity(transaction, entity)

    def merge(self, entities: Sequence[Entity], transaction: Transaction) -> bool:
        """See `View.merge`."""
        return sum(SERVICE_KEY.merge(transaction, entity) for entity in entities) > 0

    def problems(self, snapshot: Snapshot, entity: Entity) -> list[str]:
        """See `View.problems`. No rows are derived from a service key."""
        del snapshot, entity
        return []
