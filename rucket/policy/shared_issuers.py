"""Detects trust policies that admit other customers of a public CI service. No I/O.

Anyone can get a token from such an issuer, with any audience, branch or repository name. Only a
claim that names the repository's owner distinguishes the customers.

Source: IAM User Guide, "Identity-provider controls for shared OIDC providers".
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.policy.bucket_policy import Effect
from rucket.policy.policy_conditions import FOR_ALL_VALUES
from rucket.policy.requester import principal_name

if TYPE_CHECKING:
    from rucket.policy.bucket_policy import BucketPolicy
    from rucket.policy.policy_conditions import Condition


class SharedIssuer(NamedTuple):
    """An issuer whose URL is the same for all of its customers.

    Attributes:
        owner_claims: The claims, and the fields within ``sub``, whose values start with a name or
            ID that belongs to one customer.
    """

    host: str
    example_subject: str
    owner_claims: list[str]


_ISSUERS: Final = (
    SharedIssuer(
        "token.actions.githubusercontent.com",
        "repo:OWNER/REPOSITORY:*",
        "repo repository repository_id repository_owner repository_owner_id enterprise "
        "enterprise_id workflow_ref job_workflow_ref".split(),
    ),
    SharedIssuer(
        "gitlab.com",
        "project_path:GROUP/PROJECT:*",
        "project_path project_id namespace_path namespace_id".split(),
    ),
)
_FEDERATED: Final = principal_name("Federated", "")
_OPERATORS: Final = ("stringequals", "stringequalsignorecase", "stringlike")
_WILDCARD_OR_VARIABLE: Final = re.compile(r"[*?]|\$\{")


def find_unrestricted_issuer(policy: BucketPolicy) -> SharedIssuer | None:
    """Returns a shared issuer that an Allow statement trusts without naming an owner."""
    for statement in policy.statements_for("sts:AssumeRoleWithWebIdentity"):
        hosts = {
            name.removeprefix(_FEDERATED).rpartition(":oidc-provider/")[2].rstrip("/").lower()
            for name in statement.principals.names
            if name.startswith(_FEDERATED)
        }
        for issuer in _ISSUERS:
            is_trusted = statement.effect is Effect.ALLOW and issuer.host in hosts
            if is_trusted and not any(_restricts(issuer, each) for each in statement.conditions):
                return issuer
    return None


def _restricts(issuer: SharedIssuer, condition: Condition) -> bool:
    host, _, claim = condition.key.lower().partition(":")
    # Only the subject is certain to be present in every token.
    requires_claim = not condition.holds_if_missing and condition.quantifier != FOR_ALL_VALUES
    return (
        host.removesuffix("/") == issuer.host
        and (claim == "sub" or (claim in issuer.owner_claims and requires_claim))
        and condition.operator in _OPERATORS
        and not condition.is_negated
        and all(_names_owner(issuer, claim, value) for value in condition.policy_values)
    )


def _names_owner(issuer: SharedIssuer, claim: str, value: str) -> bool:
    """Returns whether the owner is complete before the first wildcard or variable in a value."""
    prefix = _WILDCARD_OR_VARIABLE.split(value, maxsplit=1)[0]
    owner = f":({'|'.join(issuer.owner_claims)}):[^:/@]+[:/@]"
    return prefix == value or re.search(owner, f":{claim}:{prefix}") is not None
