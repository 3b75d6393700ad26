"""Enforces the table of required actions (`rucket.service.authorization.required_actions`)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rucket.model.buckets.configurations import ACL, POLICY
from rucket.model.errors import AccessDenied
from rucket.service.authorization.acl_modes import ignores_acls
from rucket.service.authorization.decision import Reason, authorize, decide, record
from rucket.service.authorization.earlier_states import may_have_policy
from rucket.service.authorization.required_actions import (
    OPERATIONS,
    Enforcement,
    response_rules,
    rules_for,
)
from rucket.state.versions.object_versions import find_version
from rucket.wire.s3.protocol.access_control import ACL_HEADERS
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rucket.model.records import BucketInfo, ObjectMetadata, VersionName
    from rucket.ports.index import Snapshot
    from rucket.service.authorization.decision import Access
    from rucket.wire.s3.protocol.operation import S3Request

_NOT_GRANTED: Final = (Reason.NOTHING, Reason.PUBLIC_POLICY_RESTRICTED)
"""The reasons for an implicit denial: the bucket neither grants nor explicitly denies access.
"""


def operation_access(request: S3Request, operation: str, *, prefix: str | None = None) -> Access:
    """Returns the `Access` that the operation always requires, regardless of the request's headers.
    See `access_of` for the `prefix` argument.
    """
    requirement = OPERATIONS[operation]
    action = requirement.version_action if "versionId" in request.query else requirement.action
    return access_of(request, action, prefix=prefix)


def authorize_headers(
    snapshot: Snapshot,
    access: Access,
    bucket: BucketInfo,
    operation: str,
    headers: Mapping[str, str],
    version: VersionName | None = None,
) -> None:
    """Authorizes the additional actions required by a request's headers.

    Args:
        access: The access for the operation itself, which is already authorized.
        version: The version that the request deletes, if any.

    Raises:
        AccessDenied: An action is not allowed.
    """
    for rule in rules_for(operation, headers):
        if rule.header in ACL_HEADERS and ignores_acls(bucket):
            continue
        rule_access = replace(access, action=rule.action)
        if rule.enforcement is Enforcement.REQUIRED:
            authorize(rule_access, bucket)
        elif rule.enforcement is Enforcement.ATTRIBUTE:
            is_for_owner = _names_only_owner(headers[rule.header], bucket)
            authorize_attribute(
                rule_access, bucket, is_for_owner=rule.header in ACL_HEADERS and is_for_owner
            )
        elif rule.enforcement is Enforcement.READS_TARGET:
            found = find_version(snapshot, bucket.bucket_id, access.key or "", version)
            is_missing = found is None or found[0].is_delete_marker
            authorize(rule_access, bucket, None if found is None or is_missing else found[0])


def authorize_attribute(access: Access, bucket: BucketInfo, *, is_for_owner: bool = False) -> None:
    """Authorizes setting an attribute on a new object. See `Enforcement.ATTRIBUTE`.

    Args:
        is_for_owner: Whether the attribute only gives access to the bucket's owner.

    Raises:
        AccessDenied: The action is not allowed.
    """
    if owns_without_policy(access, bucket):
        return
    decision = decide(access, bucket)
    if decision.is_allowed or (
        decision.reason in _NOT_GRANTED and (is_for_owner or _may_write_by_acl(access, bucket))
    ):
        return
    record(access, bucket, decision)
    raise AccessDenied


def _names_only_owner(grantees: str, bucket: BucketInfo) -> bool:
    forms = (f"id={bucket.owner_id}", f'id="{bucket.owner_id}"')
    return all(each.strip() in forms for each in grantees.split(","))


def _may_write_by_acl(access: Access, bucket: BucketInfo) -> bool:
    """Returns whether the bucket's ACL alone would let the requester create objects."""
    if ACL not in bucket.configurations:
        return False
    documents = {name: each for name, each in bucket.configurations.items() if name != POLICY}
    write, plain = replace(access, action="s3:PutObject"), replace(bucket, configurations=documents)
    decision = decide(write, plain, is_for_account=True)
    return decision.is_allowed and decision.reason is Reason.BUCKET_ACL


def may_bypass(
    access: Access, bucket: BucketInfo, operation: str, headers: Mapping[str, str]
) -> bool:
    """Returns whether the request asks to bypass governance retention and is allowed to."""
    return any(
        decide(replace(access, action=rule.action), bucket).is_allowed
        for rule in rules_for(operation, headers)
        if rule.enforcement is Enforcement.BYPASS
    )


def permitted_headers(
    request: S3Request,
    bucket: BucketInfo,
    metadata: ObjectMetadata,
    headers: list[tuple[str, str]],
) -> list[tuple[str, str]]:
    """Filters the response headers of a GetObject or HeadObject request, and returns only the
    headers that the requester is allowed to see.
    """
    operation = "HeadObject" if request.method == "HEAD" else "GetObject"
    access = operation_access(request, operation)
    if owns_without_policy(access, bucket):
        return headers
    has_version = "versionId" in request.query
    actions = {
        rule.header: rule.version_action if has_version and rule.version_action else rule.action
        for rule in response_rules(operation)
    }
    return [
        (name, value)
        for name, value in headers
        if name not in actions
        or decide(replace(access, action=actions[name]), bucket, metadata).is_allowed
    ]


def may_see_owners(request: S3Request, bucket: BucketInfo, keys: Iterable[str]) -> bool:
    """Returns whether the requester may see the owners of the given objects in a ListObjectsV2
    response.
    """
    access = operation_access(request, "ListObjectsV2")
    return owns_without_policy(access, bucket) or all(
        decide(replace(access, action=rule.action, key=key), bucket).is_allowed
        for rule in response_rules("ListObjectsV2")
        for key in keys
    )


def owns_without_policy(access: Access, bucket: BucketInfo) -> bool:
    """Returns whether the requester owns the bucket and no policy restricts the requester."""
    requester = access.requester
    return (
        requester.canonical_id == bucket.owner_id
        and requester.is_unrestricted
        and not requester.is_anonymous
        and not may_have_policy(bucket)
    )
