"""Authorizes requests under ``/_admin/v1/account`` by checking S3 and IAM permissions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.authorization.decision import decide
from rucket.service.s3.buckets import head_bucket
from rucket.wire.admin.routing import REQUEST
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from starlette.requests import Request

    from rucket.model.records import BucketInfo
    from rucket.policy.requester import Requester
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request


def requester_of(request: Request) -> Requester:
    """Returns the user who signed the request."""
    signed: S3Request = request.scope[REQUEST]
    return signed.requester


def access_to(request: Request, action: str) -> Access:
    """Builds the `Access` used to authorize an action on a bucket or an IAM resource."""
    signed: S3Request = request.scope[REQUEST]
    return access_of(signed, action)


def permitted_bucket(
    context: ServiceContext, request: Request, name: str, action: str
) -> BucketInfo:
    """Returns a bucket after checking that the requester may perform `action` on it.

    Raises:
        NoSuchBucket: The bucket does not exist.
        AccessDenied: The action is not allowed.
    """
    return head_bucket(context, access_to(request, action), name)


def is_permitted(request: Request, bucket: BucketInfo, action: str) -> bool:
    """Returns whether the requester may perform a bucket action."""
    return decide(access_to(request, action), bucket).is_allowed


def is_own_bucket(request: Request, bucket: BucketInfo) -> bool:
    """Returns whether a bucket belongs to the requester's account."""
    return bucket.owner_id == requester_of(request).canonical_id
