"""Admin API operations that create, update and delete users and access keys.

Users from the configuration are listed here, but can be changed only in the configuration. Names,
canonical IDs, email addresses and access key IDs are unique across both kinds of user. `apply`
enforces uniqueness within the index, and this module checks against the configuration.
"""

from __future__ import annotations

import base64
import hashlib
import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import msgspec

from rucket.model.entities import EntityWrite
from rucket.model.errors import (
    ConditionalRequestConflict,
    InvalidArgument,
    NoSuchUser,
    S3Error,
    UserAlreadyExists,
    UserFromConfig,
    UserOwnsBuckets,
)
from rucket.model.records import AccessKey, User
from rucket.ports.index import Table
from rucket.service.commits import committed, committed_or_conflicted, new_commit_id
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.service.identity.users import derived_account_id, new_account_id
from rucket.service.repeated_requests import writes_to_commit
from rucket.state.commands import DeleteAccessKey, DeleteUser, PutAccessKey, PutEntities, PutUser
from rucket.state.credentials.service_keys import find_service_key
from rucket.state.iam.user_facts import DISABLED, facts_in, writes_between
from rucket.state.outcomes import Committed
from rucket.state.rows import (
    USER,
    access_key_attribute,
    find_access_key,
    find_user,
    owner_prefix,
    prefix_end,
)
from rucket.state.users.user_view import deleted_hlc_of

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.model.entities import EntityKey
    from rucket.ports.index import Snapshot
    from rucket.service.context import ConfiguredUser, ServiceContext

USERS_PER_SLICE = 500
BUCKETS_LISTED_MAX = 10
ACCESS_KEYS_LISTED_MAX = 100

_ACCESS_KEY_PREFIX = "RKIA"
_ACCESS_KEY_RANDOM_BYTES = 10
_SECRET_RANDOM_BYTES = 30
_CANONICAL_ID_RANDOM_BYTES = 32

_FIELD_PATTERNS = {
    "name": re.compile(r"[A-Za-z0-9_+=,.@-]{1,64}"),
    "canonical_id": re.compile(r"[A-Za-z0-9_+=,.@:-]{1,128}"),
    "display_name": re.compile(r"[^\x00-\x1f\x7f\ud800-\udfff]{1,256}"),
    "email": re.compile(
        r"[^@\s\x00-\x1f\x7f\ud800-\udfff]{1,64}@[^@\s\x00-\x1f\x7f\ud800-\udfff]{1,255}"
    ),
    "access_key_id": re.compile(r"[A-Za-z0-9_+.@-]{3,128}"),
    "secret_access_key": re.compile(r"[!-~][ -~]{6,126}[!-~]"),
}


@dataclass(frozen=True, slots=True)
class UserView:
    """A user as reported by the admin API."""

    name: str
    canonical_id: str
    account_id: str
    display_name: str
    email: str
    is_configured: bool
    access_key_ids: tuple[str, ...]
    is_disabled: bool = False


@dataclass(frozen=True, slots=True)
class NewAccessKey:
    """An access key with its secret, which is shown only once, at creation."""

    access_key_id: str
    secret_access_key: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class UserRequest:
    """The fields of a new user. Empty fields get default values."""

    name: str
    canonical_id: str = ""
    display_name: str = ""
    email: str = ""


async def list_users(context: ServiceContext) -> list[UserView]:
    """Returns the configured users in configuration order, then the stored users by name."""
    views = [_configured_view(user) for user in context.settings.users]
    configured_names = {view.name for view in views}
    start = b""
    while True:
        with context.index.snapshot() as snapshot:
            rows = snapshot.scan(Table.USERS, start, None, USERS_PER_SLICE)
            users = [USER.decode(value) for _, value in rows]
            found = [_view(snapshot, user) for user in users if user.iam is None]
        views += [view for view in found if view.name not in configured_names]
        if len(rows) < USERS_PER_SLICE:
            return views
        # The IAM users of an account are adjacent, and there may be very many of them.
        account_id, slash, _ = rows[-1][0].partition(b"/")
        start = account_id + b"0" if slash else rows[-1][0] + b"\0"  # "0" follows "/".
        await context.tasks.sleep(0)


def get_user(context: ServiceContext, name: str) -> UserView:
    """Looks up a user by name.

    Raises:
        NoSuchUser: The user does not exist.
    """
    configured = _configured_user(context, name)
    if configured is not None:
        return _configured_view(configured)
    with context.index.snapshot() as snapshot:
        return _view(snapshot, _existing_user(snapshot, name))


async def create_user(
    context: ServiceContext, request: UserRequest, access_key: NewAccessKey | None
) -> UserView:
    """Creates a user and, optionally, a first access key.

    This takes two commands. If the access key is rejected, the user is deleted again.

    Raises:
        InvalidArgument: A field is invalid.
        UserAlreadyExists: Another user has the same name, ID, email address or access key.
    """
    canonical_id = request.canonical_id or _new_canonical_id(context, request.name)
    user = User(
        name=request.name,
        canonical_id=canonical_id,
        display_name=request.display_name or request.name,
        email=request.email,
        account_id=context.index.read(lambda snapshot: new_account_id(snapshot, canonical_id)),
    )
    _check_user(context, user)
    if access_key is not None:
        _check_access_key(context, access_key)
    committed(await context.commits.commit(PutUser(new_commit_id(context), user, must_be_new=True)))
    if access_key is not None:
        try:
            await commit_access_key(context, user.name, access_key)
        except S3Error:
            await context.commits.commit(DeleteUser(new_commit_id(context), user.name))
            raise
    return get_user(context, user.name)


def _new_canonical_id(context: ServiceContext, name: str) -> str:
    """Generates a canonical ID.

    With multiple regions, the ID is derived from the name. If two regions concurrently create a
    user with the same name, they therefore end up with a single user. The IDs of deleted users are
    skipped, because policies and ACLs may still grant access to them.
    """
    if context.settings.other_regions:
        return context.index.read(lambda snapshot: _unused_derived_id(snapshot, name))
    return context.random.token_bytes(_CANONICAL_ID_RANDOM_BYTES).hex()


def _unused_derived_id(snapshot: Snapshot, name: str) -> str:
    canonical_id = hashlib.sha256(f"rucket user:{name}".encode()).hexdigest()
    while deleted_hlc_of(snapshot, canonical_id):
        canonical_id = hashlib.sha256(f"rucket successor:{canonical_id}".encode()).hexdigest()
    return canonical_id


async def update_user(
    context: ServiceContext,
    name: str,
    display_name: str | None,
    email: str | None,
    *,
    is_disabled: bool | None = None,
) -> UserView:
    """Updates the fields that are not None.

    Raises:
        InvalidArgument, NoSuchUser, UserFromConfig, UserAlreadyExists: The update is not allowed.
    """
    _refuse_configured(context, name)
    with context.index.snapshot() as snapshot:
        user = _existing_user(snapshot, name)
    changed = msgspec.structs.replace(
        user,
        display_name=user.display_name if display_name is None else display_name,
        email=user.email if email is None else email,
        is_disabled=user.is_disabled if is_disabled is None else is_disabled,
    )
    _check_user(context, changed)
    forced_keys = [] if is_disabled is None else [DISABLED.key(user.canonical_id)]
    if not await commit_user_change(context, user, changed, forced_keys):
        raise ConditionalRequestConflict(f"Another request has changed user {name}. Try again.")
    return get_user(context, name)


async def commit_user_change(
    context: ServiceContext, before: User, after: User, forced_keys: Collection[EntityKey] = ()
) -> bool:
    """Commits the attributes that differ between the old and the new record of a user.

    Args:
        forced_keys: the attributes that the request sets explicitly. If they are unchanged,
            `rucket.service.repeated_requests` decides what is committed.

    Returns:
        False if the user has changed since `before` was read, and nothing was committed.

    Raises:
        S3Error: the change was rejected, for example with NoSuchUser.
    """
    writes = _requested_writes(context, before, after, forced_keys)
    if not writes:
        return True
    command = PutEntities(new_commit_id(context), writes)
    return isinstance(committed_or_conflicted(await context.commits.commit(command)), Committed)


def _requested_writes(
    context: ServiceContext, before: User, after: User, named_keys: Collection[EntityKey]
) -> tuple[EntityWrite, ...]:
    changes, values = writes_between(before, after), facts_in(after)
    with context.index.snapshot() as snapshot:
        others = [each for each in changes if each.key not in named_keys]
        keys = [key for key in named_keys if all(key != each.key for each in others)]
        named = [EntityWrite(key, values.get(key)) for key in keys]
        return *others, *writes_to_commit(context.settings, snapshot, named)


async def delete_user(context: ServiceContext, name: str) -> None:
    """Deletes a user, the user's access keys, and the account's IAM users.

    Raises:
        NoSuchUser, UserFromConfig, UserOwnsBuckets: The user cannot be deleted.
    """
    _refuse_configured(context, name)
    with context.index.snapshot() as snapshot:
        user = _existing_user(snapshot, name)
        account_id = _view(snapshot, user).account_id
        owned = owner_prefix(user.canonical_id)
        rows = snapshot.scan(
            Table.BUCKETS_BY_OWNER, owned, prefix_end(owned), BUCKETS_LISTED_MAX + 1
        )
    if rows:
        names = [row_key[len(owned) :].decode() for row_key, _ in rows[:BUCKETS_LISTED_MAX]]
        more = " and more" if len(rows) > BUCKETS_LISTED_MAX else ""
        raise UserOwnsBuckets(
            f"User {name} owns the buckets {', '.join(names)}{more}. Delete them, or transfer "
            "them to another user with `rucket admin bucket give`."
        )
    committed(await context.commits.commit(DeleteUser(new_commit_id(context), name)))
    # Delete the IAM users. The account can no longer create new users.
    iam_prefix = f"{account_id}/".encode()
    while names := context.index.read(lambda snapshot: _next_user_names(snapshot, iam_prefix)):
        for each in names:
            await context.commits.commit(DeleteUser(new_commit_id(context), each))


def _next_user_names(snapshot: Snapshot, prefix: bytes) -> list[str]:
    rows = snapshot.scan(Table.USERS, prefix, prefix_end(prefix), USERS_PER_SLICE)
    return [row_key.decode() for row_key, _ in rows]


async def create_access_key(context: ServiceContext, name: str, access_key: NewAccessKey) -> None:
    """Adds an access key to a user.

    Raises:
        InvalidArgument, NoSuchUser, UserFromConfig, UserAlreadyExists: The key cannot be added.
    """
    _refuse_configured(context, name)
    _check_access_key(context, access_key)
    await commit_access_key(context, name, access_key)


async def delete_access_key(context: ServiceContext, name: str, access_key_id: str) -> None:
    """Deletes an access key.

    Raises:
        NoSuchUser, NoSuchAccessKey, UserFromConfig: The key cannot be deleted.
    """
    _refuse_configured(context, name)
    with context.index.snapshot() as snapshot:
        _existing_user(snapshot, name)
    committed(
        await context.commits.commit(DeleteAccessKey(new_commit_id(context), name, access_key_id))
    )


def new_access_key(
    context: ServiceContext, access_key_id: str = "", secret_access_key: str = ""
) -> NewAccessKey:
    """Builds an access key, generating random values for the fields that are not given."""
    identifier = context.random.token_bytes(_ACCESS_KEY_RANDOM_BYTES)
    secret = context.random.token_bytes(_SECRET_RANDOM_BYTES)
    return NewAccessKey(
        access_key_id or _ACCESS_KEY_PREFIX + base64.b32encode(identifier).decode(),
        # Avoid +, / and -, so that the secret needs no quoting in shells, URLs and command lines.
        secret_access_key or base64.b64encode(secret, b"._").decode(),
    )


async def commit_access_key(
    context: ServiceContext, name: str, access_key: NewAccessKey, user_created_hlc: int = 0
) -> None:
    """Commits an access key for a user, with the secret encrypted.

    Args:
        user_created_hlc: The creation timestamp of an IAM user. It distinguishes the user from any
            later user with the same name.

    Raises:
        NoSuchUser, UserAlreadyExists: The user does not exist, or the key ID is in use.
    """
    sealed = sealer_of(context.settings.sealing_key).seal(
        access_key.secret_access_key, access_key.access_key_id, name, context.random
    )
    row = AccessKey(access_key.access_key_id, name, sealed, user_created_hlc=user_created_hlc)
    committed(await context.commits.commit(PutAccessKey(new_commit_id(context), row)))


def _check_user(context: ServiceContext, user: User) -> None:
    for attribute in ("name", "canonical_id", "display_name", "email"):
        text: str = getattr(user, attribute)
        if text or attribute != "email":
            check_field(attribute, text)
    for configured in context.settings.users:
        taken = {
            "name": configured.name == user.name,
            "canonical_id": configured.canonical_id == user.canonical_id,
            "email": bool(user.email) and configured.email.lower() == user.email.lower(),
        }
        for attribute, is_taken in taken.items():
            if is_taken:
                raise UserAlreadyExists(
                    f"A user in the configuration file already has this {attribute}."
                )


def _check_access_key(context: ServiceContext, access_key: NewAccessKey) -> None:
    check_field("access_key_id", access_key.access_key_id)
    check_field("secret_access_key", access_key.secret_access_key)
    with context.index.snapshot() as snapshot:
        is_taken = find_access_key(snapshot, access_key.access_key_id) is not None
        is_taken = is_taken or find_service_key(snapshot, access_key.access_key_id) is not None
    if is_taken or any(
        configured.access_key_id == access_key.access_key_id
        for configured in context.settings.users
    ):
        raise UserAlreadyExists("The access key ID belongs to another user.")


def check_field(name: str, text: str) -> None:
    """Raises InvalidArgument unless `text` is valid for the field called `name`."""
    if _FIELD_PATTERNS[name].fullmatch(text) is None:
        raise InvalidArgument(
            f"{name} must match {_FIELD_PATTERNS[name].pattern}", ArgumentName=name
        )


def _configured_user(context: ServiceContext, name: str) -> ConfiguredUser | None:
    return next((user for user in context.settings.users if user.name == name), None)


def _refuse_configured(context: ServiceContext, name: str) -> None:
    if _configured_user(context, name) is not None:
        raise UserFromConfig


def _existing_user(snapshot: Snapshot, name: str) -> User:
    user = find_user(snapshot, name)
    if user is None:
        raise NoSuchUser
    return user


def _configured_view(user: ConfiguredUser) -> UserView:
    return UserView(
        name=user.name,
        canonical_id=user.canonical_id,
        account_id=derived_account_id(user.canonical_id),
        display_name=user.display_name,
        email=user.email,
        is_configured=True,
        access_key_ids=(user.access_key_id,),
    )


def _view(snapshot: Snapshot, user: User) -> UserView:
    prefix = access_key_attribute(user.name)
    rows = snapshot.scan(Table.USER_ATTRIBUTES, prefix, prefix_end(prefix), ACCESS_KEYS_LISTED_MAX)
    return UserView(
        name=user.name,
        canonical_id=user.canonical_id,
        account_id=user.account_id or derived_account_id(user.canonical_id),
        display_name=user.display_name,
        email=user.email,
        is_configured=False,
        access_key_ids=tuple(row_key[len(prefix) :].decode() for row_key, _ in rows),
        is_disabled=user.is_disabled,
    )
