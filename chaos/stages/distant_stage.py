"""Plans local regions that reach each other only through `chaos.system.distant_links`."""

from __future__ import annotations

import secrets
import tempfile
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from chaos.errors import ChaosError
from chaos.scenario import RegionMode
from chaos.system.distant_links import LinkRoute
from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.servers.postgres import Postgres, find_postgres
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.substrates.ports import find_free_pairs
from rucket_platform.targets.local_server import (
    LocalServer,
    LocalServers,
    generate_root_credentials,
    plan_server,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from rucket_platform.clients.admin import AccessKeyPair
    from rucket_platform.topology import SettingValue

LINK_BYTES_PER_S: Final = 1024 * 1024
_HOST: Final = "127.0.0.1"
_CLUSTER_SIZE: Final = 3
_SECRET_BYTES: Final = 32


@dataclass(frozen=True, slots=True)
class DistantRegions:
    """Regions that are not running yet. They become ready only while their links are served.

    Attributes:
        nodes: The nodes of each region, by region name.
    """

    nodes: Mapping[str, Sequence[LocalServer]]
    routes: Sequence[LinkRoute]
    root: AccessKeyPair

    @property
    def servers(self) -> LocalServers:
        """The nodes of all regions."""
        return LocalServers(node for nodes in self.nodes.values() for node in nodes)


@dataclass(frozen=True, slots=True)
class _Node:
    """A node with its ports. The ports after `s3_port` and `cluster_port` are in use too."""

    region: str
    name: str
    s3_port: int
    cluster_port: int
    geo_port: int


@contextmanager
def distant_regions(modes: Sequence[RegionMode]) -> Iterator[DistantRegions]:
    """Yield one region for each mode. On exit, stop the regions and delete their data."""
    regions = {f"region-{number}": mode for number, mode in enumerate(modes, 1)}
    names = [
        (region, f"{region}-node-{number + 1}")
        for region, mode in regions.items()
        for number in range(1 if mode is RegionMode.SERVER else _CLUSTER_SIZE)
    ]
    ports = list(find_free_pairs(_HOST, len(names) * (len(regions) + 2)))
    nodes = [_Node(*name, ports.pop(), ports.pop(), ports.pop()) for name in names]
    routes = [
        LinkRoute(region, node.region, ports.pop(), node.geo_port)
        for node in nodes
        for region in regions
        if region != node.region
    ]
    root, geo_secret = generate_root_credentials(), secrets.token_hex(_SECRET_BYTES)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="rucket-chaos-")))
        servers: dict[str, list[LocalServer]] = {region: [] for region in regions}
        for region, mode in regions.items():
            members = [node for node in nodes if node.region == region]
            addresses = [f"{region}={_HOST}:{node.geo_port}" for node in members]
            addresses += [f"{it.target}={_HOST}:{it.port}" for it in routes if it.source == region]
            geo: dict[str, SettingValue] = {
                "regions": addresses,
                "secret": geo_secret,
                "max_bytes_per_s": LINK_BYTES_PER_S,
            }
            shared = _shared_sections(mode, members, stack)
            for node in members:
                sections = dict(shared)
                sections["geo"] = {**geo, "bind": f"{_HOST}:{node.geo_port}"}
                if "cluster" in sections:
                    sections["cluster"] = {**sections["cluster"], "node_id": node.name}
                plan = plan_server(
                    folder / node.name,
                    sections,
                    name=node.name,
                    ports=(node.s3_port, node.s3_port + 1),
                    root=root,
                    s3_region=region,
                )
                servers[region].append(LocalServer(plan))
        planned = DistantRegions(servers, routes, root)
        try:
            yield planned
        finally:
            with interrupts_deferred():
                planned.servers.stop()


def _shared_sections(
    mode: RegionMode, members: Sequence[_Node], stack: ExitStack
) -> dict[str, dict[str, SettingValue]]:
    """Return the settings that a region's nodes share, and start its database if it has one."""
    # The checker's model creates each bucket in one request, with ACLs and without a block.
    server: dict[str, SettingValue] = {"workers": 1, "aws_bucket_defaults": False}
    sections = {"server": server}
    if mode is not RegionMode.SERVER:
        peers = [f"{node.name}={_HOST}:{node.cluster_port}" for node in members]
        sections["cluster"] = {"peers": peers, "secret": secrets.token_hex(_SECRET_BYTES)}
    if mode is RegionMode.DATABASE:
        try:
            database = stack.enter_context(Postgres(Path(tempfile.gettempdir()), find_postgres()))
        except EndpointError as error:
            raise ChaosError(str(error)) from error
        sections["database"] = {"url": database.url, "password_file": str(database.password_file)}
    return sections
