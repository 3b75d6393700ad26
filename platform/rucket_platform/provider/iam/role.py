"""`rucket:platform:IamRole`: a role in the root account, with its trust and permissions policies.

The principals `root`, `user/NAME`, `role/NAME` and `oidc-provider/HOST` in a trust policy are
expanded to ARNs here, because only the server knows the account ID.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from rucket_platform.provider.iam.attributes import (
    Permissions,
    apply_tags,
    tags_of,
)
from rucket_platform.provider.iam.record import IamRecordKind
from rucket_platform.topology import IAM_PATH
from rucket_platform.topology.iam_model import with_principal_arns

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.iam import IamClient
    from rucket_platform.provider.properties import Properties


class IamRoleKind(IamRecordKind):
    """IAM roles, identified by their names."""

    token = "rucket:platform:IamRole"
    title, key, name_field = "IAM role", "role", "RoleName"
    inputs: Mapping[str, bool] = {
        **dict.fromkeys(("role", "trust_policy", "max_session_s"), True),
        **dict.fromkeys(("description", "policy", "policies", "boundary", "tags"), False),
    }

    def _find(self, iam: IamClient, name: str) -> Properties | None:
        found = iam.call_if_exists("get_role", RoleName=name)
        return None if found is None else dict(found["Role"])

    def _create(self, iam: IamClient, inputs: Properties) -> Properties:
        trust = json.dumps(with_principal_arns(inputs["trust_policy"], iam.account_id))
        created = iam.call(
            "create_role", RoleName=inputs["role"], Path=IAM_PATH, AssumeRolePolicyDocument=trust
        )
        return dict(created["Role"])

    def _observe(self, iam: IamClient, record: Properties, inputs: Properties) -> Properties:
        permissions = Permissions(iam, "role", record["RoleName"])
        stored, declared = record["AssumeRolePolicyDocument"], inputs.get("trust_policy")
        is_declared = with_principal_arns(declared, iam.account_id) == stored
        return {
            "trust_policy": declared if is_declared else stored,
            "max_session_s": record["MaxSessionDuration"],
            "description": record.get("Description") or None,
            "policy": permissions.inline(),
            "policies": permissions.attached(),
            "boundary": permissions.boundary(record),
            "tags": tags_of(record),
        }

    def _apply(self, iam: IamClient, record: Properties, inputs: Properties) -> None:
        name, boundary = record["RoleName"], inputs.get("boundary")
        permissions = Permissions(iam, "role", name)
        # A boundary is set before the policies that it limits, and removed after them.
        if boundary is not None:
            permissions.put_boundary(boundary)
        trust = json.dumps(with_principal_arns(inputs["trust_policy"], iam.account_id))
        iam.call("update_assume_role_policy", RoleName=name, PolicyDocument=trust)
        iam.call(
            "update_role",
            RoleName=name,
            Description=inputs.get("description") or "",
            MaxSessionDuration=inputs["max_session_s"],
        )
        apply_tags(iam, "role", tags_of(record), inputs.get("tags", {}), RoleName=name)
        permissions.apply_inline(inputs.get("policy"))
        permissions.apply_attached(inputs.get("policies", ()))
        if boundary is None:
            permissions.delete_boundary()

    def _delete(self, iam: IamClient, record: Properties) -> None:
        name = record["RoleName"]
        permissions = Permissions(iam, "role", name)
        permissions.apply_attached(())
        permissions.apply_inline(None)
        iam.call_if_exists("delete_role", RoleName=name)
