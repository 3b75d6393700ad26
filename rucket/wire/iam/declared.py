"""Accounts for the declarations in IAM requests.

The server restores missing declared items at each start. A declared grant therefore counts even
while it is missing, and a request cannot remove a declared item.

The checks raise `InvalidInput`. Clients respond to `DeleteConflict` by removing all policies of the
item, including its Deny statements.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.buckets.declared_items import (
    DeclaredGrants,
    DeclaredItems,
    declared_removal_message,
)
from rucket.model.errors import InvalidInput
from rucket.service.authorization.admin_actions import is_in_root_account
from rucket.service.identity.identities import granted_by, suspended_policies
from rucket.service.identity.principals import find_policy_id
from rucket.state.iam.kinds import RecordType, values_of
from rucket.state.iam.links import USER
from rucket.state.iam.lookups import find_by_name, find_record
from rucket.state.iam.user_facts import MEMBERSHIP

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.wire.iam.call import Call
    from rucket.wire.iam.subjects import Subject

_NO_GRANTS: Final = DeclaredGrants()


def declared_documents(call: Call, subject: Subject) -> list[bytes]:
    """Returns the policies that the next start would give to a user or group."""
    declared, grants, account_id = _items(call), _grants(call, subject), call.requester.account_id
    with call.context.index.snapshot() as snapshot:
        groups = [find_by_name(snapshot, account_id, RecordType.GROUP, g) for g in grants.groups]
        group_ids = [group.record_id for group in groups if group is not None]
        joined = [find_record(snapshot, g) for g in values_of(snapshot, MEMBERSHIP, subject.id)]
        names = [*grants.policies]
        for name in (*grants.groups, *(group.name for group in joined if group is not None)):
            names += declared.groups.get(name.lower(), _NO_GRANTS).policies
        policy_ids = filter(None, (find_policy_id(snapshot, account_id, name) for name in names))
        stored = granted_by(call.context.identities, snapshot, policy_ids, group_ids)
        stored += suspended_policies(call.context.identities, snapshot, group_ids)
    documents = filter(None, (declared.policies.get(name.lower()) for name in names))
    return [*documents, *(policy.document for policy in stored)]


def check_deletion(call: Call, subject: Subject) -> None:
    """Refuses to delete a declared user, group or policy."""
    is_policy = subject.type == RecordType.POLICY
    if subject.name.lower() in (_items(call).policies if is_policy else _holders(call, subject)):
        raise _refusal(f"The {subject.type} {subject.name}")


def check_renaming(call: Call, subject: Subject, new_name: str) -> None:
    """Refuses a rename that would give up or take over a declared name."""
    if new_name.lower() == subject.name.lower():
        return
    for name in (subject.name, new_name):
        if name.lower() in _holders(call, subject):
            raise InvalidInput(
                f"The {subject.type} {subject.name} cannot be renamed, because the name {name} "
                "is declared in the server's settings. Remove the declaration and restart first."
            )


def check_detachment(call: Call, subject: Subject, policy: Subject) -> None:
    """Refuses to remove a declared policy attachment."""
    name = policy.arn if policy.stored is None else policy.name
    if name.lower() in map(str.lower, _grants(call, subject).policies):
        raise _refusal(f"The policy {policy.name} of the {subject.type} {subject.name}")


def check_leaving(call: Call, user: Subject, group_name: str) -> None:
    """Refuses to remove a declared group membership."""
    if group_name.lower() in map(str.lower, _grants(call, user).groups):
        raise _refusal(f"The membership of {user.name} in the group {group_name}")


def check_key_deletion(call: Call, user: Subject, key_id: str) -> None:
    """Refuses to delete a declared access key."""
    if _grants(call, user).access_key_id == key_id:
        raise _refusal(f"This access key of the user {user.name}")


def _refusal(item: str) -> InvalidInput:
    return InvalidInput(
        f"{declared_removal_message(item)} To revoke access immediately, disable the user, "
        "deactivate the access key or add a Deny statement."
    )


def _items(call: Call) -> DeclaredItems:
    settings = call.context.settings
    return settings.declared if is_in_root_account(settings, call.requester) else DeclaredItems()


def _holders(call: Call, subject: Subject) -> Mapping[str, DeclaredGrants]:
    """Returns the declared users or groups, depending on the type of `subject`."""
    declared = _items(call)
    return {USER: declared.users, RecordType.GROUP: declared.groups}.get(subject.type, {})


def _grants(call: Call, subject: Subject) -> DeclaredGrants:
    return _holders(call, subject).get(subject.name.lower(), _NO_GRANTS)
