"""MinIO users, which are IAM users with an access key whose ID is the user's name.

The caller authorizes the request.
"""

from __future__ import annotations

import hmac
import re
from contextlib import suppress
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import (
    ConcurrentModification,
    EntityAlreadyExists,
    InvalidArgument,
    LimitExceeded,
    NoSuchAccessKey,
    NoSuchEntity,
    UserAlreadyExists,
)
from rucket.service.geo.progress.new_items import identity_item, key_item
from rucket.service.geo.requests.change_kinds import Item
from rucket.service.geo.requests.setting_changes import begin_change, note_unchanged
from rucket.service.identity import iam
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.service.identity.user_administration import (
    NewAccessKey,
    check_field,
    commit_access_key,
    commit_user_change,
)
from rucket.state.credentials.service_keys import find_service_key
from rucket.state.iam.quotas import ACCESS_KEYS_MAX
from rucket.state.iam.user_facts import DISABLED
from rucket.state.rows import find_access_key
from rucket.state.users.user_view import find_user_by_id

if TYPE_CHECKING:
    from rucket.model.records import User
    from rucket.policy.requester import Requester
    from rucket.service.context import ServiceContext

_NAME: Final = re.compile(r"[A-Za-z0-9_+.@-]{3,64}")
_ATTEMPTS_MAX: Final = 10


def check_user(name: str, secret: str) -> None:
    """Raises InvalidArgument unless a name and a secret key are valid for a MinIO user."""
    if _NAME.fullmatch(name) is None:
        raise InvalidArgument(
            "A user name must have 3 to 64 characters. Only letters, digits and the symbols _+.@- "
            "are allowed."
        )
    try:
        check_field("secret_access_key", secret)
    except InvalidArgument as error:
        raise InvalidArgument(
            "A secret key must have 8 to 128 printable ASCII characters, and must not start or end "
            "with a space."
        ) from error


def reject_case_conflict(kind: str, name: str, stored_name: str) -> None:
    """Raises EntityAlreadyExists if a name differs from an existing name only in case.

    MinIO distinguishes such names and IAM does not. Treating them as the same name would give one
    user the permissions of another.
    """
    if name != stored_name:
        raise EntityAlreadyExists(
            f"The {kind} {stored_name} already exists. Names are case-insensitive, so the name "
            f"{name} cannot be used. Choose another name."
        )


async def put_user(context: ServiceContext, requester: Requester, name: str, secret: str) -> User:
    """Creates a user in the requester's account, or replaces the secret of an existing user.

    Raises:
        InvalidArgument: The name or the secret is invalid.
        EntityAlreadyExists: The name is another user's access key ID, or differs from another
            user's name only in case.
    """
    check_user(name, secret)
    user = await ensure_user(context, requester, name)
    assert user.iam is not None, "only IAM users are found"
    reject_case_conflict("user", name, user.iam.name)
    await put_access_key(context, user, NewAccessKey(name, secret))
    return user


async def ensure_user(context: ServiceContext, requester: Requester, name: str) -> User:
    """Looks up an IAM user by name, ignoring case. A missing user is created without a key.

    Raises:
        EntityAlreadyExists: The name is another user's access key ID, or the root user's name.
    """
    user = iam.find_iam_user(context, requester.account_id, name)
    if user is None:
        _refuse_foreign_key(context, name, f"{requester.account_id}/{name.lower()}")
        try:
            user = await iam.create_iam_user(context, requester, name, "/")
        except EntityAlreadyExists:
            user = iam.find_iam_user(context, requester.account_id, name)
            if user is None:
                raise
    return user


async def put_access_key(context: ServiceContext, user: User, key: NewAccessKey) -> None:
    """Gives an IAM user an access key, or replaces the secret of that key.

    A replacement deletes the key and creates it again, which ends the key's sessions. The key does
    not exist between the two commits.

    Raises:
        InvalidArgument: The ID or the secret is invalid.
        EntityAlreadyExists: The ID belongs to another user or to a service key.
        LimitExceeded: The user has two other keys.
    """
    key_id = key.access_key_id
    check_field("access_key_id", key_id)
    check_field("secret_access_key", key.secret_access_key)
    sealer = sealer_of(context.settings.sealing_key)
    item = Item(key_item(key_id), identity_item(user.canonical_id))
    for _ in range(_ATTEMPTS_MAX):
        _refuse_foreign_key(context, key_id, user.name)
        keys = {each.access_key_id: each for each in iam.access_keys_of(context, user)}
        if key_id in keys:
            if hmac.compare_digest(sealer.open(keys[key_id]), key.secret_access_key):
                note_unchanged(item.name)
                return
            await begin_change(item)
            with suppress(NoSuchEntity, NoSuchAccessKey):
                await iam.remove_access_key(context, user, key_id)
        elif len(keys) >= ACCESS_KEYS_MAX:
            raise LimitExceeded(
                f"The user already has {ACCESS_KEYS_MAX} access keys. Delete one of them first."
            )
        # A concurrent request may create the key first. The next attempt compares its secret.
        with suppress(UserAlreadyExists, LimitExceeded):
            await commit_access_key(context, user.name, key, user.created_hlc)
            return
    raise ConcurrentModification


async def set_user_disabled(context: ServiceContext, user: User, *, is_disabled: bool) -> None:
    """Disables or enables a user, including the user's service keys and sessions.

    Raises:
        NoSuchEntity: The user no longer exists.
    """
    forced_keys = [DISABLED.key(user.canonical_id)]
    for _ in range(_ATTEMPTS_MAX):
        found = context.index.read(lambda snapshot: find_user_by_id(snapshot, user.canonical_id))
        if found is None:
            raise NoSuchEntity("The user was deleted while the request was in progress.")
        changed = msgspec.structs.replace(found, is_disabled=is_disabled)
        if await commit_user_change(context, found, changed, forced_keys):
            return
    raise ConcurrentModification


def _refuse_foreign_key(context: ServiceContext, key_id: str, user_name: str) -> None:
    with context.index.snapshot() as snapshot:
        key = find_access_key(snapshot, key_id)
        is_taken = find_service_key(snapshot, key_id) is not None
    is_taken |= key is not None and key.user_name != user_name
    if is_taken or any(each.access_key_id == key_id for each in context.settings.users):
        raise EntityAlreadyExists(
            f"The name {key_id} is already in use as an access key ID. Choose another name."
        )
