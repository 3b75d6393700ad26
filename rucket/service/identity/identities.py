"""Collects the policies of an IAM user or role into an `Identity`.

Regions replicate records independently, so a referenced record may be missing. A missing record
never results in additional permissions:

- A group or policy that has not arrived yet denies everything until it arrives.
- A deleted group or policy keeps only its Deny statements.
- A permissions boundary that is missing for either reason denies everything.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from rucket.policy.principal_tags import Name
from rucket.policy.requester import Identity, NamedPolicy
from rucket.service.authorization.managed_policies import DENY_ALL, MANAGED_POLICIES
from rucket.state.declarations import chosen_limit
from rucket.state.iam import kinds
from rucket.state.iam.holders import Holder, requested_name_of
from rucket.state.iam.kinds import is_built_in, values_of
from rucket.state.iam.legacy_grants import legacy_digest
from rucket.state.iam.lookups import find_record, find_referenced
from rucket.state.iam.user_facts import MEMBERSHIP, USER_ATTACHMENT, USER_BOUNDARY

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.records import IamUser
    from rucket.ports.index import Snapshot
    from rucket.service.authorization_cache import AuthorizationCache
    from rucket.state.iam.lookups import ResolvedRecord

Policies = tuple[NamedPolicy, ...]


def identity_of_user(
    cache: AuthorizationCache, snapshot: Snapshot, user_id: str, iam: IamUser, account_id: str = ""
) -> Identity:
    """Builds the `Identity` of an IAM user, including the policies of the user's groups.

    Args:
        account_id: Required if the result will be evaluated against a bucket policy.
    """
    inline = [NamedPolicy(f"user/{iam.name}/{name}", text) for name, text in iam.policies.items()]
    policy_ids = *iam.managed_policies, *values_of(snapshot, USER_ATTACHMENT, user_id)
    group_ids = tuple(values_of(snapshot, MEMBERSHIP, user_id))
    if (limit := chosen_limit(snapshot, user_id)) is not None:
        inline, policy_ids, group_ids = [], limit.policy_ids, limit.group_ids
    granted = granted_by(cache, snapshot, policy_ids, group_ids)
    boundary = _boundary(cache, snapshot, USER_BOUNDARY.get(snapshot, user_id))
    requested, named_hlc = requested_name_of(snapshot, user_id) or (iam.name, 0)
    name, holder = Name(account_id, "user", iam.name), Holder(user_id, named_hlc)
    return Identity(
        user_id,
        iam.path,
        (*inline, *granted),
        boundary,
        legacy_digest=legacy_digest(snapshot, name, holder),
        lost_name="" if requested == iam.name else requested,
    )


def identity_of_role(
    cache: AuthorizationCache, snapshot: Snapshot, role: ResolvedRecord
) -> Identity:
    """Builds the `Identity` of a role, including the role's policies."""
    boundary = _boundary(cache, snapshot, kinds.BOUNDARY.get(snapshot, role.record_id))
    policies = _record_policies(cache, snapshot, role)
    name, holder = (
        Name(role.account_id, "role", role.name),
        Holder(role.record_id, role.named_hlc),
    )
    digest = legacy_digest(snapshot, name, holder)
    return Identity(
        role.record_id, role.path, policies, boundary, is_role=True, legacy_digest=digest
    )


def granted_by(
    cache: AuthorizationCache,
    snapshot: Snapshot,
    policy_ids: Iterable[str],
    group_ids: Iterable[str] = (),
) -> Policies:
    """Returns the given managed policies and then the given groups' policies, without
    duplicates.
    """
    policies = [
        each for policy_id in policy_ids for each in _managed_policy(cache, snapshot, policy_id)
    ]
    policies += [
        each for group_id in group_ids for each in _group_policies(cache, snapshot, group_id)
    ]
    return tuple(dict.fromkeys(policies))


def suspended_policies(
    cache: AuthorizationCache, snapshot: Snapshot, group_ids: Iterable[str]
) -> Policies:
    """Returns the policies that would take effect if any disabled groups were enabled.

    Only the groups in `group_ids` are considered.
    """
    disabled = [each for each in group_ids if kinds.GROUP_DISABLED.get(snapshot, each)]
    groups = [group for each in disabled if (group := find_record(snapshot, each)) is not None]
    return tuple(policy for group in groups for policy in _record_policies(cache, snapshot, group))


def document_of(snapshot: Snapshot, policy_id: str) -> bytes | None:
    """Returns the default version of a managed policy, or None if the policy is unknown."""
    if is_built_in(policy_id):
        return MANAGED_POLICIES.get(policy_id)
    version = kinds.DEFAULT_VERSION.get(snapshot, policy_id)
    return None if version is None else version.document


def _managed_policy(cache: AuthorizationCache, snapshot: Snapshot, policy_id: str) -> Policies:
    if is_built_in(policy_id):
        return (NamedPolicy(policy_id, MANAGED_POLICIES.get(policy_id, DENY_ALL)),)

    def find(snapshot: Snapshot) -> Policies:
        found, document = find_referenced(snapshot, policy_id), document_of(snapshot, policy_id)
        if found is None or document is None:
            return (NamedPolicy(f"policy/{policy_id}", DENY_ALL),)
        limit = chosen_limit(snapshot, policy_id)
        policies = (NamedPolicy(found.arn, document if limit is None else limit.document),)
        return _denials_of(policies) if found.is_deleted else policies

    return cache.get(snapshot, ("policy", policy_id), find)


def _group_policies(cache: AuthorizationCache, snapshot: Snapshot, group_id: str) -> Policies:
    def find(snapshot: Snapshot) -> Policies:
        group = find_referenced(snapshot, group_id)
        if group is None:
            return (NamedPolicy(f"group/{group_id}", DENY_ALL),)
        policies = _record_policies(cache, snapshot, group)
        is_inactive = group.is_deleted or kinds.GROUP_DISABLED.get(snapshot, group_id)
        return _denials_of(policies) if is_inactive else policies

    return cache.get(snapshot, ("group", group_id), find)


def _record_policies(
    cache: AuthorizationCache, snapshot: Snapshot, found: ResolvedRecord
) -> Policies:
    if (limit := chosen_limit(snapshot, found.record_id)) is not None:
        return granted_by(cache, snapshot, limit.policy_ids)
    inline = [
        NamedPolicy(f"{found.type}/{found.name}/{name}", document)
        for name, document in values_of(snapshot, kinds.INLINE_POLICY, found.record_id).items()
    ]
    policy_ids = values_of(snapshot, kinds.ATTACHMENT, found.record_id)
    return *inline, *granted_by(cache, snapshot, policy_ids)


def _boundary(
    cache: AuthorizationCache, snapshot: Snapshot, policy_id: str | None
) -> NamedPolicy | None:
    if policy_id is None:
        return None
    if not is_built_in(policy_id) and find_record(snapshot, policy_id) is None:
        return NamedPolicy(f"policy/{policy_id}", DENY_ALL)
    return _managed_policy(cache, snapshot, policy_id)[0]


def _denials_of(policies: Policies) -> Policies:
    """Returns the policies without their Allow statements."""
    deny_only = []
    for policy in policies:
        parsed = json.loads(policy.document)
        statements = parsed["Statement"]
        statements = statements if isinstance(statements, list) else [statements]
        if denials := [each for each in statements if each["Effect"] != "Allow"]:
            document = json.dumps({**parsed, "Statement": denials}).encode()
            deny_only.append(NamedPolicy(policy.source, document))
    return tuple(deny_only)
