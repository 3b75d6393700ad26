"""Implements `RemovedRegion` for a region of local processes or containers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.clients.admin import AdminClient, DataCheck, GeoStatus, PeerComparison
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.health import first_ready_endpoint, is_live
from rucket_platform.errors import ServerUnreachable
from rucket_platform.settings_file.cluster_section import loopback_host
from rucket_platform.settings_file.geo_section import GEO
from rucket_platform.settings_file.server_config import client_url
from rucket_platform.substrates.certificate_files import read_certificate
from rucket_platform.substrates.node_files import NodeFiles
from rucket_platform.substrates.ports import find_free

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

    from rucket_platform.provider.regions.node import NodeKind

_PROBE_TIMEOUT_S = 2.0


class RemovedLocalRegion:
    """Accesses a local region using the node settings in `directory`.

    `refuse_clients` restarts the nodes on random ports, so that clients can no longer find them.
    """

    def __init__(self, directory: Path, nodes: NodeKind) -> None:
        self._directory, self._nodes = directory, nodes
        self._client: AdminClient | None = None

    @property
    def name(self) -> str:
        """The region's name in the stack file."""
        return self._directory.name

    def geo_status(self) -> GeoStatus | None:
        """Return the replication status, or None if the region does not replicate.

        Raises:
            ServerUnreachable: None of the nodes responded.
            AdminApiError: The node refused the request.
        """
        if self._client is None:
            self._client = self._connect()
        return None if self._client is None else self._client.geo_status()

    def compare(
        self, stall_timeout_s: float, on_progress: Callable[[Sequence[DataCheck]], None]
    ) -> dict[str, PeerComparison]:
        """Compare the region with its peers, and return the results by S3 region name."""
        client = self._client or self._connect()
        if client is None:
            return {}
        return client.compare_regions(stall_timeout_s=stall_timeout_s, on_progress=on_progress)

    def refuse_clients(self) -> None:
        """Restart the nodes on ports that clients do not know."""
        for file in sorted(self._directory.glob("*/rucket.toml")):
            node = str(file.parent)
            found = self._nodes.read(node, {}, {})
            assert found is not None
            # With TLS, keep the address that the certificate covers and change only the port.
            bind = found.inputs["bind"]
            host = loopback_host(bind) if found.inputs.get("certificate") is None else bind
            (port,) = find_free(host, 1)
            self._nodes.update(node, found.state, {**found.inputs, "bind": host, "port": port})
        self._client = None

    def _connect(self) -> AdminClient | None:
        nodes = [file.parent for file in sorted(self._directory.glob("*/rucket.toml"))]
        settings = [NodeFiles(node).read_settings() for node in nodes]
        replicating = [each for each in settings if each.get(GEO)]
        if not replicating:
            return None
        first = replicating[0]
        servers = [each["server"] for each in replicating]
        endpoint = first_ready_endpoint([client_url(server["bind"], server) for server in servers])
        if not is_live(endpoint, timeout_s=_PROBE_TIMEOUT_S):
            raise ServerUnreachable("none of the region's nodes is responding")
        auth, certificate = first["auth"], read_certificate(nodes[0])
        return AdminClient(
            Connection(
                endpoint,
                first["server"]["region"],
                auth["access_key"],
                auth["secret_key"],
                authority=None if certificate is None else certificate.authority,
            )
        )
