"""Builds the `[cluster]` section of `rucket.toml` for nodes that all run on this machine.

The nodes connect to each other over loopback, regardless of their client address, so other machines
cannot reach the cluster ports.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.settings_file.server_config import join_address
from rucket_platform.topology import is_loopback

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.topology import Region

CLUSTER = "cluster"


def member_settings(region: Region, bind: str) -> dict[str, list[str]]:
    """Return the settings that all nodes of the cluster share, except for the secret.

    Args:
        region: A region with several nodes.
        bind: The address at which the nodes serve clients.
    """
    host = loopback_host(bind)
    return {
        "peers": [
            f"{node.name}={join_address(host, node.cluster_ports[0])}" for node in region.nodes
        ]
    }


def member_addresses(sections: Mapping[str, Mapping[str, Any]]) -> dict[str, tuple[str, int]]:
    """Map each peer's name to its host and first cluster port. Empty for a standalone server."""
    addresses = {}
    for peer in sections.get(CLUSTER, {}).get("peers", ()):
        name, _, address = peer.partition("=")
        host, _, port = address.rpartition(":")
        addresses[name] = (host.strip("[]"), int(port))
    return addresses


def loopback_host(bind: str) -> str:
    """Return a loopback address in the same address family as `bind`."""
    if bind != "localhost" and is_loopback(bind):
        return bind
    return "::1" if ":" in bind else "127.0.0.1"
