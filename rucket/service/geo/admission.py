"""Decides what this region accepts from other regions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import RegionRejectedError
from rucket.state.rules.bucket_merging import joined_region_name

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext


def admit_sender(context: ServiceContext, sender: str, *, needs_join: bool) -> None:
    """Checks that a request comes from a member of the deployment.

    Args:
        sender: The name in the caller's certificate. Every release puts its region's name there,
            including the releases that omit the name from some messages.
        needs_join: Whether the request is refused until this region has joined.

    Raises:
        RegionRejectedError: The request is refused. The message explains the remedy.
    """
    local = context.settings.region
    if sender not in context.settings.other_regions:
        raise RegionRejectedError(
            f"geo.regions in region {local} does not list {sender or 'the sender'}, so {local} "
            "accepts nothing from it. If the region was not removed on purpose, use the same "
            "list in all regions"
        )
    if needs_join and not context.index.read(joined_region_name):
        raise RegionRejectedError(
            f"region {local} has not joined the other regions. Run `rucket geo join` in that region"
        )
