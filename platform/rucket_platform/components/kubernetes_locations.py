"""Describes the location of each Kubernetes region for the shared replication resource."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from rucket_platform.topology import Topology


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
