"""Issues the session behind a share link.

The session can only read one object, and its secret never leaves the server. Like every session,
it is evaluated with its creator's current policies and ends when the creator's key, user or role is
no longer valid.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import InvalidArgument
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.service.sessions.assume_role import source_session
from rucket.service.sessions.issuing import expiry_after, issue
from rucket.service.sessions.session_requesters import session_requester
from rucket.service.sessions.tokens import Link, new_access_key_id

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext
    from rucket.service.sessions.assume_role import Caller
    from rucket.service.sessions.issuing import IssuedSession
    from rucket.service.sessions.tokens import SessionClaims

_SPECIAL_IN_POLICIES: Final = re.compile(r"[*?$]")


async def issue_link_session(
    context: ServiceContext, caller: Caller, bucket: str, duration_s: int
) -> IssuedSession:
    """Issues a session for the action and key in `caller.access`, which is already authorized.

    Raises:
        InvalidArgument: The caller's credentials expire before the link would.
    """
    source = source_session(context, caller)
    now_ms = context.clock.wall_ms()
    expires_ms = expiry_after(now_ms, duration_s)
    link = Link(
        new_access_key_id(context.random), policy=_policy(caller, bucket), is_share_link=True
    )
    if not source.links:
        claims = msgspec.structs.replace(source, links=(link,), expires_ms=expires_ms)
    elif _is_sign_in(source):
        # The link takes the place of the sign-in session, so that signing out does not end it.
        first = source.links[0]
        link = msgspec.structs.replace(link, name=first.name, role_id=first.role_id)
        claims = msgspec.structs.replace(source, links=(link,), expires_ms=expires_ms)
    else:
        claims = msgspec.structs.replace(
            source, links=(*source.links, link), expires_ms=min(expires_ms, source.expires_ms)
        )
    _, limit_ms = session_requester(context, claims)
    if limit_ms < expires_ms:
        raise InvalidArgument(
            f"Your credentials expire in {(limit_ms - now_ms) // 1000} seconds, and a share link "
            "cannot outlive them. Choose an earlier expiration, or use a long-term access key.",
            ArgumentName="expires",
        )
    return await issue(context, claims)


def _is_sign_in(claims: SessionClaims) -> bool:
    """Whether a session is a personal sign-in, as opposed to a delegated or workload session."""
    first, *later = claims.links
    return first.is_sign_in and not (later or first.policy or first.policy_ids)


def _policy(caller: Caller, bucket: str) -> bytes:
    key = _SPECIAL_IN_POLICIES.sub(r"${\g<0>}", caller.access.key or "")
    statement = {
        "Effect": "Allow",
        "Action": caller.access.action,
        "Resource": f"{BUCKET_ARN_PREFIX}{bucket}/{key}",
    }
    return msgspec.json.encode({"Version": "2012-10-17", "Statement": statement})
