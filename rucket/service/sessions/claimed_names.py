"""Translates the claims of a token into the names of IAM groups and policies. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import AccessDenied
from rucket.service.sessions.web_tokens import claim_at, names_in

if TYPE_CHECKING:
    from rucket.ports.issuers import Issuer

_NAME_LENGTH_MAX: Final = 2048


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
