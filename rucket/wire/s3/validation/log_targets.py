"""Validates the target buckets of access logs."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import OBJECT_LOCK
from rucket.model.errors import InvalidTargetBucketForLogging
from rucket.policy.access_control_list import Grant
from rucket.policy.actions import FULL_CONTROL
from rucket.service.authorization.decision import OWNER_ENFORCED, object_ownership
from rucket.service.s3.new_objects import NO_ACL, RequestedAcl
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from rucket.model.buckets.configurations import LoggingEnabled
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot


def find_target(snapshot: Snapshot, source: BucketInfo, enabled: LoggingEnabled) -> BucketInfo:
    """Returns the target bucket of an access log.

    Permission to write is checked only at delivery, because tools enable logging before they set
    the target's policy.

    Raises:
        InvalidTargetBucketForLogging: the bucket is missing, has a different owner, or has Object
            Lock.
    """
    name = enabled.target_bucket
    target = find_bucket(snapshot, name)
    if target is None:
        raise InvalidTargetBucketForLogging(
            "The target bucket for logging does not exist", TargetBucket=name
        )
    if target.owner_id != source.owner_id:
        message = "The owner for the bucket to be logged and the target bucket must be the same."
        raise InvalidTargetBucketForLogging(message, TargetBucket=name)
    if OBJECT_LOCK in target.configurations:
        raise InvalidTargetBucketForLogging(
            "The target bucket for logging must not have Object Lock enabled.", TargetBucket=name
        )
    return target


def acl_of_logs(target: BucketInfo, enabled: LoggingEnabled) -> RequestedAcl:
    """Returns the ACL for log objects: full control for the owner, plus the configured grants."""
    target_grants = enabled.target_grants
    if (
        target_grants is None
        or not target_grants.grant
        or object_ownership(target) == OWNER_ENFORCED
    ):
        return NO_ACL
    extra_grants = (
        Grant(permission=g.permission, grantee_id=g.grantee.id or "", group=g.grantee.uri or "")
        for g in target_grants.grant
    )
    return RequestedAcl(
        grants=(Grant(permission=FULL_CONTROL, grantee_id=target.owner_id), *extra_grants)
    )
