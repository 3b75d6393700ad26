"""Requires ``admin:GrantAdminActions`` for IAM changes that can grant admin permissions.

Storing or attaching a policy is one such change. Other changes remove a restriction on the admin
actions that a user, group or role has already been granted. Such a restriction can be a Deny
statement, a permissions boundary, or a condition on a name or a tag. All of these checks apply only
in the root user's account.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.authorization.admin_actions import (
    authorize_admin_grant,
    authorize_policy_grant,
    denied_admin_actions,
    is_in_root_account,
)
from rucket.service.identity.identities import (
    granted_by,
    identity_of_role,
    identity_of_user,
    suspended_policies,
)
from rucket.state.iam.kinds import RecordType, values_of
from rucket.state.iam.links import USER
from rucket.state.iam.user_facts import MEMBERSHIP
from rucket.wire.iam.declared import declared_documents
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.wire.iam.call import Call
    from rucket.wire.iam.subjects import Subject


def authorize_grant(call: Call, documents: Iterable[bytes]) -> None:
    """Checks that the requester may grant the admin actions allowed by the given policies."""
    access = access_of(call.request, f"iam:{call.action}")
    for document in documents:
        authorize_policy_grant(call.context.settings, access, document)


def authorize_grants_of(call: Call, subject: Subject) -> None:
    """Checks that the requester may grant the admin actions held by a user, group or role."""
    if is_in_root_account(call.context.settings, call.requester):
        authorize_grant(call, documents_of(call, subject) + declared_documents(call, subject))


def authorize_removal(call: Call, subject: Subject, documents: Iterable[bytes]) -> None:
    """Authorizes the removal of policies with Deny statements from a user, group or role.

    Removing a Deny statement that names admin actions always requires the permission to grant admin
    actions. Removing a general Deny statement, such as ``"Action": "*"``, requires that permission
    only if the user, group or role has been granted admin actions.
    """
    for document in documents:
        denied = denied_admin_actions(document)
        if denied.by_name:
            access = access_of(call.request, f"iam:{call.action}")
            authorize_admin_grant(call.context.settings, access)
        elif denied.by_wildcard:
            authorize_grants_of(call, subject)


def documents_of(call: Call, subject: Subject) -> list[bytes]:
    """Returns the policies of a user, group or role, or the default version of a managed policy.

    The policies of disabled groups are included, because a group can be enabled again.
    """
    cache = call.context.identities
    with call.context.index.snapshot() as snapshot:
        if subject.type == USER and subject.user.iam is not None:
            policies = identity_of_user(cache, snapshot, subject.id, subject.user.iam).policies
            group_ids = values_of(snapshot, MEMBERSHIP, subject.id)
            policies += suspended_policies(cache, snapshot, group_ids)
        elif subject.type == RecordType.ROLE:
            policies = identity_of_role(cache, snapshot, subject.record).policies
        elif subject.type == RecordType.GROUP:
            policies = granted_by(cache, snapshot, (), (subject.id,))
            policies += suspended_policies(cache, snapshot, (subject.id,))
        else:
            assert subject.type == RecordType.POLICY, "a provider has no policies"
            policies = granted_by(cache, snapshot, (subject.id,))
    return [policy.document for policy in policies]
