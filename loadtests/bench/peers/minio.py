"""Runs MinIO for comparison, as a single server or as a distributed deployment."""

import secrets
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import httpx

from loadtests.bench.endpoints import Endpoint
from loadtests.bench.peers.process import RunningPeer, await_peer, peer_process
from loadtests.bench.processes import LOOPBACK
from rucket_platform.substrates.ports import find_free

DISTRIBUTED_NODE_COUNT = 4
"""With four nodes, MinIO stores two data shards and two parity shards of each object."""

ACCESS_KEY = "bench"
PROBE_TIMEOUT_S = 2.0


@contextmanager
def running_minio(program: Path, folder: Path, name: str, node_count: int) -> Iterator[RunningPeer]:
    """Run `node_count` servers with one drive each. MinIO syncs its writes by default.

    Raises:
        EndpointError: A server could not be started.
    """
    secret = secrets.token_hex(16)
    ports = find_free(LOOPBACK, node_count)
    homes = {port: folder.resolve() / f"node-{number}" for number, port in enumerate(ports, 1)}
    drives = [
        f"http://{LOOPBACK}:{port}{home}/drive" if node_count > 1 else f"{home}/drive"
        for port, home in homes.items()
    ]
    with ExitStack() as stack:
        servers = []
        for port, home in homes.items():
            address = f"{LOOPBACK}:{port}"
            environment = {
                "MINIO_ROOT_USER": ACCESS_KEY,
                "MINIO_ROOT_PASSWORD": secret,
                "MINIO_BROWSER": "off",
                "MINIO_UPDATE": "off",  # Disable the online update check.
                "MINIO_ROOTDRIVE_THRESHOLD_SIZE": "1",  # Allow drives on the root file system.
                # In a container, MinIO otherwise waits forever for an address other than loopback.
                "_MINIO_SERVER_LOCAL": address,
            }
            command = [str(program), "server", "--address", address, *drives]
            servers.append(stack.enter_context(peer_process(command, home, environment)))
        await_peer(name, servers, lambda: all(_is_ready(port, node_count) for port in ports))
        endpoint = Endpoint(name, LOOPBACK, ports[0], ACCESS_KEY, secret, other_ports=ports[1:])
        yield RunningPeer(endpoint, tuple(server.process.pid for server in servers))


def _is_ready(port: int, node_count: int) -> bool:
    """Whether the server is ready, meaning that it has a write quorum.

    In a distributed deployment, the server counts as ready only if the other servers would still
    have a quorum without it.
    """
    query = "?maintenance=true" if node_count > 1 else ""
    url = f"http://{LOOPBACK}:{port}/minio/health/cluster{query}"
    try:
        return httpx.get(url, timeout=PROBE_TIMEOUT_S, trust_env=False).is_success
    except httpx.HTTPError:
        return False
