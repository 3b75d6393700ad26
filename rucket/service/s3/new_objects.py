"""Determines the owner, ACL and locks of new objects.

Source: S3 User Guide, "Controlling ownership of objects and disabling ACLs for your bucket",
"Blocking public access" and "Locking objects with Object Lock".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.configurations import (
    ACL,
    OBJECT_LOCK,
    OWNERSHIP,
    PUBLIC_ACCESS_BLOCK,
    ObjectLockConfiguration,
    OwnershipControls,
    OwnershipRule,
    PublicAccessBlock,
    encode_configuration,
    find_configuration,
)
from rucket.model.encoding.decoders import convert_to_type
from rucket.model.errors import (
    AccessControlListNotSupported,
    AccessDenied,
    InvalidBucketAclWithObjectOwnership,
    InvalidBucketState,
    InvalidRequest,
)
from rucket.model.objects.imports import IMPORT, is_importing
from rucket.model.objects.storage_classes import DEFAULT_STORAGE_CLASS
from rucket.model.records import REPLICA, ObjectMetadata, ReplicationStatus, Retention
from rucket.policy.access_control_list import (
    AccessControlList,
    Grant,
    canned_acl,
)
from rucket.service.authorization.acl_modes import ignores_acls
from rucket.service.authorization.decision import (
    OWNER_ENFORCED,
    OWNER_PREFERRED,
    object_ownership,
)
from rucket.state.buckets.import_access import IMPORT_RUNNING

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.policy.requester import Requester
    from rucket.service.context import ApiBehavior, ServiceContext

BUCKET_OWNER_FULL_CONTROL = "bucket-owner-full-control"
REPLICA_OF_UNKNOWN_ORIGIN = ReplicationStatus(REPLICA)
_ORIGINAL = ReplicationStatus()
CUSTOMER_KEYS_BLOCKED = (
    b'<?xml version="1.0" encoding="UTF-8"?>\n'
    b'<ServerSideEncryptionConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Rule>'
    b"<BucketKeyEnabled>false</BucketKeyEnabled>"
    b"<BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes>"
    b"</Rule></ServerSideEncryptionConfiguration>"
)
"""An encryption configuration that blocks SSE-C and leaves the default encryption to the server."""

_BLOCK_ALL_PUBLIC_ACCESS = PublicAccessBlock(
    block_public_acls=True,
    ignore_public_acls=True,
    block_public_policy=True,
    restrict_public_buckets=True,
)
_DAY_MS = 24 * 60 * 60 * 1000
_YEAR_MS = 365 * _DAY_MS


class RequestedAcl(msgspec.Struct, frozen=True):
    """The requested ACL, if any, given as either a canned ACL or a list of grants."""

    canned: str = ""
    grants: tuple[Grant, ...] = ()

    def __bool__(self) -> bool:
        """Returns whether the request specifies an ACL."""
        return bool(self.canned or self.grants)


NO_ACL = RequestedAcl()


class ObjectDescription(msgspec.Struct, frozen=True):
    """The properties that a request specifies for a new object, other than its data.

    Attributes:
        retention: The retention, or None for the bucket's default.
        legal_hold: The legal hold, or None if the request does not specify it.
        is_replica: Whether the object is a replica from another server.
        original: The version ID of the replica's original, if known.
    """

    content_headers: dict[str, str] = msgspec.field(default_factory=dict)
    user_metadata: dict[str, str] = msgspec.field(default_factory=dict)
    storage_class: str = DEFAULT_STORAGE_CLASS
    tags: dict[str, str] = msgspec.field(default_factory=dict)
    acl: RequestedAcl = NO_ACL
    retention: Retention | None = None
    legal_hold: bool | None = None
    is_replica: bool = False
    original: str = ""


def new_metadata(
    context: ServiceContext,
    bucket: BucketInfo,
    requester: Requester,
    description: ObjectDescription,
) -> ObjectMetadata:
    """Builds the metadata of a new object.

    `apply` later sets the version ID and timestamp, and the caller sets the fields that depend on
    the data.

    Raises:
        AccessControlListNotSupported, AccessDenied: The bucket does not allow the ACL.
        InvalidBucketState: An import is running, so `apply` would reject the object.
        InvalidRequest: The request sets a retention period or legal hold, but Object Lock is not
            enabled on the bucket.
    """
    owner_id, acl = requester.canonical_id, None
    retention, legal_hold = description.retention, description.legal_hold
    if bucket.configurations:
        if IMPORT in bucket.configurations and is_importing(bucket):
            raise InvalidBucketState(IMPORT_RUNNING.message)
        if description.acl or requester.canonical_id != bucket.owner_id:
            owner_id = _owner_id(bucket, requester, description.acl)
        retention = _retention(context, bucket, retention)
    if (retention or legal_hold) and OBJECT_LOCK not in bucket.configurations:
        raise InvalidRequest("Bucket is missing Object Lock Configuration")
    if description.acl:
        acl = make_acl(bucket, owner_id, description.acl)
    metadata = metadata_of(description, owner_id)
    if acl is None and retention is None and legal_hold is None:
        return metadata
    return msgspec.structs.replace(
        metadata,
        acl=acl,
        retention=retention,
        legal_hold=bool(legal_hold),
        had_legal_hold=legal_hold is not None,
    )


def metadata_of(description: ObjectDescription, owner_id: str) -> ObjectMetadata:
    """Builds an object's metadata from an `ObjectDescription`, leaving the ACL and locks unset."""
    return ObjectMetadata(
        version_id=b"",
        hlc=0,
        size_bytes=0,
        etag="",
        owner_id=owner_id,
        content_headers=description.content_headers,
        user_metadata=description.user_metadata,
        storage_class=description.storage_class,
        tags=description.tags,
        replication_status=_origin_of(description) if description.is_replica else _ORIGINAL,
    )


def _origin_of(description: ObjectDescription) -> ReplicationStatus:
    if not description.original:
        return REPLICA_OF_UNKNOWN_ORIGIN
    return ReplicationStatus(REPLICA, (description.original,))


def make_acl(bucket: BucketInfo, owner_id: str, requested: RequestedAcl) -> bytes | None:
    """Returns the stored form of a requested ACL, or None for the default ACL.

    Raises:
        AccessControlListNotSupported: The bucket has ACLs disabled.
        AccessDenied: The ACL is public, and the bucket blocks public ACLs.
    """
    if object_ownership(bucket) == OWNER_ENFORCED:
        if requested.canned == BUCKET_OWNER_FULL_CONTROL or ignores_acls(bucket):
            return None
        raise AccessControlListNotSupported
    acl = AccessControlList(grants=requested.grants)
    if requested.canned:
        acl = canned_acl(requested.canned, owner_id, bucket.owner_id)
    check_public_acl(bucket, acl)
    return encode_configuration(acl)


def check_public_acl(bucket: BucketInfo, acl: AccessControlList) -> None:
    """Raises AccessDenied if the ACL is public and the bucket blocks public ACLs."""
    block = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
    if acl.is_public and block is not None and block.block_public_acls:
        raise AccessDenied(
            "Public ACLs are not allowed, because BlockPublicAcls is enabled on this bucket."
        )


def configurations_of_new_bucket(
    owner_id: str, acl: RequestedAcl, ownership: str, *, is_locked: bool, api: ApiBehavior
) -> dict[str, bytes]:
    """Returns the initial configuration documents of a bucket, by name.

    Args:
        ownership: The requested Object Ownership setting, if any.
        is_locked: Whether to enable Object Lock.
        api: The settings that choose the defaults.

    Raises:
        InvalidBucketAclWithObjectOwnership: The request both disables ACLs and specifies an ACL.
    """
    found = {}
    if api.protects_new_buckets:
        ownership = ownership or OWNER_ENFORCED
        found[PUBLIC_ACCESS_BLOCK] = encode_configuration(_BLOCK_ALL_PUBLIC_ACCESS)
    if api.blocks_customer_keys:
        found["encryption"] = CUSTOMER_KEYS_BLOCKED
    if acl:
        if ownership == OWNER_ENFORCED and acl.canned not in ("private", BUCKET_OWNER_FULL_CONTROL):
            raise InvalidBucketAclWithObjectOwnership
        grants = canned_acl(acl.canned, owner_id, owner_id).grants if acl.canned else acl.grants
        found[ACL] = encode_configuration(AccessControlList(grants=grants))
    if ownership:
        rule = convert_to_type({"ObjectOwnership": ownership}, OwnershipRule)
        found[OWNERSHIP] = encode_configuration(OwnershipControls(rule=(rule,)))
    if is_locked:
        found[OBJECT_LOCK] = encode_configuration(ObjectLockConfiguration())
    return found


def _owner_id(bucket: BucketInfo, requester: Requester, acl: RequestedAcl) -> str:
    """Returns the owner of a new object, which is the writer unless Object Ownership overrides
    that.
    """
    ownership = object_ownership(bucket)
    if ownership == OWNER_ENFORCED:
        return bucket.owner_id
    if ownership == OWNER_PREFERRED and acl.canned == BUCKET_OWNER_FULL_CONTROL:
        return bucket.owner_id
    return requester.canonical_id


def _retention(
    context: ServiceContext, bucket: BucketInfo, requested: Retention | None
) -> Retention | None:
    """Returns the requested retention of a new object, or else the bucket's default retention."""
    lock = find_configuration(bucket, OBJECT_LOCK, ObjectLockConfiguration)
    if requested is not None or lock is None or lock.rule is None:
        return requested
    default = lock.rule.default_retention
    if default is None:
        return None
    period_ms = (default.days or 0) * _DAY_MS + (default.years or 0) * _YEAR_MS
    return Retention(default.mode, context.clock.wall_ms() + period_ms)
