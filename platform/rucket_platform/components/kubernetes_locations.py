"""Describes the location of each Kubernetes region for the shared replication resource."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from rucket_platform.provider.guards.region_layout import volume_values

if TYPE_CHECKING:
    from rucket_platform.topology import Region, Topology


def kubernetes_locations(topology: Topology) -> dict[str, dict[str, Any]]:
    """Return the location of each Kubernetes region by name.

    The locations are stored in the Pulumi state, so that a region can still be found after it has
    been removed from the stack file.
    """
    return {
        region.name: {
            "namespace": region.kubernetes.namespace,
            "context": region.kubernetes.context,
            "s3_region": region.s3_region,
            "start_timeout_s": topology.start_timeout_s,
        }
        for region in topology.regions
        if region.kubernetes is not None
    }


def chart_secret(region: Region) -> dict[str, Any]:
    """Return the location of the Secret in which the chart keeps a region's credentials."""
    pods = region.kubernetes
    assert pods is not None
    auth = pods.values.get("auth")
    has_given_secret = isinstance(auth, Mapping) and bool(
        auth.get("existingSecret") or auth.get("clusterSecret")
    )
    return {
        "release": region.name,
        "namespace": pods.namespace,
        "context": pods.context,
        "secret": volume_values(region.name, pods.values)["name"],
        "has_given_secret": has_given_secret,
    }
