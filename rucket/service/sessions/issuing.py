"""Steps common to all STS operations: role lookup, duration checks and token encryption."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.errors import MalformedPolicyDocument, ValidationError
from rucket.service.audit.changes import AUDITED_REQUEST
from rucket.service.identity.principals import find_policy_id
from rucket.service.sessions.key_rotation import SessionKeys
from rucket.service.sessions.monitoring_tokens import MONITORING_KEY_ID, monitoring_key
from rucket.service.sessions.revocation import newest_revocation
from rucket.service.sessions.session_requesters import session_requester
from rucket.service.sessions.tokens import Link, new_access_key_id, pack, seal_token
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.lookups import find_by_arn, max_session_s_of, tags_of
from rucket.state.iam.trust import trust_policy_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceContext
    from rucket.service.sessions.session_requests import SessionRequest
    from rucket.service.sessions.tokens import SealedSession, SessionClaims

HOUR_S: Final = 3600
DURATION_S_MIN: Final = 900
ROLE_DURATION_S_MAX: Final = 12 * HOUR_S


class Role(NamedTuple):
    """The information needed to assume a role."""

    role_id: str
    account_id: str
    account_root_id: str
    arn: str
    trust_policy: bytes
    max_session_s: int
    tags: dict[str, str]


@dataclass(frozen=True, slots=True)
class IssuedSession:
    """New temporary credentials."""

    requester: Requester
    claims: SessionClaims
    sealed: SealedSession


def find_role(snapshot: Snapshot, arn: str) -> Role | None:
    """Returns the role with this ARN, or None if it does not exist or cannot be assumed."""
    found = find_by_arn(snapshot, RecordType.ROLE, arn)
    if found is None or not found.is_usable:
        return None
    role_id = found.record_id
    trust_policy = trust_policy_of(snapshot, role_id)
    if trust_policy is None:
        return None
    limit_s, tags = max_session_s_of(snapshot, role_id), tags_of(snapshot, role_id)
    return Role(role_id, found.account_id, found.root_id, found.arn, trust_policy, limit_s, tags)


def role_accesses(access: Access, request: SessionRequest, role: Role) -> Iterator[Access]:
    """Yields each action that must be authorized to assume the role, with its condition keys."""
    access = access.with_values(
        {
            **request.condition_values(),
            **{f"aws:ResourceTag/{key}": value for key, value in role.tags.items()},
            **{f"iam:ResourceTag/{key}": value for key, value in role.tags.items()},
        }
    )
    yield access
    if request.tags:
        yield msgspec.structs.replace(access, action="sts:TagSession")
    if request.source_identity:
        yield msgspec.structs.replace(access, action="sts:SetSourceIdentity")


def duration_within(request: SessionRequest, limit_s: int, limit_name: str) -> int:
    """Returns the requested session duration. The default is one hour, or the limit if that is
    lower.

    Raises:
        ValidationError: The request exceeds the limit.
    """
    if request.duration_s > limit_s:
        raise ValidationError(
            f"The requested DurationSeconds exceeds the {limit_name}, which is {limit_s} seconds."
        )
    return request.duration_s or min(HOUR_S, limit_s)


def new_link(
    context: ServiceContext, request: SessionRequest, account_id: str, role_id: str = ""
) -> Link:
    """Builds the entry that an authorized STS request adds to a session chain.

    The request's managed policies must be available to the given account.

    Raises:
        MalformedPolicyDocument: A session policy is invalid or does not exist.
    """
    policy_ids = []
    with context.index.snapshot() as snapshot:
        for arn in request.policy_arns:
            is_arn = arn.startswith("arn:")
            policy_id = find_policy_id(snapshot, account_id, arn) if is_arn else None
            if policy_id is None:
                raise MalformedPolicyDocument(
                    f"The session policy {arn[:200]} does not exist in account {account_id}."
                )
            policy_ids.append(policy_id)
    return Link(
        new_access_key_id(context.random),
        request.name,
        role_id=role_id,
        policy=request.packed_policy(),
        policy_ids=tuple(dict.fromkeys(policy_ids)),
    )


def expiry_after(now_ms: int, duration_s: int) -> int:
    """Returns a session's expiry time, rounded down to the second to match what clients store."""
    return (now_ms // 1000 + duration_s) * 1000


async def issue(
    context: ServiceContext, claims: SessionClaims, *, is_for_monitoring: bool = False
) -> IssuedSession:
    """Issues the credentials and the encrypted token for a new session.

    The session itself is not stored. A session key is created if none exists yet, except for a
    monitoring session, which needs no stored key.

    Raises:
        PackedPolicyTooLarge: The claims do not fit into a token.
        ServiceUnavailable: No session key has reached every region yet.
    """
    *earlier, link = claims.links
    origin = None if earlier else claims.origin
    seen_hlc = context.index.read(lambda snapshot: newest_revocation(snapshot, link, origin))
    requester, expires_ms = session_requester(context, claims)
    links = (*earlier, msgspec.structs.replace(link, seen_hlc=seen_hlc))
    claims = msgspec.structs.replace(claims, links=links, expires_ms=expires_ms)
    pack(claims)  # An oversized request must fail before it creates the first key.
    if is_for_monitoring:
        key_id, material = MONITORING_KEY_ID, monitoring_key(context.settings.sealing_key)
    else:
        key = await context.singleton(SessionKeys).current()
        key_id, material = key.key_id, key.material
    sealed = seal_token(claims, key_id, material, context.random)
    if (audited := AUDITED_REQUEST.get()) is not None:
        audited.issued(requester, link.access_key_id)
    return IssuedSession(requester, claims, sealed)
