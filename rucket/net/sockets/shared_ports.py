"""Binds the ports on which several gateway processes accept clients."""

from __future__ import annotations

import socket
from contextlib import ExitStack
from typing import Final

_ALL_IPV4: Final = "0.0.0.0"  # noqa: S104 -- compared, not bound


def bind_shared(
    host: str, port: int, *, is_dual_stack: bool = False, reuses_address: bool = True
) -> socket.socket:
    """Returns a bound socket that does not listen yet.

    Args:
        is_dual_stack: whether a wildcard address accepts both IPv4 and IPv6, if the system can.

    Raises:
        OSError: the address is in use.
    """
    has_both = is_dual_stack and host in (_ALL_IPV4, "::") and socket.has_dualstack_ipv6()
    is_ipv6 = has_both or ":" in host
    with ExitStack() as stack:
        bound = stack.enter_context(socket.socket(socket.AF_INET6 if is_ipv6 else socket.AF_INET))
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, reuses_address)
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        if is_ipv6:
            bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, not has_both)
        bound.bind(("::" if has_both else host, port))
        stack.pop_all()
    return bound
