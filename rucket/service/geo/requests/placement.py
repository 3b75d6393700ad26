"""Determines a bucket's home region and its multi-region read and write settings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import PLACEMENT, BucketPlacement, find_configuration
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext, ServiceSettings

DEFAULT_PLACEMENT: Final = BucketPlacement()


def placement_of(bucket: BucketInfo) -> BucketPlacement:
    """Returns a bucket's multi-region settings, or the defaults."""
    return find_configuration(bucket, PLACEMENT, BucketPlacement) or DEFAULT_PLACEMENT


def home_of(settings: ServiceSettings, bucket: BucketInfo) -> str:
    """Returns the home region of a bucket.

    If that region no longer exists, all regions choose the alphabetically first remaining region.
    """
    regions = settings.region, *settings.other_regions
    home = placement_of(bucket).home_region or bucket.home_region
    return home if home in regions else min(regions)


def is_home_region(settings: ServiceSettings, bucket: BucketInfo) -> bool:
    """Returns whether this region is the bucket's home region.

    This is always true in a single-region deployment.
    """
    return not settings.other_regions or home_of(settings, bucket) == settings.region


def is_read_here_first(settings: ServiceSettings, bucket: BucketInfo) -> bool:
    """Returns whether this region serves the objects that it has, without asking another region."""
    return placement_of(bucket).reads != "HomeRegion" or is_home_region(settings, bucket)


def allows_stale_reads(context: ServiceContext, bucket_name: str | None) -> bool:
    """Returns whether a bucket's consistency lets a node serve reads without a read barrier."""
    if not bucket_name or not context.peer_regions:
        return False
    bucket = context.index.read(lambda snapshot: find_bucket(snapshot, bucket_name))
    return bucket is not None and placement_of(bucket).consistency == "Local"
