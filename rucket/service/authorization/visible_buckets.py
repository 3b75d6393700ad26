"""Selects the buckets that MinIO shows to a user who may not list all buckets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rucket.service.authorization.decision import decide

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.authorization.decision import Access

_TOP_LEVEL: Final = {"s3:prefix": "", "s3:delimiter": "/", "s3:max-keys": None}


def is_visible(access: Access, bucket: BucketInfo) -> bool:
    """Returns whether the requester may list a bucket's top level or read its location."""
    listing = replace(access, action="s3:ListBucket").with_values(_TOP_LEVEL)
    location = replace(access, action="s3:GetBucketLocation").with_values(dict.fromkeys(_TOP_LEVEL))
    return decide(listing, bucket).is_allowed or decide(location, bucket).is_allowed
