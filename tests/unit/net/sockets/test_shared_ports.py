"""A wildcard address serves both address families only on request."""

import socket

import pytest

from rucket.net.sockets.shared_ports import bind_shared


@pytest.mark.parametrize("is_dual_stack", [False, True])
def test_only_a_wildcard_gets_both_families(is_dual_stack):
    has_both = is_dual_stack and socket.has_dualstack_ipv6()

    with bind_shared("0.0.0.0", 0, is_dual_stack=is_dual_stack) as bound:  # It never listens.
        assert bound.family == (socket.AF_INET6 if has_both else socket.AF_INET)
        assert not (has_both and bound.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY))
    with bind_shared("127.0.0.1", 0, is_dual_stack=is_dual_stack) as bound:
        assert bound.getsockname()[0] == "127.0.0.1"
