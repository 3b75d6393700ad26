"""Runs Rucket or MinIO on given disks, both with MinIO's command line and their default parity."""

import os
import secrets
import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, override

from loadtests.bench.clients.endpoints import Endpoint, EndpointError
from loadtests.bench.servers.deployment import (
    LOOPBACK,
    Deployment,
    Server,
    create_certificate,
    create_homes,
)
from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.installation import scripts_directory
from rucket_platform.substrates.ports import find_free

SCRUB_TIMEOUT_S = 3600.0
_UNLIMITED_BYTES_PER_S = 1 << 40


class OnDisks(Deployment):
    """A store with a server for each list of disks.

    Args:
        prefix: A wrapper command that must `exec` the server.
        uses_tls: Whether clients connect with TLS.
    """

    def __init__(
        self,
        name: str,
        folder: Path,
        disks: Sequence[Sequence[Path]],
        program: Path,
        prefix: Sequence[str],
        *,
        uses_tls: bool = False,
    ) -> None:
        self.disks = [disk for node in disks for disk in node]
        homes, ports = create_homes(folder, len(disks)), find_free(LOOPBACK, len(disks))
        key = secrets.token_hex(16)
        certificates = homes[0] / "certificates"
        ca_file = create_certificate(certificates) if uses_tls else None
        endpoint = Endpoint(
            name, LOOPBACK, ports[0], "bench", key, other_ports=ports[1:], ca_file=ca_file
        )
        arguments = ["--certs-dir", str(certificates)] if uses_tls else []
        arguments += [
            f"{endpoint.node(number).url if len(disks) > 1 else ''}{disk}"
            for number, node in enumerate(disks)
            for disk in node
        ]
        root = {"MINIO_ROOT_USER": endpoint.access_key, "MINIO_ROOT_PASSWORD": key}
        servers = []
        for port, home in zip(ports, homes, strict=True):
            address = f"{LOOPBACK}:{port}"
            command = [*prefix, str(program.absolute()), "server", "--address", address, *arguments]
            variables = {**self._variables(address), **root, "MINIO_BROWSER": "off"}
            servers.append(Server(command, home, variables))
        # With this query, a node is ready only if the other nodes have a write quorum without it.
        query = "?maintenance=true" if len(disks) > 1 else ""
        super().__init__(endpoint, servers, f"/minio/health/cluster{query}")

    def scrub(self) -> float:
        """Verify all stored data as fast as possible, and return the elapsed seconds."""
        raise NotImplementedError

    def _variables(self, address: str) -> Mapping[str, str]:
        raise NotImplementedError


class RucketOnDisks(OnDisks):
    """Rucket. The `RUCKET__SECTION__FIELD` variables of this process apply to every node."""

    def __init__(
        self,
        folder: Path,
        disks: Sequence[Sequence[Path]],
        prefix: Sequence[str] = (),
        variables: Mapping[str, str] | None = None,
        *,
        name: str = "Rucket",
        program: Path | None = None,
        uses_tls: bool = False,
    ) -> None:
        self._given = variables or {}
        program = program or scripts_directory() / "rucket"
        super().__init__(name, folder, disks, program, prefix, uses_tls=uses_tls)

    @override
    def scrub(self) -> float:
        endpoint = self.endpoint
        admin = AdminClient(
            Connection(endpoint.url, endpoint.region, endpoint.access_key, endpoint.secret_key)
        )

        def is_resting(since_ms: float) -> bool:
            nodes: dict[str, list[dict[str, Any]] | None] = admin.document("/_admin/v1/jobs")[
                "nodes"
            ]
            return all(
                any(
                    job["name"] == "scrub"
                    and job["progress"] == 1
                    and (job["last_success_ms"] or 0) >= since_ms
                    for job in jobs or ()
                )
                for jobs in nodes.values()
            )

        self.wait_until(lambda: is_resting(0), "finish its first scrub", SCRUB_TIMEOUT_S)
        started_ms, started_s = 1000 * time.time(), time.monotonic()
        admin.start_job("scrub")
        self.wait_until(lambda: is_resting(started_ms), "finish the scrub", SCRUB_TIMEOUT_S)
        return time.monotonic() - started_s

    @override
    def _variables(self, address: str) -> Mapping[str, str]:
        return {
            "RUCKET__METRICS__PORT": str(find_free(LOOPBACK, 1)[0]),
            "RUCKET__STORAGE__ASSUME_SEPARATE_DISKS": "true",
            "RUCKET__STORAGE__SCRUB__MAX_BYTES_PER_S": str(_UNLIMITED_BYTES_PER_S),
            **{name: value for name, value in os.environ.items() if name.startswith("RUCKET__")},
            **self._given,
        }


class MinioOnDisks(OnDisks):
    """MinIO. `mc` is its client, which only `scrub` needs."""

    def __init__(
        self,
        folder: Path,
        disks: Sequence[Sequence[Path]],
        prefix: Sequence[str] = (),
        *,
        program: Path,
        mc: Path | None = None,
        uses_tls: bool = False,
    ) -> None:
        self._mc = mc
        super().__init__("MinIO", folder, disks, program, prefix, uses_tls=uses_tls)

    @override
    def scrub(self) -> float:
        assert self._mc is not None, "the benchmark requires --mc for hard disks"
        endpoint = self.endpoint
        url = f"http://{endpoint.access_key}:{endpoint.secret_key}@{endpoint.authority}"
        arguments = ("--json", "admin", "heal", "--recursive", "--scan", "deep", "--force")
        started_s = time.monotonic()
        result = subprocess.run(
            [self._mc.absolute(), *arguments, f"store/{self.store.bucket}"],
            capture_output=True,
            text=True,
            env={"HOME": str(self.servers[0].home), "MC_HOST_store": url},
            timeout=SCRUB_TIMEOUT_S,
            check=False,
        )
        if result.returncode != 0:
            raise EndpointError(
                f"MinIO's deep scan failed: {(result.stdout + result.stderr)[-500:]}"
            )
        return time.monotonic() - started_s

    @override
    def _variables(self, address: str) -> Mapping[str, str]:
        return {
            "MINIO_UPDATE": "off",  # Disable the online update check.
            "MINIO_ROOTDRIVE_THRESHOLD_SIZE": "1",  # Allow drives on the root file system.
            # In a container, MinIO otherwise waits forever for an address other than loopback.
            "_MINIO_SERVER_LOCAL": address,
        }
