"""The quota of a bucket, as stored in `BucketInfo.configurations`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Final

import msgspec

from rucket.model.buckets.configurations import Configuration, decode_configuration
from rucket.model.errors import CorruptionError, UnknownFormatError

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo

QUOTA: Final = "quota"
"""The key of the quota in `BucketInfo.configurations`. Only the admin API writes this document."""

LIMIT_MAX: Final = 2**63 - 1

Limit = Annotated[int, msgspec.Meta(ge=0, le=LIMIT_MAX)]


class BucketQuota(Configuration, frozen=True):
    """A bucket's quota limits. None means that there is no limit."""

    max_bytes: Limit | None = None
    max_objects: Limit | None = None


def quota_of(bucket: BucketInfo) -> BucketQuota | None:
    """Returns the quota of a bucket, or None if the bucket has none.

    If this release cannot decode the quota document, the bucket is treated as having no quota. The
    document may have come from another region, and it must not stop the state machine.
    """
    stored = bucket.configurations.get(QUOTA)
    if stored is None:
        return None
    try:
        return decode_configuration(BucketQuota, stored)
    except CorruptionError, UnknownFormatError:
        return None
