"""The directories and privileges that a node needs on a host, derived from the node's settings."""

from __future__ import annotations

import posixpath
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any, Literal

from rucket_platform.hosts.agent.layout import LOWEST_UNPRIVILEGED_PORT
from rucket_platform.settings_file.cluster_section import member_addresses
from rucket_platform.settings_file.geo_section import local_geo_address
from rucket_platform.substrates.data_directories import machine_disks

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from rucket_platform.hosts.agent.messages import Directory
    from rucket_platform.settings_file.server_config import ServerSettings

HOMES = ("/home", "/root", "/run/user")
"""The directories that `ProtectHome=` hides."""
_TEMPORARY = ("/tmp", "/var/tmp")


def directories_of(
    data_dir: str, sections: Mapping[str, Mapping[str, Any]], root_disk_paths: Collection[str] = ()
) -> list[Directory]:
    """List the directories that a node writes to, beginning with its data directory.

    Args:
        data_dir: The data directory.
        sections: The node's additional settings.
        root_disk_paths: The devices that the stack file allows to be on the root disk.
    """
    allowed = set(map(_normalized, root_disk_paths))
    roles: dict[str, Literal["data", "blobs", "backup"]] = {_normalized(data_dir): "data"}
    # A machine with parity starts without any one of its disks, so none has the role `data`.
    roles |= dict.fromkeys(map(_normalized, machine_disks(sections)), "blobs")
    for device in sections.get("storage", {}).get("devices", ()):
        path = _normalized(device["path"])
        # The server manages the data directory's own device.
        if path != posixpath.join(_normalized(data_dir), "blobs"):
            roles.setdefault(path, "blobs")
    target = str(sections.get("backup", {}).get("target", ""))
    if target.startswith("/"):
        roles.setdefault(_normalized(target), "backup")
    return [
        {
            "path": path,
            "role": role,
            "allow_root_disk": path in allowed,
            "is_bind_mounted": is_below(path, (*HOMES, *_TEMPORARY)),
        }
        for path, role in roles.items()
    ]


def has_low_ports(settings: ServerSettings) -> bool:
    """Whether the node listens on a port that requires `CAP_NET_BIND_SERVICE`."""
    sections: Mapping[str, Mapping[str, Any]] = settings.sections
    cluster = sections.get("cluster", {})
    ports = settings.client_ports
    addresses = (
        member_addresses(sections).get(cluster.get("node_id", "")),
        local_geo_address(sections),
    )
    ports += [address[1] for address in addresses if address is not None]
    if port := str(cluster.get("bind", "")).rpartition(":")[2]:
        ports.append(int(port))
    return min(ports) < LOWEST_UNPRIVILEGED_PORT


def is_below(path: str, parents: Collection[str]) -> bool:
    """Whether `path` is one of `parents` or lies inside one."""
    return any(PurePosixPath(path).is_relative_to(parent) for parent in parents)


def _normalized(path: str) -> str:
    """Normalize a path as the server does, because systemd ignores paths with `..`."""
    return "/" + posixpath.normpath(path).lstrip("/")
