"""Checks that no data directory or device is used twice on this machine."""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError

if TYPE_CHECKING:
    from rucket_platform.topology.model import Topology


def check_directories(topology: Topology) -> None:
    """Reject a directory that two local nodes would share.

    Nodes on hosts need no check, because each host runs only one node.
    """
    owners: dict[str, str] = {}
    for region_position, region in enumerate(topology.regions):
        for position, node in enumerate(region.nodes):
            if node.host is not None:
                continue
            for index, device in enumerate(node.devices):
                node_path = f"regions[{region_position}].nodes[{position}]"
                # A relative path starts at the node's own directory.
                directory = posixpath.normpath(posixpath.join(region.name, node.name, device.path))
                if directory in owners:
                    raise TopologyError(
                        f"{node_path}.devices[{index}].path",
                        f"{device.path!r} is also {owners[directory]}. Give each node its own "
                        "directory.",
                    )
                owners[directory] = (
                    f"{'a device' if index else 'the data directory'} of {node_path}"
                )
