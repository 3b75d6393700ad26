"""The registry of all replicated entity kinds. This module performs no I/O.

To add a kind:

1. Declare an `EntityKind`. If the current cluster version is already released, set `since_version`
   to the next one.
2. List the kind in `KINDS`. A fact about a user goes into `rucket.state.iam.user_facts.USER_KINDS`
   instead, so that it is sent and deleted together with its user.
3. Add a sample value to `tests/unit/service/test_entity_kinds.py`.
4. Write entities with `PutEntities`. Read them with the kind's `get` and `entities_of`.

Storage, replication between regions, full sync, backup, restore and `rucket verify` need no other
change. A kind needs a `View` only if other rows are derived from it, or if its writes have
preconditions.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, Protocol

import msgspec

from rucket.model.bucket_settings import BUCKET_SETTINGS
from rucket.model.buckets.declared_limits import DECLARED_LIMITS
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.ports.index import Table
from rucket.state.buckets.bucket_scan import buckets_with
from rucket.state.buckets.kept_keys import KEPT_KEY
from rucket.state.buckets.last_access_settings import LAST_ACCESS_SETTING
from rucket.state.credentials.key_uses import KEY_USE, KeyUseView
from rucket.state.credentials.service_keys import SERVICE_KEY, SERVICE_KEY_KINDS, ServiceKeyView
from rucket.state.credentials.session_kinds import SESSION_KINDS
from rucket.state.declarations import DECLARATION_KINDS
from rucket.state.iam.configured_accounts import CONFIGURED_ACCOUNT
from rucket.state.iam.kinds import RECORD_KINDS
from rucket.state.iam.legacy_grants import FORMER_HOLDER
from rucket.state.iam.record_view import RecordView
from rucket.state.iam.user_facts import USER_KINDS
from rucket.state.regions.entities import kind_prefix
from rucket.state.regions.setting_requests import (
    BUCKET_SETTING,
    FIRST_KEY,
    SETTING_REQUEST,
    Setting,
)
from rucket.state.rows import prefix_end
from rucket.state.users.user_view import UserView

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.entities import Entity, EntityKey, EntityWrite
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.outcomes import Rejected
    from rucket.state.regions.entities import EntityKind


class View(Protocol):
    """Stores entities and keeps their derived rows up to date, for one or more entity kinds.

    Each call gets at least one entity, and all entities in a call have the same owner.
    """

    def check(self, snapshot: Snapshot, writes: Sequence[EntityWrite]) -> Rejected | None:
        """Returns the reason to reject a client's writes, or None if they are valid."""
        ...

    def write(self, entities: Sequence[Entity], region: str, transaction: Transaction) -> None:
        """Stores a client's writes, which `check` has accepted."""
        ...

    def merge(self, entities: Sequence[Entity], transaction: Transaction) -> bool:
        """Merges entities from another region or a backup. Returns whether any row changed."""
        ...

    def problems(self, snapshot: Snapshot, entity: Entity) -> list[str]:
        """Returns the inconsistencies between an entity and the derived rows."""
        ...


KINDS: Final[dict[int, EntityKind[Any]]] = {
    **USER_KINDS,
    **RECORD_KINDS,
    **SESSION_KINDS,
    **SERVICE_KEY_KINDS,
    **DECLARATION_KINDS,
    KEY_USE.number: KEY_USE,
    LAST_ACCESS_SETTING.number: LAST_ACCESS_SETTING,
    SETTING_REQUEST.number: SETTING_REQUEST,
    FORMER_HOLDER.number: FORMER_HOLDER,
    CONFIGURED_ACCOUNT.number: CONFIGURED_ACCOUNT,
    KEPT_KEY.number: KEPT_KEY,
}
"""All entity kinds, by number."""

VIEWS: Final[dict[int, View]] = {
    **dict.fromkeys(USER_KINDS, UserView()),
    **dict.fromkeys(RECORD_KINDS, RecordView()),
    SERVICE_KEY.number: ServiceKeyView(),
    KEY_USE.number: KeyUseView(),
}
"""The views, keyed by kind number. Not every kind has a view."""


def decode_value(key: EntityKey, value: bytes | None) -> object:
    """Decodes the value of an entity. Returns None for a tombstone.

    Raises:
        UnknownFormatError: A newer release declared the kind or encoded the value.
        CorruptionError: The key or the value does not match the declaration.
    """
    kind = KINDS.get(key.kind)
    if kind is None:
        raise UnknownFormatError("an entity", key.kind, max(KINDS), "kind")
    if key.name and len(kind.key_parts) == 1:
        raise CorruptionError(
            f"an entity of kind {kind.name}",
            "the row key includes a name, which is not allowed for this kind of entity",
        )
    if kind is SETTING_REQUEST and not _is_setting(key.owner):
        raise CorruptionError(f"an entity of kind {kind.name}", "the row key names no setting")
    return None if value is None else kind.codec.decode(value)


def _is_setting(text: str) -> bool:
    try:
        setting = Setting.decode(text)
    except msgspec.DecodeError:
        return False
    return setting.kind in (*KINDS, BUCKET_SETTING, FIRST_KEY) and setting.encode() == text


def is_storable(entity: Entity | EntityWrite, version: int) -> bool:
    """Returns whether an entity is well-formed and supported by the given cluster version."""
    try:
        decode_value(entity.key, entity.value)
    except CorruptionError, UnknownFormatError:
        return False
    return KINDS[entity.key.kind].since_version <= version


def without_repeated_grants(
    snapshot: Snapshot, writes: Sequence[EntityWrite]
) -> tuple[EntityWrite, ...]:
    """Returns the writes to commit. See `EntityKind.is_repeated_grant`."""
    last_writes = {write.key: write for write in writes}.values()
    return tuple(
        write
        for write in last_writes
        if not KINDS[write.key.kind].is_repeated_grant(snapshot, write)
    )


def required_cluster_version(snapshot: Snapshot) -> int:
    """Returns the cluster version required by an index's entities and buckets, or else 0."""
    versions = [
        kind.since_version
        for number, kind in KINDS.items()
        if snapshot.scan(Table.ENTITIES, kind_prefix(number), prefix_end(kind_prefix(number)), 1)
    ]
    if any(buckets_with(snapshot, DECLARED_LIMITS)):
        versions.append(BUCKET_SETTINGS[DECLARED_LIMITS].since_version)
    return max(versions, default=0)
