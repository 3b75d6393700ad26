"""The rate limits of a bucket, a user or an account."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Final

import msgspec

from rucket.model.buckets.configurations import Configuration, find_configuration
from rucket.model.errors import CorruptionError, UnknownFormatError

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo

RATE_LIMITS: Final = "rate-limits"
"""The key in `BucketInfo.configurations`. The S3 API neither shows nor changes this document."""

RATE_MAX: Final = 2**50

Rate = Annotated[int, msgspec.Meta(ge=1, le=RATE_MAX)]


class RateLimits(Configuration, frozen=True):
    """The rates that each node allows. None means that there is no limit."""

    read_requests_per_s: Rate | None = None
    write_requests_per_s: Rate | None = None
    read_bytes_per_s: Rate | None = None
    write_bytes_per_s: Rate | None = None


def rate_limits_of(bucket: BucketInfo) -> RateLimits | None:
    """Returns the rate limits of a bucket, or None if the bucket has none.

    A document that this release cannot decode counts as absent. The document may have come from
    another region, and it must not fail the bucket's requests.
    """
    try:
        return find_configuration(bucket, RATE_LIMITS, RateLimits)
    except CorruptionError, UnknownFormatError:
        return None
