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
from rucket_platform.errors import SubstrateError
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
        """The lock that a cluster node holds while it restarts. It excludes all other nodes."""

    def deployment_lock(self) -> AbstractContextManager[None]:
        """The lock that a single server holds while it restarts. It excludes all other nodes."""


class LocalPeers:
    """Implements `Peers` for local nodes, which are found in sibling directories.

    Args:
        directory: The directory of one of the nodes.
        failed_nodes: The directories of the nodes whose update has failed in this run. The lock
            adds this node if its update fails.
    """

    def __init__(self, directory: Path, failed_nodes: set[Path] | None = None) -> None:
        self._directory, self._region = directory, directory.parent
        self._failed_nodes = set() if failed_nodes is None else failed_nodes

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
        return self.deployment_lock()

    @contextmanager
    def deployment_lock(self) -> Iterator[None]:
        """See `Peers`."""
        with locked(self._region.parent):
            self._require_no_outage_elsewhere()
            try:
                yield
            except SubstrateError:
                self._failed_nodes.add(self._directory)
                raise

    def _require_no_outage_elsewhere(self) -> None:
        """Keep a faulty change out of further regions. Within a region, `ok-to-stop` decides."""
        for node in sorted(self._failed_nodes):
            region = node.parent
            is_elsewhere = region != self._region and region.parent == self._region.parent
            if is_elsewhere and not LocalPeers(node).ready([node.name]):
                raise SubstrateError(
                    f"node {self._region.name}/{self._directory.name} was left unchanged, because "
                    f"the update of {region.name}/{node.name} failed. Fix that failure, and run "
                    "`up` again."
                )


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
