"""Binds the principals of a trust policy to IDs. No I/O.

A new user or role therefore does not inherit trust from a deleted one with the same name, and a
renamed user remains trusted. A principal that has no ID yet is bound to its generation
(`rucket.state.iam.generations`).

Source: IAM User Guide, "AWS JSON policy elements: Principal".
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Final

from rucket.state.iam.generations import (
    DELETED_PREFIX,
    allowed_principals,
    as_list,
    bind_generations,
    replace_principals,
    resolve_generations,
)
from rucket.state.iam.kinds import TRUST_POLICY, RecordType, TrustPolicy
from rucket.state.iam.lookups import find_by_arn, find_record
from rucket.state.rows import find_user, find_user_name, qualified_user_name

if TYPE_CHECKING:
    from rucket.model.records import User
    from rucket.ports.index import Snapshot

_USER_ARN: Final = re.compile(r"arn:aws:iam::([0-9]{12}):user/(?:.*/)?([^/]+)")


def arn_of_user(user: User) -> str:
    """Returns the ARN of an IAM user."""
    assert user.iam is not None, "only IAM users have a path"
    return f"arn:aws:iam::{user.name.partition('/')[0]}:user{user.iam.path}{user.iam.name}"


def bind_principals(snapshot: Snapshot, document: bytes, *, to_ids: bool = False) -> TrustPolicy:
    """Returns a valid trust policy together with the IDs of the users and roles that it allows.

    `to_ids` applies to the ARNs of role sessions. See `bind_generations`.
    """
    principal_ids = {}
    for principal in allowed_principals(json.loads(document)):
        for arn in as_list(principal["AWS"]):
            if (role := find_by_arn(snapshot, RecordType.ROLE, arn)) is not None:
                principal_ids[arn] = role.record_id
            elif match := _USER_ARN.fullmatch(arn):
                user = find_user(snapshot, qualified_user_name(match[1], match[2]))
                if user is not None and arn_of_user(user) == arn:
                    principal_ids[arn] = user.canonical_id
    stored = bind_generations(snapshot, document, principal_ids, to_ids=to_ids)
    return TrustPolicy(stored, principal_ids)


def trust_policy_of(snapshot: Snapshot, role_id: str) -> bytes | None:
    """Returns a role's trust policy, with the current ARN of each principal.

    A principal that has been deleted appears as an ARN with its ID, which never matches.
    """
    trust = TRUST_POLICY.get(snapshot, role_id)
    if trust is None:
        return None
    ids = trust.principal_ids
    document = resolve_generations(snapshot, trust.document, ids)
    return replace_principals(
        document, lambda arn: _current_name(snapshot, ids[arn]) if arn in ids else arn
    )


def _current_name(snapshot: Snapshot, principal_id: str) -> str:
    name = find_user_name(snapshot, "canonical_id", principal_id)
    if name is not None and (user := find_user(snapshot, name)) is not None and user.iam:
        return arn_of_user(user)
    role = find_record(snapshot, principal_id)
    return DELETED_PREFIX + principal_id if role is None else role.arn
