"""Converts the claims of a session into a `Requester` with the current policies."""

from __future__ import annotations

import hashlib
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket.model.errors import InvalidToken
from rucket.policy.requester import (
    Identity,
    NamedPolicy,
    Requester,
    Session,
    SessionKind,
    SessionOrigin,
    WebIdentity,
)
from rucket.service.identity.principals import resolve_grants, resolve_role, resolve_user
from rucket.service.identity.users import find_credentials
from rucket.service.sessions.revocation import revocations_of, user_id_of
from rucket.service.sessions.tokens import KeyOrigin
from rucket.service.settings_checks.settings_guard import guard_of
from rucket.service.settings_standing import unavailable_setting

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext
    from rucket.service.identity.users import Credentials
    from rucket.service.sessions.tokens import Link, SessionClaims, WebOrigin

_FINGERPRINT_SIZE_BYTES: Final = 12


def key_origin(access_key_id: str, credentials: Credentials) -> KeyOrigin:
    """Builds the origin record for a session that starts from a long-term access key."""
    requester = credentials.requester
    digest = hashlib.sha256(credentials.secret_access_key.encode()).digest()
    return KeyOrigin(
        access_key_id,
        user_id_of(requester),
        requester.canonical_id,
        digest[:_FINGERPRINT_SIZE_BYTES],
    )


def provider_of(issuer: str) -> str:
    """Returns an issuer's URL without the scheme and without a trailing slash."""
    return issuer.partition("://")[2].rstrip("/")


def web_identity_of(origin: WebOrigin, account_id: str) -> WebIdentity:
    """Converts a session's OpenID Connect origin into the form that the policy evaluator uses."""
    provider = provider_of(origin.issuer)
    claims = (*origin.claims, ("sub", (origin.subject,)), ("aud", (origin.audience,)))
    arn = f"arn:aws:iam::{account_id}:oidc-provider/{origin.issuer.partition('://')[2]}"
    return WebIdentity(provider, arn, claims)


def session_requester(context: ServiceContext, claims: SessionClaims) -> tuple[Requester, int]:
    """Returns the requester of a session, and the time at which the session expires.

    Raises:
        InvalidToken: A key, user, role or issuer that the session depends on is gone.
    """
    origin, expires_ms = claims.origin, claims.expires_ms
    web_identity, stands_for_key = None, False
    if isinstance(origin, KeyOrigin):
        source = find_credentials(context, origin.access_key_id)
        if source is None or key_origin(origin.access_key_id, source) != origin:
            raise _session_ended_error("the access key that started the session is no longer valid")
        requester, kind = source.requester, SessionKind.SESSION_TOKEN
        if len(claims.links) == 1 and claims.links[0].is_sign_in:
            kind, stands_for_key = SessionKind.SIGN_IN, requester.session is None
        expires_ms = min(expires_ms, source.expires_ms or expires_ms)
    else:
        requester, kind = _web_requester(context, origin), SessionKind.WEB_IDENTITY
        web_identity = web_identity_of(origin, requester.account_id)
    name, started_by = claims.links[0].name, _describe_origin(origin, requester)
    for number, link in enumerate(claims.links):
        if link.role_id:
            role = resolve_role(context, link.role_id)
            if role is None:
                raise _session_ended_error("the session's role has been deleted")
            requester, name = role, link.name
            if number or web_identity is None:
                kind, web_identity = SessionKind.ASSUMED_ROLE, None
        elif link.is_narrowing:
            kind = SessionKind.NARROWED
        if link.policy or link.policy_ids:
            requester = requester.narrowed(*_session_policies(context, link))
    session = Session(
        kind,
        name,
        claims.issued_ms,
        claims.source_identity,
        web_identity,
        stands_for_key,
        origin=started_by,
        is_share_link=claims.links[-1].is_share_link,
        revocations=context.index.read(lambda snapshot: revocations_of(snapshot, claims)),
    )
    tags = {key.lower(): (key, value) for key, value in (*requester.tags, *claims.tags)}
    return replace(requester, session=session, tags=tuple(tags.values())), expires_ms


def _describe_origin(origin: KeyOrigin | WebOrigin, user: Requester) -> SessionOrigin:
    if isinstance(origin, KeyOrigin):
        return SessionOrigin(user.name, user.caller_arn, user.user_id, origin.access_key_id)
    email = origin.claim("email")
    name = origin.claim("preferred_username") or email or origin.subject
    return SessionOrigin(name, issuer=origin.issuer, subject=origin.subject, email=email)


def _web_requester(context: ServiceContext, origin: WebOrigin) -> Requester:
    """Builds a temporary role for this session, with the policies named in the token's claims."""
    if origin.issuer not in context.settings.issuers:
        raise _session_ended_error(
            "the session's OpenID Connect issuer is not configured on this server"
        )
    if not guard_of(context).standing().accepts_issuer(origin.issuer):
        raise unavailable_setting("auth.issuers")
    root = resolve_user(context, origin.account_root_id)
    if root is None:
        raise _session_ended_error("the session's account is disabled or has been deleted")
    # The name of a stored role cannot contain a colon.
    name = f"oidc:{provider_of(origin.issuer).replace('/', ':')}"
    policies = resolve_grants(context, origin.policy_ids, origin.group_ids)
    return Requester(
        root.canonical_id,
        name,
        root.display_name,
        account_id=root.account_id,
        identity=Identity(
            name,
            "/",
            policies,
            is_role=True,
            policy_ids=origin.policy_ids,
            group_ids=origin.group_ids,
        ),
    )


def _session_policies(context: ServiceContext, link: Link) -> tuple[NamedPolicy, ...]:
    managed = resolve_grants(context, link.policy_ids, ())
    return (NamedPolicy("session", link.policy), *managed) if link.policy else managed


def _session_ended_error(reason: str) -> InvalidToken:
    return InvalidToken(f"The session has ended, because {reason}. Get new credentials.")
