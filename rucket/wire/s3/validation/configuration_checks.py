"""Validates a bucket configuration against the bucket's state and `rucket.validation`.

Source: S3 API Reference, the page for each operation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.configurations import (
    ACL,
    LIFECYCLE,
    BucketLoggingStatus,
    CorsConfiguration,
    Grantee,
    LifecycleConfiguration,
    ObjectLockConfiguration,
    OwnershipControls,
    RequestedObjectLock,
    TargetGrant,
    TargetGrants,
    WebsiteConfiguration,
    find_configuration,
)
from rucket.model.errors import (
    InvalidBucketAclWithObjectOwnership,
    InvalidBucketState,
    InvalidTargetBucketForLogging,
    MalformedXML,
)
from rucket.policy.access_control_list import stored_acl
from rucket.service.authorization.acl_modes import ACLS_IGNORED, ignores_acls
from rucket.service.authorization.decision import OWNER_ENFORCED, object_ownership
from rucket.service.s3.new_objects import make_acl
from rucket.state.versions.object_versions import VERSIONING_ENABLED
from rucket.validation.access_logs import check_log_keys
from rucket.validation.configurations import (
    check_cors_rules,
    check_default_retention,
)
from rucket.validation.lifecycle import check_lifecycle_rules
from rucket.validation.website import check_website_rules
from rucket.wire.s3.protocol.access_control import read_grant
from rucket.wire.s3.validation.log_targets import acl_of_logs, find_target
from rucket.wire.s3.validation.rule_ids import with_ids

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext


def check_ownership(
    controls: OwnershipControls, bucket: BucketInfo, context: ServiceContext
) -> OwnershipControls:
    """Checks that there is exactly one ownership rule.

    A rule that disables ACLs is rejected if the bucket's ACL still grants access to anyone other
    than the owner.
    """
    del context
    if len(controls.rule) != 1:
        raise MalformedXML
    if controls.rule[0].object_ownership == OWNER_ENFORCED:
        if ignores_acls(bucket):
            return ACLS_IGNORED  # Writing back the reported value must not change the bucket.
        acl = stored_acl(bucket.configurations.get(ACL), bucket.owner_id)
        if any(grant.grantee_id != bucket.owner_id for grant in acl.grants):
            raise InvalidBucketAclWithObjectOwnership
    return controls


def check_cors(
    cors: CorsConfiguration, bucket: BucketInfo, context: ServiceContext
) -> CorsConfiguration:
    """Validates a bucket's CORS configuration."""
    del bucket, context
    return check_cors_rules(cors)


def check_object_lock(
    lock: RequestedObjectLock, bucket: BucketInfo, context: ServiceContext
) -> ObjectLockConfiguration:
    """Checks that versioning is enabled and that the default retention period is valid."""
    del context
    if bucket.versioning != VERSIONING_ENABLED:
        raise InvalidBucketState("Versioning must be 'Enabled' on the bucket to use Object Lock.")
    return check_default_retention(lock)


def check_logging(
    status: BucketLoggingStatus, bucket: BucketInfo, context: ServiceContext
) -> BucketLoggingStatus:
    """Checks that the target bucket is valid, and that the prefix is short enough to leave space
    for the rest of the key.
    """
    enabled = status.logging_enabled
    if enabled is None:
        return status
    check_log_keys(enabled)
    with context.index.snapshot() as snapshot:
        target = find_target(snapshot, bucket, enabled)
        if enabled.target_grants is None:
            return status
        if object_ownership(target) == OWNER_ENFORCED:
            raise InvalidTargetBucketForLogging(
                "TargetGrants cannot be used, because the target bucket has ACLs disabled.",
                TargetBucket=target.name,
            )
        grants = tuple(_target_grant(context, snapshot, g) for g in enabled.target_grants.grant)
    with_grants = msgspec.structs.replace(enabled, target_grants=TargetGrants(grant=grants))
    make_acl(
        target, target.owner_id, acl_of_logs(target, with_grants)
    )  # rejects a blocked public ACL
    return BucketLoggingStatus(logging_enabled=with_grants)


def _target_grant(
    context: ServiceContext, snapshot: Snapshot, requested: TargetGrant
) -> TargetGrant:
    """Resolves a grant. A user is always stored by canonical ID, even if specified by email."""
    grantee = requested.grantee
    for kind, identifier in (
        ("id", grantee.id),
        ("uri", grantee.uri),
        ("emailaddress", grantee.email_address),
    ):
        if identifier:
            found = read_grant(context, snapshot, requested.permission, kind, identifier.strip())
            resolved = Grantee(id=found.grantee_id or None, uri=found.group or None)
            return TargetGrant(grantee=resolved, permission=requested.permission)
    raise MalformedXML


def check_lifecycle(
    lifecycle: LifecycleConfiguration, bucket: BucketInfo, context: ServiceContext
) -> LifecycleConfiguration:
    """Checks that each lifecycle rule has an action and a filter. Assigns an ID to each rule that
    lacks one.
    """
    check_lifecycle_rules(context.settings.offers_storage_class, lifecycle)
    stored = find_configuration(bucket, LIFECYCLE, LifecycleConfiguration)
    return LifecycleConfiguration(
        rule=with_ids(context, lifecycle.rule, stored.rule if stored else ())
    )


def check_website(
    website: WebsiteConfiguration, bucket: BucketInfo, context: ServiceContext
) -> WebsiteConfiguration:
    """Validates a bucket's website configuration."""
    del bucket, context
    return check_website_rules(website)
