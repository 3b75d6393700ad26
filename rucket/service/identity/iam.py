"""Manages IAM users. An account's root user creates them, and policies grant their permissions.

IAM users are stored like other users, under names that no root user can have
(``123456789012/name``). Their buckets and objects belong to the account.

Source: IAM API Reference, and IAM User Guide, "IAM and AWS STS quotas".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.errors import (
    ConcurrentModification,
    EntityAlreadyExists,
    LimitExceeded,
    MalformedPolicy,
    MalformedPolicyDocument,
    NoSuchAccessKey,
    NoSuchEntity,
    NoSuchUser,
    UserAlreadyExists,
)
from rucket.model.records import AccessKey, IamUser, User
from rucket.policy.identity_policy import check_identity_policy
from rucket.policy.principal_tags import Name
from rucket.ports.index import Table
from rucket.service.authorization.managed_policies import MANAGED_POLICIES
from rucket.service.commits import committed, new_commit_id
from rucket.service.identity.iam_commits import (
    commit_writes,
    new_id,
    record_holder,
    record_vacancy,
    root_created_hlc_of,
)
from rucket.service.identity.iam_validation import LONG_NAME, PATH, SHORT_NAME, validate_parameter
from rucket.service.identity.key_blocks import block_key, unblock_key
from rucket.service.identity.user_administration import (
    NewAccessKey,
    commit_access_key,
    commit_user_change,
    new_access_key,
)
from rucket.service.identity.users import user_name_of
from rucket.state.commands import (
    CreateIamUser,
    DeleteAccessKey,
    DeleteIamUser,
    PutEntities,
)
from rucket.state.iam import links, user_facts
from rucket.state.iam.preconditions import check_user_deletion
from rucket.state.iam.quotas import ACCESS_KEYS_MAX
from rucket.state.iam.user_facts import INACTIVE_KEY, INLINE_POLICY, POLICIES_SIZE_BYTES_MAX
from rucket.state.rows import (
    ACCESS_KEY,
    USER,
    access_key_attribute,
    find_access_key,
    find_user,
    prefix_end,
    qualified_user_name,
)
from rucket.state.users.user_view import find_user_by_id

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from rucket.model.entities import EntityKey, EntityWrite
    from rucket.policy.requester import Requester
    from rucket.service.context import ServiceContext

_ATTEMPTS_MAX: Final = 10
_USERS_PER_SLICE: Final = 250
_EXAMINED_BYTES_MAX: Final = 6 * 1024 * 1024
_ROW_COST_BYTES: Final = 1024
"""The cost of decoding one row, expressed as an equivalent number of bytes read."""


class UserPage(NamedTuple):
    """A page of users, ordered by name.

    Attributes:
        next_after: The marker for the next page, or None on the last page.
    """

    users: list[User]
    next_after: str | None


def find_iam_user(context: ServiceContext, account_id: str, name: str) -> User | None:
    """Looks up an account's IAM user by name."""
    return context.index.read(
        lambda snapshot: find_user(snapshot, qualified_user_name(account_id, name))
    )


def list_iam_users(
    context: ServiceContext, account_id: str, *, path_prefix: str, after: str, limit: int
) -> UserPage:
    """Lists a page of the IAM users whose paths start with a given prefix.

    Each call examines a limited number of users, so a page can be short or empty even if more pages
    follow.
    """
    prefix = f"{account_id}/".encode()
    start = prefix + after.encode() + b"\0" if after else prefix
    found: list[User] = []
    examined_bytes = 0
    with context.index.snapshot() as snapshot:
        while examined_bytes < _EXAMINED_BYTES_MAX:
            rows = snapshot.scan(Table.USERS, start, prefix_end(prefix), _USERS_PER_SLICE)
            users = USER.decode_all([value for _, value in rows])
            found += [user for user in users if user.iam and user.iam.path.startswith(path_prefix)]
            if len(found) > limit:
                return UserPage(found[:limit], found[limit - 1].name.partition("/")[2])
            if len(rows) < _USERS_PER_SLICE:
                return UserPage(found, None)
            start = rows[-1][0] + b"\0"
            examined_bytes += sum(len(value) + _ROW_COST_BYTES for _, value in rows)
    return UserPage(found, start[len(prefix) : -1].decode())


async def create_iam_user(
    context: ServiceContext,
    requester: Requester,
    name: str,
    path: str,
    facts: Callable[[str], Sequence[EntityWrite]] = lambda _: (),
    user_id: str = "",
) -> User:
    """Creates an IAM user in the requester's account. By default, the user has no permissions.

    Args:
        facts: Given the new user's ID, returns the writes that set the user's permissions boundary
            and tags.
        user_id: An ID that has never been used. By default, the ID is random.

    Raises:
        ValidationError: The name or path is invalid.
        EntityAlreadyExists: The name is already in use.
    """
    validate_parameter("UserName", name, SHORT_NAME)
    validate_parameter("Path", path, PATH)
    root_id = requester.canonical_id
    _reject_root_name(context, root_id, name)
    user = User(
        name=qualified_user_name(requester.account_id, name),
        canonical_id=user_id or new_id(context, "AIDA"),
        display_name=name,
        iam=IamUser(root_id, name, path),
    )
    writes = tuple(facts(user.canonical_id))
    await record_vacancy(context, _name_of(user))
    root_hlc = context.index.read(lambda snapshot: root_created_hlc_of(snapshot, root_id))
    command = CreateIamUser(new_commit_id(context), user, writes, root_hlc)
    try:
        committed(await context.commits.commit(command))
    except UserAlreadyExists as error:
        raise EntityAlreadyExists(f"User with name {name} already exists.") from error
    return context.index.read(lambda snapshot: find_user_by_id(snapshot, user.canonical_id)) or user


async def delete_iam_user(context: ServiceContext, user: User) -> None:
    """Deletes an IAM user, who must have no access keys or policies.

    Raises:
        DeleteConflict: The user still has access keys or policies.
        NoSuchEntity: The user no longer exists.
    """
    with context.index.snapshot() as snapshot:
        check_user_deletion(snapshot, user)
    await record_holder(context, _name_of(user), user.canonical_id)
    if writes := _pin_conflicting_names(context, user):
        committed(await context.commits.commit(PutEntities(new_commit_id(context), writes)))
    command = DeleteIamUser(new_commit_id(context), user.name, user.canonical_id)
    try:
        committed(await context.commits.commit(command))
    except NoSuchUser as error:
        raise NoSuchEntity from error


async def rename_iam_user(context: ServiceContext, user: User, name: str, path: str = "") -> None:
    """Renames an IAM user, and changes the path unless `path` is empty. The ID stays the same.

    Raises:
        EntityAlreadyExists: The name is already in use.
    """
    assert user.iam is not None, "root users are not renamed"
    _reject_root_name(
        context, user.iam.root_id, validate_parameter("NewUserName", name, SHORT_NAME)
    )
    user_id = user.canonical_id
    writes = [
        user_facts.USER_NAME.write(user_id, name),
        user_facts.DISPLAY_NAME.write(user_id, name),
    ]
    if path:
        writes.append(user_facts.PATH.write(user_id, validate_parameter("NewPath", path, PATH)))
    await record_holder(context, _name_of(user), user_id)
    await record_vacancy(context, _name_of(user)._replace(name=name))
    await commit_writes(context, *_pin_conflicting_names(context, user), *writes)


def _name_of(user: User) -> Name:
    account_id, _, name = user.name.partition("/")
    return Name(account_id, "user", name)


def _pin_conflicting_names(context: ServiceContext, user: User) -> tuple[EntityWrite, ...]:
    """Returns the writes that pin the current names of any users who conflict with `user`.

    When several users claim the same name, all but one get a suffix. These writes make the suffixes
    permanent. Otherwise, another user would take over the name when `user` gives it up.
    """
    account_id, _, name = user.name.partition("/")
    with context.index.snapshot() as snapshot:
        user_ids = links.name_requesters(snapshot, account_id, links.USER, name)
        conflicting = [
            find_user_by_id(snapshot, each) for each in user_ids if each != user.canonical_id
        ]
    return tuple(
        user_facts.USER_NAME.write(other.canonical_id, other.iam.name)
        for other in conflicting
        if other is not None and other.iam is not None
    )


async def move_iam_user(context: ServiceContext, user: User, path: str) -> None:
    """Changes the path of an IAM user."""
    validate_parameter("NewPath", path, PATH)
    keys = [user_facts.PATH.key(user.canonical_id)]
    await _update_user(context, user, lambda iam: msgspec.structs.replace(iam, path=path), keys)


# --- Policies
async def put_policy(context: ServiceContext, user: User, name: str, document: bytes) -> None:
    """Adds or replaces an inline policy, which takes effect with the next request.

    Raises:
        MalformedPolicyDocument: The document is invalid.
        LimitExceeded: The user's policies would exceed the total size limit.
    """
    validate_parameter("PolicyName", name, LONG_NAME)
    try:
        check_identity_policy(document)
    except MalformedPolicy as error:
        raise MalformedPolicyDocument(error.message) from error

    def with_policy(iam: IamUser) -> IamUser:
        policies = {**iam.policies, name: document}
        # Policies that regions have merged may exceed the limit, and must remain reducible.
        size_max = max(POLICIES_SIZE_BYTES_MAX, sum(map(len, iam.policies.values())))
        if sum(map(len, policies.values())) > size_max:
            raise LimitExceeded(
                f"The total size of a user's policies must not exceed {POLICIES_SIZE_BYTES_MAX} "
                "bytes."
            )
        return msgspec.structs.replace(iam, policies=policies)

    await _update_user(context, user, with_policy, [INLINE_POLICY.key(user.canonical_id, name)])


async def delete_policy(context: ServiceContext, user: User, name: str) -> None:
    """Deletes an inline policy.

    Raises:
        NoSuchEntity: The user has no policy with this name.
    """

    def without_policy(iam: IamUser) -> IamUser:
        if name not in iam.policies:
            raise NoSuchEntity(f"The user policy with name {name} cannot be found.")
        policies = {kept: document for kept, document in iam.policies.items() if kept != name}
        return msgspec.structs.replace(iam, policies=policies)

    await _update_user(context, user, without_policy)


async def attach_policy(context: ServiceContext, user: User, arn: str) -> None:
    """Attaches a managed policy to a user.

    Raises:
        NoSuchEntity: No managed policy has this ARN.
    """
    if arn not in MANAGED_POLICIES:
        raise NoSuchEntity(f"Policy {arn} does not exist or is not attachable.")

    def with_policy(iam: IamUser) -> IamUser:
        managed = tuple(dict.fromkeys((*iam.managed_policies, arn)))
        return msgspec.structs.replace(iam, managed_policies=managed)

    attachment = user_facts.ATTACHED_POLICY.key(user.canonical_id, arn)
    await _update_user(context, user, with_policy, [attachment])


async def detach_policy(context: ServiceContext, user: User, arn: str) -> None:
    """Detaches a managed policy from a user.

    Raises:
        NoSuchEntity: The policy is not attached.
    """

    def without_policy(iam: IamUser) -> IamUser:
        if arn not in iam.managed_policies:
            raise NoSuchEntity(f"Policy {arn} was not found.")
        managed = tuple(kept for kept in iam.managed_policies if kept != arn)
        return msgspec.structs.replace(iam, managed_policies=managed)

    await _update_user(context, user, without_policy)


# --- Access keys
def access_keys_of(context: ServiceContext, user: User) -> list[AccessKey]:
    """Returns the access keys of a user, ordered by ID."""
    prefix = access_key_attribute(user.name)
    with context.index.snapshot() as snapshot:
        rows = snapshot.scan(
            Table.USER_ATTRIBUTES, prefix, prefix_end(prefix), ACCESS_KEYS_MAX * _ATTEMPTS_MAX
        )
        found = [snapshot.get(Table.ACCESS_KEYS, row_key[len(prefix) :]) for row_key, _ in rows]
    return [ACCESS_KEY.decode(value) for value in found if value is not None]


async def add_access_key(context: ServiceContext, user: User) -> NewAccessKey:
    """Creates an access key for a user.

    Raises:
        LimitExceeded: The user already has two keys, which is enough for key rotation.
    """
    if len(access_keys_of(context, user)) >= ACCESS_KEYS_MAX:
        raise LimitExceeded(f"Cannot exceed quota for AccessKeysPerUser: {ACCESS_KEYS_MAX}")
    access_key = new_access_key(context)
    try:
        await commit_access_key(context, user.name, access_key, user.created_hlc)
    except NoSuchUser as error:
        raise NoSuchEntity from error
    return access_key


async def set_access_key_active(
    context: ServiceContext,
    user: User,
    access_key_id: str,
    *,
    is_active: bool,
    blocks_owner: bool = False,
) -> None:
    """Activates or deactivates an access key.

    Args:
        blocks_owner: Whether a deactivation keeps the user from activating the key again.

    Raises:
        NoSuchEntity: The user has no such key.
    """
    _check_has_key(context, user, access_key_id)
    if is_active:
        await unblock_key(context, user, access_key_id)
    elif blocks_owner:
        await block_key(context, user, access_key_id)

    def with_status(iam: IamUser) -> IamUser:
        other_key_ids = tuple(kept for kept in iam.inactive_access_key_ids if kept != access_key_id)
        inactive = other_key_ids if is_active else (*other_key_ids, access_key_id)
        return msgspec.structs.replace(iam, inactive_access_key_ids=inactive)

    status = INACTIVE_KEY.key(user.canonical_id, access_key_id)
    await _update_user(context, user, with_status, [status])


async def remove_access_key(context: ServiceContext, user: User, access_key_id: str) -> None:
    """Deletes an access key.

    Raises:
        NoSuchEntity: The user has no such key.
    """
    _check_has_key(context, user, access_key_id)
    command = DeleteAccessKey(new_commit_id(context), user.name, access_key_id)
    committed(await context.commits.commit(command))
    if user.iam is not None and access_key_id in user.iam.inactive_access_key_ids:

        def without_key(iam: IamUser) -> IamUser:
            kept = tuple(each for each in iam.inactive_access_key_ids if each != access_key_id)
            return msgspec.structs.replace(iam, inactive_access_key_ids=kept)

        await _update_user(context, user, without_key)


def _check_has_key(context: ServiceContext, user: User, access_key_id: str) -> None:
    found = context.index.read(lambda snapshot: find_access_key(snapshot, access_key_id))
    if found is None or found.user_name != user.name:
        raise NoSuchEntity(f"The Access Key with id {access_key_id} cannot be found.")


# --- Shared helpers
async def _update_user(
    context: ServiceContext,
    user: User,
    edit: Callable[[IamUser], IamUser],
    forced_keys: Collection[EntityKey] = (),
) -> None:
    """Applies an edit to the current state of a user, retrying after concurrent changes.

    Args:
        forced_keys: See `commit_user_change`.

    Raises:
        NoSuchEntity: The user no longer exists.
        ConcurrentModification: Every attempt conflicted with another change.
    """
    for _ in range(_ATTEMPTS_MAX):
        found = context.index.read(lambda snapshot: find_user_by_id(snapshot, user.canonical_id))
        if found is None or found.iam is None:
            raise NoSuchEntity
        changed = msgspec.structs.replace(found, iam=edit(found.iam))
        try:
            if await commit_user_change(context, found, changed, forced_keys):
                return
        except (NoSuchUser, NoSuchAccessKey) as error:
            raise NoSuchEntity from error
    raise ConcurrentModification


def _reject_root_name(context: ServiceContext, root_id: str, name: str) -> None:
    """Rejects `name` if the account's root user has it, because policies would be ambiguous."""
    root_name = context.index.read(lambda rows: user_name_of(context.settings, rows, root_id))
    if name.lower() == root_name.lower():
        raise EntityAlreadyExists(
            f"The name {name} is already used by the account's root user. Choose another name."
        )
