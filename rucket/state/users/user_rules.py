"""Applies the commands that change users and access keys."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import (
    NoSuchAccessKey,
    NoSuchUser,
    UserAlreadyExists,
    UserOwnsBuckets,
)
from rucket.ports.index import Table
from rucket.state.outcomes import Committed, Conflicted, Outcome, Rejected
from rucket.state.regions.registers import RegisterKind, record_change
from rucket.state.rows import (
    ACCESS_KEY,
    USER,
    access_key_attribute,
    find_access_key,
    find_user,
    find_user_name,
    owner_prefix,
    prefix_end,
    user_attribute_key,
)

if TYPE_CHECKING:
    from rucket.model.records import User
    from rucket.ports.index import Transaction
    from rucket.state.commands import DeleteAccessKey, DeleteUser, PutAccessKey, PutUser

_ACCESS_KEYS_PER_SCAN = 100


def put_user(command: PutUser, hlc: int, transaction: Transaction) -> Outcome:
    """Creates or updates a user. Names, canonical IDs, account IDs and email addresses are unique.

    An update to an IAM user must be based on the user's latest state, so that it cannot overwrite a
    concurrent change.
    """
    existing = find_user(transaction, command.user.name)
    if command.must_be_new and existing is not None:
        return Rejected(UserAlreadyExists.code, details={"UserName": command.user.name})
    if not command.must_be_new and existing is None:
        return Rejected(NoSuchUser.code, details={"UserName": command.user.name})
    created_hlc = hlc if existing is None else existing.created_hlc
    user = msgspec.structs.replace(command.user, created_hlc=created_hlc)
    if user.iam is not None:
        if existing is not None and changed_hlc_of(existing) != changed_hlc_of(user):
            return Conflicted()
        iam = msgspec.structs.replace(user.iam, changed_hlc=hlc)
        user = msgspec.structs.replace(user, iam=iam)
    for attribute, value in attributes_of(user):
        if find_user_name(transaction, attribute, value) not in (None, user.name):
            return Rejected(UserAlreadyExists.code, details={attribute: value})
    if existing is not None:
        delete_attributes(transaction, existing)
    for attribute, value in attributes_of(user):
        transaction.put(
            Table.USER_ATTRIBUTES, user_attribute_key(attribute, value), user.name.encode()
        )
    transaction.put(Table.USERS, user.name.encode(), USER.encode(user))
    record_change(transaction, command.region, hlc, (RegisterKind.USER, user.name))
    return Committed(hlc, existed=existing is not None)


def delete_user(command: DeleteUser, hlc: int, transaction: Transaction) -> Outcome:
    """Deletes a user and the user's access keys, unless the user still owns buckets."""
    user = find_user(transaction, command.name)
    if user is None:
        return Rejected(NoSuchUser.code, details={"UserName": command.name})
    owned = owner_prefix(user.canonical_id)
    if transaction.scan(Table.BUCKETS_BY_OWNER, owned, prefix_end(owned), 1):
        return Rejected(UserOwnsBuckets.code, details={"UserName": command.name})
    for access_key_id in remove_user(user, transaction):
        register = RegisterKind.ACCESS_KEY, access_key_id
        record_change(transaction, command.region, hlc, register, is_removed=True)
    record_change(
        transaction, command.region, hlc, (RegisterKind.USER, command.name), is_removed=True
    )
    removal_register = RegisterKind.USER_REMOVAL, command.name, user.canonical_id
    record_change(transaction, command.region, hlc, removal_register)
    return Committed(hlc, existed=True)


def remove_user(user: User, transaction: Transaction) -> list[str]:
    """Removes a user and the user's access keys, and returns the IDs of those keys."""
    removed: list[str] = []
    prefix = access_key_attribute(user.name)
    while rows := transaction.scan(
        Table.USER_ATTRIBUTES, prefix, prefix_end(prefix), _ACCESS_KEYS_PER_SCAN
    ):
        for row_key, _ in rows:
            removed.append(row_key[len(prefix) :].decode())
            transaction.delete(Table.ACCESS_KEYS, row_key[len(prefix) :])
            transaction.delete(Table.USER_ATTRIBUTES, row_key)
    delete_attributes(transaction, user)
    transaction.delete(Table.USERS, user.name.encode())
    return removed


def put_access_key(command: PutAccessKey, hlc: int, transaction: Transaction) -> Outcome:
    """Adds an access key to a user. The access key ID must be new."""
    access_key = msgspec.structs.replace(command.access_key, created_hlc=hlc)
    if find_user(transaction, access_key.user_name) is None:
        return Rejected(NoSuchUser.code, details={"UserName": access_key.user_name})
    if find_access_key(transaction, access_key.access_key_id) is not None:
        return Rejected(UserAlreadyExists.code, details={"AccessKeyId": access_key.access_key_id})
    row_key = access_key.access_key_id.encode()
    transaction.put(Table.ACCESS_KEYS, row_key, ACCESS_KEY.encode(access_key))
    attribute = access_key_attribute(access_key.user_name, access_key.access_key_id)
    transaction.put(Table.USER_ATTRIBUTES, attribute, access_key.user_name.encode())
    record_change(
        transaction, command.region, hlc, (RegisterKind.ACCESS_KEY, access_key.access_key_id)
    )
    return Committed(hlc)


def delete_access_key(command: DeleteAccessKey, hlc: int, transaction: Transaction) -> Outcome:
    """Deletes a user's access key."""
    access_key = find_access_key(transaction, command.access_key_id)
    if access_key is None or access_key.user_name != command.user_name:
        return Rejected(NoSuchAccessKey.code, details={"AccessKeyId": command.access_key_id})
    transaction.delete(Table.ACCESS_KEYS, command.access_key_id.encode())
    attribute = access_key_attribute(command.user_name, command.access_key_id)
    transaction.delete(Table.USER_ATTRIBUTES, attribute)
    register = RegisterKind.ACCESS_KEY, command.access_key_id
    record_change(transaction, command.region, hlc, register, is_removed=True)
    return Committed(hlc, existed=True)


def changed_hlc_of(user: User) -> int:
    """Returns the timestamp of an IAM user's last change, or 0 for a root user."""
    return 0 if user.iam is None else user.iam.changed_hlc


def attributes_of(user: User) -> list[tuple[str, str]]:
    """Returns the attributes, other than the name, by which a user can be looked up."""
    attributes = [("canonical_id", user.canonical_id)]
    if user.email:
        attributes.append(("email", user.email.lower()))
    if user.account_id:
        attributes.append(("account_id", user.account_id))
    return attributes


def delete_attributes(transaction: Transaction, user: User) -> None:
    """Removes a user's attribute rows, after which the user can be looked up only by name."""
    for attribute, value in attributes_of(user):
        transaction.delete(Table.USER_ATTRIBUTES, user_attribute_key(attribute, value))
