"""The quota of a bucket, as stored in `BucketInfo.configurations`."""

from typing import Annotated, Final

import msgspec

from rucket.model.buckets.admin_setting import AdminSetting, Exposed
from rucket.model.buckets.configurations import Configuration

QUOTA: Final = "quota"
"""The key of the quota in `BucketInfo.configurations`. Only the admin API writes this document."""

Limit = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


class BucketQuota(Configuration, frozen=True):
    """A bucket's quota limits. None means that there is no limit."""

    max_bytes: Annotated[
        Limit | None,
        Exposed(
            "The maximum total size of all versions and unfinished uploads, such as `100GiB`.",
            key="quota_bytes",
            option="--size",
        ),
    ] = None
    max_objects: Annotated[
        Limit | None,
        Exposed(
            "The maximum number of versions and unfinished uploads.",
            key="quota_objects",
            option="--objects",
        ),
    ] = None


QUOTA_SETTING: Final = AdminSetting(
    name=QUOTA,
    document=BucketQuota,
    noun="quota",
    command="quota",
    summary="Limit a bucket's size and object count.",
)

quota_of: Final = QUOTA_SETTING.stored_in
