"""How a bucket treats ACLs, and whether they make the bucket public.

In S3, a bucket either applies ACLs or rejects them. MinIO accepts and ignores them. Rucket stores
that third mode as ``BucketOwnerEnforced`` with a flag, so code that does not know the flag, such as
a region on an earlier release, grants nothing either.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal

from rucket.model.buckets.configurations import (
    ACL,
    OWNERSHIP,
    POLICY,
    PUBLIC_ACCESS_BLOCK,
    OwnershipRule,
    PublicAccessBlock,
    StoredOwnership,
    encode_configuration,
    find_configuration,
)
from rucket.policy.access_control_list import stored_acl
from rucket.policy.bucket_policy import read_policy
from rucket.service.authorization.decision import (
    OWNER_ENFORCED,
    is_restricted_to_owner,
    object_ownership,
)

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo

AclMode = Literal["enabled", "disabled", "ignored"]


ACLS_IGNORED: Final = StoredOwnership(
    rule=(OwnershipRule(object_ownership="BucketOwnerEnforced"),), ignores_acls=True
)


def ignores_acls(bucket: BucketInfo) -> bool:
    """Returns whether a bucket accepts requests with ACLs and discards the ACLs."""
    ownership = find_configuration(bucket, OWNERSHIP, StoredOwnership)
    return ownership is not None and ownership.ignores_acls


def acl_mode(bucket: BucketInfo) -> AclMode:
    """Returns whether a bucket applies, rejects or ignores ACLs."""
    if object_ownership(bucket) != OWNER_ENFORCED:
        return "enabled"
    return "ignored" if ignores_acls(bucket) else "disabled"


def with_acls_ignored(configurations: dict[str, bytes]) -> dict[str, bytes]:
    """Returns the configurations of a new bucket, changed so that the bucket ignores ACLs."""
    return {**configurations, OWNERSHIP: encode_configuration(ACLS_IGNORED)}


def applies_public_acls(bucket: BucketInfo) -> bool:
    """Returns whether a public ACL on the bucket or on one of its objects would take effect."""
    block = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
    return acl_mode(bucket) == "enabled" and not (block is not None and block.ignore_public_acls)


def is_public(bucket: BucketInfo) -> bool:
    """Returns whether a bucket has a public policy or a public ACL that takes effect."""
    block = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
    if is_restricted_to_owner(bucket, block):
        return False
    policy = bucket.configurations.get(POLICY)
    return (policy is not None and read_policy(policy).is_public) or has_public_acl(bucket)


def has_public_acl(bucket: BucketInfo) -> bool:
    """Returns whether the bucket's own ACL is public and takes effect."""
    acl = stored_acl(bucket.configurations.get(ACL), bucket.owner_id)
    return acl.is_public and applies_public_acls(bucket)
