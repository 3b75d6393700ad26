"""Preconditions that `apply` checks before it writes to IAM users and records. No I/O.

Merged changes from other regions can exceed a quota. Writes that do not increase usage are still
accepted, so that usage can be brought back under the quota.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket.model.errors import (
    ConcurrentModification,
    DeleteConflict,
    EntityAlreadyExists,
    InvalidInput,
    LimitExceeded,
    NoSuchEntity,
    S3Error,
)
from rucket.ports.index import Table
from rucket.state.iam import kinds, links, quotas, user_facts
from rucket.state.iam.kinds import RecordType, is_built_in, values_of
from rucket.state.iam.lookups import find_by_name, find_record
from rucket.state.outcomes import Rejected
from rucket.state.rows import (
    access_key_attribute,
    find_user,
    find_user_name,
    prefix_end,
    qualified_user_name,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.entities import EntityWrite
    from rucket.model.records import User
    from rucket.ports.index import Snapshot
    from rucket.state.iam.lookups import ResolvedRecord
    from rucket.state.regions.entities import EntityKind


def rejection_of(check: Callable[[], None]) -> Rejected | None:
    """Runs a precondition check, and converts any S3 error into a `Rejected` result."""
    try:
        check()
    except S3Error as error:
        return Rejected(error.code, error.message)
    return None


class _Writes:
    """The changes that a single command makes to one user or IAM record."""

    def __init__(self, snapshot: Snapshot, owner_id: str, writes: Sequence[EntityWrite]) -> None:
        self.snapshot = snapshot
        self.owner_id = owner_id
        self._writes = writes

    def values_for[T](self, kind: EntityKind[T]) -> dict[str, T | None]:
        """Returns the values that the command writes for one entity kind, by name.

        A value of None is a deletion.
        """
        return {
            write.key.name: None if write.value is None else kind.codec.decode(write.value)
            for write in self._writes
            if write.key.kind == kind.number
        }

    def before_and_after[T](
        self, *entity_kinds: EntityKind[T]
    ) -> tuple[dict[str, T], dict[str, T]]:
        """Returns the values of the given entity kinds before and after the command, by name.

        The kinds must not share any names. Both results are empty if the command writes none of
        these kinds.
        """
        written = {
            name: value for kind in entity_kinds for name, value in self.values_for(kind).items()
        }
        before: dict[str, T] = {}
        for kind in entity_kinds if written else ():
            before |= values_of(self.snapshot, kind, self.owner_id)
        after = {name: value for name, value in (before | written).items() if value is not None}
        return before, after

    def check_count_quota(self, quota: str, count_max: int, *entity_kinds: EntityKind[Any]) -> None:
        """Checks that the command does not raise the number of values above a quota."""
        before, after = self.before_and_after(*entity_kinds)
        if len(after) > max(count_max, len(before)):
            raise LimitExceeded(f"Cannot exceed quota for {quota}: {count_max}")

    def require_deleted_values_exist(self, kind: EntityKind[Any], message: str) -> None:
        """Raises NoSuchEntity if the command deletes a nonexistent entity of this kind."""
        for name, value in self.values_for(kind).items():
            if value is None and kind.get(self.snapshot, self.owner_id, name) is None:
                raise NoSuchEntity(message)

    def require_record(self, account_id: str, record_type: RecordType, record_id: str) -> None:
        """Checks that a referenced record exists in the same account."""
        found = find_record(self.snapshot, record_id)
        if found is None or (found.account_id, found.type) != (account_id, record_type):
            raise NoSuchEntity(f"The {record_type} with ID {record_id} cannot be found.")

    def check_policies(
        self, account_id: str, attachment: EntityKind[bool], boundary: EntityKind[str]
    ) -> None:
        """Validates changes to the attached policies and the permissions boundary."""
        self.require_deleted_values_exist(attachment, "The policy is not attached.")
        self.require_deleted_values_exist(boundary, "There is no permissions boundary to delete.")
        attached = [name for name, value in self.values_for(attachment).items() if value]
        for policy_id in (*attached, *self.values_for(boundary).values()):
            if policy_id is not None and not is_built_in(policy_id):
                self.require_record(account_id, RecordType.POLICY, policy_id)


# --- Users
def check_new_user(snapshot: Snapshot, user: User, root_created_hlc: int) -> None:
    """Checks that an IAM user may be created."""
    assert user.iam is not None, "the user must be an IAM user"
    account_id = user.name.partition("/")[0]
    _require_account(snapshot, user.iam.root_id, root_created_hlc)
    if find_user(snapshot, user.name) is not None:
        raise EntityAlreadyExists(f"User with name {user.iam.name} already exists.")
    _check_account_quota(snapshot, account_id, links.USER)


def check_user_writes(snapshot: Snapshot, user: User, written: Sequence[EntityWrite]) -> None:
    """Validates changes to an IAM user's name, groups, managed policies, boundary and tags."""
    writes = _Writes(snapshot, user.canonical_id, written)
    account_id = user.name.partition("/")[0]
    if name := writes.values_for(user_facts.USER_NAME).get(""):
        other = find_user(snapshot, qualified_user_name(account_id, name))
        if other is not None and other.canonical_id != user.canonical_id:
            raise EntityAlreadyExists(f"User with name {name} already exists.")
    writes.require_deleted_values_exist(
        user_facts.MEMBERSHIP, "The user is not a member of the group."
    )
    for group_id, is_member in writes.values_for(user_facts.MEMBERSHIP).items():
        if is_member:
            writes.require_record(account_id, RecordType.GROUP, group_id)
    writes.check_policies(account_id, user_facts.USER_ATTACHMENT, user_facts.USER_BOUNDARY)
    attachments = user_facts.USER_ATTACHMENT, user_facts.ATTACHED_POLICY
    writes.check_count_quota("PoliciesPerUser", quotas.ATTACHED_POLICIES_MAX, *attachments)
    writes.check_count_quota("GroupsPerUser", quotas.GROUPS_PER_USER_MAX, user_facts.MEMBERSHIP)
    writes.check_count_quota("TagsPerEntity", quotas.TAGS_MAX, user_facts.USER_TAG)


def check_user_deletion(snapshot: Snapshot, user: User) -> None:
    """Checks that an IAM user has no access keys or policies.

    Unlike in AWS, group memberships do not prevent the deletion and are removed with the user. Ceph
    does the same, and its s3-tests rely on it.
    """
    assert user.iam is not None, "the user must be an IAM user"
    keys = access_key_attribute(user.name)
    if snapshot.scan(Table.USER_ATTRIBUTES, keys, prefix_end(keys), 1):
        raise DeleteConflict("Cannot delete entity, must delete access keys first.")
    if user.iam.policies:
        raise DeleteConflict("Cannot delete entity, must delete policies first.")
    attached = values_of(snapshot, user_facts.USER_ATTACHMENT, user.canonical_id)
    if attached or user.iam.managed_policies:
        raise DeleteConflict("Cannot delete entity, must detach all policies first.")


# --- Records
def check_record_writes(snapshot: Snapshot, written: Sequence[EntityWrite]) -> None:
    """Checks the preconditions for creating, changing or deleting an IAM record."""
    writes = _Writes(snapshot, written[0].key.owner, written)
    record: kinds.IamRecord | ResolvedRecord | None
    if creation := writes.values_for(kinds.RECORD):
        record = creation[""]
        if record is None or kinds.RECORD.entities_of(snapshot, writes.owner_id):
            raise InvalidInput("The IAM entity already exists, and cannot be created again.")
        _require_account(snapshot, record.root_id, record.root_created_hlc)
        _check_account_quota(snapshot, record.account_id, record.type)
        name: str | None = record.name
    else:
        record = find_record(snapshot, writes.owner_id)
        if record is None:
            raise NoSuchEntity("The entity was deleted while the request was in progress.")
        if writes.values_for(kinds.DELETED):
            _check_deletion(snapshot, record)
        name = writes.values_for(kinds.NAME).get("")
    other = find_by_name(snapshot, record.account_id, record.type, name) if name else None
    if other is not None and other.record_id != writes.owner_id:
        raise EntityAlreadyExists(f"The {record.type} with name {name} already exists.")
    writes.check_policies(record.account_id, kinds.ATTACHMENT, kinds.BOUNDARY)
    quota = f"PoliciesPer{record.type.title()}"
    writes.check_count_quota(quota, quotas.ATTACHED_POLICIES_MAX, kinds.ATTACHMENT)
    writes.check_count_quota("TagsPerEntity", quotas.TAGS_MAX, kinds.TAG)
    writes.check_count_quota(
        "ClientIdsPerOpenIdConnectProvider", quotas.CLIENT_IDS_MAX, kinds.CLIENT_ID
    )
    _check_inline_policies(writes, record.type)
    _check_versions(writes)


def _check_inline_policies(writes: _Writes, record_type: RecordType) -> None:
    writes.require_deleted_values_exist(
        kinds.INLINE_POLICY, f"The {record_type} has no policy with this name."
    )
    size_before, size = (
        sum(map(quotas.policy_size, documents.values()))
        for documents in writes.before_and_after(kinds.INLINE_POLICY)
    )
    size_max = quotas.INLINE_SIZE_MAX.get(record_type, 0)
    if size > max(size_max, size_before):
        raise LimitExceeded(
            f"The inline policies of a {record_type} may total at most {size_max} characters."
        )


def _check_versions(writes: _Writes) -> None:
    written, new_default = (
        writes.values_for(kinds.POLICY_VERSION),
        writes.values_for(kinds.DEFAULT_VERSION).get(""),
    )
    if not written and new_default is None:
        return
    snapshot, policy_id = writes.snapshot, writes.owner_id
    default = kinds.DEFAULT_VERSION.get(snapshot, policy_id)
    if default is not None and written.get(default.name, default) is None:
        raise DeleteConflict("Cannot delete the default version of a policy.")
    writes.require_deleted_values_exist(kinds.POLICY_VERSION, "The policy version does not exist.")
    writes.check_count_quota("VersionsPerPolicy", quotas.VERSIONS_MAX, kinds.POLICY_VERSION)
    newest = newest_version_number(snapshot, policy_id)
    if any(version is not None and version.number <= newest for version in written.values()):
        raise ConcurrentModification(
            "Another request has created a version of this policy. Try again."
        )
    if new_default is None or new_default in (default, *written.values()):
        return
    if kinds.POLICY_VERSION.get(snapshot, policy_id, new_default.name) is None:
        raise NoSuchEntity("The policy version does not exist.")


def newest_version_number(snapshot: Snapshot, policy_id: str) -> int:
    """Returns the highest version number that a policy has had, or 0."""
    names = [each.key.name for each in kinds.POLICY_VERSION.entities_of(snapshot, policy_id)]
    numbers = [name.partition(".")[0] for name in names]
    return max((int(number) for number in numbers if number.isdecimal()), default=0)


def _check_deletion(snapshot: Snapshot, found: ResolvedRecord) -> None:
    def has_links(relation: str) -> bool:
        return bool(links.link_count(snapshot, found.account_id, relation, found.record_id))

    if has_links(links.MEMBER):
        raise DeleteConflict("Cannot delete entity, must remove users from group first.")
    if has_links(links.ATTACHED):
        raise DeleteConflict("Cannot delete a policy attached to entities.")
    if has_links(links.BOUNDED):
        raise DeleteConflict("Cannot delete a policy that is used as a permissions boundary.")
    if values_of(snapshot, kinds.INLINE_POLICY, found.record_id):
        raise DeleteConflict("Cannot delete entity, must delete policies first.")
    if values_of(snapshot, kinds.ATTACHMENT, found.record_id):
        raise DeleteConflict("Cannot delete entity, must detach all policies first.")
    default = kinds.DEFAULT_VERSION.get(snapshot, found.record_id)
    versions = values_of(snapshot, kinds.POLICY_VERSION, found.record_id)
    if any(version != default for version in versions.values()):
        raise DeleteConflict("Cannot delete a policy, must delete its non-default versions first.")


def _require_account(snapshot: Snapshot, root_id: str, root_created_hlc: int) -> None:
    """Checks that a stored root user has not been deleted or replaced since it was read."""
    name = find_user_name(snapshot, "canonical_id", root_id)
    root = None if name is None else find_user(snapshot, name)
    if root_created_hlc and (root is None or root.created_hlc != root_created_hlc):
        raise NoSuchEntity("The account was deleted while the request was in progress.")


def _check_account_quota(snapshot: Snapshot, account_id: str, owner_type: str) -> None:
    count_max = quotas.PER_ACCOUNT_MAX[owner_type]
    if links.type_count(snapshot, account_id, owner_type) >= count_max:
        raise LimitExceeded(
            f"An account may have at most {count_max} entities of type {owner_type}."
        )
