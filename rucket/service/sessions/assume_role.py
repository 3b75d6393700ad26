"""GetSessionToken and AssumeRole, which derive a session from the credentials of a request."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.errors import AccessDenied, ValidationError
from rucket.service.authorization.decision import Decision, Reason, decide_action, enforce
from rucket.service.authorization.trust_policy import authorize_assume_role
from rucket.service.identity.earlier_identities import in_earlier_states
from rucket.service.identity.principals import resolve_role
from rucket.service.sessions.admin_roles import authorize_admin_role
from rucket.service.sessions.credentials import resolve_credentials, resolve_session
from rucket.service.sessions.issuing import (
    HOUR_S,
    duration_within,
    expiry_after,
    find_role,
    issue,
    new_link,
    role_accesses,
)
from rucket.service.sessions.session_requesters import key_origin
from rucket.service.sessions.tokens import LIFETIME_S_MAX, SessionClaims

if TYPE_CHECKING:
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceContext
    from rucket.service.sessions.issuing import IssuedSession, Role
    from rucket.service.sessions.session_requests import SessionRequest
    from rucket.service.sessions.tokens import Link

CHAIN_LENGTH_MAX: Final = 8
_SESSION_TOKEN_DEFAULT_S: Final = 12 * HOUR_S


class Caller(NamedTuple):
    """The verified credentials of an STS request, and the access that the request needs."""

    access: Access
    access_key_id: str
    token: str | None


async def get_session_token(
    context: ServiceContext, caller: Caller, request: SessionRequest
) -> IssuedSession:
    """Issues a session with the caller's own permissions.

    Raises:
        AccessDenied: The caller is a session itself, or a policy denies the action.
    """
    source = source_session(context, caller)
    if source.links:
        raise AccessDenied("Cannot call GetSessionToken with session credentials")
    requester = caller.access.requester
    _refuse_if_denied(caller, request)
    limit_s = HOUR_S if requester.identity is None else LIFETIME_S_MAX
    duration_s = min(request.duration_s or _SESSION_TOKEN_DEFAULT_S, limit_s)
    link = new_link(context, request, requester.account_id)
    return await issue(context, _derive_session(context, source, link, duration_s))


async def narrow(context: ServiceContext, caller: Caller, request: SessionRequest) -> IssuedSession:
    """Issues a session with the caller's own permissions, limited by the session policies.

    Raises:
        AccessDenied: A policy denies the action.
        ValidationError: The request has tags, which could widen the caller's permissions.
    """
    source = source_session(context, caller)
    if request.tags or request.source_identity:
        raise ValidationError(
            "Tags and SourceIdentity require a role. Specify the role in RoleArn, or omit these "
            "parameters."
        )
    _refuse_if_denied(caller, request)
    duration_s = duration_within(
        request, context.settings.api.max_session_s, "limit for AssumeRole"
    )
    link = new_link(context, request, caller.access.requester.account_id)
    link = msgspec.structs.replace(link, is_narrowing=True)
    return await issue(context, _derive_session(context, source, link, duration_s))


async def assume_role(
    context: ServiceContext, caller: Caller, request: SessionRequest
) -> IssuedSession:
    """Issues temporary credentials for a role.

    Raises:
        AccessDenied: The role does not exist, does not trust the caller, or is already part of the
            caller's chain of roles.
        ValidationError: The duration is too long, or the request changes inherited values.
    """
    source = source_session(context, caller)
    request = _with_inherited(request, source)
    role = _trusting_role(context, caller, request)
    access = next(role_accesses(caller.access, request, role))
    authorize_admin_role(context, access, role, source.origin.account_root_id)
    with context.index.snapshot() as snapshot:
        in_earlier_states(context, snapshot, lambda each: _trusting_role(each, caller, request))
    if any(link.role_id == role.role_id for link in source.links):
        raise AccessDenied(
            f"The session cannot assume {role.arn}, because that role is already part of the "
            "session's role chain."
        )
    if caller.access.requester.role_arn:
        duration_s = duration_within(request, HOUR_S, "limit for roles assumed by role chaining")
    else:
        duration_s = duration_within(request, role.max_session_s, "MaxSessionDuration of the role")
    link = new_link(context, request, role.account_id, role.role_id)
    claims = msgspec.structs.replace(
        _derive_session(context, source, link, duration_s),
        tags=request.tags,
        transitive_keys=tuple(key.lower() for key in request.transitive_keys),
        source_identity=request.source_identity,
    )
    return await issue(context, claims)


def _trusting_role(context: ServiceContext, caller: Caller, request: SessionRequest) -> Role:
    """Returns the requested role, after checking that the caller may assume it."""
    role = context.index.read(lambda snapshot: find_role(snapshot, request.role_arn))
    if role is None or resolve_role(context, role.role_id) is None:
        # The same error as for a refusal, so that other accounts cannot probe for role names.
        enforce(caller.access, request.role_arn, Decision(False, Reason.NOT_TRUSTED))  # noqa: FBT003
    assert role is not None
    for access in role_accesses(caller.access, request, role):
        authorize_assume_role(access, role.arn, role.trust_policy)
    return role


def source_session(context: ServiceContext, caller: Caller) -> SessionClaims:
    """Returns the caller's session. A long-term key is treated as a session with an empty chain."""
    now_ms = context.clock.wall_ms()
    if caller.token is None:
        credentials = resolve_credentials(context, caller.access_key_id, None, now_ms)
        origin = key_origin(caller.access_key_id, credentials)
        lifetime_s = max(LIFETIME_S_MAX, context.settings.api.max_session_s)
        return SessionClaims(origin, (), now_ms, now_ms + lifetime_s * 1000)
    _, claims = resolve_session(context, caller.access_key_id, caller.token, now_ms)
    if len(claims.links) >= CHAIN_LENGTH_MAX:
        raise AccessDenied(f"A role chain may have at most {CHAIN_LENGTH_MAX} sessions.")
    return claims


def _derive_session(
    context: ServiceContext, source: SessionClaims, link: Link, duration_s: int
) -> SessionClaims:
    """Derives a new session that expires no later than its parent session."""
    now_ms = context.clock.wall_ms()
    # A role session that narrows itself keeps its issue time, so that it cannot get past a policy
    # that denies sessions by aws:TokenIssueTime.
    keeps_issue_time = source.links and not link.role_id
    return msgspec.structs.replace(
        source,
        links=(*source.links, link),
        issued_ms=source.issued_ms if keeps_issue_time else now_ms,
        expires_ms=min(source.expires_ms, expiry_after(now_ms, duration_s)),
    )


def _refuse_if_denied(caller: Caller, request: SessionRequest) -> None:
    """Refuses the request only if a policy explicitly denies it.

    No Allow is needed, because a session with the caller's own identity grants no new permissions.
    """
    access = caller.access.with_values(request.condition_values())
    resource = access.requester.caller_arn
    decision = decide_action(access, resource)
    if decision.is_explicit_deny:
        enforce(access, resource, decision)


def _with_inherited(request: SessionRequest, source: SessionClaims) -> SessionRequest:
    """Adds the transitive tags and the source identity of the caller's session to a request."""
    if source.source_identity and request.source_identity not in {"", source.source_identity}:
        raise ValidationError("The source identity of a session cannot be changed.")
    for key, _ in request.tags:
        if key.lower() in source.transitive_keys:
            raise ValidationError(
                f"The tag {key} cannot be set, because it is inherited from the calling session."
            )
    inherited = (tag for tag in source.tags if tag[0].lower() in source.transitive_keys)
    return replace(
        request,
        tags=(*inherited, *request.tags),
        transitive_keys=(*source.transitive_keys, *request.transitive_keys),
        source_identity=source.source_identity or request.source_identity,
    )
