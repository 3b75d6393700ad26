"""Runs temporary local regions that replicate, for the duration of a test run."""

from __future__ import annotations

import secrets
from contextlib import contextmanager
from typing import TYPE_CHECKING

from rucket_platform.command_line import interrupts_deferred
from rucket_platform.substrates.ports import find_free_pairs
from rucket_platform.targets.own_server import OwnServer, OwnServers, new_root, plan_server

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from rucket_platform.targets.own_cluster import Place
    from rucket_platform.topology import SettingValue

    Forward = Callable[[int, int, int], None]
    """Sets up a proxy in front of a region, given (region number, listen port, target port)."""

_HOST = "127.0.0.1"
_SECRET_BYTES = 32


class OwnDeployment(OwnServers):
    """Local single-node regions, nearest first. They are not running until `start` is called."""

    def __init__(
        self,
        places: Sequence[Place],
        settings: Mapping[str, Mapping[str, SettingValue]] | None = None,
        forward: Forward | None = None,
    ) -> None:
        ports = find_free_pairs(_HOST, 2 * len(places))
        serving, listening = ports[: len(places)], ports[len(places) :]
        reached = list(listening)
        if forward is not None:
            for number, port in enumerate(listening):
                reached[number] = port + 1
                forward(number, port + 1, port)
        names = [f"region-{number + 1}" for number in range(len(places))]
        regions = [f"{name}={_HOST}:{port}" for name, port in zip(names, reached, strict=True)]
        secret = secrets.token_hex(_SECRET_BYTES)
        root = new_root()
        super().__init__(
            OwnServer(
                plan_server(
                    place.directory,
                    {
                        **(settings or {}),
                        "geo": {
                            "regions": regions,
                            "bind": f"{_HOST}:{listening[number]}",
                            "secret": secret,
                        },
                    },
                    place.command_prefix,
                    name=names[number],
                    ports=(serving[number], serving[number] + 1),
                    root=root,
                    s3_region=names[number],
                )
            )
            for number, place in enumerate(places)
        )


@contextmanager
def own_deployment(
    places: Sequence[Place],
    settings: Mapping[str, Mapping[str, SettingValue]] | None = None,
    forward: Forward | None = None,
) -> Iterator[OwnDeployment]:
    """Yield regions that are not yet started. On exit, stop them and keep their directories.

    Args:
        places: The directory of each region's node.
        settings: Sections for every node's `rucket.toml`.
        forward: Sets up a proxy in front of each region. By default, the regions connect
            directly.
    """
    deployment = OwnDeployment(places, settings, forward)
    try:
        yield deployment
    finally:
        with interrupts_deferred():
            deployment.stop()
