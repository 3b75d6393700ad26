"""The rate limits of a bucket, a user or an account."""

from typing import Annotated, Final

import msgspec

from rucket.model.buckets.admin_setting import AdminSetting, Exposed
from rucket.model.buckets.configurations import Configuration

RATE_LIMITS: Final = "rate-limits"
"""The key in `BucketInfo.configurations`. The S3 API neither shows nor changes this document."""

Rate = Annotated[int, msgspec.Meta(ge=1, le=2**50)]


class RateLimits(Configuration, frozen=True):
    """The rates that each node allows. An omitted rate has no limit."""

    read_requests_per_s: Annotated[
        Rate | None,
        Exposed("The maximum read requests per second on each node.", option="--read-requests"),
    ] = None
    write_requests_per_s: Annotated[
        Rate | None,
        Exposed("The maximum write requests per second on each node.", option="--write-requests"),
    ] = None
    read_bytes_per_s: Annotated[
        Rate | None,
        Exposed(
            "The maximum download per second on each node, such as `50MiB`.", option="--read-bytes"
        ),
    ] = None
    write_bytes_per_s: Annotated[
        Rate | None,
        Exposed(
            "The maximum upload per second on each node, such as `50MiB`.", option="--write-bytes"
        ),
    ] = None


RATE_LIMITS_SETTING: Final = AdminSetting(
    name=RATE_LIMITS,
    document=RateLimits,
    noun="rate limits",
    command="rate-limit",
    summary="Limit the requests and bytes per second of a bucket, a user or an account.",
    table="rate_limits",
)

rate_limits_of: Final = RATE_LIMITS_SETTING.stored_in
