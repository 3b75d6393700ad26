"""Decides who may manage the service keys of a user.

Users manage their own keys, and the root of an account manages the keys of its users. Both must
sign the request with long-term credentials, or with a sign-in session created from them. Otherwise,
a session or a service key could escape its own policy and expiry by creating an unrestricted key.
Everyone else needs permission for the corresponding ``admin:`` action.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import AccessDenied
from rucket.service.authorization.admin_actions import (
    ADMIN_RESOURCE,
    GRANT_ADMIN_ACTIONS,
    IMPERSONATE_USER,
    authorize_admin_action,
    is_in_root_account,
)
from rucket.service.authorization.decision import Decision, Reason, decide_action, enforce

if TYPE_CHECKING:
    from rucket.policy.requester import Requester
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceSettings

_GRANTING: Final = frozenset({"admin:CreateServiceKey", "admin:UpdateServiceKey"})
_EXPLICIT_DENIALS: Final = frozenset({Reason.USER_POLICY_DENIES, Reason.BOUNDARY_DENIES})


def user_id_of(requester: Requester) -> str:
    """Returns the canonical ID of a user, or the ID of a role."""
    return requester.canonical_id if requester.identity is None else requester.identity.user_id


def authorize_key_action(
    settings: ServiceSettings, access: Access, owner: Requester | None, *, needs_admin: bool = False
) -> None:
    """Checks that the requester may perform ``access.action`` on the keys of `owner`.

    Args:
        owner: None if the owner does not exist or is disabled, or if the action is about all users.
        needs_admin: Whether the request specifies its own access key ID or secret, which requires
            the admin action.

    Raises:
        AccessDenied: The action is not allowed.
    """
    requester = access.requester
    is_derived = requester.has_derived_credentials or bool(requester.limits)
    is_own = owner is not None and user_id_of(owner) == user_id_of(requester)
    if is_derived and is_own and access.action in _GRANTING:
        raise AccessDenied(
            "You cannot use temporary credentials or a service key to create or change your own "
            "service keys. Sign the request with your access key."
        )
    is_in_account = owner is not None and owner.canonical_id == requester.canonical_id
    manages = is_own or (is_in_account and requester.is_unrestricted)
    if manages and not (is_derived or needs_admin or requester.is_anonymous):
        decision = decide_action(access, ADMIN_RESOURCE)
        if not decision.is_allowed and decision.reason not in _EXPLICIT_DENIALS:
            decision = Decision(is_allowed=True, reason=Reason.OWN_SERVICE_KEYS)
        enforce(access, "*", decision)
        return
    authorize_admin_action(settings, access)
    may_be_admin = owner is None or is_in_root_account(settings, owner)
    if not is_own and access.action in _GRANTING:
        # Such a key has its owner's permissions, which the requester may lack.
        action = GRANT_ADMIN_ACTIONS if may_be_admin else IMPERSONATE_USER
        granting = msgspec.structs.replace(access, action=action)
        authorize_admin_action(settings, granting)
