"""Applies user and access key commands according to the cluster version. No I/O.

Before version 4, a user is a single record (`rucket.state.users.user_rules`,
`rucket.state.users.user_merging`). From version 4, these commands also maintain each attribute of
the user as a separate entity (`rucket.state.iam.user_facts`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.entities import Entity
from rucket.model.errors import LimitExceeded, NoSuchUser
from rucket.model.records import Register
from rucket.state.buckets.account_quotas import sync_account_quota
from rucket.state.iam.indexing import remove_records_of, supports_iam_records
from rucket.state.iam.quotas import ACCESS_KEYS_MAX
from rucket.state.iam.user_facts import (
    BASELINE,
    DELETION,
    INACTIVE_KEY,
    ROOT_CREATED,
    USER_NAME,
    facts_in,
    stored_facts,
    writes_between,
)
from rucket.state.outcomes import Committed, Conflicted, Outcome, Rejected
from rucket.state.regions.entities import purge_entity, supports_entities
from rucket.state.regions.registers import (
    RegisterKind,
    find_register,
    put_register,
    recorded_changes,
)
from rucket.state.rows import find_access_key, find_user
from rucket.state.rules.entity_rules import UNSTORABLE, are_storable, merge_all
from rucket.state.users import user_merging, user_rules
from rucket.state.users.legacy_users import inferred_facts, without_receipts
from rucket.state.users.user_names import index_user, with_fallback_name
from rucket.state.users.user_view import (
    convert_user,
    deleted_hlc_of,
    deletion_of,
    find_user_by_id,
    is_converted,
    is_deleted,
    merge_facts,
    refresh_user,
)

if TYPE_CHECKING:
    from rucket.model.records import User
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import (
        DeleteAccessKey,
        DeleteUser,
        MergeAccessKey,
        MergeUser,
        PutAccessKey,
        PutUser,
    )

_RESENT: Final = "resent"
"""The value of `Register.detail` that marks a merged user for resending to other regions."""


def put_user(command: PutUser, hlc: int, transaction: Transaction) -> Outcome:
    """Creates or replaces a user, and writes the attributes that have changed."""
    if not supports_entities(transaction):
        return user_rules.put_user(command, hlc, transaction)
    before = find_user(transaction, command.user.name)
    before_hlc = user_merging.user_changed_hlc(transaction, command.user.name)
    outcome = user_rules.put_user(command, hlc, transaction)
    if not isinstance(outcome, Committed):
        return outcome
    user, user_id = without_receipts(command.user)[0], command.user.canonical_id
    if before is not None and before.canonical_id != user_id:
        _purge_facts(before.canonical_id, transaction)
        index_user(before.canonical_id, transaction)
        before = None
    if before is not None and not is_converted(transaction, user_id):
        merge_facts(inferred_facts(transaction, before, before_hlc), transaction)
    writes = list(writes_between(None if before is None else without_receipts(before)[0], user))
    if before is None:
        _purge_facts(user_id, transaction)
        writes.append(BASELINE.write(user_id, value=True))
        root = None if user.iam is None else find_user_by_id(transaction, user.iam.root_id)
        if root is not None:
            writes.append(ROOT_CREATED.write(user_id, root.created_hlc))
    merge_facts([Entity(write.key, write.value, hlc) for write in writes], transaction)
    refresh_user(user_id, transaction)
    return outcome


def delete_user(command: DeleteUser, hlc: int, transaction: Transaction) -> Outcome:
    """Deletes a user and their attributes. With multiple regions, a deletion marker is kept."""
    user = find_user(transaction, command.name)
    outcome = user_rules.delete_user(command, hlc, transaction)
    if user is not None and isinstance(outcome, Committed) and supports_entities(transaction):
        _purge_facts(user.canonical_id, transaction)
        if command.region:
            DELETION.merge(transaction, deletion_of(user.canonical_id, user.account_id, hlc))
        index_user(user.canonical_id, transaction)
        remove_records_of(user.canonical_id, transaction, has_regions=bool(command.region))
    return outcome


def _purge_facts(user_id: str, transaction: Transaction) -> None:
    for fact in stored_facts(transaction, user_id):
        if fact.key.kind != DELETION.number:
            purge_entity(transaction, fact.key)
    sync_account_quota(user_id, transaction)


def put_access_key(command: PutAccessKey, hlc: int, transaction: Transaction) -> Outcome:
    """Creates an access key.

    The key records its user's creation time, in case the user ID is later reused. Commands from the
    IAM API also include that time. In cluster version 5 and later, `apply` rejects such a command
    if it would exceed IAM's key quota or if the user name now belongs to a different user.
    """
    user = find_user(transaction, command.access_key.user_name)
    expected_hlc = command.access_key.user_created_hlc
    if expected_hlc and user is not None and supports_iam_records(transaction):
        if user.created_hlc != expected_hlc:
            return Rejected(NoSuchUser.code, details={"UserName": user.name})
        if len(user_merging.access_keys_of(user.name, transaction)) >= ACCESS_KEYS_MAX:
            message = f"Cannot exceed quota for AccessKeysPerUser: {ACCESS_KEYS_MAX}"
            return Rejected(LimitExceeded.code, message)
    created_hlc = user.created_hlc if user is not None and supports_entities(transaction) else 0
    access_key = msgspec.structs.replace(command.access_key, user_created_hlc=created_hlc)
    command = msgspec.structs.replace(command, access_key=access_key)
    return user_rules.put_access_key(command, hlc, transaction)


def delete_access_key(command: DeleteAccessKey, hlc: int, transaction: Transaction) -> Outcome:
    """Deletes an access key together with its active or inactive status."""
    outcome = user_rules.delete_access_key(command, hlc, transaction)
    user = find_user(transaction, command.user_name)
    if user is not None and isinstance(outcome, Committed) and supports_entities(transaction):
        convert_user(user.canonical_id, transaction)
        purge_entity(transaction, INACTIVE_KEY.key(user.canonical_id, command.access_key_id))
        refresh_user(user.canonical_id, transaction)
    return outcome


def merge_access_key(command: MergeAccessKey, hlc: int, transaction: Transaction) -> Outcome:
    """Merges an access key. A deleted user's key is dropped, even if the user ID was reused."""
    access_key = command.access_key
    if not supports_entities(transaction):
        if access_key is not None:
            access_key = msgspec.structs.replace(access_key, user_created_hlc=0)
        command = msgspec.structs.replace(command, access_key=access_key)
        return user_merging.merge_access_key(command, hlc, transaction)
    before = find_access_key(transaction, command.access_key_id)
    if access_key is not None and before is None:
        # A full sync can send a new key before the log sends the creation of the key's user. The
        # log then repeats the key, so the key must not be recorded as merged.
        owner = find_user_by_id(transaction, command.canonical_id)
        if owner is None or owner.created_hlc < access_key.user_created_hlc:
            return Committed(hlc, existed=True)
    outcome = user_merging.merge_access_key(command, hlc, transaction)
    if not isinstance(outcome, Committed) or outcome.existed:
        return outcome
    deleted_hlc = deleted_hlc_of(transaction, command.canonical_id)
    after = find_access_key(transaction, command.access_key_id)
    if after is not None and 0 < (after.user_created_hlc or after.created_hlc) <= deleted_hlc:
        user_merging.delete_key_rows(after, transaction)
    if before is not None and (user := find_user(transaction, before.user_name)) is not None:
        refresh_user(user.canonical_id, transaction)
    return outcome


def merge_user(command: MergeUser, hlc: int, transaction: Transaction) -> Outcome:
    """Merges a user from another region, including attributes and any recorded deletions."""
    if not supports_entities(transaction):
        return user_merging.merge_user(command, hlc, transaction)
    if not are_storable(transaction, command.facts):
        return UNSTORABLE
    if _newest_hlc(command) >= hlc:
        return Conflicted()
    has_changed = False
    # Both users must be converted before a name conflict renames either user.
    if (same_name_user := find_user(transaction, command.name)) is not None:
        has_changed |= convert_user(same_name_user.canonical_id, transaction)
    if command.user is not None:
        has_changed |= convert_user(command.user.canonical_id, transaction)
    has_changed |= merge_all(
        [*_legacy_deletions(transaction, command), *command.facts], transaction
    )
    for user_id, removed_hlc in command.removed.items():
        has_changed |= user_merging.record_user_deletion(
            command.name, user_id, removed_hlc, transaction
        )
    if command.user is None:
        has_changed |= _record_absence(
            command, hlc, transaction, was_present=same_name_user is not None
        )
    else:
        has_changed |= _merge_record(
            command, command.user, hlc, transaction, has_changed=has_changed
        )
    return Committed(hlc, existed=not has_changed)


def _newest_hlc(command: MergeUser) -> int:
    timestamps = [command.changed_hlc, *command.removed.values()]
    timestamps += [fact.newest_hlc for fact in command.facts]
    if command.user is not None:
        timestamps += [command.user.created_hlc, user_rules.changed_hlc_of(command.user)]
    return max(timestamps)


def _legacy_deletions(snapshot: Snapshot, command: MergeUser) -> list[Entity]:
    """Returns the user deletions that an earlier cluster version recorded only in registers.

    Earlier versions could resurrect a deleted user, who may now be active again. A region keeps a
    resurrected user if it already has that user or never applied the deletion.
    """
    known = recorded_changes(snapshot, RegisterKind.USER_REMOVAL, command.name)
    remote, deletions = command.user, []
    for user_id in {**known, **command.removed}:
        local, known_hlc = find_user_by_id(snapshot, user_id), known.get(user_id, 0)
        removed_hlc = max(known_hlc, command.removed.get(user_id, 0))
        if removed_hlc <= deleted_hlc_of(snapshot, user_id):
            continue
        is_remote_user = remote is not None and remote.canonical_id == user_id
        is_resurrected_remotely = (
            remote is not None and is_remote_user and remote.created_hlc <= removed_hlc
        )
        is_resurrected_locally = local is not None and local.created_hlc <= known_hlc == removed_hlc
        if is_resurrected_locally or (is_resurrected_remotely and local is None and not known_hlc):
            continue
        holder = local or (remote if is_remote_user else None)
        account_id = "" if holder is None else holder.account_id
        deletions.append(deletion_of(user_id, account_id, removed_hlc))
    return deletions


def _merge_record(
    command: MergeUser, record: User, hlc: int, transaction: Transaction, *, has_changed: bool
) -> bool:
    """Merges a user that exists in the other region. Returns whether any row changed."""
    user_id = record.canonical_id
    is_legacy_record = not any(fact.key == BASELINE.key(user_id) for fact in command.facts)
    if is_deleted(record, transaction):
        return _resend_deletion(command, user_id, hlc, transaction)
    if is_legacy_record:
        inferred = inferred_facts(transaction, record, command.changed_hlc)
        has_changed |= bool(merge_facts(inferred, transaction))
    user = find_user_by_id(transaction, user_id)
    if user is None:
        user = _add_merged_user(record, hlc, transaction)
        has_changed = True
    elif record.created_hlc > user.created_hlc:
        # Two regions created the same ID. A deletion between the two creations must not delete the
        # newer user.
        later = msgspec.structs.replace(user, created_hlc=record.created_hlc)
        user_merging.replace_user(user, later, transaction)
        has_changed = True
    register = find_register(transaction, RegisterKind.USER, user.name)
    known_hlc = 0 if register is None else register.hlc
    if not has_changed and command.changed_hlc <= known_hlc:
        return False
    refresh_user(user_id, transaction)
    merged = find_user_by_id(transaction, user_id)
    differs = merged is not None and facts_in(merged) != facts_in(without_receipts(record)[0])
    # A region that stores whole records keeps the record with the latest timestamp. If that record
    # is not the merge result, the result is sent with a later timestamp.
    if has_changed and (differs or command.changed_hlc < known_hlc):
        register = Register(hlc, detail=_RESENT)
    else:
        detail = "" if register is None else register.detail
        register = Register(max(command.changed_hlc, known_hlc), detail=detail)
    put_register(transaction, RegisterKind.USER, (merged or user).name, register)
    return True


def _add_merged_user(record: User, hlc: int, transaction: Transaction) -> User:
    """Stores a user from another region under a name that is not in use."""
    if record.iam is not None and USER_NAME.get(transaction, record.canonical_id) is not None:
        # The following refresh moves the user to the claimed name, unless an earlier claim exists.
        user = with_fallback_name(transaction, record)
        user_merging.replace_user(None, user, transaction)
        return user
    same_name_user = find_user(transaction, record.name)
    user = user_merging.with_local_name(record, hlc, transaction)
    user_merging.replace_user(None, user, transaction)
    if same_name_user is not None:
        index_user(same_name_user.canonical_id, transaction)
    return user


def _resend_deletion(command: MergeUser, user_id: str, hlc: int, transaction: Transaction) -> bool:
    """Resends a user's deletion if the other region has since changed its copy of the user."""
    refresh_user(user_id, transaction)
    deleted_hlc = deleted_hlc_of(transaction, user_id)
    has_changed = user_merging.record_user_deletion(command.name, user_id, deleted_hlc, transaction)
    if command.changed_hlc <= user_merging.user_changed_hlc(transaction, command.name):
        return has_changed
    is_removed = find_user(transaction, command.name) is None
    put_register(transaction, RegisterKind.USER, command.name, Register(hlc, is_removed, _RESENT))
    return True


def _record_absence(
    command: MergeUser, hlc: int, transaction: Transaction, *, was_present: bool
) -> bool:
    """Records that a user name is not in use. Returns whether any row changed."""
    if find_user(transaction, command.name) is not None:
        return False
    known = find_register(transaction, RegisterKind.USER, command.name)
    if known is None or known.hlc < command.changed_hlc:
        register = Register(command.changed_hlc, is_removed=True)
    elif known.hlc > command.changed_hlc and was_present:
        # A later local record could resurrect the user in a region that stores whole records.
        register = Register(hlc, is_removed=True, detail=_RESENT)
    else:
        return False
    put_register(transaction, RegisterKind.USER, command.name, register)
    return True


def needs_resend(snapshot: Snapshot, command: MergeUser) -> bool:
    """Returns whether the result of an applied merge must be sent to the other regions."""
    user = None if command.user is None else find_user_by_id(snapshot, command.user.canonical_id)
    register = find_register(
        snapshot, RegisterKind.USER, command.name if user is None else user.name
    )
    return (
        register is not None and register.detail == _RESENT and register.hlc > command.changed_hlc
    )
