"""Declares what the plan needs to know about a deployment's contents (`provider/plan`)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.components.identity import qualified_stack
from rucket_platform.components.kubernetes_locations import chart_secret
from rucket_platform.provider.plan.declarations import declared_entries
from rucket_platform.provider.plan.ledger import encode_entry
from rucket_platform.provider.resources import Removals, RemovalsArgs

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.components.region import Region
    from rucket_platform.topology import Topology


def declared_contents(topology: Topology) -> dict[str, dict[str, Any]]:
    """Return the input `contents` of a `ChangeCheck`, for a topology that is not expanded."""
    contents: dict[str, dict[str, Any]] = {}
    for name, entries in declared_entries(topology).items():
        contents[name] = {"entries": [encode_entry(entry) for entry in entries]}
        region = topology.region_named(name)
        if region.kubernetes is not None and region.kubernetes.endpoint is not None:
            contents[name]["endpoint"] = region.kubernetes.endpoint
            contents[name]["chart_secret"] = chart_secret(region)
    return contents


def create_removals(
    name: str, topology: Topology, regions: Mapping[str, Region], opts: pulumi.ResourceOptions
) -> Removals:
    """Declare the resource that follows all contents. `opts` must make it depend on them."""
    connections = {
        each.name: regions[each.name].connection
        for each in topology.regions
        if each.kubernetes is None or each.kubernetes.endpoint is not None
    }
    key_ids = {
        region_name: {user: _key_ids(keys) for user, keys in region.access_keys.items()}
        for region_name, region in regions.items()
    }
    args = RemovalsArgs(connections, key_ids, qualified_stack(), topology.data.value)
    return Removals(f"{name}-removals", args, opts)


def _key_ids(keys: pulumi.Output[list[dict[str, str]]]) -> pulumi.Output[list[str]]:
    ids = keys.apply(lambda found: [key["access_key_id"] for key in found or ()])
    return pulumi.Output.unsecret(ids)
