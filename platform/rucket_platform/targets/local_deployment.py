"""Runs a temporary local deployment of replicating regions for the duration of a test run."""

from __future__ import annotations

import secrets
from contextlib import contextmanager
from typing import TYPE_CHECKING

from rucket_platform.command_line import interrupts_deferred
from rucket_platform.substrates.ports import find_free_pairs
from rucket_platform.targets.local_server import (
    LocalServer,
    LocalServers,
    generate_root_credentials,
    plan_server,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from rucket_platform.targets.local_cluster import NodeLocation
    from rucket_platform.topology import SettingValue

    Forward = Callable[[int, int, int], None]
    """Sets up a proxy in front of a region, given (region number, listen port, target port)."""

_HOST = "127.0.0.1"
_SECRET_BYTES = 32


class LocalDeployment(LocalServers):
    """Local single-node regions, in order of preference.

    They do not run until `start` is called.
    """

    def __init__(
        self,
        locations: Sequence[NodeLocation],
        settings: Mapping[str, Mapping[str, SettingValue]] | None = None,
        forward: Forward | None = None,
    ) -> None:
        ports = find_free_pairs(_HOST, 2 * len(locations))
        s3_ports, geo_ports = ports[: len(locations)], ports[len(locations) :]
        advertised_ports = list(geo_ports)
        if forward is not None:
            for number, port in enumerate(geo_ports):
                advertised_ports[number] = port + 1
                forward(number, port + 1, port)
        names = [f"region-{number + 1}" for number in range(len(locations))]
        regions = [
            f"{name}={_HOST}:{port}" for name, port in zip(names, advertised_ports, strict=True)
        ]
        secret = secrets.token_hex(_SECRET_BYTES)
        root = generate_root_credentials()
        super().__init__(
            LocalServer(
                plan_server(
                    location.directory,
                    {
                        **(settings or {}),
                        "geo": {
                            "regions": regions,
                            "bind": f"{_HOST}:{geo_ports[number]}",
                            "secret": secret,
                        },
                    },
                    location.command_prefix,
                    name=names[number],
                    ports=(s3_ports[number], s3_ports[number] + 1),
                    root=root,
                    s3_region=names[number],
                )
            )
            for number, location in enumerate(locations)
        )


@contextmanager
def local_deployment(
    locations: Sequence[NodeLocation],
    settings: Mapping[str, Mapping[str, SettingValue]] | None = None,
    forward: Forward | None = None,
) -> Iterator[LocalDeployment]:
    """Yield regions that are not yet started. On exit, stop them and keep their directories.

    Args:
        locations: The directory of each region's node.
        settings: Sections for every node's `rucket.toml`.
        forward: Sets up a proxy in front of each region. By default, the regions connect
            directly.
    """
    deployment = LocalDeployment(locations, settings, forward)
    try:
        yield deployment
    finally:
        with interrupts_deferred():
            deployment.stop()
