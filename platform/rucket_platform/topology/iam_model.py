"""The IAM groups, roles, managed policies and OIDC providers that a region declares."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from rucket_platform.topology import plain_fields

IAM_PATH = "/rucket-stack/"
"""Marks the users, groups, roles and policies that a stack created."""

OWNER_TAG = "rucket-stack"
"""Marks the OIDC providers that a stack created."""


Policy = plain_fields.Policy
Group = plain_fields.Group


@dataclass(frozen=True, slots=True)
class Role(plain_fields.Role):
    """A role."""

    @property
    def principals(self) -> list[str]:
        """The principals that the trust policy names."""
        return [
            name
            for statement in _as_list(self.trust_policy["Statement"])
            if isinstance(statement["Principal"], dict)
            for names in statement["Principal"].values()
            for name in _as_list(names)
        ]


@dataclass(frozen=True, slots=True)
class OidcProvider(plain_fields.OidcProvider):
    """An OpenID Connect provider that trust policies can name."""

    @property
    def name(self) -> str:
        """The URL without its scheme, as in the provider's ARN."""
        return self.url.partition("://")[2]


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def with_principal_arns(value: Any, account_id: str, *, is_principal: bool = False) -> Any:
    """Expand shorthand principals in a trust policy, such as `user/NAME`, to ARNs."""
    if isinstance(value, list):
        return [with_principal_arns(item, account_id, is_principal=is_principal) for item in value]
    if isinstance(value, dict):
        return {
            key: with_principal_arns(
                item, account_id, is_principal=is_principal or key == "Principal"
            )
            for key, item in value.items()
        }
    if not is_principal or not isinstance(value, str):
        return value
    entity_type, _, name = value.partition("/")
    if entity_type in ("user", "role"):
        return f"arn:aws:iam::{account_id}:{entity_type}{IAM_PATH}{name}"
    return (
        f"arn:aws:iam::{account_id}:{value}" if entity_type in ("root", "oidc-provider") else value
    )
