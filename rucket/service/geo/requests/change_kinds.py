"""Decides what a change to a bucket or an identity needs from the other regions. No I/O.

Every API commits through `rucket.service.geo.requests.setting_changes`, which acts on the result.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.access_effect import AccessEffect
from rucket.model.buckets import configurations as documents
from rucket.model.buckets.suspensions import is_suspended
from rucket.model.entities import Entity
from rucket.policy.access_control_list import stored_acl
from rucket.service.geo.progress.new_items import bucket_item, identity_item, key_item
from rucket.state import commands
from rucket.state.access.access_effects import ENTITY_EFFECTS, revokes
from rucket.state.access.repetitions import is_same_value
from rucket.state.credentials.service_keys import (
    DISABLED_BY,
    PROPERTIES,
    SERVICE_KEY,
    SERVICE_KEY_KINDS,
)
from rucket.state.credentials.session_kinds import REVOCATION
from rucket.state.entity_kinds import KINDS
from rucket.state.grants.request_recording import RECORDED_KINDS, adds_first_key
from rucket.state.grants.setting_conflicts import NO_CONFLICT, find_setting_conflict
from rucket.state.iam import kinds, user_facts
from rucket.state.iam.legacy_grants import FORMER_HOLDER
from rucket.state.regions.entities import stored_value
from rucket.state.regions.setting_requests import (
    BUCKET_SETTING,
    SETTING_REQUEST,
    Setting,
    bucket_setting_of,
)
from rucket.state.rows import find_access_key, find_bucket, find_user
from rucket.state.users.user_view import find_user_by_id

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.entities import EntityKey, EntityWrite
    from rucket.model.records import Record
    from rucket.ports.index import Snapshot


class Kind(enum.IntEnum):
    """What happens while a region does not confirm. A command has the highest kind of its parts."""

    UNCHANGED = enum.auto()
    """It succeeds, unless an earlier change to the same item is unconfirmed."""

    CREATION = enum.auto()
    """It succeeds."""

    WITHDRAWAL = enum.auto()
    """It takes effect at once, and gets 503."""

    CHANGE = enum.auto()
    """It gets 503 and changes nothing, unless that region cannot have the item."""


class Item(NamedTuple):
    """A bucket, an identity or a key. No region has a key without its `owner`."""

    name: str
    owner: str = ""


class Effect(NamedTuple):
    """What a command does.

    Attributes:
        items: The existing items that the command changes, or repeats a setting of.
    """

    kind: Kind
    items: frozenset[Item] = frozenset()
    created: frozenset[str] = frozenset()


_CLIENT_KINDS: Final = {
    *RECORDED_KINDS,
    *(SETTING_REQUEST.number, kinds.POLICY_VERSION.number),
    *(kind.number for kind in user_facts.LIMIT_KINDS),
}
"""The other kinds, such as session keys and key uses, are no settings and need no confirmation."""

_SWITCHES: Final = (
    *(user_facts.DISABLED, user_facts.INACTIVE_KEY),
    *(PROPERTIES["is_disabled"], DISABLED_BY),
)
_WITHDRAWN_RECORDS: Final = kinds.RecordType.ROLE, kinds.RecordType.OIDC_PROVIDER

Command = (
    commands.SettingCommand
    | commands.CreateBucket
    | commands.DeleteBucket
    | commands.ChangeImport
    | commands.DeleteUser
    | commands.DeleteIamUser
    | commands.DeleteAccessKey
)


def changes_setting(command: Record) -> bool:
    """Returns whether a command changes a bucket or an identity on behalf of a client."""
    if isinstance(command, commands.PutEntities):
        return any(write.key.kind in _CLIENT_KINDS for write in command.writes)
    return isinstance(command, Command)


def effect_of(snapshot: Snapshot, command: Record) -> Effect:
    """Returns the effect of a command for which `changes_setting` holds, before its commit."""
    match command:
        case commands.CreateBucket(name=name):
            return _creation(bucket_item(name), exists=find_bucket(snapshot, name) is not None)
        case commands.DeleteBucket(name=name) | commands.ChangeImport(bucket_name=name):
            return _effect(Kind.CHANGE, Item(bucket_item(name)))
        case commands.PutBucketConfiguration() | commands.PutBucketVersioning():
            item = Item(bucket_item(command.bucket_name))
            return _effect(_kind_of_bucket_setting(snapshot, command), item)
        case commands.PutEntities():
            return _effect_of_writes(snapshot, command.writes)
        case commands.PutAccessKey() | commands.DeleteAccessKey():
            return _effect_on_access_key(snapshot, command)
        case _:
            return _effect_on_user(snapshot, command)


def _effect(kind: Kind, *items: Item) -> Effect:
    return Effect(kind, frozenset(items))


def _creation(item: str, *, exists: bool) -> Effect:
    if exists:
        return _effect(Kind.UNCHANGED, Item(item))
    return Effect(Kind.CREATION, created=frozenset({item}))


def _effect_on_user(snapshot: Snapshot, command: Record) -> Effect:
    if isinstance(command, commands.DeleteUser | commands.DeleteIamUser):
        if (user := find_user(snapshot, command.name)) is None:
            return _effect(Kind.WITHDRAWAL, Item(identity_item(command.name)))
        return _effect(Kind.WITHDRAWAL, Item(identity_item(user.canonical_id)))
    assert isinstance(command, commands.PutUser | commands.CreateIamUser), command
    user_id = command.user.canonical_id
    if isinstance(command, commands.PutUser) and not command.must_be_new:
        return _effect(Kind.CHANGE, Item(identity_item(user_id)))
    return _creation(identity_item(user_id), exists=find_user_by_id(snapshot, user_id) is not None)


def _effect_on_access_key(
    snapshot: Snapshot, command: commands.PutAccessKey | commands.DeleteAccessKey
) -> Effect:
    key = command if isinstance(command, commands.DeleteAccessKey) else command.access_key
    user = find_user(snapshot, key.user_name)
    owner = identity_item(key.user_name if user is None else user.canonical_id)
    item = key_item(key.access_key_id)
    if isinstance(command, commands.DeleteAccessKey):
        return _effect(Kind.WITHDRAWAL, Item(item, owner))
    effect = _creation(item, exists=find_access_key(snapshot, key.access_key_id) is not None)
    if user is not None and adds_first_key(snapshot, command):
        return Effect(Kind.CHANGE, frozenset({Item(owner)}), effect.created)
    return effect


def _kind_of_bucket_setting(
    snapshot: Snapshot, command: commands.PutBucketConfiguration | commands.PutBucketVersioning
) -> Kind:
    bucket, setting = find_bucket(snapshot, command.bucket_name), bucket_setting_of(command)
    if bucket is None:
        return Kind.CHANGE
    if isinstance(command, commands.PutBucketVersioning):
        is_same = bucket.versioning == command.versioning
    elif setting.name == documents.ACL:  # A bucket without an ACL has the private one.
        stored, owner_id = bucket.configurations.get(setting.name), bucket.owner_id
        is_same = stored_acl(stored, owner_id) == stored_acl(command.document, owner_id)
    else:
        is_same = bucket.configurations.get(setting.name) == command.document
    if is_same and not is_suspended(bucket, setting.name) and not _is_disputed(snapshot, setting):
        return Kind.UNCHANGED
    return Kind.WITHDRAWAL if _blocks_public_access(command) else Kind.CHANGE


def _blocks_public_access(command: Record) -> bool:
    if not isinstance(command, commands.PutBucketConfiguration):
        return False
    block = documents.PublicAccessBlock(
        *[True] * len(documents.PublicAccessBlock.__struct_fields__)
    )
    expected = documents.PUBLIC_ACCESS_BLOCK, documents.encode_configuration(block)
    return (command.configuration, command.document) == expected


def _is_disputed(snapshot: Snapshot, setting: Setting) -> bool:
    """Returns whether repeating a value would end a conflict, and thereby lift a restriction."""
    return find_setting_conflict(snapshot, setting) != NO_CONFLICT


def _effect_of_writes(snapshot: Snapshot, writes: Iterable[EntityWrite]) -> Effect:
    settings = [
        write
        for write in writes
        if write.key.kind in _CLIENT_KINDS and write.key.kind != FORMER_HOLDER.number
    ]
    created = {_item_of(each.key).name for each in settings if _creates(snapshot, each)}
    found = {
        write: _kind_of_write(snapshot, write)
        for write in settings
        if _item_of(write.key).name not in created
    }
    # A deletion also clears the item's attributes, and pins the names that depended on the item.
    deleted = {_item_of(each.key) for each, kind in found.items() if _deletes(each, kind)}
    if deleted:
        return Effect(Kind.WITHDRAWAL, frozenset(deleted))
    if Kind.WITHDRAWAL in found.values():  # A description must not keep a key from being disabled.
        found = {each: kind for each, kind in found.items() if not _is_descriptive(each)}
    kind = max(found.values(), default=Kind.UNCHANGED)
    items = frozenset(_item_of(write.key) for write in found if found[write] is kind)
    return Effect(max(kind, Kind.CREATION) if created else kind, items, frozenset(created))


def _is_descriptive(write: EntityWrite) -> bool:
    is_recorded = write.key.kind in RECORDED_KINDS
    return is_recorded and ENTITY_EFFECTS[write.key.kind] is AccessEffect.NONE


def _creates(snapshot: Snapshot, write: EntityWrite) -> bool:
    is_record = write.key.kind in (kinds.RECORD.number, SERVICE_KEY.number)
    return is_record and write.value is not None and stored_value(snapshot, write.key) is None


def _deletes(write: EntityWrite, kind: Kind) -> bool:
    return kind is Kind.WITHDRAWAL and write.key.kind in (kinds.DELETED.number, SERVICE_KEY.number)


def _kind_of_write(snapshot: Snapshot, write: EntityWrite) -> Kind:
    kind = KINDS[write.key.kind]
    if kind is SETTING_REQUEST:
        is_disputed = _is_disputed(snapshot, Setting.decode(write.key.owner))
        return Kind.CHANGE if is_disputed else Kind.UNCHANGED
    if kind is REVOCATION:  # A repetition ends the sessions that have started since.
        return Kind.WITHDRAWAL
    is_same = kind.is_unchanged(snapshot, write) or is_same_value(
        kind, stored_value(snapshot, write.key), write.value
    )
    if is_same and not _is_disputed(snapshot, Setting.of_entity(write.key)):
        return Kind.UNCHANGED
    if kind is kinds.DELETED:
        record = kinds.RECORD.get(snapshot, write.key.owner)
        withdraws = record is not None and record.type in _WITHDRAWN_RECORDS
    else:
        withdraws = kind in (*_SWITCHES, SERVICE_KEY) and revokes(Entity(write.key, write.value, 0))
    return Kind.WITHDRAWAL if withdraws else Kind.CHANGE


def _item_of(key: EntityKey) -> Item:
    if key.kind == SETTING_REQUEST.number:
        setting = Setting.decode(key.owner)
        is_bucket = setting.kind == BUCKET_SETTING
        return Item(bucket_item(setting.owner)) if is_bucket else _item_of(setting.entity_key)
    if key.kind == REVOCATION.number:
        return Item(f"sessions/{key.owner}/{key.name}", identity_item(key.name))
    if key.kind == user_facts.INACTIVE_KEY.number:
        return Item(key_item(key.name), identity_item(key.owner))
    return Item(key_item(key.owner) if key.kind in SERVICE_KEY_KINDS else identity_item(key.owner))
