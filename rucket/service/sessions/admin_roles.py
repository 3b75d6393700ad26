"""Keeps IAM permissions from leading to a role that has admin actions.

A user with ``iam:*`` can obtain the credentials of every user and role without admin actions, and
can allow any of them to assume roles. A trust policy alone therefore cannot protect such a role.
The caller also needs something that only ``admin:GrantAdminActions`` can give.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.service.authorization.admin_actions import (
    allows_admin_actions,
    decide_admin_policies,
    is_in_root_account,
)
from rucket.service.authorization.decision import enforce
from rucket.service.authorization.trust_policy import trusts_by_name
from rucket.service.identity.principals import resolve_role

if TYPE_CHECKING:
    from rucket.policy.requester import Requester
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceContext
    from rucket.service.sessions.issuing import Role

ASSUME_ADMIN_ROLE: Final = "admin:AssumeAdminRole"


def authorize_admin_role(
    context: ServiceContext, access: Access, role: Role, origin_root_id: str
) -> None:
    """Checks that a caller whom a role trusts may use the role's admin actions, if it has any.

    Args:
        origin_root_id: The root user of the account in which the caller's chain of sessions began.

    Raises:
        AccessDenied: IAM permissions alone could have produced the caller's credentials.
    """
    settings, caller = context.settings, access.requester
    assumed = resolve_role(context, role.role_id)
    if (
        assumed is None
        or not is_in_root_account(settings, assumed)
        or not _has_admin_actions(assumed)
    ):
        return
    if is_in_root_account(settings, caller):
        if caller.identity is None and not caller.limits:
            return
        if _has_admin_actions(caller) and trusts_by_name(access, role.arn, role.trust_policy):
            return
    elif origin_root_id != role.account_root_id:
        return  # The role's administrator has chosen to trust another account.
    assuming = msgspec.structs.replace(access, action=ASSUME_ADMIN_ROLE)
    enforce(assuming, "*", decide_admin_policies(settings, assuming, ""))


def _has_admin_actions(requester: Requester) -> bool:
    policies = () if requester.identity is None else requester.identity.policies
    return any(allows_admin_actions(policy.document) for policy in policies)
