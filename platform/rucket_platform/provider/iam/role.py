"""A role in the root account, with its trust and permissions policies.

The principals `root`, `user/NAME`, `role/NAME` and `oidc-provider/HOST` in a trust policy are
expanded to ARNs here, because only the server knows the account ID.

The server refuses to trust a role that does not exist. Roles may trust each other, so every role
is first created with a trust policy that allows nobody.
"""

from __future__ import annotations

import json
import time
from typing import TYPE_CHECKING

from rucket_platform.errors import AdminApiError
from rucket_platform.provider.iam.attributes import (
    Permissions,
    apply_tags,
    tags_of,
)
from rucket_platform.provider.iam.record import IamRecordKind
from rucket_platform.topology import IAM_PATH
from rucket_platform.topology.iam_model import Role, with_principal_arns

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.iam import IamClient
    from rucket_platform.provider.properties import Properties

_PRINCIPAL_WAIT_S = 60
_TRUST_IN_NOBODY = json.dumps(
    {"Statement": [{"Effect": "Deny", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}]}
)


class IamRoleKind(IamRecordKind):
    """IAM roles, identified by their names."""

    title, key, name_field = "IAM role", "role", "RoleName"
    inputs: Mapping[str, bool] = {
        **dict.fromkeys(("role", "trust_policy", "max_session_s"), True),
        **dict.fromkeys(("description", "policy", "policies", "boundary", "tags"), False),
    }

    def _find(self, iam: IamClient, name: str) -> Properties | None:
        found = iam.call_if_exists("get_role", RoleName=name)
        return None if found is None else dict(found["Role"])

    def _create(self, iam: IamClient, inputs: Properties) -> Properties:
        try:
            created = iam.call(
                "create_role",
                RoleName=inputs["role"],
                Path=IAM_PATH,
                AssumeRolePolicyDocument=_TRUST_IN_NOBODY,
            )
        except AdminApiError as error:
            # The deployment may have just created this role for another role that trusts it.
            if error.code != "EntityAlreadyExists" or not (
                found := self._find(iam, inputs["role"])
            ):
                raise
            return found
        return dict(created["Role"])

    def _apply_trust(self, iam: IamClient, inputs: Properties) -> None:
        """Store the trust policy, after creating the missing roles of the stack that it names.

        The resource of each such role adopts it later. A principal that is named by its ARN may
        still be on its way from this deployment or another region, so the request is repeated.
        """
        for principal in Role(inputs["role"], inputs["trust_policy"]).principals:
            entity_type, _, name = principal.partition("/")
            if entity_type == "role" and self._find(iam, name) is None:
                self._create(iam, {"role": name})
        trust = json.dumps(with_principal_arns(inputs["trust_policy"], iam.account_id))
        for remaining_s in range(_PRINCIPAL_WAIT_S, -1, -1):
            try:
                iam.call("update_assume_role_policy", RoleName=inputs["role"], PolicyDocument=trust)
            except AdminApiError as error:
                if not remaining_s or "before you store the policy" not in str(error):
                    raise
                time.sleep(1)
            else:
                return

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
        self._apply_trust(iam, inputs)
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
