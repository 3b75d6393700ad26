"""Parses and validates the load balancer's listen address and regions."""

from __future__ import annotations

import argparse
import math
import os
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rucket_platform.clients.front_control import DIRECTORY_VARIABLE
from rucket_platform.command_line import positive_int
from rucket_platform.errors import LoadBalancerError
from rucket_platform.front.regions import Node, Region, Regions

if TYPE_CHECKING:
    from collections.abc import Sequence

_PORTS = {"http": 80, "https": 443}
_INTERVAL_S_MIN = 0.1


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the load balancer's options to `parser`."""
    parser.add_argument(
        "--bind",
        metavar="HOST:PORT",
        type=_address,
        default=("127.0.0.1", 9100),
        help="address to listen on for clients (127.0.0.1:9100)",
    )
    parser.add_argument(
        "--region",
        metavar="NAME=URL,URL",
        type=_region,
        action="append",
        required=True,
        help=(
            "name and node URLs of a region. Repeat this option for each region, starting "
            "with the nearest"
        ),
    )
    parser.add_argument(
        "--proxy-protocol",
        metavar="NAME",
        action="append",
        default=[],
        help="use the PROXY protocol for connections to this region. Add this machine's address "
        "to `server.proxy_networks` on the region's nodes. Can be repeated",
    )
    parser.add_argument(
        "--check-interval-s",
        metavar="SECONDS",
        type=_interval_s,
        default=1.0,
        help="interval between health checks of a node (%(default)g)",
    )
    parser.add_argument(
        "--return-after-s",
        metavar="SECONDS",
        type=_duration_s,
        help="how long a recovered region must stay healthy before clients return to it (10)",
    )
    parser.add_argument(
        "--state-dir",
        metavar="DIRECTORY",
        type=Path,
        default=os.environ.get(DIRECTORY_VARIABLE) or None,
        help="directory in which to remember the clients' region across restarts. Can also be set "
        f"with ${DIRECTORY_VARIABLE}",
    )
    parser.add_argument(
        "--clients-max",
        metavar="COUNT",
        type=positive_int,
        default=4000,
        help=(
            "maximum number of open connections (default: %(default)s). Additional "
            "connections are reset"
        ),
    )


def build_regions(
    declared: Sequence[Region],
    bind: tuple[str, int],
    return_after_s: float | None = None,
    proxy_protocol_regions: Sequence[str] = (),
) -> Regions:
    """Validate and combine the regions.

    `proxy_protocol_regions` lists the names of the regions that receive PROXY protocol headers.

    Raises:
        LoadBalancerError: A region or node is listed twice, a node has the load balancer's own
            address, or `proxy_protocol_regions` names an unknown region.
    """
    names = [region.name for region in declared]
    if duplicate := next((name for name in names if names.count(name) > 1), None):
        raise LoadBalancerError(
            f"--region {duplicate} is specified twice. List all nodes of the region in one option, "
            "separated by commas."
        )
    for name in proxy_protocol_regions:
        if name not in names:
            raise LoadBalancerError(
                f"--proxy-protocol refers to the unknown region {name!r}. Choose from: "
                f"{', '.join(names)}"
            )
        for node in declared[names.index(name)].nodes:
            node.receives_client_addresses = True
    regions = Regions(declared, return_after_s)
    seen: set[tuple[str, int]] = set()
    for node in regions.nodes:
        address = (node.host, node.port)
        if address in seen:
            raise LoadBalancerError(f"node {node.endpoint} is listed twice")
        if address == bind:
            raise LoadBalancerError(
                f"{node.endpoint} is the load balancer's own address (--bind), so it cannot be "
                "listed as a node"
            )
        seen.add(address)
    return regions


def _address(text: str) -> tuple[str, int]:
    try:
        url = urlsplit(f"//{text}")
        host, port = url.hostname, url.port
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"invalid address {text}: {error}") from None
    if not host or not port or url.netloc != text or url.username is not None:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a valid address. Use the form HOST:PORT, such as 127.0.0.1:9100"
        )
    return host, port


def _region(text: str) -> Region:
    name, _, endpoints = text.partition("=")
    if not name or not endpoints or "/" in name:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a valid region. Use the form NAME=URL or NAME=URL,URL"
        )
    return Region(name, tuple(_node(endpoint) for endpoint in endpoints.split(",")))


def _node(endpoint: str) -> Node:
    try:
        url = urlsplit(endpoint)
        host, port = url.hostname, url.port or _PORTS.get(url.scheme)
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"invalid node endpoint {endpoint}: {error}") from None
    has_extra_parts = url.path.strip("/") or url.query or url.fragment or url.username is not None
    if not host or port is None or url.scheme not in _PORTS or has_extra_parts:
        raise argparse.ArgumentTypeError(
            f"{endpoint!r} is not a valid node endpoint. Use a URL such as http://127.0.0.1:9000"
        )
    return Node(endpoint.rstrip("/"), host, port)


def _interval_s(text: str) -> float:
    return _duration_s(text, _INTERVAL_S_MIN)


def _duration_s(text: str, minimum_s: float = 0.0) -> float:
    seconds = float(text)
    if not minimum_s <= seconds < math.inf:
        raise argparse.ArgumentTypeError(f"the value must be at least {minimum_s:g}")
    return seconds
