"""Admin API operations that show and change a bucket's home region and consistency."""

from __future__ import annotations

from typing import Literal

import msgspec

from rucket.model.buckets.configurations import PLACEMENT, encode_configuration
from rucket.model.errors import InvalidArgument
from rucket.model.feature_versions import HOME_DECISIONS_VERSION
from rucket.service.context import ServiceContext  # noqa: TC001 -- msgspec reads annotations of this module
from rucket.service.geo.progress.new_items import bucket_item
from rucket.service.geo.requests.placement import home_of, placement_of
from rucket.service.geo.requests.setting_changes import note_unchanged
from rucket.service.node_versions import require_version
from rucket.service.s3.buckets import existing_bucket, put_configuration


class PlacementChange(msgspec.Struct, forbid_unknown_fields=True):
    """Changes to `rucket.model.buckets.configurations.BucketPlacement`. None leaves a setting
    unchanged.
    """

    home_region: str | None = None
    consistency: Literal["Local", "Regional", "Global"] | None = None
    reads: Literal["Nearest", "LocalFirst", "Any", "HomeRegion"] | None = None
    conditional_writes: Literal["Home", "PerRegion"] | None = None


class PlacementView(msgspec.Struct, frozen=True):
    """The multi-region settings of a bucket, as reported by the admin API."""

    bucket: str
    home_region: str
    consistency: str
    reads: str
    conditional_writes: str


def view_placement(context: ServiceContext, name: str) -> PlacementView:
    """Returns a bucket's multi-region settings.

    Raises:
        NoSuchBucket: The bucket does not exist.
    """
    bucket = context.index.read(lambda snapshot: existing_bucket(snapshot, name))
    placement = placement_of(bucket)
    home = home_of(context.settings, bucket)
    return PlacementView(
        name, home, placement.consistency, placement.reads, placement.conditional_writes
    )


async def set_bucket_placement(
    context: ServiceContext, name: str, change: PlacementChange
) -> PlacementView:
    """Changes a bucket's multi-region settings.

    Raises:
        NoSuchBucket: The bucket does not exist.
        InvalidArgument: The home region is unknown.
        InvalidRequest: The change needs an upgrade that has not been finalized.
    """
    regions = context.settings.region, *context.settings.other_regions
    if change.home_region is not None and change.home_region not in regions:
        raise InvalidArgument(
            f"The home region is unknown. home_region must be one of {', '.join(regions)}."
        )
    if change.conditional_writes == "PerRegion":
        context.index.read(lambda snapshot: require_version(snapshot, HOME_DECISIONS_VERSION))
    bucket = context.index.read(lambda snapshot: existing_bucket(snapshot, name))
    updates = {
        field: value
        for field in change.__struct_fields__
        if (value := getattr(change, field)) is not None
    }
    placement = placement_of(bucket)
    current = msgspec.structs.replace(
        placement, home_region=placement.home_region or bucket.home_region
    )
    if msgspec.structs.replace(current, **updates) == current:
        note_unchanged(bucket_item(name))  # A new timestamp would look like a move of the home.
    else:
        document = encode_configuration(msgspec.structs.replace(placement, **updates))
        await put_configuration(context, bucket, PLACEMENT, document)
    return view_placement(context, name)
