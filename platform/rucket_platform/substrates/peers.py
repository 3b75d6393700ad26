"""Provides the actual state of a region's nodes, which may differ from their planned state."""

from __future__ import annotations

import fcntl
import os
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Protocol

import httpx

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.health import is_node_ready
from rucket_platform.settings_file.server_config import client_url
from rucket_platform.substrates.node_files import NodeFiles

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence
    from contextlib import AbstractContextManager
    from pathlib import Path

_PROBE_TIMEOUT_S = 2.0


class Peers(Protocol):
    """Provides access to a region's nodes by name."""

    def settings(self, name: str) -> Mapping[str, Any]:
        """The content of a node's `rucket.toml`. Empty if the file is missing or unreachable."""

    def ready(self, names: Sequence[str]) -> list[str]:
        """The nodes among `names` that are ready."""

    def admin(self, name: str) -> AdminClient | None:
        """A client for the node's admin API, or None if its settings cannot be read."""

    def host_problem(self, name: str) -> str:
        """Why the node's host did not respond to the last request, and how to proceed."""

    def region_lock(self) -> AbstractContextManager[None]:
        """The lock that allows only one node of this region to restart at a time."""

    def deployment_lock(self) -> AbstractContextManager[None]:
        """The lock that allows only one single-server region to restart at a time."""


class LocalPeers:
    """Implements `Peers` for local nodes, which are found in sibling directories.

    Args:
        directory: The directory of one of the nodes.
    """

    def __init__(self, directory: Path) -> None:
        self._region = directory.parent

    def settings(self, name: str) -> Mapping[str, Any]:
        """See `Peers`."""
        return NodeFiles(self._region / name).read_settings()

    def ready(self, names: Sequence[str]) -> list[str]:
        """See `Peers`."""
        servers = {name: self.settings(name).get("server", {}) for name in names}
        return [
            name
            for name, server in servers.items()
            if "bind" in server
            and is_node_ready(client_url(server["bind"], server), timeout_s=_PROBE_TIMEOUT_S)
        ]

    def admin(self, name: str) -> AdminClient | None:
        """See `Peers`."""
        settings = self.settings(name)
        server = settings.get("server", {})
        if "bind" not in server:
            return None
        # The node runs on this machine, and its certificate may be the one that is being replaced.
        transport = httpx.HTTPTransport(verify=False)
        return admin_client(settings, client_url(server["bind"], server), transport)

    def host_problem(self, name: str) -> str:
        """See `Peers`."""
        del name
        return ""

    def region_lock(self) -> AbstractContextManager[None]:
        """See `Peers`."""
        return locked(self._region)

    def deployment_lock(self) -> AbstractContextManager[None]:
        """See `Peers`."""
        return locked(self._region.parent)


def admin_client(
    settings: Mapping[str, Any], endpoint: str, transport: httpx.BaseTransport
) -> AdminClient | None:
    """Build a client with the root credentials in a node's settings. None if they are missing."""
    try:
        auth, region = settings["auth"], settings["server"]["region"]
        connection = Connection(endpoint, region, auth["access_key"], auth["secret_key"])
    except KeyError:
        return None
    return AdminClient(connection, transport)


@contextmanager
def locked(directory: Path) -> Iterator[None]:
    """Wait for the lock on a directory, and hold it during the block."""
    lock = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
    finally:
        os.close(lock)
