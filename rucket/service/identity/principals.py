"""Resolves users, roles, groups and managed policies by ID, for temporary credentials."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.policy.requester import Requester
from rucket.service.authorization.managed_policies import MANAGED_POLICIES
from rucket.service.identity.identities import granted_by, identity_of_role
from rucket.service.identity.users import enabled_root, requester_by_id
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.lookups import find_by_arn, find_by_name, find_record, tags_of

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable

    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.identity.identities import Policies


BUILT_IN_PREFIX = "arn:aws:iam::aws:policy/"


def cached[T](context: ServiceContext, key: Hashable, find: Callable[[Snapshot], T]) -> T:
    """Runs `find`, or returns its earlier result if no user, key or entity has changed since."""
    return context.index.read(lambda snapshot: context.identities.get(snapshot, key, find))


def resolve_user(context: ServiceContext, user_id: str) -> Requester | None:
    """Returns the user with this canonical ID, or None if the user is deleted or disabled."""
    return cached(context, ("user", user_id), lambda rows: requester_by_id(context, rows, user_id))


def resolve_role(context: ServiceContext, role_id: str) -> Requester | None:
    """Builds a `Requester` for a role, without any session details.

    Returns None if the role is missing or unusable, or if its account is disabled.
    """

    def find(snapshot: Snapshot) -> Requester | None:
        role = find_record(snapshot, role_id)
        if role is None or role.type is not RecordType.ROLE or not role.is_usable:
            return None
        root = enabled_root(context.settings, snapshot, role.root_id)
        if root is None:
            return None
        return Requester(
            role.root_id,
            role.name,
            root.display_name,
            account_id=role.account_id,
            identity=identity_of_role(context.identities, snapshot, role),
            tags=tuple(tags_of(snapshot, role_id).items()),
        )

    return cached(context, ("role", role_id), find)


def resolve_grants(
    context: ServiceContext, policy_ids: tuple[str, ...], group_ids: tuple[str, ...]
) -> Policies:
    """Returns the given managed policies and the policies of the given groups.

    An unknown ID resolves to a policy that denies everything.
    """
    return context.index.read(
        lambda snapshot: granted_by(context.identities, snapshot, policy_ids, group_ids)
    )


def find_policy_id(snapshot: Snapshot, account_id: str, name_or_arn: str) -> str | None:
    """Returns the ID of a managed policy that an account can use, or None.

    The account's own policy takes precedence over a built-in policy with the same name.
    """
    if name_or_arn in MANAGED_POLICIES:
        return name_or_arn
    if name_or_arn.startswith("arn:"):
        found = find_by_arn(snapshot, RecordType.POLICY, name_or_arn)
    else:
        found = find_by_name(snapshot, account_id, RecordType.POLICY, name_or_arn)
    if found is not None and found.account_id == account_id:
        return found.record_id
    built_in = BUILT_IN_PREFIX + name_or_arn
    return built_in if built_in in MANAGED_POLICIES else None
