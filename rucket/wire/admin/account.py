"""The routes under ``/_admin/v1/account``, which every signed-in user may call.

Each handler requires the same permission as the S3 or IAM request that would return the same
information. The IAM API cannot disable a user, so `_set_user_status` has its own rule.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.configurations import OBJECT_LOCK
from rucket.model.errors import NoSuchUser
from rucket.model.hlc import physical_ms_of
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.model.objects.imports import is_importing
from rucket.model.objects.storage_classes import CLASSES_BY_COLDNESS, STORAGE_CLASSES
from rucket.model.records import BucketStatistics
from rucket.service.admin.bucket_senders import find_senders
from rucket.service.admin.name_search import search_buckets, search_iam_users
from rucket.service.admin.quotas import quota_view
from rucket.service.admin.user_names import resolve_account_id
from rucket.service.authorization.acl_modes import acl_mode, applies_public_acls, is_public
from rucket.service.authorization.admin_actions import authorize_admin_action, is_in_root_account
from rucket.service.authorization.decision import authorize_action, decide_action, enforce
from rucket.service.bucket_replication.target_users import may_use_target
from rucket.service.identity.iam import find_iam_user
from rucket.service.minio.admin_action_translation import SET_USER_STATUS
from rucket.service.minio.users import set_user_disabled
from rucket.service.notifications.targets import usable_targets
from rucket.state.iam.holders import arn_of_user
from rucket.state.iam.links import USER
from rucket.state.rows import find_statistics
from rucket.wire.admin.account_access import (
    access_to,
    is_own_bucket,
    is_permitted,
    permitted_bucket,
    requester_of,
)
from rucket.wire.admin.documents import decode_document, json_response
from rucket.wire.admin.paging import page_query
from rucket.wire.admin.routing import NO_ACTION, REQUEST, Deferral, RouteTable
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.iam.admin_grants import authorize_grants_of
from rucket.wire.iam.call import Call
from rucket.wire.iam.subjects import authorized_subject

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from rucket.model.records import BucketInfo, User
    from rucket.service.context import ServiceContext

routes: Final = RouteTable()


@routes.add("GET /_admin/v1/account/buckets", "s3:ListBucket", Deferral.ACCOUNT)
async def _buckets(context: ServiceContext, request: Request) -> Response:
    """Lists the account's buckets.

    A requester without ``s3:ListAllMyBuckets`` sees only the buckets whose contents they may
    list.
    """
    access, all_buckets_arn = access_to(request, "s3:ListAllMyBuckets"), f"{BUCKET_ARN_PREFIX}*"
    decision = decide_action(access, all_buckets_arn)
    if decision.is_explicit_deny:
        enforce(access, all_buckets_arn, decision)
    buckets, after = await search_buckets(
        context,
        access.requester.canonical_id,
        page_query(request),
        lambda bucket: decision.is_allowed or is_permitted(request, bucket, "s3:ListBucket"),
    )
    summaries = [_describe(context, request, bucket) for bucket in buckets]
    return json_response({"buckets": summaries, "next": after})


@routes.add("GET /_admin/v1/account/buckets/{name}", "s3:ListBucket", Deferral.ACCOUNT)
async def _bucket(context: ServiceContext, request: Request) -> Response:
    name = request.path_params["name"]
    bucket = permitted_bucket(context, request, name, "s3:ListBucket")
    summary = _describe(context, request, bucket)
    if request.query_params.get("senders") == "true":
        summary["senders"] = None
        if is_permitted(request, bucket, "s3:DeleteBucket"):
            summary["senders"] = [
                {
                    "kind": kind,
                    "bucket": each.name if is_permitted(request, each, "s3:ListBucket") else None,
                }
                for kind, each in await context.index.offload(find_senders, context, name)
            ]
    return json_response(summary)


def _describe(context: ServiceContext, request: Request, bucket: BucketInfo) -> dict[str, object]:
    """Returns a bucket's summary, with None in the fields that the requester may not see."""
    with context.index.snapshot() as snapshot:
        counts = find_statistics(snapshot, bucket.bucket_id) or BucketStatistics()
        quota = quota_view(snapshot, bucket) if is_own_bucket(request, bucket) else None
    fields_by_action: dict[str, dict[str, object]] = {
        "s3:ListBucket": {
            "object_count": counts.object_count,
            "size_bytes": counts.size_bytes,
            "importing": is_importing(bucket),
        },
        "s3:ListBucketVersions": {
            "noncurrent_count": counts.noncurrent_count,
            "noncurrent_size_bytes": counts.noncurrent_size_bytes,
            "delete_marker_count": counts.delete_marker_count,
            "quota": quota,
        },
        "s3:ListBucketMultipartUploads": {"upload_count": counts.upload_count},
        "s3:GetBucketVersioning": {"versioning": bucket.versioning},
        "s3:GetBucketObjectLockConfiguration": {
            "object_lock": OBJECT_LOCK in bucket.configurations
        },
        "s3:GetBucketPolicyStatus": {
            "public": is_public(bucket),
            "public_acls_apply": applies_public_acls(bucket),
        },
        "s3:GetBucketOwnershipControls": {"acls": acl_mode(bucket)},
    }
    summary: dict[str, object] = {
        "name": bucket.name,
        "created": format_iso8601(physical_ms_of(bucket.created_hlc)),
    }
    for action, fields in fields_by_action.items():
        summary |= fields if is_permitted(request, bucket, action) else dict.fromkeys(fields)
    return summary


@routes.add("GET /_admin/v1/account/features", NO_ACTION, Deferral.ACCOUNT)
async def _features(context: ServiceContext, request: Request) -> Response:
    settings, encryption = context.settings, context.encryption
    owner_id, keys = requester_of(request).canonical_id, encryption.key_service
    with context.index.snapshot() as snapshot:
        notification_targets = usable_targets(settings, snapshot, owner_id)
        replication_targets = [
            target
            for target in sorted(settings.replication_targets)
            if may_use_target(settings, snapshot, target, owner_id)
        ]
    return json_response(
        {
            "region": settings.region,
            "storage_classes": sorted(STORAGE_CLASSES | settings.archive_classes),
            "transition_classes": [*filter(settings.offers_storage_class, CLASSES_BY_COLDNESS)],
            "encryption": {
                "available": encryption.ring is not None,
                "on_by_default": encryption.is_enabled,
                "kms_keys": [] if keys is None else keys.key_ids,
            },
            "replication_targets": replication_targets,
            "notification_targets": [target.arn for target in notification_targets],
        }
    )


@routes.add("GET /_admin/v1/account/users", "iam:ListUsers", Deferral.ACCOUNT)
async def _users(context: ServiceContext, request: Request) -> Response:
    account_id = requester_of(request).account_id
    authorize_action(access_to(request, "iam:ListUsers"), f"arn:aws:iam::{account_id}:user/")
    users, after = await search_iam_users(context, account_id, page_query(request))
    summaries = [
        {
            "name": user.iam.name,
            "path": user.iam.path,
            "arn": arn_of_user(user),
            "disabled": user.is_disabled,
            "created": format_iso8601(physical_ms_of(user.created_hlc)),
        }
        for user in users
        if user.iam is not None
    ]
    return json_response({"users": summaries, "next": after})


class UserStatus(msgspec.Struct, forbid_unknown_fields=True):
    """The body of the request. The account defaults to the requester's account."""

    disabled: bool
    account_id: str = ""


@routes.add("PATCH /_admin/v1/account/users/{name}", "iam:UpdateAccessKey", Deferral.ACCOUNT)
async def _set_user_status(context: ServiceContext, request: Request) -> Response:
    """Disables or enables a user with all its access keys, service keys and sessions."""
    status, name = decode_document(await request.body(), UserStatus), request.path_params["name"]
    user: User | None
    account_id = status.account_id and resolve_account_id(context, status.account_id)
    if account_id in ("", requester_of(request).account_id):
        user = _authorized_user(context, request, name, status)
    else:
        # This action can already disable and enable the whole account.
        authorize_admin_action(context.settings, access_to(request, "admin:UpdateUser"))
        user = find_iam_user(context, account_id, name)
    if user is None:
        raise NoSuchUser(
            f"Account {status.account_id} has no IAM user named {name}. Run `rucket admin user "
            "list` to see the account IDs."
        )
    await set_user_disabled(context, user, is_disabled=status.disabled)
    return json_response({"arn": arn_of_user(user), "disabled": status.disabled})


def _authorized_user(
    context: ServiceContext, request: Request, name: str, status: UserStatus
) -> User:
    """Authorizes the request for a user in the requester's own account."""

    def call(action: str) -> Call:
        return Call(request.scope[REQUEST], context, {"Action": action, "UserName": name})

    subject = authorized_subject(call("UpdateAccessKey"), USER)
    if is_in_root_account(context.settings, requester_of(request)):
        authorize_admin_action(context.settings, access_to(request, SET_USER_STATUS))
    else:
        authorized_subject(call("UpdateUser"), USER)
    if not status.disabled:
        authorize_grants_of(call("UpdateAccessKey"), subject)
    return subject.user
