"""Selects the buckets that MinIO shows to a user who may not list all buckets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rucket.model.buckets.configurations import ACL, POLICY
from rucket.service.authorization.decision import decide

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.authorization.decision import Access

_TOP_LEVEL: Final = {"s3:prefix": "", "s3:delimiter": "/", "s3:max-keys": None}


def is_visible(access: Access, bucket: BucketInfo) -> bool:
    """Returns whether the requester may list a bucket's top level or read its location."""
    listing = replace(access, action="s3:ListBucket").with_values(_TOP_LEVEL)
    location = replace(access, action="s3:GetBucketLocation").with_values(dict.fromkeys(_TOP_LEVEL))
    return has_own_access(listing, bucket) or has_own_access(location, bucket)


def has_own_access(access: Access, bucket: BucketInfo) -> bool:
    """Returns whether an action is allowed, and would be without the bucket's own grants.

    Those grants do not count, because every user would otherwise see all public buckets.
    """
    documents = bucket.configurations
    others = {name: value for name, value in documents.items() if name not in (ACL, POLICY)}
    private = replace(bucket, configurations=others)
    return decide(access, private).is_allowed and decide(access, bucket).is_allowed
