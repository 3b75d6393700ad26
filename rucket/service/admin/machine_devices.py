"""Lists the devices of all nodes of one machine, because a client cannot choose among its nodes."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING

from rucket.service.admin.overview import get_overview

if TYPE_CHECKING:
    from rucket.service.context import GatewayContext


async def list_machine_devices(context: GatewayContext) -> dict[str, object]:
    """Returns the devices with their nodes, and the nodes that have not reported any devices."""
    nodes = (await get_overview(context)).nodes
    return {
        "devices": [{**asdict(each), "node": node.name} for node in nodes for each in node.devices],
        "unchecked_nodes": [node.name for node in nodes if not node.devices],
    }
