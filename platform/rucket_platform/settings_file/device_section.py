"""Builds `storage.devices` or `machine.disks` in `rucket.toml` from the devices of a node."""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Any

from rucket_platform.topology.model import DATA_DIRECTORY

if TYPE_CHECKING:
    from rucket_platform.topology import Device, Node


def device_settings(node: Node, directory: str = DATA_DIRECTORY) -> dict[str, list[dict[str, Any]]]:
    """Return the keys to add to the node's `[storage]` section.

    The first device is the data directory. The server stores that device's blobs in the `blobs`
    subdirectory, and writes new blobs there only if `storage.devices` lists the subdirectory. The
    setting is omitted for a single device without options.

    Args:
        directory: The node's own directory, at which relative paths start.
    """
    if node.parity:
        return {}
    first, *additional = node.devices
    devices = [_table(first, posixpath.join(directory, first.path, "blobs"))]
    devices += [_table(device, posixpath.join(directory, device.path)) for device in additional]
    return {"devices": devices} if additional or len(devices[0]) > 1 else {}


def machine_settings(node: Node, directory: str = DATA_DIRECTORY) -> dict[str, list[str]]:
    """Return the keys to add to the node's `[machine]` section. See `device_settings`."""
    disks = [posixpath.join(directory, device.path) for device in node.devices]
    return {"disks": disks} if node.parity else {}


def _table(device: Device, path: str) -> dict[str, Any]:
    table: dict[str, Any] = {"path": path}
    if device.weight is not None:
        table["weight"] = device.weight
    if device.storage_classes:
        table["storage_classes"] = list(device.storage_classes)
    if device.draining:
        table["draining"] = True
    return table
