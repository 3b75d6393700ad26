"""Runs two local instances of an object store as replicating regions for a benchmark."""

import re
import secrets
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Protocol

import httpx
from botocore.exceptions import ClientError

from loadtests.bench.endpoints import Endpoint
from loadtests.bench.store import Store
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.errors import WaitTimeout
from rucket_platform.faults.processes import kill_group
from rucket_platform.substrates.ports import find_free
from rucket_platform.targets.local_server import LocalServer, generate_root_credentials, plan_server
from rucket_platform.wait import poll

HOST = "127.0.0.1"
NAMES = ("eu-central-1", "us-east-1")
BUCKET_TIMEOUT_S = 30.0
SECRET_BYTES = 32
TIMEOUT_S = 2.0


@dataclass(frozen=True, slots=True)
class Backlog:
    """The replication backlog that a region reports for the other region.

    Attributes:
        lag_s: The age of the oldest unreplicated change.
    """

    record_count: int
    lag_s: float


class Region(Protocol):
    """A server that acts as a region in the benchmark."""

    @property
    def endpoint(self) -> Endpoint:
        """The endpoint for clients."""
        ...

    @property
    def pid(self) -> int:
        """The ID of the server's root process."""
        ...

    def start(self) -> None:
        """Start the server on its existing data and wait until it is ready."""
        ...

    def backlog(self) -> Backlog | None:
        """Return the other region's replication backlog, if this server reports it."""
        ...


@dataclass(frozen=True, slots=True)
class RegionPair:
    """Two running regions and a bucket that replicates between them.

    Attributes:
        stores: The shared bucket in each region, in the order of `regions`.
        read_headers: Request headers that make a region serve only its local data.
    """

    name: str
    regions: tuple[Region, Region]
    stores: tuple[Store, Store]
    read_headers: Mapping[str, str] = field(default_factory=dict)

    def kill(self, number: int) -> None:
        """Kill all processes of a region at once."""
        kill_group(self.regions[number].pid)


def share_bucket(
    name: str, regions: tuple[Region, Region], read_headers: Mapping[str, str] | None = None
) -> RegionPair:
    """Create a bucket in the first region and wait until it reaches the second.

    Raises:
        EndpointError: The bucket could not be created.
        WaitTimeout: The bucket did not replicate in time.
    """
    first = Store(regions[0].endpoint)
    first.open()
    second = Store(regions[1].endpoint, bucket=first.bucket)

    def bucket_exists() -> bool:
        with suppress(ClientError):
            second.s3().head_bucket(Bucket=second.bucket)
            return True
        return False

    if not poll(bucket_exists, timeout_s=BUCKET_TIMEOUT_S):
        raise WaitTimeout(
            f"{name} did not replicate bucket {first.bucket} to the second region within "
            f"{BUCKET_TIMEOUT_S:g} s"
        )
    return RegionPair(name, regions, (first, second), read_headers or {})


class RucketRegion:
    """A single Rucket server that acts as a region.

    Args:
        servers: The servers of both regions. `number` selects this region's server.
    """

    def __init__(self, servers: Sequence[LocalServer], number: int) -> None:
        self._server = servers[number]
        self._peer_region = servers[1 - number].plan.settings.s3_region
        self.pid = 0

    @property
    def endpoint(self) -> Endpoint:
        """The endpoint for clients."""
        settings = self._server.plan.settings
        return Endpoint(
            f"Rucket {settings.s3_region}",
            settings.bind,
            settings.port,
            settings.access_key_id,
            settings.secret_access_key,
            settings.s3_region,
        )

    def start(self) -> None:
        """Start the server on its existing data and wait until it is ready."""
        (self.pid,) = self._server.start().pids

    def backlog(self) -> Backlog | None:
        """Read the other region's backlog from this server's metrics, if they are available."""
        port = self._server.plan.settings.metrics_port
        try:
            response = httpx.get(
                f"http://{HOST}:{port}/metrics", timeout=TIMEOUT_S, trust_env=False
            )
        except httpx.HTTPError:
            return None
        return read_backlog(response.text, self._peer_region)


def read_backlog(metrics: str, region: str) -> Backlog | None:
    """Parse the source region's metrics to find the backlog waiting to be sent to `region`."""
    found = [
        re.search(rf'^rucket_replication_{name}{{region="{region}"}} (\S+)$', metrics, re.MULTILINE)
        for name in ("backlog_records", "lag_seconds")
    ]
    if found[0] is None or found[1] is None:
        return None
    return Backlog(int(float(found[0][1])), float(found[1][1]))


@contextmanager
def rucket_pair(folder: Path) -> Iterator[RegionPair]:
    """Run two replicating Rucket servers with default settings until the context exits."""
    ports = list(find_free(HOST, 3 * len(NAMES)))
    root = generate_root_credentials()
    addresses = [f"{name}={HOST}:{ports.pop()}" for name in NAMES]
    secret = secrets.token_hex(SECRET_BYTES)
    servers = []
    for name in NAMES:
        server_ports = ports.pop(), ports.pop()
        plan = plan_server(
            folder / name,
            {"geo": {"regions": addresses, "secret": secret}},
            name=name,
            ports=server_ports,
            root=root,
        )
        settings = replace(plan.settings, s3_region=name)
        servers.append(LocalServer(replace(plan, settings=settings)))
    try:
        regions = RucketRegion(servers, 0), RucketRegion(servers, 1)
        for region in regions:
            region.start()
        yield share_bucket("Rucket", regions)
    finally:
        with interrupts_deferred():
            for server in servers:
                server.stop()
