"""Binds the principals of a trust policy to IDs. No I/O.

A new user or role therefore does not inherit trust from a deleted one with the same name, and a
renamed user remains trusted.

Source: IAM User Guide, "AWS JSON policy elements: Principal".
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final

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


def bind_principals(snapshot: Snapshot, document: bytes) -> TrustPolicy:
    """Returns a valid trust policy together with the IDs of the users and roles that it allows."""
    principal_ids = {}
    for principal in _allowed_principals(json.loads(document)):
        for arn in _as_list(principal["AWS"]):
            if (role := find_by_arn(snapshot, RecordType.ROLE, arn)) is not None:
                principal_ids[arn] = role.record_id
            elif match := _USER_ARN.fullmatch(arn):
                user = find_user(snapshot, qualified_user_name(match[1], match[2]))
                if user is not None and arn_of_user(user) == arn:
                    principal_ids[arn] = user.canonical_id
    return TrustPolicy(document, principal_ids)


def trust_policy_of(snapshot: Snapshot, role_id: str) -> bytes | None:
    """Returns a role's trust policy, with the current ARN of each principal.

    A principal that has been deleted appears as an ARN with its ID, which never matches.
    """
    trust = TRUST_POLICY.get(snapshot, role_id)
    if trust is None:
        return None
    changed = {
        arn: current
        for arn, principal_id in trust.principal_ids.items()
        if (current := _current_name(snapshot, principal_id)) != arn
    }
    if not changed:
        return trust.document
    policy = json.loads(trust.document)
    for principal in _allowed_principals(policy):
        names = [changed.get(name, name) for name in _as_list(principal["AWS"])]
        principal["AWS"] = names if isinstance(principal["AWS"], list) else names[0]
    return json.dumps(policy).encode()


def _current_name(snapshot: Snapshot, principal_id: str) -> str:
    name = find_user_name(snapshot, "canonical_id", principal_id)
    if name is not None and (user := find_user(snapshot, name)) is not None and user.iam:
        return arn_of_user(user)
    role = find_record(snapshot, principal_id)
    return f"arn:aws:iam::aws:deleted/{principal_id}" if role is None else role.arn


def _allowed_principals(policy: dict[str, Any]) -> list[dict[str, Any]]:
    """Returns the principals of Allow statements.

    Deny statements are not bound to IDs, so they continue to match by name.
    """
    return [
        statement["Principal"]
        for statement in _as_list(policy["Statement"])
        if statement.get("Effect") == "Allow"
        and isinstance(statement.get("Principal"), dict)
        and "AWS" in statement["Principal"]
    ]


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]
