"""Provides the values of the condition keys that describe the requester.

Source: IAM User Guide, "AWS global condition context keys", "IAM and AWS STS condition context
keys" and "Principal key values".
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from rucket.policy.policy_conditions import ROOT_NAME
from rucket.policy.requester import SessionKind

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.policy.requester import Requester, WebIdentity

_PRINCIPAL_TAG: Final = "aws:principaltag/"
_SECOND_MS: Final = 1000


class PrincipalContext:
    """A `ConditionContext` that provides only the condition keys that describe the requester."""

    def __init__(self, requester: Requester) -> None:
        self._requester = requester

    def values(self, key: str) -> Sequence[str] | None:
        """See `ConditionContext`."""
        return principal_values(self._requester, key.lower())


def principal_values(requester: Requester, name: str) -> Sequence[str] | None:
    """Returns the values of a lowercase condition key, or None if the requester has none."""
    find = _KEYS.get(name)
    if find is not None:
        value = find(requester)
        return (value,) if value else None
    if name == "aws:principalarn":
        return _principal_arns(requester)
    if name.startswith(_PRINCIPAL_TAG):
        tag = name[len(_PRINCIPAL_TAG) :]
        return next(((value,) for key, value in requester.tags if key.lower() == tag), None)
    session = requester.session
    if session is None or session.web_identity is None:
        return None
    identity = session.web_identity
    is_provider = name == "aws:federatedprovider"
    return identity.provider_arns if is_provider else claim_values(identity).get(name)


def claim_values(web_identity: WebIdentity) -> dict[str, Sequence[str] | None]:
    """Returns a token's claims, indexed by lowercase condition key, such as ``issuer:sub``.

    Each key is also available as ``issuer/:sub``, because some issuer URLs end in a slash.
    """
    return {
        f"{web_identity.provider}{slash}:{claim}".lower(): values or None
        for claim, values in web_identity.claims
        for slash in ("", "/")
    }


def _principal_arns(requester: Requester) -> Sequence[str] | None:
    """Returns the user or role ARN. For a role session, this is the ARN of the role itself.

    An account root has both its GetCallerIdentity ARN and its policy ARN, and a policy may use
    either.
    """
    if requester.is_anonymous or requester.service:
        return None
    if requester.identity is None:
        return requester.caller_arn, requester.arn
    return (requester.arn,)


def _principal_type(requester: Requester) -> str:
    if requester.is_anonymous:
        return "Anonymous"
    if requester.role_arn:
        return "AssumedRole"
    return "Account" if requester.identity is None and not requester.service else "User"


def _token_issue_time(requester: Requester) -> str | None:
    session = requester.session
    if session is None or session.kind is SessionKind.SERVICE_KEY:
        return None
    issued = datetime.fromtimestamp(session.issued_ms // _SECOND_MS, UTC)
    return f"{issued:%Y-%m-%dT%H:%M:%S}.{session.issued_ms % _SECOND_MS:03}Z"


_KEYS: Final[dict[str, Callable[[Requester], str | None]]] = {
    # Rucket has no MFA. As at AWS, the key is false for temporary credentials and otherwise absent.
    "aws:multifactorauthpresent": lambda requester: (
        "false" if _token_issue_time(requester) else None
    ),
    "aws:principalaccount": lambda requester: requester.account_id,
    "aws:principalisawsservice": lambda requester: "true" if requester.service else "false",
    "aws:principalservicename": lambda requester: requester.service,
    "aws:principalservicenameslist": lambda requester: requester.service,
    "aws:principaltype": _principal_type,
    "aws:sourceidentity": lambda requester: (
        requester.session.source_identity if requester.session else None
    ),
    "aws:tokenissuetime": _token_issue_time,
    "aws:userid": lambda requester: "anonymous" if requester.is_anonymous else requester.user_id,
    "aws:username": lambda requester: (
        requester.name if requester.identity and not requester.identity.is_role else None
    ),
    ROOT_NAME: lambda requester: requester.name if requester.identity is None else None,
}
