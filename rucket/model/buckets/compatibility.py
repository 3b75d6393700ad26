"""The MinIO behaviors that affect stored data.

Each bucket records them, so that a change to the server's settings never hides or removes the data
of an existing bucket.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import (
    Configuration,
    encode_configuration,
    find_configuration,
)

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo

COMPATIBILITY: Final = "compatibility"
"""The key in `BucketInfo.configurations`. The S3 API neither shows nor changes this document."""


class BucketCompatibility(Configuration, frozen=True):
    """The ways in which a bucket behaves like MinIO instead of S3.

    Attributes:
        strip_leading_slashes: Whether the key ``/a`` addresses the object ``a``.
        expire_uploads: Whether idle multipart uploads are aborted without a lifecycle rule.
    """

    strip_leading_slashes: bool = False
    expire_uploads: bool = False


LIKE_S3: Final = BucketCompatibility()
_SLASHES: Final = re.compile("/+")


def strip_slashes(key: str) -> str:
    """Returns the name that MinIO stores for a key that starts with a slash."""
    return _SLASHES.sub("/", key)[1:]


def compatibility_of(bucket: BucketInfo) -> BucketCompatibility:
    """Returns the behaviors that a bucket has recorded."""
    return find_configuration(bucket, COMPATIBILITY, BucketCompatibility) or LIKE_S3


def compatibility_documents(wanted: BucketCompatibility) -> dict[str, bytes]:
    """Returns the configurations that give a new bucket these behaviors."""
    if wanted == LIKE_S3:
        return {}
    return {COMPATIBILITY: encode_configuration(wanted)}
