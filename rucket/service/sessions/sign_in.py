"""GetSignInToken and SignOut, which let an application act for a user without storing the key."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from rucket.model.errors import AccessDenied
from rucket.service.authorization.admin_actions import decide_admin_action
from rucket.service.authorization.decision import decide_action, enforce
from rucket.service.sessions.credentials import resolve_credentials
from rucket.service.sessions.issuing import expiry_after, issue
from rucket.service.sessions.monitoring_tokens import (
    MONITORING_ACTIONS,
    MONITORING_DURATION_S,
    MONITORING_POLICY,
)
from rucket.service.sessions.revocation import revoke_session
from rucket.service.sessions.session_requesters import key_origin
from rucket.service.sessions.tokens import Link, SessionClaims, new_access_key_id

if TYPE_CHECKING:
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceContext
    from rucket.service.sessions.assume_role import Caller
    from rucket.service.sessions.issuing import IssuedSession


async def get_sign_in_token(
    context: ServiceContext, caller: Caller, duration_s: int
) -> IssuedSession:
    """Issues a session with exactly the permissions of the caller's long-term key.

    Unlike a session from GetSessionToken, it can manage the user's keys if the key itself can.

    Raises:
        AccessDenied: The caller is a session itself, or a policy explicitly denies the action.
    """
    link = Link(new_access_key_id(context.random), is_sign_in=True)
    return await issue(context, _claims(context, caller, link, duration_s))


async def get_monitoring_token(context: ServiceContext, caller: Caller) -> IssuedSession:
    """Issues a short session that can only read the overview, the problems and the history.

    It commits nothing, so it works without a quorum.

    Raises:
        AccessDenied: The caller may not sign in, or may not read any of these.
    """
    link = Link(new_access_key_id(context.random), policy=MONITORING_POLICY)
    signing_in = caller._replace(access=replace(caller.access, action="sts:GetSignInToken"))
    claims = _claims(context, signing_in, link, MONITORING_DURATION_S)
    if not any(
        decide_admin_action(context.settings, replace(caller.access, action=action)).is_allowed
        for action in MONITORING_ACTIONS
    ):
        raise AccessDenied(f"A monitoring session requires one of {', '.join(MONITORING_ACTIONS)}.")
    return await issue(context, claims, is_for_monitoring=True)


def _claims(context: ServiceContext, caller: Caller, link: Link, duration_s: int) -> SessionClaims:
    """Authorizes a sign-in, and returns the claims of its session."""
    if caller.token is not None:
        raise AccessDenied("A sign-in must be signed with a long-term access key.")
    authorize_sign_in(caller.access)
    now_ms = context.clock.wall_ms()
    credentials = resolve_credentials(context, caller.access_key_id, None, now_ms)
    origin = key_origin(caller.access_key_id, credentials)
    return SessionClaims(origin, (link,), now_ms, expiry_after(now_ms, duration_s))


def authorize_sign_in(access: Access) -> None:
    """Raises AccessDenied if a policy explicitly denies the sign-in. No Allow is needed."""
    decision = decide_action(access, access.requester.caller_arn)
    if decision.is_explicit_deny:
        enforce(access, access.requester.caller_arn, decision)


async def sign_out(context: ServiceContext, caller: Caller) -> None:
    """Ends the caller's session, and the sessions that were derived from it.

    Raises:
        AccessDenied: The request is signed with a long-term key.
    """
    if caller.token is None:
        raise AccessDenied(
            "SignOut must be signed with the temporary credentials of the session that you want "
            "to end."
        )
    await revoke_session(context, caller.access_key_id)
