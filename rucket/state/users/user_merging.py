"""Merges users and access keys from other regions as whole records. The last change wins.

From cluster version 4, `rucket.state.rules.user_commands` merges each attribute of a user
separately, and uses this module only for names, lookup rows and access keys.

A user is identified by canonical ID. Regions that were partitioned may each have created a user
with the same name. The older user keeps the name. The newer user is renamed to NAME-ID and keeps
all access keys.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import msgspec

from rucket.model.records import Register
from rucket.ports.index import Table
from rucket.state.outcomes import Committed, Conflicted, Outcome
from rucket.state.regions.causality import tie_breaker
from rucket.state.regions.registers import (
    RegisterKind,
    delete_user_register,
    find_register,
    put_register,
    recorded_changes,
)
from rucket.state.rows import (
    ACCESS_KEY,
    USER,
    access_key_attribute,
    find_access_key,
    find_user,
    find_user_name,
    prefix_end,
    qualified_user_name,
    user_attribute_key,
)
from rucket.state.users.user_rules import attributes_of, delete_attributes, remove_user

if TYPE_CHECKING:
    from rucket.model.records import AccessKey, User
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import MergeAccessKey, MergeUser


_NAME_LENGTH_MAX = 55
_ID_LENGTH = 8
"""Length of a renamed user's ID suffix. The name, hyphen and suffix fit in 64 characters."""


def user_changed_hlc(snapshot: Snapshot, name: str) -> int:
    """Returns the timestamp of a user's last change or deletion, or 0 if the user is unknown."""
    register = find_register(snapshot, RegisterKind.USER, name)
    if register is not None:
        return register.hlc
    user = find_user(snapshot, name)
    return 0 if user is None else user.created_hlc


def access_key_changed_hlc(snapshot: Snapshot, access_key_id: str) -> int:
    """Returns the timestamp of an access key's last change or deletion, or 0 if unknown."""
    register = find_register(snapshot, RegisterKind.ACCESS_KEY, access_key_id)
    if register is not None:
        return register.hlc
    access_key = find_access_key(snapshot, access_key_id)
    return 0 if access_key is None else access_key.created_hlc


def merge_user(command: MergeUser, hlc: int, transaction: Transaction) -> Outcome:
    """Applies another region's change to a user, unless the user has a newer local change.

    If two users have the same email address, the older user keeps the address. Access keys stay
    with their user.
    """
    if max(command.changed_hlc, *command.removed.values(), 0) >= hlc:
        return Conflicted()
    for canonical_id, removed_hlc in command.removed.items():
        record_user_deletion(command.name, canonical_id, removed_hlc, transaction)
    user = command.user
    if user is None:
        return _merge_removal(command, hlc, transaction)
    user = with_local_name(user, hlc, transaction)
    existing = find_user(transaction, user.name)
    if existing is None:
        removed = recorded_changes(transaction, RegisterKind.USER_REMOVAL, user.name)
        known_hlc = removed.get(user.canonical_id, 0)
    else:
        known_hlc = user_changed_hlc(transaction, user.name)
    if not _remote_wins((command.changed_hlc, user), (known_hlc, existing)):
        return Committed(hlc, existed=True)
    put_register(transaction, RegisterKind.USER, user.name, Register(command.changed_hlc))
    replace_user(existing, user, transaction)
    return Committed(hlc)


def replace_user(existing: User | None, user: User, transaction: Transaction) -> None:
    """Writes the rows of a user. If two users share an email address, the older user keeps it."""
    if existing is not None:
        delete_attributes(transaction, existing)
    _put(_resolve_email_conflict(user, transaction), transaction)


def _merge_removal(command: MergeUser, hlc: int, transaction: Transaction) -> Outcome:
    existing = find_user(transaction, command.name)
    known = user_changed_hlc(transaction, command.name), existing
    is_different_user = existing is not None and existing.canonical_id not in command.removed
    if is_different_user or not _remote_wins((command.changed_hlc, None), known):
        return Committed(hlc, existed=True)
    register = Register(command.changed_hlc, is_removed=True)
    put_register(transaction, RegisterKind.USER, command.name, register)
    if existing is not None:
        remove_user(existing, transaction)
    return Committed(hlc)


def record_user_deletion(
    name: str, canonical_id: str, removed_hlc: int, transaction: Transaction
) -> bool:
    """Records that a user was deleted, and removes the access keys that existed at that time.

    Returns whether the deletion was new.
    """
    known = find_register(transaction, RegisterKind.USER_REMOVAL, name, canonical_id)
    if known is not None and known.hlc >= removed_hlc:
        return False
    put_register(transaction, RegisterKind.USER_REMOVAL, name, Register(removed_hlc), canonical_id)
    local_name = find_user_name(transaction, "canonical_id", canonical_id)
    for access_key in [] if local_name is None else access_keys_of(local_name, transaction):
        if access_key.created_hlc <= removed_hlc:
            delete_key_rows(access_key, transaction)
    return True


def access_keys_of(user_name: str, transaction: Transaction) -> list[AccessKey]:
    """Returns all access keys of a user."""
    prefix = access_key_attribute(user_name)
    rows = transaction.scan(Table.USER_ATTRIBUTES, prefix, prefix_end(prefix), sys.maxsize)
    found = [find_access_key(transaction, key[len(prefix) :].decode()) for key, _ in rows]
    return [access_key for access_key in found if access_key is not None]


def with_local_name(user: User, hlc: int, transaction: Transaction) -> User:
    """Returns a user record from another region, with its name set to the user's local name.

    If two users have the same name, the newer user is renamed.
    """
    local_name = find_user_name(transaction, "canonical_id", user.canonical_id)
    if local_name is not None:
        return msgspec.structs.replace(user, name=local_name)
    other = find_user(transaction, user.name)
    if other is None:
        return user
    first, second = sorted((user, other), key=lambda each: (each.created_hlc, each.canonical_id))
    renamed = with_suffix(second)
    put_register(
        transaction, RegisterKind.USER_CLASH, user.name, Register(hlc, detail=renamed.name)
    )
    if second is user:
        return renamed
    changed_hlc = user_changed_hlc(transaction, other.name)
    move_user(other, renamed, transaction)
    put_register(transaction, RegisterKind.USER, renamed.name, Register(changed_hlc))
    return first


def move_user(user: User, renamed: User, transaction: Transaction) -> None:
    """Renames a user. The new name must not be in use.

    The user's row, access keys and last-writer-wins register all move to the new name.
    """
    register = find_register(transaction, RegisterKind.USER, user.name)
    access_keys = access_keys_of(user.name, transaction)
    remove_user(user, transaction)
    delete_user_register(transaction, user.name)
    if register is not None:
        put_register(transaction, RegisterKind.USER, renamed.name, Register(register.hlc))
    _put(renamed, transaction)
    for access_key in access_keys:
        _put_access_key(access_key, renamed.name, transaction)


def with_suffix(user: User) -> User:
    """Returns the user with an ID suffix added to the name, to resolve a name conflict."""
    suffix = f"-{user.canonical_id[:_ID_LENGTH]}"
    if user.iam is None:
        return msgspec.structs.replace(user, name=user.name[:_NAME_LENGTH_MAX] + suffix)
    return with_iam_name(user, user.iam.name[:_NAME_LENGTH_MAX] + suffix)


def with_iam_name(user: User, iam_name: str) -> User:
    """Returns a renamed copy of an IAM user. The account stays the same."""
    assert user.iam is not None, "root users have no name within an account"
    name = qualified_user_name(user.name.partition("/")[0], iam_name)
    iam = msgspec.structs.replace(user.iam, name=iam_name)
    return msgspec.structs.replace(user, name=name, iam=iam)


def _remote_wins(remote: tuple[int, User | None], local: tuple[int, User | None]) -> bool:
    """Returns whether the remote change wins over the local change. A deletion wins a tie."""
    if remote[0] != local[0]:
        return remote[0] > local[0]
    if remote[1] is None or local[1] is None:
        return remote[1] is None and local[1] is not None
    return tie_breaker(remote[1]) > tie_breaker(local[1])


def _resolve_email_conflict(user: User, transaction: Transaction) -> User:
    for attribute, value in attributes_of(user):
        other_name = find_user_name(transaction, attribute, value)
        if other_name in (None, user.name):
            continue
        assert other_name is not None, "the attribute must belong to another user"
        other = find_user(transaction, other_name)
        if attribute != "email" or other is None:
            continue  # Random IDs never collide between different users.
        if (other.created_hlc, other.name) < (user.created_hlc, user.name):
            return msgspec.structs.replace(user, email="")
        delete_attributes(transaction, other)
        _put(msgspec.structs.replace(other, email=""), transaction)
    return user


def _put(user: User, transaction: Transaction) -> None:
    name = user.name.encode()
    for attribute, value in attributes_of(user):
        transaction.put(Table.USER_ATTRIBUTES, user_attribute_key(attribute, value), name)
    transaction.put(Table.USERS, name, USER.encode(user))


def merge_access_key(command: MergeAccessKey, hlc: int, transaction: Transaction) -> Outcome:
    """Applies another region's change to an access key, unless a newer local deletion exists.

    A user always arrives before the user's keys. A deleted user's keys are dropped, even if another
    user now has the name.
    """
    if command.changed_hlc >= hlc:
        return Conflicted()
    access_key_id, access_key = command.access_key_id, command.access_key
    existing = find_access_key(transaction, access_key_id)
    if command.changed_hlc <= access_key_changed_hlc(transaction, access_key_id):
        return Committed(hlc, existed=True)  # Access key IDs are never generated twice.
    register = Register(command.changed_hlc, access_key is None)
    put_register(transaction, RegisterKind.ACCESS_KEY, access_key_id, register)
    if existing is not None:
        delete_key_rows(existing, transaction)
    if access_key is not None:
        name = find_user_name(transaction, "canonical_id", command.canonical_id)
        removed = recorded_changes(transaction, RegisterKind.USER_REMOVAL, access_key.user_name)
        if name is not None and access_key.created_hlc > removed.get(command.canonical_id, 0):
            _put_access_key(access_key, name, transaction)
    return Committed(hlc)


def delete_key_rows(access_key: AccessKey, transaction: Transaction) -> None:
    """Removes an access key's rows, but keeps the register that records when it last changed."""
    transaction.delete(Table.ACCESS_KEYS, access_key.access_key_id.encode())
    attribute = access_key_attribute(access_key.user_name, access_key.access_key_id)
    transaction.delete(Table.USER_ATTRIBUTES, attribute)


def _put_access_key(access_key: AccessKey, user_name: str, transaction: Transaction) -> None:
    """Stores an access key for a user who may have been renamed."""
    if user_name != access_key.user_name:
        sealed_for = access_key.sealed_for or access_key.user_name
        access_key = msgspec.structs.replace(access_key, user_name=user_name, sealed_for=sealed_for)
    access_key_id = access_key.access_key_id
    transaction.put(Table.ACCESS_KEYS, access_key_id.encode(), ACCESS_KEY.encode(access_key))
    attribute = access_key_attribute(user_name, access_key_id)
    transaction.put(Table.USER_ATTRIBUTES, attribute, user_name.encode())
