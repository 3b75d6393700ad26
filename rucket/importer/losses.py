"""Describes the access that MinIO allows and that an import does not preserve."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rucket.policy.wildcards import Pattern
from rucket.service.minio.policy_comparison import as_list

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.importer.archives import BucketExport, IamExport

_NO_BUCKET_POLICIES: Final = (
    "The export contains no bucket policy. MinIO releases before 2024-08-26 do not export bucket "
    "policies, so public buckets become private. Check each bucket on MinIO with `mc anonymous "
    "get-json`. Add any policy to the archive as BUCKET/policy.json, and run the import again."
)
_OWN_SECRETS: Final = (
    "Unlike on MinIO, users can change their own secret key only if a policy allows them "
    "iam:CreateAccessKey and iam:DeleteAccessKey for themselves."
)


def export_warnings(identities: IamExport | None, buckets: BucketExport) -> list[str]:
    """Returns the warnings that apply to a whole export."""
    warnings = []
    if identities is not None and identities.users:
        warnings.append(_OWN_SECRETS)
    if buckets and not any("policy.json" in files for files in buckets.values()):
        warnings.append(_NO_BUCKET_POLICIES)
    return warnings


def lost_permissions(policies: Sequence[dict[str, Any]]) -> list[str]:
    """Describes the requests that need an action in Rucket which the translated policies lack.

    The import does not add these actions, because each of them also allows requests that MinIO
    refuses. Conditions and Deny statements are not evaluated.
    """

    def resources(action: str) -> set[str]:
        return {
            resource
            for policy in policies
            for statement in as_list(policy["Statement"])
            if _allows(statement, f"s3:{action}")
            for resource in as_list(statement.get("Resource", "*"))
        }

    def lacks(action: str, *, wherever: str) -> bool:
        patterns = [Pattern(each, has_variables=False) for each in resources(action)]
        return any(not any(p.matches(each) for p in patterns) for each in resources(wherever))

    losses = []
    sees_buckets = resources("ListBucket") or resources("GetBucketLocation")
    if sees_buckets and resources("ListAllMyBuckets").isdisjoint({"*", "arn:aws:s3:::*"}):
        losses.append(
            "ListBuckets fails without s3:ListAllMyBuckets for all buckets, unless the server uses "
            "the MinIO profile"
        )
    if lacks("PutObjectTagging", wherever="PutObject"):
        losses.append("uploads and copies with tags fail without s3:PutObjectTagging")
    if resources("PutObject") and lacks("GetObjectTagging", wherever="GetObject"):
        losses.append("copies of tagged objects fail without s3:GetObjectTagging")
    return [f"Unlike on MinIO, {loss}. Grant this action if it is needed." for loss in losses]


def _allows(statement: dict[str, Any], action: str) -> bool:
    is_named = any(
        Pattern(text, has_variables=False, ignores_case=True).matches(action)
        for text in as_list(statement.get("Action") or statement.get("NotAction", []))
    )
    return statement["Effect"] == "Allow" and is_named != ("NotAction" in statement)
