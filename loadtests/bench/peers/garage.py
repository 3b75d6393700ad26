"""Runs Garage for comparison, with a replica on every node and with all writes synced.

Source: Garage documentation, "Quick start" and "Configuration file format".
"""

import secrets
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from botocore.exceptions import BotoCoreError, ClientError

from loadtests.bench.endpoints import Endpoint, EndpointError
from loadtests.bench.peers.process import RunningPeer, await_peer, peer_process
from loadtests.bench.processes import LOOPBACK
from loadtests.bench.store import Store
from rucket_platform.substrates.ports import find_free

CLUSTER_NODE_COUNT = 3
COMMAND_TIMEOUT_S = 60.0

# By default, Garage syncs nothing and compresses blocks.
CONFIG = """\
metadata_dir = "{home}/metadata"
data_dir = "{home}/data"
db_engine = "lmdb"
replication_factor = {node_count}
metadata_fsync = true
data_fsync = true
compression_level = "none"
rpc_bind_addr = "{host}:{rpc_port}"
rpc_public_addr = "{host}:{rpc_port}"
rpc_secret = "{rpc_secret}"
[s3_api]
s3_region = "us-east-1"
api_bind_addr = "{host}:{s3_port}"
"""


@dataclass(frozen=True, slots=True)
class _Node:
    """Runs administrative commands against a node."""

    program: Path
    config: Path

    def command(self, *arguments: str) -> list[str]:
        return [str(self.program), "-c", str(self.config), *arguments]

    def run(self, *arguments: str) -> str:
        result = subprocess.run(
            self.command(*arguments),
            capture_output=True,
            text=True,
            env={},
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
        if result.returncode:
            raise EndpointError(
                f"`garage {' '.join(arguments[:2])}` failed: {result.stderr.strip()}"
            )
        return result.stdout.strip()

    def succeeds(self, *arguments: str) -> bool:
        try:
            self.run(*arguments)
        except EndpointError:
            return False
        return True


@contextmanager
def running_garage(
    program: Path, folder: Path, name: str, node_count: int
) -> Iterator[RunningPeer]:
    """Run `node_count` nodes, and create a key that may create buckets.

    Raises:
        EndpointError: A node could not be started or configured.
    """
    ports = find_free(LOOPBACK, 2 * node_count)
    s3_ports, rpc_ports = ports[:node_count], ports[node_count:]
    rpc_secret = secrets.token_hex(32)
    with ExitStack() as stack:
        nodes, servers = [], []
        for number, (s3_port, rpc_port) in enumerate(zip(s3_ports, rpc_ports, strict=True), 1):
            home = folder.resolve() / f"node-{number}"
            home.mkdir(parents=True)
            node = _Node(program, home / "garage.toml")
            node.config.write_text(
                CONFIG.format(
                    home=home,
                    node_count=node_count,
                    host=LOOPBACK,
                    rpc_port=rpc_port,
                    rpc_secret=rpc_secret,
                    s3_port=s3_port,
                )
            )
            nodes.append(node)
            server = peer_process(node.command("server"), home, {"RUST_LOG": "warn"})
            servers.append(stack.enter_context(server))
        await_peer(name, servers, lambda: all(node.succeeds("status") for node in nodes))
        _apply_layout(nodes)
        key, secret = f"GK{secrets.token_hex(12)}", secrets.token_hex(32)
        await_peer(name, servers, lambda: nodes[0].succeeds("key", "import", "--yes", key, secret))
        nodes[0].run("key", "allow", "--create-bucket", key)
        node_endpoints = [Endpoint(name, LOOPBACK, port, key, secret) for port in s3_ports]
        await_peer(name, servers, lambda: all(map(_accepts_requests, node_endpoints)))
        endpoint = Endpoint(name, LOOPBACK, s3_ports[0], key, secret, other_ports=s3_ports[1:])
        yield RunningPeer(endpoint, tuple(server.process.pid for server in servers))


def _apply_layout(nodes: list[_Node]) -> None:
    """Connect all nodes to each other, and give each node a zone of its own."""
    addresses = [node.run("node", "id", "-q") for node in nodes]
    for number, node in enumerate(nodes):
        for address in addresses[number + 1 :]:
            node.run("node", "connect", address)
    for number, address in enumerate(addresses):
        node_id = address.partition("@")[0]
        nodes[0].run("layout", "assign", "-z", f"zone-{number}", "-c", "100G", node_id)
    nodes[0].run("layout", "apply", "--version", "1")


def _accepts_requests(endpoint: Endpoint) -> bool:
    """Whether a node has received the cluster layout and the access key."""
    try:
        Store(endpoint).s3().list_buckets()
    except (BotoCoreError, ClientError):
        return False
    return True
