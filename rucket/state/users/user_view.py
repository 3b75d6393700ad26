"""Keeps each USERS row consistent with the user's individually stored attributes. No I/O.

See `rucket.state.iam.user_facts`.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from rucket.model.entities import Entity
from rucket.model.errors import LimitExceeded, NoSuchAccessKey, NoSuchUser, UserAlreadyExists
from rucket.model.records import Register
from rucket.ports.index import Table
from rucket.state.buckets.account_quotas import sync_account_quota
from rucket.state.cluster_version import cluster_version
from rucket.state.iam.indexing import remove_records_of, supports_iam_records
from rucket.state.iam.preconditions import check_user_writes, rejection_of
from rucket.state.iam.user_facts import (
    BASELINE,
    DELETION,
    EMAIL,
    INACTIVE_KEY,
    INLINE_POLICY,
    LIMIT_KINDS,
    POLICIES_SIZE_BYTES_MAX,
    ROOT_CREATED,
    USER_KINDS,
    facts_in,
    stored_facts,
    with_facts,
)
from rucket.state.outcomes import Rejected
from rucket.state.regions.entities import find_entity, purge_entity
from rucket.state.regions.registers import RegisterKind, find_register, put_register, record_change
from rucket.state.replay_versions import FINAL_DELETIONS_VERSION
from rucket.state.rows import USER, find_access_key, find_user, find_user_name, prefix_end
from rucket.state.users.legacy_users import inferred_facts
from rucket.state.users.user_merging import (
    access_keys_of,
    delete_key_rows,
    replace_user,
    user_changed_hlc,
)
from rucket.state.users.user_names import index_user
from rucket.state.users.user_rules import remove_user

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.model.entities import EntityWrite
    from rucket.model.records import User
    from rucket.ports.index import Snapshot, Transaction


def find_user_by_id(snapshot: Snapshot, user_id: str) -> User | None:
    """Looks up a user by canonical ID."""
    name = find_user_name(snapshot, "canonical_id", user_id)
    return None if name is None else find_user(snapshot, name)


def deleted_hlc_of(snapshot: Snapshot, user_id: str) -> int:
    """Returns the timestamp at which a user with this ID was last deleted, or 0."""
    deletion = find_entity(snapshot, DELETION.key(user_id))
    return 0 if deletion is None else deletion.hlc


def deletion_of(user_id: str, account_id: str, hlc: int) -> Entity:
    """Builds the entity that records the deletion of a user at the given timestamp."""
    return Entity(DELETION.key(user_id), DELETION.codec.encode(account_id), hlc)


def is_converted(snapshot: Snapshot, user_id: str) -> bool:
    """Returns whether a user's attributes are stored individually, not just as a whole record."""
    return find_entity(snapshot, BASELINE.key(user_id)) is not None


def convert_user(user_id: str, transaction: Transaction) -> bool:
    """Converts a user from a single record to individually stored attributes.

    Returns whether a conversion was needed.
    """
    user = find_user_by_id(transaction, user_id)
    if user is None or is_converted(transaction, user_id):
        return False
    changed_hlc = user_changed_hlc(transaction, user.name)
    merge_facts(inferred_facts(transaction, user, changed_hlc), transaction)
    refresh_user(user_id, transaction)
    return True


def merge_facts(facts: Iterable[Entity], transaction: Transaction) -> list[Entity]:
    """Merges user attributes and returns those that were stored.

    The caller must then refresh the affected users.
    """
    return [
        fact
        for fact in facts
        if not is_obsolete_fact(transaction, fact)
        and USER_KINDS[fact.key.kind].merge(transaction, fact)
    ]


def is_obsolete_fact(snapshot: Snapshot, fact: Entity) -> bool:
    """Returns whether an attribute is permanently superseded, so that it need not be stored."""
    user_id = fact.key.owner
    if fact.key.kind == DELETION.number:
        return False
    deletion = find_entity(snapshot, DELETION.key(user_id))
    if deletion is not None and fact.newest_hlc <= deletion.hlc:
        return True
    if not fact.hlc:
        baseline = find_entity(snapshot, BASELINE.key(user_id))
        if baseline is not None and fact.inferred_hlc < baseline.hlc:
            return True
    if fact.key.kind == INACTIVE_KEY.number:
        # The key has since been deleted. A new key may have been created with the same ID.
        key = find_register(snapshot, RegisterKind.ACCESS_KEY, fact.key.name)
        return key is not None and key.hlc > fact.newest_hlc and (key.is_removed or fact.hlc > 0)
    return False


def is_deleted(user: User, transaction: Transaction) -> bool:
    """Returns whether a recorded deletion applies to the user.

    If `user` is an IAM user whose root user has been deleted, this also records `user` as deleted.
    """
    is_recorded = 0 < user.created_hlc <= deleted_hlc_of(transaction, user.canonical_id)
    if is_recorded and cluster_version(transaction) >= FINAL_DELETIONS_VERSION:
        return True  # A later deletion of the account must not advance the time of this deletion.
    if user.iam is not None and (root_deleted_hlc := deleted_hlc_of(transaction, user.iam.root_id)):
        root_created_hlc = ROOT_CREATED.get(transaction, user.canonical_id) or user.created_hlc
        if root_created_hlc <= root_deleted_hlc:
            deleted_hlc = max(root_deleted_hlc, user.created_hlc)
            DELETION.merge(transaction, deletion_of(user.canonical_id, "", deleted_hlc))
    deletion = find_entity(transaction, DELETION.key(user.canonical_id))
    return deletion is not None and user.created_hlc <= deletion.hlc


def refresh_user(user_id: str, transaction: Transaction) -> None:
    """Drops the obsolete attributes of a user, and updates or removes the user's rows."""
    user = find_user_by_id(transaction, user_id)
    if user is not None and is_deleted(user, transaction):
        _remove(user, transaction)
        user = None
    facts = []
    for fact in stored_facts(transaction, user_id):
        if is_obsolete_fact(transaction, fact):
            purge_entity(transaction, fact.key)
        else:
            facts.append(fact)
    if user is not None and is_converted(transaction, user_id):
        replace_user(user, with_facts(user, facts), transaction)
    index_user(user_id, transaction)
    sync_account_quota(user_id, transaction)


def _remove(user: User, transaction: Transaction) -> None:
    deleted_hlc = deleted_hlc_of(transaction, user.canonical_id)
    changed_hlc = max(deleted_hlc, user_changed_hlc(transaction, user.name))
    remove_user(user, transaction)
    put_register(transaction, RegisterKind.USER, user.name, Register(changed_hlc, is_removed=True))
    put_register(
        transaction, RegisterKind.USER_REMOVAL, user.name, Register(deleted_hlc), user.canonical_id
    )


def _remove_dependents(user_id: str, transaction: Transaction) -> None:
    """Removes the keys and IAM users of a deleted user, even if the ID has been reused."""
    user, deleted_hlc = find_user_by_id(transaction, user_id), deleted_hlc_of(transaction, user_id)
    for access_key in [] if user is None else access_keys_of(user.name, transaction):
        if (access_key.user_created_hlc or access_key.created_hlc) <= deleted_hlc:
            delete_key_rows(access_key, transaction)
    if account_id := DELETION.get(transaction, user_id):
        prefix = f"{account_id}/".encode()
        for _, value in transaction.scan(Table.USERS, prefix, prefix_end(prefix), sys.maxsize):
            refresh_user(USER.decode(value).canonical_id, transaction)
    remove_records_of(user_id, transaction, has_regions=True)


class UserView:
    """The `View` for the entity kinds in `USER_KINDS`."""

    def check(self, snapshot: Snapshot, writes: Sequence[EntityWrite]) -> Rejected | None:
        """See `View.check`."""
        if all(USER_KINDS[write.key.kind] in LIMIT_KINDS for write in writes):
            return None  # The user may come from the configuration.
        user = find_user_by_id(snapshot, writes[0].key.owner)
        if user is None:
            return Rejected(NoSuchUser.code)
        sizes = {} if user.iam is None else {n: len(text) for n, text in user.iam.policies.items()}
        size_before = sum(sizes.values())
        for write in writes:
            kind, name, value = USER_KINDS[write.key.kind], write.key.name, write.value
            if kind is INLINE_POLICY:
                sizes[name] = 0 if value is None else len(kind.codec.decode(value))
            elif kind is EMAIL and value is not None:
                email = kind.codec.decode(value).lower()
                if find_user_name(snapshot, "email", email) not in (None, user.name):
                    return Rejected(UserAlreadyExists.code, details={"email": email})
            elif kind is INACTIVE_KEY:
                access_key = find_access_key(snapshot, name)
                if access_key is None or access_key.user_name != user.name:
                    return Rejected(NoSuchAccessKey.code, details={"AccessKeyId": name})
        # Merged policies may exceed the limit, and it must remain possible to shrink them.
        if sum(sizes.values()) > max(POLICIES_SIZE_BYTES_MAX, size_before):
            message = (
                f"The policies of a user have at most {POLICIES_SIZE_BYTES_MAX} bytes together."
            )
            return Rejected(LimitExceeded.code, message)
        if user.iam is not None and supports_iam_records(snapshot):
            return rejection_of(lambda: check_user_writes(snapshot, user, writes))
        return None

    def write(self, entities: Sequence[Entity], region: str, transaction: Transaction) -> None:
        """See `View.write`."""
        user_id = entities[0].key.owner
        self.merge(entities, transaction)
        if (user := find_user_by_id(transaction, user_id)) is not None:
            record_change(transaction, region, entities[0].hlc, (RegisterKind.USER, user.name))

    def merge(self, entities: Sequence[Entity], transaction: Transaction) -> bool:
        """See `View.merge`."""
        user_id = entities[0].key.owner
        was_converted = convert_user(user_id, transaction)
        merged = merge_facts(entities, transaction)
        if merged:
            refresh_user(user_id, transaction)
        if any(fact.key.kind == DELETION.number for fact in merged):
            _remove_dependents(user_id, transaction)
        return was_converted or bool(merged)

    def problems(self, snapshot: Snapshot, entity: Entity) -> list[str]:
        """See `View.problems`."""
        user = find_user_by_id(snapshot, entity.key.owner)
        if user is None:
            return []  # Facts may arrive before their user.
        if entity.key.kind == DELETION.number and user.created_hlc <= entity.hlc:
            return [f"user {user.name} was deleted but still exists"]
        return []


def user_row_problems(snapshot: Snapshot, user: User) -> list[str]:
    """Returns the differences between a user's row and the user's individually stored attributes.

    The result is empty if the user is still stored only as a whole record.
    """
    if not is_converted(snapshot, user.canonical_id):
        return []
    row_facts = facts_in(user)
    stored = facts_in(with_facts(user, stored_facts(snapshot, user.canonical_id)))
    if not user.email:  # Another user may have had the address first.
        stored.pop(EMAIL.key(user.canonical_id), None)
    return [
        (
            f"the user's row does not match the stored attribute {USER_KINDS[key.kind].name} "
            f"{key.name}"
        ).rstrip()
        for key in {**row_facts, **stored}
        if row_facts.get(key) != stored.get(key)
    ]
