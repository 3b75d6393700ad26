"""Validates the `rucket.toml` settings declared for a region and its nodes."""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError
from rucket_platform.topology.model import DATA_DIRECTORY, Device
from rucket_platform.topology.value_checks import check_path

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.topology.model import Node, Region, SettingValue

REGION_WIDE_SETTINGS = {
    "auth": ("issuers", "sealing_key"),
    "cluster": (
        *("copies", "fragments", "fragments_from_bytes", "fragments_per", "level", "levels"),
        *("out_after_s", "placement", "repair_fill_max"),
    ),
    "database": ("url",),
    "notifications": ("amqp", "kafka", "mqtt", "nats", "redis", "webhook"),
    "replication": ("targets",),
    # The endpoint sends PROXY protocol headers to all nodes of a region or to none.
    "server": ("admin_networks", "profile", "proxy_networks"),
}
"""The settings that an individual node may not override, by section.

A node may not override the encryption keys either.
"""


def settings_in(region: Region, path: str) -> Iterator[tuple[str, str, str, SettingValue]]:
    """Yield the path, section, key and value for every region-level and node-level setting."""
    owners = {path: region.settings}
    owners |= {f"{path}.nodes[{index}]": node.settings for index, node in enumerate(region.nodes)}
    for owner, settings in owners.items():
        for section, values in settings.items():
            for key, value in values.items():
                yield f"{owner}.settings.{section}.{key}", section, key, value


def check_settings(region: Region, path: str) -> None:
    """Check the settings of a region and of its nodes."""
    for field_path, section, key, value in settings_in(region, path):
        if section == "server" and key in ("tls_cert", "tls_key"):
            raise TopologyError(
                field_path,
                "this setting is controlled by the stack's top-level `tls` field. Configure TLS "
                "there.",
            )
        if key.endswith("_file") or (section, key) == ("backup", "target"):
            check_path(str(value), field_path)
    for position, node in enumerate(region.nodes):
        _check_node_settings(region, node, f"{path}.nodes[{position}]")
        _check_audit_file(region, node, path)


def _check_audit_file(region: Region, node: Node, path: str) -> None:
    file = region.settings_of(node).get("audit", {}).get("file")
    if file is None or node.host is None:
        return
    writable = (DATA_DIRECTORY, *(device.path_on_host.rstrip("/") for device in node.devices))
    if not posixpath.normpath(str(file)).startswith(tuple(f"{each}/" for each in writable)):
        raise TopologyError(
            f"{path}.settings.audit.file",
            f"node {node.name} cannot write to {file}. Use a path below "
            f"{DATA_DIRECTORY} or on one of the node's devices.",
        )


def _check_node_settings(region: Region, node: Node, path: str) -> None:
    for section, values in node.settings.items():
        for key in values:
            # A node with other keys could not decrypt the objects that its peers wrote.
            is_key = section.startswith("storage.encryption") and not key.endswith("_file")
            if is_key or key in REGION_WIDE_SETTINGS.get(section, ()):
                raise TopologyError(
                    f"{path}.settings.{section}.{key}",
                    "this setting must be the same on all nodes. Move it to the region's settings.",
                )
    first, *additional = node.devices
    is_plain = not additional and first == Device(first.path, allow_root_disk=first.allow_root_disk)
    if not is_plain and "devices" in region.settings_of(node).get("storage", {}):
        raise TopologyError(
            f"{path}.devices",
            "this field conflicts with the setting storage.devices. Remove that setting.",
        )
