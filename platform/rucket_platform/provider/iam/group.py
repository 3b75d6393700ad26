"""A group in the root account, with its members and policies."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.provider.iam.attributes import (
    Permissions,
)
from rucket_platform.provider.iam.record import IamRecordKind
from rucket_platform.topology import IAM_PATH

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.iam import IamClient
    from rucket_platform.provider.properties import Properties


class IamGroupKind(IamRecordKind):
    """IAM groups, identified by their names."""

    title, key, name_field = "IAM group", "group", "GroupName"
    inputs: Mapping[str, bool] = {
        "group": True,
        "members": False,
        "policy": False,
        "policies": False,
    }

    def _find(self, iam: IamClient, name: str) -> Properties | None:
        found = iam.call_if_exists("get_group", GroupName=name, MaxItems=1)
        return None if found is None else dict(found["Group"])

    def _create(self, iam: IamClient, inputs: Properties) -> Properties:
        return dict(iam.call("create_group", GroupName=inputs["group"], Path=IAM_PATH)["Group"])

    def _observe(self, iam: IamClient, record: Properties, inputs: Properties) -> Properties:
        del inputs
        permissions = Permissions(iam, "group", record["GroupName"])
        return {
            "members": sorted(_members(iam, record["GroupName"])),
            "policy": permissions.inline(),
            "policies": permissions.attached(),
        }

    def _apply(self, iam: IamClient, record: Properties, inputs: Properties) -> None:
        name = record["GroupName"]
        current, desired = _members(iam, name), {*inputs.get("members", ())}
        # Departing members never get the new policies, and new members never get the old ones.
        for user in sorted(current - desired):
            iam.call_if_exists("remove_user_from_group", GroupName=name, UserName=user)
        permissions = Permissions(iam, "group", name)
        permissions.apply_inline(inputs.get("policy"))
        permissions.apply_attached(inputs.get("policies", ()))
        for user in sorted(desired - current):
            iam.call("add_user_to_group", GroupName=name, UserName=user)

    def _delete(self, iam: IamClient, record: Properties) -> None:
        self._apply(iam, record, {})
        iam.call_if_exists("delete_group", GroupName=record["GroupName"])


def _members(iam: IamClient, group: str) -> set[str]:
    return {user["UserName"] for user in iam.list_all("get_group", "Users", GroupName=group)}
