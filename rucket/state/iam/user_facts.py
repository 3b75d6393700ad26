"""The entity kinds that describe a user. No I/O.

Each mutable attribute of a user is a separate entity that is owned by the user's canonical ID. The
code calls these attributes *facts*. The row in USERS is derived from them
(`rucket.state.users.user_view`), so that authentication reads a single row.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import msgspec

from rucket.model.buckets.quotas import BucketQuota
from rucket.model.buckets.rate_limits import RateLimits
from rucket.model.entities import EntityWrite
from rucket.state.iam.kinds import Tag, iam_kind
from rucket.state.regions.entities import (
    EntityKind,
    always,
    is_denial,
    latest_or_deleted,
    latest_or_present,
    never,
)
from rucket.state.replay_versions import TENANT_LIMITS_VERSION
from rucket.state.rows import Codec

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.model.entities import Entity, EntityKey
    from rucket.model.records import User
    from rucket.ports.index import Snapshot


POLICIES_SIZE_BYTES_MAX: Final = 20 * 1024
"""The limit on the total size of a user's inline policies. AWS allows 2,048 characters."""

_USER: Final = "user_id"
_FLAG: Final = Codec(bool)
_TEXT: Final = Codec(str)

BASELINE: Final = EntityKind(1, "user-baseline", (_USER,), _FLAG, latest_or_present)
"""Marks a user whose attributes are stored as separate entities.

The timestamp is the user's creation time, or the time of the newest whole user record from which
attributes were inferred.
"""

DELETION: Final = EntityKind(2, "user-deletion", (_USER,), _TEXT, latest_or_present)
"""Marks the deletion of any user with this ID who was created at or before the marker's timestamp.

The user's keys and IAM users are deleted too. The value is the user's account ID, which is empty
for an IAM user.
"""

ROOT_CREATED: Final = EntityKind(3, "user-root-created", (_USER,), Codec(int), latest_or_present)
"""The creation time of the root user in an IAM user's account.

A root user can be deleted and recreated with the same ID, and the new root user must not inherit
IAM users.
"""

DISPLAY_NAME: Final = EntityKind(4, "user-display-name", (_USER,), _TEXT, latest_or_present)
EMAIL: Final = EntityKind(5, "user-email", (_USER,), _TEXT, latest_or_deleted)
DISABLED: Final = EntityKind(
    6, "user-disabled", (_USER,), _FLAG, latest_or_present, repeat_rule=bool
)
PATH: Final = EntityKind(7, "user-path", (_USER,), _TEXT, latest_or_present)
INLINE_POLICY: Final = EntityKind(
    8,
    "user-inline-policy",
    (_USER, "policy_name"),
    Codec(bytes),
    latest_or_deleted,
    repeat_rule=is_denial,
)
ATTACHED_POLICY: Final = EntityKind(
    9, "user-attached-policy", (_USER, "policy_arn"), _FLAG, latest_or_deleted
)
INACTIVE_KEY: Final = EntityKind(
    10, "user-inactive-key", (_USER, "access_key_id"), _FLAG, latest_or_present, repeat_rule=bool
)

USER_NAME: Final = iam_kind(40, "user-name", (_USER,), str, latest_or_present, repeat_rule=always)
"""The name that was requested for an IAM user (`rucket.state.users.user_names`)."""

USER_BOUNDARY: Final = iam_kind(41, "user-boundary", (_USER,), str, latest_or_present)
USER_TAG: Final = iam_kind(42, "user-tag", (_USER, "tag_key"), Tag, repeat_rule=never)
USER_ATTACHMENT: Final = iam_kind(43, "user-attachment", (_USER, "policy_id"), bool)
"""Attaches a customer managed policy to a user. Built-in policies use `ATTACHED_POLICY`."""

MEMBERSHIP: Final = iam_kind(44, "user-membership", (_USER, "group_id"), bool)


def _limit_kind[T](number: int, name: str, value_type: type[T]) -> EntityKind[T]:
    codec, version = Codec(value_type), TENANT_LIMITS_VERSION
    return EntityKind(number, name, (_USER,), codec, latest_or_present, version, repeat_rule=always)


USER_RATE_LIMITS: Final = _limit_kind(120, "user-rate-limits", RateLimits)
ACCOUNT_RATE_LIMITS: Final = _limit_kind(121, "account-rate-limits", RateLimits)
ACCOUNT_QUOTA: Final = _limit_kind(122, "account-quota", BucketQuota)

LIMIT_KINDS: Final[tuple[EntityKind[Any], ...]] = (
    USER_RATE_LIMITS,
    ACCOUNT_RATE_LIMITS,
    ACCOUNT_QUOTA,
)
"""The limits that an operator sets. An account's limits belong to the account's root user.

A user from the configuration has no row in USERS, but can have these attributes.
"""

USER_KINDS: Final[dict[int, EntityKind[Any]]] = {
    kind.number: kind
    for kind in (
        BASELINE,
        DELETION,
        ROOT_CREATED,
        DISPLAY_NAME,
        EMAIL,
        DISABLED,
        PATH,
        INLINE_POLICY,
        ATTACHED_POLICY,
        INACTIVE_KEY,
        USER_NAME,
        USER_BOUNDARY,
        USER_TAG,
        USER_ATTACHMENT,
        MEMBERSHIP,
    )
} | {kind.number: kind for kind in LIMIT_KINDS}


def stored_facts(snapshot: Snapshot, user_id: str) -> list[Entity]:
    """Returns all stored attributes of a user, including tombstones."""
    return [fact for kind in USER_KINDS.values() for fact in kind.entities_of(snapshot, user_id)]


def facts_in(user: User) -> dict[EntityKey, bytes | None]:
    """Splits a whole user record into individual attributes. Unset attributes are omitted."""
    user_id, iam = user.canonical_id, user.iam
    writes = [DISPLAY_NAME.write(user_id, user.display_name)]
    if user.email:
        writes.append(EMAIL.write(user_id, user.email))
    if user.is_disabled:
        writes.append(DISABLED.write(user_id, value=True))
    if iam is not None:
        writes.append(PATH.write(user_id, iam.path))
        writes += [INLINE_POLICY.write(user_id, text, name) for name, text in iam.policies.items()]
        writes += [
            kind.write(user_id, value=True, name=name)
            for kind, names in (
                (ATTACHED_POLICY, iam.managed_policies),
                (INACTIVE_KEY, iam.inactive_access_key_ids),
            )
            for name in names
        ]
    return {write.key: write.value for write in writes}


def writes_between(
    before: User | None, after: User, forced_keys: Collection[EntityKey] = ()
) -> tuple[EntityWrite, ...]:
    """Returns the attribute writes that turn the old record of a user into the new record.

    Args:
        forced_keys: The attributes to write even if they are unchanged. Setting a restriction again
            must override an earlier change that has not yet arrived from another region.
    """
    old, new = {} if before is None else facts_in(before), facts_in(after)
    return tuple(
        EntityWrite(key, new.get(key))
        for key in {**old, **new}
        if old.get(key) != new.get(key) or key in forced_keys
    )


def with_facts(user: User, facts: Sequence[Entity]) -> User:
    """Returns a copy of a user's record with the given attributes applied."""
    values: dict[int, dict[str, Any]] = {number: {} for number in USER_KINDS}
    for fact in sorted(facts, key=lambda each: each.newest_hlc):
        if fact.value is not None:
            values[fact.key.kind][fact.key.name] = USER_KINDS[fact.key.kind].codec.decode(
                fact.value
            )
    iam = user.iam
    if iam is not None:
        iam = msgspec.structs.replace(
            iam,
            path=values[PATH.number].get("", iam.path),
            policies=values[INLINE_POLICY.number],
            managed_policies=tuple(values[ATTACHED_POLICY.number]),
            inactive_access_key_ids=tuple(values[INACTIVE_KEY.number]),
            changed_hlc=max((fact.newest_hlc for fact in facts), default=0),
        )
    return msgspec.structs.replace(
        user,
        display_name=values[DISPLAY_NAME.number].get("", user.display_name),
        email=values[EMAIL.number].get("", ""),
        is_disabled=bool(values[DISABLED.number]),
        iam=iam,
    )
