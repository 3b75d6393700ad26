"""Assigns names to IAM users and resolves name conflicts (cluster version 5 and later). No I/O.

If regions have given the same name to several users, the user who was given the name first keeps
it. The other users are stored as NAME-ID. The result depends only on the currently requested names,
so all regions agree.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.records import Register
from rucket.state.iam import links
from rucket.state.iam.indexing import links_of_user, requested_user_name, supports_iam_records
from rucket.state.iam.user_facts import USER_NAME
from rucket.state.regions.registers import RegisterKind, put_register
from rucket.state.rows import find_user, find_user_name, qualified_user_name
from rucket.state.users.user_merging import move_user, with_iam_name, with_suffix

if TYPE_CHECKING:
    from rucket.model.records import User
    from rucket.ports.index import Snapshot, Transaction

_NAME_LENGTH_MAX = 64


def index_user(user_id: str, transaction: Transaction) -> None:
    """Updates the IAM_LINKS rows of a user who was created, changed or deleted.

    This also resolves conflicts over any name that the user has taken or given up.
    """
    if not supports_iam_records(transaction):
        return
    user = _find(transaction, user_id)
    before, after = links.links_of(transaction, user_id), links_of_user(transaction, user)
    links.replace_links(transaction, user_id, after)
    changed = [link for link in sorted({*before} ^ {*after}) if link.is_name]
    if not changed:
        return
    if (
        user
        and user.iam
        and requested_user_name(transaction, user)[0].lower() != user.iam.name.lower()
    ):
        _move(user, with_fallback_name(transaction, user), transaction)
    for link in changed:
        _resolve_name_conflict(link.account_id, link.target, transaction)


def with_fallback_name(snapshot: Snapshot, user: User) -> User:
    """Returns an IAM user with a fallback name, for use while the requested name is taken."""
    name, _ = requested_user_name(snapshot, user)
    renamed = with_suffix(with_iam_name(user, name))
    other = find_user(snapshot, renamed.name)
    if other is None or other.canonical_id == user.canonical_id:
        return renamed
    suffix = f"-{user.canonical_id}"
    return with_iam_name(user, name[: _NAME_LENGTH_MAX - len(suffix)] + suffix)


def _resolve_name_conflict(account_id: str, name: str, transaction: Transaction) -> None:
    user_ids = links.name_requesters(transaction, account_id, links.USER, name)
    users = [user for user_id in user_ids if (user := _find(transaction, user_id)) is not None]
    holder = find_user(transaction, qualified_user_name(account_id, name))
    if holder is not None and holder.canonical_id not in user_ids:
        if requested_user_name(transaction, holder)[0].lower() != name:
            return  # The holder is displaced from another name, and keeps this one.
        users.append(holder)  # The holder predates the links.
        users.sort(key=lambda user: (requested_user_name(transaction, user)[1], user.canonical_id))
    for user in users[1:]:
        named_hlc = requested_user_name(transaction, user)[1]
        renamed = with_fallback_name(transaction, user)
        clash = Register(named_hlc, detail=renamed.name)
        put_register(
            transaction, RegisterKind.USER_CLASH, qualified_user_name(account_id, name), clash
        )
        _move(user, renamed, transaction)
    for user in users[:1]:
        _move(user, with_iam_name(user, requested_user_name(transaction, user)[0]), transaction)


def _move(user: User, renamed: User, transaction: Transaction) -> None:
    if renamed == user:
        return
    move_user(user, renamed, transaction)
    if USER_NAME.get(transaction, user.canonical_id) is None:
        # A user of an earlier cluster version claims whatever name the user's row has.
        links.replace_links(transaction, user.canonical_id, links_of_user(transaction, renamed))


def _find(snapshot: Snapshot, user_id: str) -> User | None:
    name = find_user_name(snapshot, "canonical_id", user_id)
    return None if name is None else find_user(snapshot, name)
