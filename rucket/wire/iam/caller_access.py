"""GetCallerAccess, Rucket's STS operation that reports what the caller can use.

It needs no permission, because the caller could learn the same by sending the requests. It is not
part of the admin API, which ``server.admin_networks`` usually closes to restricted users.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from urllib.parse import quote, unquote

from msgspec.structs import replace

from rucket.model.errors import AccessDenied, MalformedPolicy, ValidationError
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.model.objects.imports import is_importing
from rucket.policy.actions import ACTIONS, is_admin_action
from rucket.policy.bucket_policy import Effect
from rucket.policy.policy_conditions import lookup
from rucket.service.admin.name_search import search_buckets
from rucket.service.authorization.admin_actions import decide_admin_action, require_network
from rucket.service.authorization.decision import decide_action
from rucket.service.authorization.prefix_samples import relevant_statements
from rucket.service.authorization.usable_prefixes import SAMPLES_MAX, BucketReach, named_buckets
from rucket.service.identity.policy_principals import with_draft_policy
from rucket.service.identity.service_key_permissions import authorize_key_action
from rucket.state.rows import find_bucket
from rucket.wire.iam.call import STS, Operation
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.authorization.decision import Access
    from rucket.wire.iam.call import Call, Value

_ACTIONS_MAX: Final = 64
_BUCKETS_MAX: Final = 50
_IAM_LISTINGS: Final = {
    "iam:ListUsers": "user/",
    "iam:ListGroups": "group/",
    "iam:ListRoles": "role/",
    "iam:ListPolicies": "policy/",
}


async def _get_caller_access(call: Call) -> Value:
    actions, name = call.members("ActionNames"), call.text("Bucket", "")
    if len(actions) > _ACTIONS_MAX:
        raise ValidationError(f"ActionNames may have at most {_ACTIONS_MAX} members.")
    access = replace(access_of(call.request, ""), trail=None)
    bucket = _find(call, name) if name else None
    reach = None if bucket is None else BucketReach(access, bucket)
    draft = call.text("BucketPolicy", "")
    if draft and bucket and reach and reach.allows_somewhere("s3:PutBucketPolicy"):
        try:
            bucket = with_draft_policy(call.context, bucket, draft)
        except MalformedPolicy as error:
            raise ValidationError(f"BucketPolicy is not valid. {error.message}") from error
        reach = BucketReach(access, bucket)
    allowed: list[Value] = [
        action for action in actions if _is_allowed(call, replace(access, action=action), reach)
    ]
    buckets, is_truncated = [] if bucket is None else [bucket], False
    if not name and call.flag("AllBuckets"):
        buckets, is_truncated = await _usable_buckets(call, access)
    locations: list[Value] = []
    for each in buckets:
        locations += [
            {
                "Bucket": each.name,
                "Prefix": quote(usable.prefix, errors="replace"),
                "CanList": usable.can_list,
                "CanUpload": usable.can_upload,
            }
            for usable in BucketReach(access, each).prefixes()
        ]
        await call.context.tasks.sleep(0)
    result: dict[str, Value] = {
        "AllowedActions": allowed,
        "Locations": locations,
        "IsTruncated": is_truncated,
    }
    if bucket is not None and locations and is_importing(bucket):
        result["IsImporting"] = True
    return result


def _find(call: Call, name: str) -> BucketInfo | None:
    return call.context.index.read(lambda snapshot: find_bucket(snapshot, name))


async def _usable_buckets(call: Call, access: Access) -> tuple[list[BucketInfo], bool]:
    """Returns the buckets in which the caller may have access, and whether there may be more."""
    own, marker = await search_buckets(
        call.context,
        call.requester.canonical_id,
        ("", "", _BUCKETS_MAX),
        lambda bucket: bool(BucketReach(access, bucket).prefixes()),
    )
    names = named_buckets(access)
    named = filter(None, (_find(call, name) for name in names[:_BUCKETS_MAX]))
    buckets = {bucket.name: bucket for bucket in (*own, *named)}
    return [buckets[name] for name in sorted(buckets)], bool(marker or names[_BUCKETS_MAX:])


def _is_allowed(call: Call, access: Access, reach: BucketReach | None) -> bool:
    if is_admin_action(access.action):
        return _allows_admin_action(call, access)
    if access.action in _IAM_LISTINGS:
        return decide_action(access, call.arn(_IAM_LISTINGS[access.action])).is_allowed
    if access.action.startswith("iam:"):
        return _may_be_allowed(access)
    if access.action == "s3:CreateBucket":
        return _may_create_some_bucket(access)
    if access.action not in ACTIONS:
        raise ValidationError("ActionNames accepts only S3, IAM and admin actions.")
    if reach is not None and (folder := call.text("Folder", "")):
        return reach.allows_in_folder(access.action, unquote(folder).removeprefix("/"))
    return reach is not None and reach.allows_somewhere(access.action)


def _allows_admin_action(call: Call, access: Access) -> bool:
    settings = call.context.settings
    if access.action != "admin:ListServiceKeys":
        return decide_admin_action(settings, access, call.text("Bucket", "")).is_allowed
    try:
        # Users need no admin action for their own keys, but they need the admin API.
        require_network(call.request.remote, settings.admin_networks)
        authorize_key_action(settings, access, access.requester)
    except AccessDenied:
        return False
    return True


def _may_be_allowed(access: Access) -> bool:
    """Returns whether a statement allows an action on any resource, under any condition."""
    return access.requester.identity is None or any(
        statement.effect is Effect.ALLOW and statement.applies_to(access.action)
        for _, statement in relevant_statements(access, "", None)
    )


def _may_create_some_bucket(access: Access) -> bool:
    examples = (
        resource.example(BUCKET_ARN_PREFIX, "x", lookup(access.known))
        for _, statement in relevant_statements(access, "", None)
        if statement.applies_to(access.action)
        for resource in statement.resources
    )
    arns = [f"{BUCKET_ARN_PREFIX}x", *(arn for arn in examples if arn and "/" not in arn)]
    return any(decide_action(access, arn).is_allowed for arn in arns[:SAMPLES_MAX])


OPERATIONS: Final = {
    "GetCallerAccess": Operation(
        _get_caller_access, "ActionNames Bucket Folder AllBuckets BucketPolicy", STS
    )
}
