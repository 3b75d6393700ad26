"""Records the request behind each change to a setting, and attaches it to batches. No I/O.

A gateway sets the `dependencies` of a command while the guarantees between regions are in force.
Every path that delivers a row builds its batch in one place, which calls `attached_requests`. The
receiver stores the requests before it merges the rows, so a grant never arrives without them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.access_effect import AccessEffect
from rucket.model.entities import Entity
from rucket.model.messages.region_messages import SentAccessKey, SentEntity, SentUser
from rucket.model.setting_requests import SettingRequest
from rucket.ports.index import Table
from rucket.state.access.access_effects import ENTITY_EFFECTS, ORDERED_DOCUMENTS
from rucket.state.access.repetitions import is_same_value
from rucket.state.commands import PutAccessKey, PutBucketConfiguration, PutBucketVersioning
from rucket.state.credentials.service_keys import PROPERTIES
from rucket.state.grants.setting_values import setting_value
from rucket.state.iam import kinds, user_facts
from rucket.state.regions.entities import ENTITY, put_entity
from rucket.state.regions.registers import RegisterKind, find_register
from rucket.state.regions.setting_requests import (
    BUCKET_SETTING,
    FIRST_KEY,
    SETTING_REQUEST,
    Setting,
    bucket_setting_of,
    digest_of,
    requests_for,
)
from rucket.state.rows import access_key_attribute, prefix_end

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from rucket.model.messages.region_messages import SentChange
    from rucket.model.records import BucketState
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import SettingCommand

_DESCRIPTIVE_KINDS: Final = (
    *(user_facts.DISPLAY_NAME, user_facts.EMAIL, kinds.DESCRIPTION),
    *(PROPERTIES["name"], PROPERTIES["description"]),
)

RECORDED_KINDS: Final = frozenset(
    {number for number, effect in ENTITY_EFFECTS.items() if effect is not AccessEffect.NONE}
    | {kind.number for kind in _DESCRIPTIVE_KINDS}
)
"""The entity kinds that clients set, unlike the kinds that the server derives or maintains."""


def adds_first_key(snapshot: Snapshot, command: PutAccessKey) -> bool:
    """Returns whether a command that has yet to be applied adds a key that replaces no key."""
    key, prefix = command.access_key, access_key_attribute(command.access_key.user_name)
    return (
        not snapshot.scan(Table.USER_ATTRIBUTES, prefix, prefix_end(prefix), 1)
        and find_register(snapshot, RegisterKind.ACCESS_KEY, key.access_key_id) is None
    )


def record_requests(
    command: SettingCommand,
    hlc: int,
    replaced: Mapping[tuple[Table, bytes], bytes | None],
    transaction: Transaction,
) -> None:
    """Records a request for each setting that an applied command has written or repeated."""
    settings = []
    for (table, key), before in [*replaced.items()]:
        value = transaction.get(table, key) if table is Table.ENTITIES else None
        if value is None or (entity := ENTITY.decode(value)).newest_hlc != hlc:
            continue
        if entity.key.kind == SETTING_REQUEST.number and entity.value is not None:
            _store(entity, SETTING_REQUEST.codec.decode(entity.value), command, transaction)
        elif entity.key.kind == kinds.DEFAULT_VERSION.number:
            _store_default_version(entity, before, command, transaction)
        elif entity.key.kind in RECORDED_KINDS:
            settings.append(Setting.of_entity(entity.key))
    if isinstance(command, PutAccessKey):
        key_id = command.access_key.access_key_id
        entity = Entity(Setting(FIRST_KEY, key_id).change_key(command.region), None, hlc)
        _store(entity, SettingRequest(None), command, transaction)
    elif isinstance(command, PutBucketConfiguration | PutBucketVersioning):
        settings.append(bucket_setting_of(command))
    for setting in settings:
        current = setting_value(transaction, setting)
        request = SettingRequest(digest_of(current.value), owner_id=current.owner_id)
        _store(Entity(setting.change_key(command.region), None, hlc), request, command, transaction)


def _store_default_version(
    entity: Entity, before: bytes | None, command: SettingCommand, transaction: Transaction
) -> None:
    setting, repeated_hlc = Setting.of_entity(entity.key), 0
    previous = None if before is None else ENTITY.decode(before)
    if previous and is_same_value(kinds.DEFAULT_VERSION, previous.value, entity.value):
        requests = [each for each in requests_for(transaction, setting) if each.hlc == previous.hlc]
        repeated_hlc = max((each.content.repeated_hlc for each in requests), default=0)
        repeated_hlc = repeated_hlc or previous.hlc
    stored = Entity(setting.change_key(command.region), None, entity.hlc)
    _store(stored, SettingRequest(entity.value, repeated_hlc), command, transaction)


def _store(
    entity: Entity, request: SettingRequest, command: SettingCommand, transaction: Transaction
) -> None:
    setting, seen = Setting.decode(entity.key.owner), dict[str, int]()
    is_key = setting.kind == FIRST_KEY
    for each in [] if is_key else setting_value(transaction, setting).requests:
        if each.entity != entity:
            for label, hlc in (*each.content.seen.items(), (each.label, each.hlc)):
                seen[label] = max(seen.get(label, 0), hlc)
    request = msgspec.structs.replace(
        request, seen=dict(sorted(seen.items())), dependencies=command.dependencies or {}
    )
    value = SETTING_REQUEST.codec.encode(request)
    put_entity(transaction, msgspec.structs.replace(entity, value=value))


def attached_requests(
    snapshot: Snapshot, buckets: Iterable[BucketState], changes: Iterable[SentChange]
) -> tuple[Entity, ...]:
    """Returns the requests that wrote the grants among the rows of a batch."""
    found = {
        each.entity.key: each.entity
        for setting, hlc in _written_settings(buckets, changes)
        for each in requests_for(snapshot, setting)
        if each.hlc == hlc
    }
    return tuple(found.values())


def _written_settings(
    buckets: Iterable[BucketState], changes: Iterable[SentChange]
) -> Iterator[tuple[Setting, int]]:
    for state in buckets:
        for name in ORDERED_DOCUMENTS:
            if state.bucket and (hlc := state.changed.get(name, 0)) > state.bucket.created_hlc:
                yield Setting(BUCKET_SETTING, state.name, name), hlc
    for change in changes:
        entities: Iterable[Entity] = ()
        if isinstance(change, SentEntity):
            entities = (change.entity,)
        elif isinstance(change, SentUser):
            entities = change.facts
        elif isinstance(change, SentAccessKey) and change.secret:
            yield Setting(FIRST_KEY, change.access_key_id), change.changed_hlc
        for entity in entities:
            if entity.key.kind in RECORDED_KINDS:
                yield Setting.of_entity(entity.key), entity.newest_hlc
