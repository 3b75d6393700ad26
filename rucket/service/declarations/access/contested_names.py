"""Finds the declared names that identities from two regions claim.

The earlier claim wins the name, and the other identity is renamed. The name then no longer shows
which identity the declaration meant, so only a user's access key can identify it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.state.iam.holders import find_iam_user_by_id
from rucket.state.iam.links import USER, name_requesters
from rucket.state.rows import find_access_key

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.ports.index import Snapshot


def is_contested(snapshot: Snapshot, account_id: str, owner_type: str, name: str) -> bool:
    """Returns whether several users, groups or policies claim a name."""
    return len(name_requesters(snapshot, account_id, owner_type, name)) > 1


def current_user_name(
    snapshot: Snapshot, account_id: str, name: str, key_ids: Iterable[str]
) -> str | None:
    """Returns the name that a declared user has now, or None if none of the keys identifies it."""
    user_ids = name_requesters(snapshot, account_id, USER, name)
    if len(user_ids) <= 1:
        return name
    users = {it.name: it for each in user_ids if (it := find_iam_user_by_id(snapshot, each))}
    for key_id in key_ids:
        key = find_access_key(snapshot, key_id)
        if key is not None and (user := users.get(key.user_name)) and user.iam is not None:
            return user.iam.name
    return None
