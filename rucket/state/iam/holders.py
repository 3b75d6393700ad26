"""Finds the user or role that has a name. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rucket.state.iam.indexing import requested_user_name
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.lookups import find_by_name
from rucket.state.rows import find_user, find_user_name, qualified_user_name

if TYPE_CHECKING:
    from rucket.model.records import User
    from rucket.policy.principal_tags import Name
    from rucket.ports.index import Snapshot


class Holder(NamedTuple):
    """An IAM user or role, and the time at which it got its name."""

    holder_id: str
    named_hlc: int


def find_holder(snapshot: Snapshot, name: Name) -> Holder | None:
    """Looks up an IAM user or role by name, ignoring case."""
    if name.type == RecordType.ROLE:
        role = find_by_name(snapshot, name.account_id, RecordType.ROLE, name.name)
        return None if role is None else Holder(role.record_id, role.named_hlc)
    user = find_user(snapshot, qualified_user_name(name.account_id, name.name))
    if user is None:
        return None
    return Holder(user.canonical_id, requested_user_name(snapshot, user)[1])


def requested_name_of(snapshot: Snapshot, user_id: str) -> tuple[str, int] | None:
    """Returns `requested_user_name` for the IAM user with this ID, or None."""
    user = find_iam_user_by_id(snapshot, user_id)
    return None if user is None else requested_user_name(snapshot, user)


def find_iam_user_by_id(snapshot: Snapshot, user_id: str) -> User | None:
    """Returns the IAM user with this ID, or None."""
    name = find_user_name(snapshot, "canonical_id", user_id)
    user = None if name is None else find_user(snapshot, name)
    return user if user is not None and user.iam is not None else None


def arn_of_user(user: User) -> str:
    """Returns the ARN of an IAM user."""
    assert user.iam is not None, "only IAM users have a path"
    return f"arn:aws:iam::{user.name.partition('/')[0]}:user{user.iam.path}{user.iam.name}"
