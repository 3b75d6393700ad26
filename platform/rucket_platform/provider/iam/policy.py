"""A managed policy in the root account."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.iam.attributes import (
    apply_tags,
    policy_arn,
    tags_of,
)
from rucket_platform.provider.iam.record import IamRecordKind
from rucket_platform.topology import IAM_PATH

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.iam import IamClient
    from rucket_platform.provider.properties import Properties

_VERSIONS_MAX = 5


class IamPolicyKind(IamRecordKind):
    """Managed policies, identified by their names. A changed document becomes a new version."""

    title, key, name_field = "managed policy", "policy_name", "PolicyName"
    inputs: Mapping[str, bool] = {"policy_name": True, "document": True, "tags": False}

    def _find(self, iam: IamClient, name: str) -> Properties | None:
        found = iam.call_if_exists("get_policy", PolicyArn=policy_arn(iam, name))
        return None if found is None else dict(found["Policy"])

    def _create(self, iam: IamClient, inputs: Properties) -> Properties:
        name, document = inputs["policy_name"], json.dumps(inputs["document"])
        created = iam.call("create_policy", PolicyName=name, Path=IAM_PATH, PolicyDocument=document)
        return dict(created["Policy"])

    def _observe(self, iam: IamClient, record: Properties, inputs: Properties) -> Properties:
        del inputs
        return {"document": _document(iam, record), "tags": tags_of(record)}

    def _apply(self, iam: IamClient, record: Properties, inputs: Properties) -> None:
        arn = record["Arn"]
        if _document(iam, record) != inputs["document"]:
            _prune_versions(iam, arn, keep=_VERSIONS_MAX - 2)
            document = json.dumps(inputs["document"])
            iam.call(
                "create_policy_version", PolicyArn=arn, PolicyDocument=document, SetAsDefault=True
            )
        apply_tags(iam, "policy", tags_of(record), inputs.get("tags", {}), PolicyArn=arn)

    def _delete(self, iam: IamClient, record: Properties) -> None:
        arn = record["Arn"]
        if record["AttachmentCount"] or record["PermissionsBoundaryUsageCount"]:
            raise ResourceRefused(
                f"managed policy {record['PolicyName']} is still in use outside the stack. Run "
                f"`aws iam list-entities-for-policy --policy-arn {arn}`, remove the listed "
                "attachments and permissions boundaries, and run `up` again."
            )
        _prune_versions(iam, arn, keep=0)
        iam.call_if_exists("delete_policy", PolicyArn=arn)


def _document(iam: IamClient, record: Properties) -> Any:
    found = iam.call(
        "get_policy_version", PolicyArn=record["Arn"], VersionId=record["DefaultVersionId"]
    )
    return found["PolicyVersion"]["Document"]


def _prune_versions(iam: IamClient, arn: str, *, keep: int) -> None:
    """Delete all non-default versions except the `keep` most recent ones."""
    newest_first = iam.list_all("list_policy_versions", "Versions", PolicyArn=arn)
    for version in [each for each in newest_first if not each["IsDefaultVersion"]][keep:]:
        iam.call_if_exists("delete_policy_version", PolicyArn=arn, VersionId=version["VersionId"])
