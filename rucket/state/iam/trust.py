"""Binds the principals of a trust policy to IDs. No I/O.

A new user or role therefore does not inherit trust from a deleted one with the same name, and a
renamed user remains trusted. The other principals, such as role sessions, are bound as in a bucket
policy (`rucket.state.iam.bindings`).

Source: IAM User Guide, "AWS JSON policy elements: Principal".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.policy.principal_tags import allowed_principals, rewrite_principals
from rucket.state.iam.bindings import (
    DELETED_PREFIX,
    bind_policy,
    shown_policy,
)
from rucket.state.iam.holders import arn_of_user, find_iam_user_by_id
from rucket.state.iam.kinds import TRUST_POLICY, RecordType, TrustPolicy
from rucket.state.iam.lookups import find_by_arn, find_record
from rucket.state.rows import find_user, qualified_user_name

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.ports.index import Snapshot


def bind_principals(
    snapshot: Snapshot, document: bytes, replaced: TrustPolicy | None, untagged: Collection[str]
) -> TrustPolicy:
    """Returns a valid trust policy together with the IDs of the users and roles that it allows.

    See `bind_policy` for the arguments.
    """
    principal_ids = {}
    for principal in allowed_principals(document):
        arn, name = principal.arn, principal.name
        if (role := find_by_arn(snapshot, RecordType.ROLE, arn)) is not None:
            principal_ids[arn] = role.record_id
        user = find_user(snapshot, qualified_user_name(name.account_id, name.name))
        if user is not None and arn_of_user(user) == arn:
            principal_ids[arn] = user.canonical_id
    is_comparable = replaced is not None and replaced.principal_ids == principal_ids
    old = replaced.document if replaced is not None and is_comparable else None
    stored = bind_policy(snapshot, document, old, {*untagged, *principal_ids})
    return TrustPolicy(stored, principal_ids)


def trust_policy_of(snapshot: Snapshot, role_id: str) -> bytes | None:
    """Returns a role's trust policy, with the current ARN of each principal.

    A principal that has been deleted appears as an ARN with its ID, which never matches.
    """
    trust = TRUST_POLICY.get(snapshot, role_id)
    if trust is None:
        return None
    ids = trust.principal_ids
    return rewrite_principals(
        shown_policy(snapshot, trust.document, ids),
        lambda it: _current_arn(snapshot, ids[it.text]) if it.text in ids else it.text,
    )


def _current_arn(snapshot: Snapshot, principal_id: str) -> str:
    """Returns the ARN of a user or role. After a deletion, it starts with `DELETED_PREFIX`."""
    if (user := find_iam_user_by_id(snapshot, principal_id)) is not None:
        return arn_of_user(user)
    role = find_record(snapshot, principal_id)
    return DELETED_PREFIX + principal_id if role is None else role.arn
