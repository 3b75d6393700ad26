"""Resolves the access key ID and the session token of a request."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from rucket.model.errors import CorruptionError, ExpiredToken, InvalidAccessKeyId, InvalidToken
from rucket.service.identity.earlier_identities import in_earlier_states, with_earlier
from rucket.service.identity.key_wrapping import unwrap_key
from rucket.service.identity.principals import cached
from rucket.service.identity.users import Credentials, find_credentials
from rucket.service.sessions.monitoring_tokens import (
    MONITORING_KEY_ID,
    MONITORING_POLICY,
    monitoring_key,
)
from rucket.service.sessions.revocation import are_all_revoked_since, is_key_revoked, is_revoked
from rucket.service.sessions.session_requesters import session_requester
from rucket.service.sessions.tokens import ACCESS_KEY_PREFIX, KeyOrigin, key_id_of, open_token
from rucket.state.credentials.session_kinds import SESSION_KEY

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.sessions.tokens import SessionClaims


@dataclass(slots=True)
class _OpenedToken:
    """A token that is cached until the authorization epoch changes."""

    claims: SessionClaims
    secret_access_key: str = field(repr=False)
    is_revoked: bool
    credentials: Credentials | None = None


def resolve_credentials(
    context: ServiceContext, access_key_id: str, token: str | None, now_ms: int
) -> Credentials:
    """Looks up the long-term or temporary credentials for a request's access key ID and token.

    Raises:
        InvalidAccessKeyId: The key is unknown or inactive, or a session's token is missing.
        InvalidToken: The token was altered or belongs to another key, or the session has ended.
        ExpiredToken: The session has expired.
    """
    if token is not None and access_key_id.startswith(ACCESS_KEY_PREFIX):
        return resolve_session(context, access_key_id, token, now_ms)[0]
    credentials = find_credentials(context, access_key_id)
    if credentials is None:
        raise InvalidAccessKeyId(AWSAccessKeyId=access_key_id)
    if token is not None:
        raise InvalidToken
    return credentials


def resolve_session(
    context: ServiceContext, access_key_id: str, token: str, now_ms: int
) -> tuple[Credentials, SessionClaims]:
    """Returns the credentials and the claims of a session.

    Raises:
        InvalidToken, ExpiredToken: See `resolve_credentials`.
    """
    find = partial(_open, context.settings.sealing_key, access_key_id, token)
    opened = cached(context, ("session", access_key_id, token), find)
    if now_ms >= opened.claims.expires_ms:
        raise ExpiredToken
    if opened.is_revoked:
        raise InvalidToken("The session has been revoked. Get new credentials.")
    if opened.credentials is None:
        requester, expires_ms = session_requester(context, opened.claims)
        find_earlier = partial(session_requester, claims=opened.claims)
        with context.index.snapshot() as snapshot:
            states = in_earlier_states(context, snapshot, find_earlier)
        requester = with_earlier(requester, ((each, hlc) for (each, _), hlc in states))
        opened.credentials = Credentials(
            requester, opened.secret_access_key, expires_ms, _is_local_only(context, opened.claims)
        )
    if now_ms >= opened.credentials.expires_ms:
        raise ExpiredToken
    return opened.credentials, opened.claims


def _is_local_only(context: ServiceContext, claims: SessionClaims) -> bool:
    origin = claims.origin
    key = find_credentials(context, origin.access_key_id) if isinstance(origin, KeyOrigin) else None
    return key is not None and key.is_local_only


def _open(sealing_key: bytes, access_key_id: str, token: str, snapshot: Snapshot) -> _OpenedToken:
    key_id = key_id_of(token)
    if key_id == MONITORING_KEY_ID:
        claims, secret = open_token(token, access_key_id, monitoring_key(sealing_key))
        if claims.links[-1].policy != MONITORING_POLICY:
            raise InvalidToken
        has_ended = are_all_revoked_since(snapshot, claims.issued_ms)
        return _OpenedToken(claims, secret, has_ended or is_revoked(snapshot, claims))
    key = SESSION_KEY.get(snapshot, key_id)
    if key is None or is_key_revoked(snapshot, key_id):
        raise InvalidToken
    try:
        material = unwrap_key(key.secret, sealing_key)
    except CorruptionError as error:
        raise InvalidToken(
            "The session token is no longer valid, because the server's sealing key has changed. "
            "Get new credentials."
        ) from error
    claims, secret = open_token(token, access_key_id, material)
    return _OpenedToken(claims, secret, is_revoked(snapshot, claims))
