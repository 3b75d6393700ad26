"""Runs Garage for comparison, with a replica on every node and with all writes synced.

Source: Garage documentation, "Quick start" and "Configuration file format".
"""

import secrets
import subprocess
from pathlib import Path
from typing import override

from loadtests.bench.clients.endpoints import Endpoint, EndpointError
from loadtests.bench.clients.store import Store
from loadtests.bench.servers.deployment import LOOPBACK, Deployment, Server, create_homes
from rucket_platform.substrates.ports import find_free

COMMAND_TIMEOUT_S = 60.0

# By default, Garage syncs nothing and compresses blocks.
CONFIG = """\
metadata_dir = "{home}/data/metadata"
data_dir = "{home}/data/blocks"
db_engine = "lmdb"
replication_factor = {node_count}
metadata_fsync = {syncs}
data_fsync = {syncs}
compression_level = "none"
rpc_bind_addr = "{host}:{rpc_port}"
rpc_public_addr = "{host}:{rpc_port}"
rpc_secret = "{rpc_secret}"
[s3_api]
s3_region = "us-east-1"
api_bind_addr = "{host}:{s3_port}"
"""


class Garage(Deployment):
    """Garage, with a zone for each node and a key that may create buckets."""

    def __init__(
        self,
        folder: Path,
        node_count: int = 1,
        *,
        program: Path,
        name: str = "Garage",
        syncs: bool = True,
    ) -> None:
        ports = find_free(LOOPBACK, 2 * node_count)
        shared = {"node_count": node_count, "host": LOOPBACK, "rpc_secret": secrets.token_hex(32)}
        shared["syncs"] = str(syncs).lower()
        servers = []
        for number, home in enumerate(create_homes(folder, node_count)):
            own = {"home": home, "s3_port": ports[number], "rpc_port": ports[node_count + number]}
            (home / "garage.toml").write_text(CONFIG.format(**shared, **own))
            command = (program.absolute(), "-c", home / "garage.toml", "server")
            servers.append(Server(command, home, {"RUST_LOG": "warn"}))
        key, secret = f"GK{secrets.token_hex(12)}", secrets.token_hex(32)
        endpoint = Endpoint(name, LOOPBACK, ports[0], key, secret, other_ports=ports[1:node_count])
        super().__init__(endpoint, servers)

    @override
    def is_ready(self, number: int) -> bool:
        return self._succeeds(number, "status")

    @override
    def configure(self) -> None:
        numbers = range(len(self.servers))
        addresses = [self._run(number, "node", "id", "-q") for number in numbers]
        for number, address in enumerate(addresses):
            for earlier in range(number):
                self._run(earlier, "node", "connect", address)
            node_id = address.partition("@")[0]
            self._run(0, "layout", "assign", "-z", f"zone-{number}", "-c", "100G", node_id)
        self._run(0, "layout", "apply", "--version", "1")
        key = self.endpoint.access_key, self.endpoint.secret_key
        self.wait_until(lambda: self._succeeds(0, "key", "import", "--yes", *key), "import a key")
        self._run(0, "key", "allow", "--create-bucket", key[0])
        self.wait_until(lambda: all(map(self._accepts_key, numbers)), "accept its key")

    def _run(self, number: int, *arguments: str) -> str:
        command = [*self.servers[number].command[:-1], *arguments]
        result = subprocess.run(
            command, capture_output=True, text=True, env={}, timeout=COMMAND_TIMEOUT_S, check=False
        )
        if result.returncode:
            raise EndpointError(f"`garage {' '.join(arguments[:2])}` failed: {result.stderr}")
        return result.stdout.strip()

    def _succeeds(self, number: int, *arguments: str) -> bool:
        try:
            self._run(number, *arguments)
        except EndpointError:
            return False
        return True

    def _accepts_key(self, number: int) -> bool:
        """Whether a node has received the cluster layout and the access key."""
        try:
            Store(self.endpoint.node(number)).open()
        except EndpointError:
            return False
        return True
