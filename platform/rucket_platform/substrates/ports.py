"""Finds free ports, and identifies the process that uses a port."""

from __future__ import annotations

import random
import socket
from functools import partial
from typing import TYPE_CHECKING

import psutil

from rucket_platform.errors import PortInUse, SubstrateError
from rucket_platform.settings_file.cluster_section import member_addresses
from rucket_platform.settings_file.geo_section import local_geo_address
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from rucket_platform.settings_file.server_config import ServerSettings

# Stay below the ephemeral port range. Otherwise an outgoing connection could take a port between
# this check and the server's bind.
_PORT_RANGE = range(18_000, 32_000)
_TIMEOUT_S = 3.0


def is_free(address: str, port: int) -> bool:
    """Return whether a server could listen on the address and port now."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM) as probe:
        # Like a server, ignore connections in TIME_WAIT that a previous server left.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((address, port))
            # Without listening, a port shared by SO_REUSEPORT would still look free.
            probe.listen(1)
        except OSError:
            return False
    return True


def find_free(address: str, count: int) -> tuple[int, ...]:
    """Return `count` ports that are currently free, for servers that are about to start.

    Raises:
        SubstrateError: There are not enough free ports.
    """
    found: list[int] = []
    for port in random.sample(_PORT_RANGE, len(_PORT_RANGE)):
        if is_free(address, port):
            found.append(port)
            if len(found) == count:
                return tuple(found)
    raise SubstrateError(
        f"cannot find {count} free ports on {address} between {_PORT_RANGE[0]} and "
        f"{_PORT_RANGE[-1]}"
    )


def find_free_pairs(address: str, count: int) -> tuple[int, ...]:
    """Find `count` pairs of consecutive free ports, and return the first port of each pair.

    Raises:
        SubstrateError: There are not enough free pairs.
    """
    found: list[int] = []
    even = [port for port in _PORT_RANGE if port % 2 == 0]
    for port in random.sample(even, len(even)):
        if is_free(address, port) and is_free(address, port + 1):
            found.append(port)
            if len(found) == count:
                return tuple(found)
    raise SubstrateError(
        f"cannot find {count} pairs of consecutive free ports on {address} between "
        f"{_PORT_RANGE[0]} and {_PORT_RANGE[-1]}"
    )


def require_free(address: str, *ports: int) -> None:
    """Wait briefly until all `ports` are free.

    Raises:
        PortInUse: Another process is still using a port when the wait ends.
    """
    for port in ports:
        # The children of a killed node may hold its ports for a moment.
        if not poll(partial(is_free, address, port), timeout_s=_TIMEOUT_S):
            raise PortInUse(address, port, describe_holder(port))


def require_free_peer_ports(settings: ServerSettings, name: str) -> None:
    """Like `require_free`, for the cluster and replication ports of node `name`.

    Raises:
        PortInUse: Another process is still using a port when the wait ends.
    """
    cluster_address = member_addresses(settings.sections).get(name)
    if cluster_address is not None:
        host, port = cluster_address
        require_free(host, port, port + 1)
    geo_address = local_geo_address(settings.sections)
    if geo_address is not None:
        require_free(*geo_address)


def describe_holder(port: int) -> str:
    """Describe the process that listens on `port`, as far as the current user can determine."""
    try:
        connections = psutil.net_connections(kind="tcp")
    except psutil.AccessDenied:
        return "a process of another user"
    for connection in connections:
        if (
            connection.status == psutil.CONN_LISTEN
            and connection.laddr
            and connection.laddr[1] == port
        ):
            return _describe(connection.pid)
    return "a process that is exiting"


def _describe(pid: int | None) -> str:
    if pid is None:
        return "a process of another user"
    try:
        command = " ".join(psutil.Process(pid).cmdline())
    except psutil.NoSuchProcess, psutil.AccessDenied:
        return f"process {pid}"
    return f"process {pid} ({command[:120]})"
