"""Authorizes the ``admin:`` actions, which control the whole server.

A policy can allow these actions only in the root user's account, and only with an Allow statement
that names them explicitly. A policy that was written for S3 and IAM, such as ``"Action": "*"``,
therefore allows none of them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.policy.actions import is_admin_action
from rucket.policy.bucket_policy import Effect
from rucket.policy.identity_policy import ActionPatterns, read_identity_policy
from rucket.service.authorization.decision import Decision, Reason, decide_action, enforce

if TYPE_CHECKING:
    from rucket.policy.requester import Requester
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceSettings

GRANT_ADMIN_ACTIONS: Final = "admin:GrantAdminActions"
IMPERSONATE_USER: Final = "admin:ImpersonateUser"
"""The action that permits creating and changing service keys in other accounts."""

IMPORT_OBJECTS: Final = "admin:ImportObjects"
PAUSE_AUDIT_LOG: Final = "admin:PauseAuditLog"
ADMIN_RESOURCE: Final = "arn:aws:s3:::*"
"""The resource ARN of every admin action.

It matches both ``*`` and the resource ARN used in MinIO policies.
"""


def is_in_root_account(settings: ServiceSettings, requester: Requester) -> bool:
    """Returns whether a requester belongs to the account of the server's root user."""
    return not requester.is_anonymous and any(
        user.is_root and user.canonical_id == requester.canonical_id for user in settings.users
    )


def decide_admin_action(settings: ServiceSettings, access: Access) -> Decision:
    """Decides whether an ``admin:`` action is allowed."""
    requester = access.requester
    if not is_in_root_account(settings, requester) or (
        requester.is_unrestricted and not requester.is_root
    ):
        return Decision(is_allowed=False, reason=Reason.NOT_IN_ROOT_ACCOUNT)
    return decide_action(access, ADMIN_RESOURCE)


def authorize_admin_action(settings: ServiceSettings, access: Access) -> None:
    """Checks that an ``admin:`` action is allowed. See `decide_admin_action`.

    Raises:
        AccessDenied: The action is not allowed.
    """
    enforce(access, "*", decide_admin_action(settings, access))


def authorize_policy_grant(settings: ServiceSettings, access: Access, document: bytes) -> None:
    """Checks that the requester may store or attach a valid identity policy.

    Without this check, a user with ``iam:*`` in the root user's account could give itself every
    admin action.

    Raises:
        AccessDenied: The policy allows admin actions, and the requester may not grant them.
    """
    if is_in_root_account(settings, access.requester) and allows_admin_actions(document):
        authorize_admin_grant(settings, access)


def authorize_admin_grant(settings: ServiceSettings, access: Access) -> None:
    """Checks that the requester has the `GRANT_ADMIN_ACTIONS` permission.

    The check is skipped outside the root user's account, where admin actions have no effect.

    Raises:
        AccessDenied: The requester may not grant admin actions.
    """
    if is_in_root_account(settings, access.requester):
        granting = msgspec.structs.replace(access, action=GRANT_ADMIN_ACTIONS)
        authorize_admin_action(settings, granting)


def allows_admin_actions(document: bytes) -> bool:
    """Returns whether an Allow statement of a valid identity policy names an admin action."""
    return any(
        statement.effect is Effect.ALLOW
        and not statement.excludes_actions
        and isinstance(statement.actions, ActionPatterns)
        and any(map(is_admin_action, statement.actions.texts))
        for statement in read_identity_policy(document).statements
    )


class AdminDenials(NamedTuple):
    """Whether a policy's Deny statements can match admin actions by name or by wildcard.

    Attributes:
        by_name: An Action element names an admin action.
        by_wildcard: A statement has NotAction, or an action that covers all services.
    """

    by_name: bool
    by_wildcard: bool


def denied_admin_actions(document: bytes) -> AdminDenials:
    """Checks a valid identity policy for Deny statements that can match admin actions."""
    by_name = by_wildcard = False
    for statement in read_identity_policy(document).statements:
        if statement.effect is Effect.DENY and isinstance(statement.actions, ActionPatterns):
            texts = ("*",) if statement.excludes_actions else statement.actions.texts
            by_name = by_name or any(map(is_admin_action, texts))
            by_wildcard = by_wildcard or any(text.startswith("*") for text in texts)
    return AdminDenials(by_name, by_wildcard)
