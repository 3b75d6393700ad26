"""Reads and applies the inline policies, attachments, boundaries and tags of IAM records.

Inputs refer to the stack's own managed policies by name, and to all other policies by ARN.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from rucket_platform.clients.iam import POLICY_NAME
from rucket_platform.topology import IAM_PATH

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from rucket_platform.clients.iam import IamClient


def policy_arn(iam: IamClient, reference: str) -> str:
    """Return the ARN of the policy that an input refers to."""
    return reference if reference.startswith("arn:") else _policy_arn_prefix(iam) + reference


def _reference(iam: IamClient, arn: str) -> str:
    return arn.removeprefix(_policy_arn_prefix(iam))


def _policy_arn_prefix(iam: IamClient) -> str:
    return f"arn:aws:iam::{iam.account_id}:policy{IAM_PATH}"


def tags_of(record: Mapping[str, Any]) -> dict[str, str]:
    """Extract the tags from IAM's description of a record."""
    return {tag["Key"]: tag["Value"] for tag in record.get("Tags", ())}


def tag_list(tags: Mapping[str, str]) -> list[dict[str, str]]:
    """Convert tags to the format used in IAM requests."""
    return [{"Key": key, "Value": value} for key, value in tags.items()]


def apply_tags(
    iam: IamClient,
    entity_type: str,
    current: Mapping[str, str],
    desired: Mapping[str, str],
    **name: str,
) -> None:
    """Update the tags of an IAM resource. The keyword argument identifies the resource."""
    # Remove first, because a key may differ from its replacement only in case.
    if surplus := sorted(current.keys() - desired.keys()):
        iam.call(f"untag_{entity_type}", TagKeys=surplus, **name)
    if missing := {key: value for key, value in desired.items() if current.get(key) != value}:
        iam.call(f"tag_{entity_type}", Tags=tag_list(missing), **name)


@dataclass(frozen=True, slots=True)
class Permissions:
    """The policies of one user, group or role."""

    iam: IamClient
    entity_type: Literal["user", "group", "role"]
    name: str

    @property
    def _name_parameter(self) -> dict[str, str]:
        return {f"{self.entity_type.title()}Name": self.name}

    def inline(self) -> dict[str, Any] | None:
        """Return the inline policy that the stack manages.

        The names of any other inline policies are added to the result, so that they appear as
        drift.
        """
        found = self.iam.call_if_exists(
            f"get_{self.entity_type}_policy", PolicyName=POLICY_NAME, **self._name_parameter
        )
        policy: dict[str, Any] | None = None if found is None else found["PolicyDocument"]
        if undeclared := self._other_inline():
            return {**(policy or {}), "undeclared inline policies": undeclared}
        return policy

    def apply_inline(self, policy: Mapping[str, Any] | None) -> None:
        """Make the given policy the only inline policy. Pass None to remove them all."""
        removed = self._other_inline()
        if policy is None:
            removed.append(POLICY_NAME)
        else:
            self.iam.call(
                f"put_{self.entity_type}_policy",
                PolicyName=POLICY_NAME,
                PolicyDocument=json.dumps(policy),
                **self._name_parameter,
            )
        for name in removed:
            self.iam.call_if_exists(
                f"delete_{self.entity_type}_policy", PolicyName=name, **self._name_parameter
            )

    def _other_inline(self) -> list[str]:
        names = self.iam.list_all(
            f"list_{self.entity_type}_policies", "PolicyNames", **self._name_parameter
        )
        return [name for name in names if name != POLICY_NAME]

    def attached(self) -> list[str]:
        """Return the attached policies in sorted order."""
        policies = self.iam.list_all(
            f"list_attached_{self.entity_type}_policies", "AttachedPolicies", **self._name_parameter
        )
        return sorted(_reference(self.iam, policy["PolicyArn"]) for policy in policies)

    def apply_attached(self, desired: Collection[str]) -> None:
        """Attach the given policies and detach all other policies.

        Policies are detached first, to stay within the quota.
        """
        current = self.attached()
        for reference in sorted({*current} - {*desired}):
            arn = policy_arn(self.iam, reference)
            self.iam.call_if_exists(
                f"detach_{self.entity_type}_policy", PolicyArn=arn, **self._name_parameter
            )
        for reference in sorted({*desired} - {*current}):
            arn = policy_arn(self.iam, reference)
            self.iam.call(
                f"attach_{self.entity_type}_policy", PolicyArn=arn, **self._name_parameter
            )

    def boundary(self, record: Mapping[str, Any]) -> str | None:
        """Extract the permissions boundary from IAM's description of a user or role."""
        arn = record.get("PermissionsBoundary", {}).get("PermissionsBoundaryArn")
        return None if arn is None else _reference(self.iam, arn)

    def put_boundary(self, reference: str) -> None:
        """Set the permissions boundary."""
        self.iam.call(
            f"put_{self.entity_type}_permissions_boundary",
            PermissionsBoundary=policy_arn(self.iam, reference),
            **self._name_parameter,
        )

    def delete_boundary(self) -> None:
        """Remove the permissions boundary if there is one."""
        self.iam.call_if_exists(
            f"delete_{self.entity_type}_permissions_boundary", **self._name_parameter
        )
