"""Runs MinIO as a single server or as a distributed deployment."""

import secrets
from collections.abc import Sequence
from pathlib import Path

from loadtests.bench.clients.endpoints import Endpoint
from loadtests.bench.servers.deployment import (
    LOOPBACK,
    Deployment,
    Server,
    create_certificate,
    create_homes,
)
from rucket_platform.substrates.ports import find_free

PARITY_COUNT = 2


class Minio(Deployment):
    """MinIO, which syncs its writes by default. Four or more nodes store two parity shards.

    Args:
        drive_count: The number of directories that each node uses as drives.
        prefix: A wrapper command that must `exec` the server.
        tls: Whether both clients and nodes use TLS.
    """

    def __init__(
        self,
        folder: Path,
        node_count: int = 1,
        *,
        program: Path,
        name: str = "MinIO",
        drive_count: int = 1,
        prefix: Sequence[str] = (),
        tls: bool = False,
        secret_key: str | None = None,
    ) -> None:
        homes, ports = create_homes(folder, node_count), find_free(LOOPBACK, node_count)
        secret_key = secret_key or secrets.token_hex(16)
        certificates = homes[0] / "certificates"
        certificates.mkdir()
        ca_file = create_certificate(certificates) if tls else None
        endpoint = Endpoint(
            name, LOOPBACK, ports[0], "bench", secret_key, other_ports=ports[1:], ca_file=ca_file
        )
        drives = [
            f"{endpoint.node(number).url if node_count > 1 else ''}{home}/data/{drive}"
            for number, home in enumerate(homes)
            for drive in range(drive_count)
        ]
        servers = []
        for port, home in zip(ports, homes, strict=True):
            address = f"{LOOPBACK}:{port}"
            environment = {
                "MINIO_ROOT_USER": endpoint.access_key,
                "MINIO_ROOT_PASSWORD": secret_key,
                "MINIO_BROWSER": "off",
                "MINIO_UPDATE": "off",  # Disable the online update check.
                "MINIO_ROOTDRIVE_THRESHOLD_SIZE": "1",  # Allow drives on the root file system.
                # In a container, MinIO otherwise waits forever for an address other than loopback.
                "_MINIO_SERVER_LOCAL": address,
            }
            if node_count >= 2 * PARITY_COUNT:
                environment["MINIO_STORAGE_CLASS_STANDARD"] = f"EC:{PARITY_COUNT}"
            arguments = ("server", "--certs-dir", str(certificates), "--address", address, *drives)
            servers.append(Server([*prefix, program.absolute(), *arguments], home, environment))
        # With this query, a node is ready only if the other nodes have a write quorum without it.
        query = "?maintenance=true" if node_count > 1 else ""
        super().__init__(endpoint, servers, f"/minio/health/cluster{query}")
