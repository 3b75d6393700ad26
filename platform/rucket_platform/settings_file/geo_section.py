"""Builds the `[geo]` section of `rucket.toml` for regions that all run on this machine.

The regions replicate over loopback, like the nodes of a local cluster.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.settings_file.cluster_section import loopback_host
from rucket_platform.settings_file.server_config import join_address

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.topology import Node, Topology

GEO = "geo"


def region_addresses(topology: Topology) -> list[str]:
    """Return the `geo.regions` list, which has a `region=address` entry for every node."""
    return [
        f"{region.s3_region}={geo_address(node, topology.bind)}"
        for region in topology.regions
        for node in region.nodes
    ]


def geo_address(node: Node, bind: str) -> str:
    """Return the address at which `node` accepts replication traffic.

    Args:
        node: A node of a replicating region.
        bind: The address at which the node serves clients.
    """
    return join_address(loopback_host(bind), node.replication_port)


def local_geo_address(sections: Mapping[str, Mapping[str, Any]]) -> tuple[str, int] | None:
    """Return the host and port of `geo.bind`, or None if it is not set."""
    host, _, port = str(sections.get(GEO, {}).get("bind", "")).rpartition(":")
    return (host.strip("[]"), int(port)) if host and port.isdecimal() else None
