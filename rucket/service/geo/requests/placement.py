"""Determines a bucket's home region and its multi-region read and write settings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import PLACEMENT, BucketPlacement, find_configuration

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceSettings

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
