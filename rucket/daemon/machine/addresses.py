"""Reserves the ports of a machine's nodes for as long as the machine runs.

A bound socket that does not listen keeps outgoing connections and other servers away from its port,
even while the node that uses the port is down.
"""

from __future__ import annotations

import socket
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.encoding.bind_address import PORT_MAX, BindAddress, parse_bind_address
from rucket.model.errors import OperatingError
from rucket.net.sockets.shared_ports import bind_shared

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.config.settings import Settings

_LOOPBACK: Final = "127.0.0.1"
_ATTEMPTS_MAX: Final = 100


@dataclass(frozen=True, slots=True)
class NodeAddresses:
    """The addresses that only the machine itself uses, by the name of the node."""

    peers: dict[str, BindAddress]
    metrics: dict[str, BindAddress]


def reserve_addresses(settings: Settings, names: Iterable[str], stack: ExitStack) -> NodeAddresses:
    """Chooses the addresses of the nodes, which stay reserved until `stack` is closed.

    Raises:
        OperatingError: there are no free ports.
    """
    addresses = NodeAddresses({}, {})
    for position, name in enumerate(names):
        if settings.machine.peer_bind:
            first = parse_bind_address(settings.machine.peer_bind)
            addresses.peers[name] = BindAddress(first.host, first.port + 2 * position)
        else:
            addresses.peers[name] = _reserve_free_ports(2, stack)
        addresses.metrics[name] = _reserve_free_ports(1, stack)
    return addresses


def _reserve_free_ports(count: int, stack: ExitStack) -> BindAddress:
    for _ in range(_ATTEMPTS_MAX):
        with ExitStack() as attempt:
            holders = [attempt.enter_context(socket.socket()) for _ in range(count)]
            try:
                holders[0].bind((_LOOPBACK, 0))
                port = holders[0].getsockname()[1]
                for offset, holder in enumerate(holders[1:], 1):
                    holder.bind((_LOOPBACK, min(port + offset, PORT_MAX)))
            except OSError:
                continue
            # The option is set only now, so that the ports were not shared when they were chosen.
            for holder in holders:
                holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            stack.push(attempt.pop_all())
            return BindAddress(_LOOPBACK, port)
    raise OperatingError(
        f"cannot find free ports on {_LOOPBACK} for the nodes of this machine. Check that the "
        "loopback interface is up"
    )


def reserve_shared(address: BindAddress, *, is_dual_stack: bool = False) -> socket.socket:
    """Returns a socket that makes a second server refuse the port before any gateway listens.

    Raises:
        OSError: the address is in use.
    """
    bind = partial(bind_shared, address.host, address.port, is_dual_stack=is_dual_stack)
    try:
        return bind(reuses_address=False)
    except OSError:  # Connections of another program that used the port are in TIME_WAIT.
        return bind()
