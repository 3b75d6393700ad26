"""Prepares the settings and data directories of cluster nodes."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING

from rucket.config.settings import Settings
from rucket.daemon.wiring.build import build_node
from rucket.devices.node_devices import prepare_node_devices
from rucket.store.index.row_versions import SIZE_BYTES, RowVersions
from tests.unit.cluster.loopback_cluster import HOST

if TYPE_CHECKING:
    from pathlib import Path


def free_pairs(count: int) -> list[int]:
    """Ports that are free, and those above them as well."""
    found: list[int] = []
    while len(found) < count:
        with socket.create_server((HOST, 0)) as first:
            port = first.getsockname()[1]
            try:
                socket.create_server((HOST, port + 1)).close()
            except OSError:
                continue
        if port not in found:
            found.append(port)
    return found


def prepared_node(root: Path, name: str, peers: tuple[str, ...]) -> Settings:
    settings = Settings(
        storage={"data_dir": str(root / name)},
        cluster={"node_id": name, "peers": peers, "secret": "0123456789abcdef" * 2},
    )
    prepare_node_devices(settings.storage)
    node = build_node(settings, RowVersions(bytearray(SIZE_BYTES)))
    node.index.close()
    node.tasks.close()
    return settings
