"""Checks that no data directory is used twice on this machine."""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError

if TYPE_CHECKING:
    from rucket_platform.topology.model import Topology


def check_directories(topology: Topology) -> None:
    """Reject a data directory that two local nodes would share.

    Nodes on hosts need no check, because each host runs only one node.
    """
    owners: dict[str, str] = {}
    for region_position, region in enumerate(topology.regions):
        for position, node in enumerate(region.nodes):
            if node.host is not None:
                continue
            node_path, path = f"regions[{region_position}].nodes[{position}]", node.devices[0].path
            # A relative path starts at the node's own directory.
            directory = posixpath.normpath(posixpath.join(region.name, node.name, path))
            if owners.setdefault(directory, node_path) != node_path:
                raise TopologyError(
                    f"{node_path}.devices[0].path",
                    f"{path!r} is also the data directory of {owners[directory]}. Give each node "
                    "its own directory.",
                )
