"""Runs Rucket or MinIO on given disks, both with MinIO's command line and their default parity."""

import argparse
import os
import re
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import override

from loadtests.bench.clients.endpoints import Endpoint
from loadtests.bench.servers.deployment import (
    LOOPBACK,
    Deployment,
    Server,
    create_certificate,
    create_homes,
)
from rucket_platform.installation import scripts_directory
from rucket_platform.substrates.ports import find_free

_PREALLOCATED_BYTES_MIN = 16 * 1024 * 1024
"""Every file of an object is smaller."""


@dataclass(frozen=True, slots=True)
class Layout:
    """The number of nodes, and the number of disks in each node."""

    node_count: int
    disk_count: int

    def __str__(self) -> str:
        return f"{self.node_count}x{self.disk_count}"

    def directories(self, folder: Path) -> list[list[Path]]:
        """Return the paths of each node's disks."""
        return [
            [folder / f"node{node}-disk{disk}" for disk in range(1, self.disk_count + 1)]
            for node in range(1, self.node_count + 1)
        ]


def parse_layouts(text: str) -> list[Layout]:
    """Parse a list such as ``1x4,3x4``."""
    layouts = []
    for word in text.split(","):
        found = re.fullmatch(r"([13-9])x([1-9]|1[0-6])", word)
        if found is None or int(found[1]) * int(found[2]) < 4:
            raise argparse.ArgumentTypeError(
                f"{word!r} is not a layout. Use NODESxDISKS with 1 or 3 to 9 nodes, up to 16 disks "
                "per node, and at least 4 disks in total, such as 1x4 or 3x4"
            )
        layouts.append(Layout(int(found[1]), int(found[2])))
    return layouts


def used_bytes(path: Path) -> int:
    """Return the allocated bytes of a file or directory, without a large file's unwritten end.

    Rucket preallocates a few segments and log files, which later writes fill. That space does not
    grow with the number of objects, but it would dominate a short run.
    """
    try:
        status = path.lstat()
        if status.st_size < _PREALLOCATED_BYTES_MIN:
            return 512 * status.st_blocks
        return min(512 * status.st_blocks, len(path.read_bytes().rstrip(b"\0")))
    except FileNotFoundError:
        return 0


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

    def used_bytes(self) -> int:
        """Return the space that the store uses on all of its disks."""
        return sum(used_bytes(path) for disk in self.disks for path in disk.rglob("*"))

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
    def _variables(self, address: str) -> Mapping[str, str]:
        return {
            "RUCKET__METRICS__PORT": str(find_free(LOOPBACK, 1)[0]),
            "RUCKET__STORAGE__ASSUME_SEPARATE_DISKS": "true",
            **{name: value for name, value in os.environ.items() if name.startswith("RUCKET__")},
            **self._given,
        }


class MinioOnDisks(OnDisks):
    """MinIO."""

    def __init__(
        self,
        folder: Path,
        disks: Sequence[Sequence[Path]],
        prefix: Sequence[str] = (),
        *,
        program: Path,
        uses_tls: bool = False,
    ) -> None:
        super().__init__("MinIO", folder, disks, program, prefix, uses_tls=uses_tls)

    @override
    def _variables(self, address: str) -> Mapping[str, str]:
        return {
            "MINIO_UPDATE": "off",  # Disable the online update check.
            "MINIO_ROOTDRIVE_THRESHOLD_SIZE": "1",  # Allow drives on the root file system.
            # In a container, MinIO otherwise waits forever for an address other than loopback.
            "_MINIO_SERVER_LOCAL": address,
        }
