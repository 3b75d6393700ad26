"""Records a requester for later work, and restores it with its current policies."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.delegation import Delegation, Delegator
from rucket.model.encoding.dates import parse_iso8601
from rucket.model.errors import AccessDenied
from rucket.policy.requester import Identity, NamedPolicy, Session, SessionKind
from rucket.service.authorization.decision import Access
from rucket.service.authorization.principal_keys import PrincipalContext, claim_values
from rucket.service.identity.earlier_identities import in_earlier_states, with_earlier
from rucket.service.identity.principals import resolve_grants, resolve_role, resolve_user
from rucket.service.identity.service_key_permissions import user_id_of
from rucket.service.identity.users import SERVICE_KEY_POLICY, find_credentials
from rucket.service.sessions.revocation import (
    are_all_revoked_since,
    is_any_revoked,
    newest_subject_revocation,
)

if TYPE_CHECKING:
    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_RECORDED_KEYS: Final = """
    aws:federatedprovider aws:multifactorauthpresent aws:requestedregion aws:securetransport
    aws:sourceidentity aws:sourceip aws:tokenissuetime aws:viaawsservice s3:authtype
    s3:signatureversion s3:tlsversion
    """.split()
_PER_SESSION_KEYS: Final = ("aws:requestedregion", "aws:sourceip", "aws:tokenissuetime")
_INTERNAL_CONNECTION: Final = (("aws:securetransport", ("true",)), ("s3:tlsversion", ("1.3",)))


def delegation_of_caller(context: ServiceContext, access: Access) -> Delegation:
    """Records the authenticated requester of `access`. The record contains no credentials."""
    requester, session, limits = access.requester, access.requester.session, access.requester.limits
    key_id = ""
    if limits and limits[0][0].source.startswith(SERVICE_KEY_POLICY):
        key_id, limits = limits[0][0].source.removeprefix(SERVICE_KEY_POLICY), limits[1:]
    conditions = {key: access.known.values(key) for key in _RECORDED_KEYS}
    if session is not None and session.web_identity is not None:
        conditions |= claim_values(session.web_identity)
    resolve = resolve_role if requester.has_stored_role else resolve_user
    temporary = requester.identity if requester.role_arn and not requester.has_stored_role else None
    principal_id = user_id_of(requester) if temporary is None else requester.canonical_id
    stored = resolve(context, principal_id)
    for name, value in requester.tags:
        if stored is None or (name, value) not in stored.tags:  # This is a session tag.
            conditions[f"aws:principaltag/{name}"] = (value,)
    return Delegation(
        requester.caller_arn,
        principal_id,
        is_role=requester.has_stored_role,
        session_name="" if session is None else session.name,
        service_key_id=key_id,
        temporary_role="" if temporary is None else requester.name,
        policy_ids=() if temporary is None else temporary.policy_ids,
        group_ids=() if temporary is None else temporary.group_ids,
        limits=limits,
        conditions=tuple((key, tuple(values)) for key, values in conditions.items() if values),
        delegator=_delegator(context, requester),
        revocations=() if session is None else session.revocations,
    )


def without_session_details(delegation: Delegation) -> Delegation:
    """Removes the values that differ between two sessions of the same caller."""
    conditions = tuple(each for each in delegation.conditions if each[0] not in _PER_SESSION_KEYS)
    return msgspec.structs.replace(
        delegation, arn="", session_name="", conditions=conditions, revocations=()
    )


def delegation_of_role(role: Requester, session_name: str) -> Delegation:
    """Records a role that the server itself assumes."""
    return Delegation(
        role.arn,
        user_id_of(role),
        is_role=True,
        is_passed=True,
        session_name=session_name,
        conditions=_INTERNAL_CONNECTION,
    )


def delegated_access(context: ServiceContext, delegation: Delegation) -> Access | None:
    """Returns an `Access` without an action, or None if the identity is deleted or disabled.

    The result is also None while the grant that creates or enables the identity is pending.
    """
    now_ms = context.clock.wall_ms()
    find = partial(_requester, delegation=delegation, now_ms=now_ms)
    if (current := find(context)) is None:
        return None
    try:
        with context.index.snapshot() as snapshot:
            states = in_earlier_states(context, snapshot, find)
    except AccessDenied:
        return None
    existing = [(each, hlc) for each, hlc in states if each is not None]
    if len(existing) < len(states):
        return None
    requester = with_earlier(current, existing)
    now_s = str(now_ms // 1000)
    access = Access(requester, "", None, PrincipalContext(requester), owner_accounts={})
    return access.with_values(
        {
            "aws:currenttime": now_s,
            "aws:epochtime": now_s,
            "aws:requestedregion": context.settings.region,
            **dict(delegation.conditions),
        }
    )


def _requester(context: ServiceContext, delegation: Delegation, now_ms: int) -> Requester | None:
    requester = _principal(context, delegation)
    if requester is None or is_delegator_revoked(context, delegation):
        return None
    if name := delegation.temporary_role:
        policies = resolve_grants(context, delegation.policy_ids, delegation.group_ids)
        identity = Identity(name, "/", policies, is_role=True)
        requester = replace(requester, name=name, is_root=False, identity=identity)
    if requester.role_arn:
        # With this kind of session, a bucket policy cannot waive the session policies.
        session = Session(SessionKind.NARROWED, delegation.session_name, now_ms)
        requester = replace(requester, session=session)
    for layer in delegation.limits:
        requester = requester.narrowed(*(NamedPolicy(*each) for each in layer))
    return requester


def is_delegator_revoked(context: ServiceContext, delegation: Delegation) -> bool:
    """Returns whether the person who had assumed the role has lost access since then.

    This includes a revocation of the session, but not its expiry or the rotation of its key.
    """
    if context.index.read(lambda snapshot: _is_session_revoked(snapshot, delegation)):
        return True
    person = delegation.delegator
    if person is None:
        return False
    if person.user_id:
        return resolve_user(context, person.user_id) is None
    with context.index.snapshot() as snapshot:
        revoked_hlc = newest_subject_revocation(snapshot, person.issuer, person.names)
    return revoked_hlc > person.seen_hlc


def _is_session_revoked(snapshot: Snapshot, delegation: Delegation) -> bool:
    if delegation.revocations:
        return is_any_revoked(snapshot, delegation.revocations)
    # Before cluster version 9, a delegation recorded only when its session was issued.
    issued = dict(delegation.conditions).get("aws:tokenissuetime", ())
    return any(are_all_revoked_since(snapshot, parse_iso8601(each) or 0) for each in issued)


def _delegator(context: ServiceContext, requester: Requester) -> Delegator | None:
    origin = None if requester.session is None else requester.session.origin
    if origin is None or not requester.role_arn:
        return None
    if origin.issuer:
        names = origin.subject, origin.name, origin.email
        with context.index.snapshot() as snapshot:
            seen_hlc = newest_subject_revocation(snapshot, origin.issuer, names)
        return Delegator(issuer=origin.issuer, names=names, seen_hlc=seen_hlc)
    key = find_credentials(context, origin.access_key_id)
    if key is None:
        raise AccessDenied("The access key that started the session is no longer valid.")
    return Delegator(user_id_of(key.requester))


def _principal(context: ServiceContext, delegation: Delegation) -> Requester | None:
    if delegation.is_role:
        return resolve_role(context, delegation.principal_id)
    if not delegation.service_key_id:
        return resolve_user(context, delegation.principal_id)
    key = find_credentials(context, delegation.service_key_id)
    if key is None or (key.expires_ms and key.expires_ms <= context.clock.wall_ms()):
        return None
    return key.requester if user_id_of(key.requester) == delegation.principal_id else None
