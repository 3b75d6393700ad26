"""AssumeRoleWithWebIdentity, which exchanges an OpenID Connect token for a session.

If the request specifies a role, the role's trust policy decides whether to allow it. Otherwise, the
token's claims select groups and managed policies in the issuer's account.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

import msgspec

from rucket.model.encoding.decoders import convert_to_type
from rucket.model.errors import AccessDenied, InvalidIdentityToken, ValidationError
from rucket.service.authorization.decision import Decision, Reason, enforce
from rucket.service.authorization.trust_policy import authorize_web_identity
from rucket.service.identity.earlier_identities import in_earlier_states
from rucket.service.identity.principals import find_policy_id, resolve_role, resolve_user
from rucket.service.identity.users import find_requester
from rucket.service.sessions.issuer_keys import IssuerKeys
from rucket.service.sessions.issuing import (
    duration_within,
    expiry_after,
    find_role,
    issue,
    new_link,
    role_accesses,
)
from rucket.service.sessions.revocation import record_subject
from rucket.service.sessions.session_requesters import provider_of, web_identity_of
from rucket.service.sessions.tokens import SessionClaims, WebOrigin
from rucket.service.sessions.web_tokens import (
    UnverifiedToken,
    audiences_of,
    check_times,
    claim_at,
    names_in,
    subject_of,
)
from rucket.service.settings_checks.settings_guard import guard_of
from rucket.service.settings_standing import unavailable_setting
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.lookups import client_ids_of, find_by_name

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.ports.issuers import Issuer
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceContext
    from rucket.service.sessions.issuing import IssuedSession
    from rucket.service.sessions.session_requests import SessionRequest

SESSION_CLAIMS: Final = ("amr", "email", "preferred_username")
"""The claims that policies can test during a session, in addition to ``sub`` and ``aud``."""

_TAGS_CLAIM: Final = "https://aws.amazon.com/tags"
_SOURCE_IDENTITY_CLAIM: Final = "https://aws.amazon.com/source_identity"

_NAME_LENGTH_MAX: Final = 2048


class _TagsClaim(msgspec.Struct):
    principal_tags: dict[str, str | tuple[str]] = {}
    transitive_tag_keys: tuple[str, ...] = ()


async def assume_role_with_web_identity(
    context: ServiceContext, access: Access, token_text: str, request: SessionRequest
) -> IssuedSession:
    """Verifies a token and issues a session.

    Raises:
        InvalidIdentityToken, ExpiredTokenException: The token is not accepted.
        IDPCommunicationError: The issuer's keys are unavailable.
        AccessDenied: The role does not trust the token, or no role was requested and the token's
            claims do not match any group or policy.
    """
    token = UnverifiedToken.parse(token_text.strip())
    claims, url = token.claims, token.claims.get("iss")
    issuer = context.settings.issuers.get(url) if isinstance(url, str) else None
    if issuer is None:
        raise InvalidIdentityToken(
            "The issuer of the token is not trusted. Add its URL to auth.issuers in the server's "
            "settings."
        )
    if not guard_of(context).standing().accepts_issuer(issuer.url):
        raise unavailable_setting("auth.issuers")
    await context.singleton(_keys_by_issuer)[issuer.url].verify(token)
    check_times(claims, context.clock.wall_ms())
    audiences = audiences_of(claims, issuer.audiences)
    session_claims = tuple(
        claim for claim in _condition_claims(claims) if claim[0] in SESSION_CLAIMS
    )
    origin = WebOrigin(issuer.url, subject_of(claims), audiences[0], "", session_claims)
    duration_s = duration_within(request, issuer.max_session_s, "max_session_s of the issuer")
    now_ms = context.clock.wall_ms()
    session = SessionClaims(origin, (), now_ms, expiry_after(now_ms, duration_s))
    if request.role_arn:
        arguments = access, claims, request, origin, session
        session = _with_role(context, *arguments)
        with context.index.snapshot() as snapshot:
            in_earlier_states(context, snapshot, lambda each: _with_role(each, *arguments))
    else:
        session = _with_named_permissions(context, issuer, claims, request, origin, session)
    link = msgspec.structs.replace(
        session.links[0], is_sign_in=issuer.console_audience in audiences
    )
    issued = await issue(context, msgspec.structs.replace(session, links=(link,)))
    await record_subject(context, origin)
    return issued


def _keys_by_issuer(context: ServiceContext) -> dict[str, IssuerKeys]:
    return {
        url: IssuerKeys(issuer, context.tasks, context.clock)
        for url, issuer in context.settings.issuers.items()
    }


def _with_role(
    context: ServiceContext,
    access: Access,
    claims: dict[str, Any],
    request: SessionRequest,
    origin: WebOrigin,
    session: SessionClaims,
) -> SessionClaims:
    request = _with_tags_of(claims, request)
    role = context.index.read(lambda snapshot: find_role(snapshot, request.role_arn))
    if role is None or resolve_role(context, role.role_id) is None:
        enforce(access, request.role_arn, Decision(False, Reason.NOT_TRUSTED))  # noqa: FBT003
    assert role is not None
    with context.index.snapshot() as snapshot:
        audience = _provider_audience(context, snapshot, role.account_id, origin.issuer, claims)
    origin = msgspec.structs.replace(
        origin, audience=audience, account_root_id=role.account_root_id
    )
    with_all_claims = msgspec.structs.replace(origin, claims=_condition_claims(claims))
    web_identity = web_identity_of(with_all_claims, role.account_id)
    for needed in role_accesses(access, request, role):
        authorize_web_identity(needed, web_identity, role.arn, role.trust_policy)
    duration_within(request, role.max_session_s, "MaxSessionDuration of the role")
    return msgspec.structs.replace(
        session,
        origin=origin,
        links=(new_link(context, request, role.account_id, role.role_id),),
        tags=request.tags,
        transitive_keys=tuple(key.lower() for key in request.transitive_keys),
        source_identity=request.source_identity,
    )


def _provider_audience(
    context: ServiceContext, snapshot: Snapshot, account_id: str, url: str, claims: dict[str, Any]
) -> str:
    """Returns an audience accepted by both the settings and the account's provider record."""
    name = provider_of(url)
    provider = find_by_name(snapshot, account_id, RecordType.OIDC_PROVIDER, name) or find_by_name(
        snapshot, account_id, RecordType.OIDC_PROVIDER, f"{name}/"
    )
    if provider is None or not provider.is_usable:
        raise InvalidIdentityToken(
            f"The role's account has no OpenID Connect provider for {url}. Create it with "
            "CreateOpenIDConnectProvider."
        )
    client_ids = client_ids_of(snapshot, provider.record_id)
    for audience in audiences_of(claims, context.settings.issuers[url].audiences):
        if audience in client_ids:
            return audience
    raise InvalidIdentityToken(
        "Incorrect token audience. The `aud` claim must be a client ID that is registered with "
        "the OpenID Connect provider in the role's account."
    )


def _with_named_permissions(
    context: ServiceContext,
    issuer: Issuer,
    claims: dict[str, Any],
    request: SessionRequest,
    origin: WebOrigin,
    session: SessionClaims,
) -> SessionClaims:
    if not (issuer.groups_claim or issuer.policies_claim):
        raise ValidationError(
            "The request must contain the parameter RoleArn, because neither groups_claim nor "
            "policies_claim is configured for the issuer."
        )
    root = find_requester(context, issuer.account)
    if root is None or resolve_user(context, root.canonical_id) is None:
        raise AccessDenied(f"The issuer's account {issuer.account} is disabled or does not exist.")
    with context.index.snapshot() as snapshot:
        groups = [
            find_by_name(snapshot, root.account_id, RecordType.GROUP, name)
            for name in group_names(issuer, claims)
        ]
        policy_ids = [
            find_policy_id(snapshot, root.account_id, name) for name in policy_names(issuer, claims)
        ]
    origin = msgspec.structs.replace(
        origin,
        account_root_id=root.canonical_id,
        group_ids=tuple(sorted({each.record_id for each in groups if each and each.is_usable})),
        policy_ids=tuple(sorted(set(filter(None, policy_ids)))),
    )
    if not (origin.group_ids or origin.policy_ids):
        raise no_match_error(issuer, claims, root.account_id)
    # No trust policy restricts the session name, so the client must not choose it.
    link = msgspec.structs.replace(new_link(context, request, root.account_id), name=origin.subject)
    return msgspec.structs.replace(session, origin=origin, links=(link,))


def _condition_claims(claims: dict[str, Any]) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Returns the claims that are scalars or lists of scalars, as the values of condition keys."""
    found = []
    for name, value in claims.items():
        if name == "email" and claims.get("email_verified") in (False, "false"):
            continue
        items = value if isinstance(value, list) else [value]
        if all(isinstance(item, str | int) for item in items):
            texts = (str(item).lower() if isinstance(item, bool) else str(item) for item in items)
            found.append((name, tuple(texts)))
    return tuple(found)


def _with_tags_of(claims: dict[str, Any], request: SessionRequest) -> SessionRequest:
    """Adds the session tags and the source identity that the issuer has put into the token."""
    try:
        tags = convert_to_type(claims.get(_TAGS_CLAIM, {}), _TagsClaim)
        return replace(
            request,
            tags=tuple(
                (key, value if isinstance(value, str) else value[0])
                for key, value in tags.principal_tags.items()
            ),
            transitive_keys=tags.transitive_tag_keys,
            source_identity=convert_to_type(claims.get(_SOURCE_IDENTITY_CLAIM, ""), str),
        )
    except (msgspec.ValidationError, ValidationError) as error:
        raise InvalidIdentityToken(
            f"The session tags or the source identity in the token are invalid: {error}"
        ) from error


def group_names(issuer: Issuer, claims: dict[str, Any]) -> list[str]:
    """Returns the IAM groups that a token selects.

    Raises:
        AccessDenied: The issuer omitted the groups, so their Deny statements could not be applied.
    """
    claim = issuer.groups_claim
    value = claim_at(claims, claim)
    if value is None and _is_omitted(claims, claim):
        raise AccessDenied(
            f"The identity provider left the {claim} claim out of the token. Entra ID does this "
            "for members of more than 200 groups. Ask an administrator to send only the groups "
            "that are assigned to the application."
        )
    if isinstance(value, str) and value in issuer.group_map:  # The value may contain commas.
        return list(issuer.group_map[value])
    return [
        name
        for each in names_in(claims, claim)
        # Keycloak reports a group by its path, which starts with a slash.
        for name in issuer.group_map.get(each, (each.removeprefix("/"),))
        if _can_be_iam_name(name)
    ]


def policy_names(issuer: Issuer, claims: dict[str, Any]) -> list[str]:
    """Returns the names and ARNs of the managed policies that a token selects."""
    return list(filter(_can_be_iam_name, names_in(claims, issuer.policies_claim)))


def no_match_error(issuer: Issuer, claims: dict[str, Any], account_id: str) -> AccessDenied:
    """Explains why a token selects no group or policy."""
    configured = [each for each in (issuer.groups_claim, issuer.policies_claim) if each]
    names = " or ".join(configured)
    if all(claim_at(claims, each) is None for each in configured):
        return AccessDenied(
            f"The token has no {names} claim. Ask an administrator to check your memberships, the "
            "requested scopes, and the claims that the identity provider adds to ID tokens."
        )
    return AccessDenied(
        f"The token's {names} claim does not match any group or policy in account {account_id}. "
        "Ask an administrator for access."
    )


def _is_omitted(claims: dict[str, Any], claim: str) -> bool:
    """Source: OpenID Connect Core 1.0, section 5.6.2. Entra ID also uses ``hasgroups``."""
    distributed = claims.get("_claim_names")
    return (isinstance(distributed, dict) and claim in distributed) or (
        claim == "groups" and claims.get("hasgroups") in (True, "true")
    )


def _can_be_iam_name(name: str) -> bool:
    """IAM names are case-insensitive. Non-ASCII letters must not match through case folding."""
    return name.isascii() and len(name) <= _NAME_LENGTH_MAX
