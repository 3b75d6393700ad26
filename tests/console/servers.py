"""Real servers that have the console turned on."""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from botocore.config import Config

from tests.support.clients import boto_client
from tests.support.cluster import Cluster
from tests.support.server import (
    LOOPBACK,
    ROOT,
    Credentials,
    RucketProcess,
    free_ports,
    start_together,
)

START_TIMEOUT_S = 90.0


def with_console(server: RucketProcess) -> RucketProcess:
    """Turns on the console of a server that has not been started."""
    console = {"enabled": True, "bind": f"{LOOPBACK}:{free_ports(1)[0]}"}
    server.config["console"] = {**console, **server.config.get("console", {})}
    return server


def console_url(server: RucketProcess) -> str:
    return f"http://{server.config['console']['bind']}"


@contextmanager
def running_server(
    directory: Path, config: Mapping[str, Any] | None = None
) -> Iterator[RucketProcess]:
    settings = dict(config or {})
    settings["server"] = {"workers": 1, **(config or {}).get("server", {})}
    server = with_console(RucketProcess(directory, settings))
    server.start(ready_timeout_s=START_TIMEOUT_S)
    try:
        yield server
    finally:
        server.kill()


@contextmanager
def running_cluster(directory: Path) -> Iterator[Cluster]:
    cluster = Cluster(directory)
    with ExitStack() as stack:
        servers = [with_console(server) for server in cluster.servers.values()]
        start_together(servers, stack, START_TIMEOUT_S)
        yield cluster


def client_of(server: RucketProcess, service: str, credentials: Credentials = ROOT) -> Any:
    """Returns a boto3 client."""
    return boto_client(
        server,
        service,
        credentials,
        config=Config(retries={"total_max_attempts": 5, "mode": "standard"}),
    )
