"""A host that may bind any address, as keepalived needs, still knows its own addresses."""

import subprocess
import sys

import pytest

_SETUP = """
ip link set lo up
ip link add here type veth peer name there
ip link set here up
ip link set there up
ip address add 192.0.2.1/24 dev here
ip address add 2001:db8::1/64 dev here nodad
ip route add default via 192.0.2.254
echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind
echo 1 > /proc/sys/net/ipv6/ip_nonlocal_bind
"""
_PROGRAM = """
import socket, sys
from rucket.net.cluster.host_members import is_local_address
socket.create_server(("192.0.2.2", 0)).close()
print(*filter(is_local_address, sys.argv[1:]))
"""


def _in_namespace(*command):
    words = ["sh", "-c", 'unshare --net sh -ec "$@"', "sh", f'{_SETUP}exec "$@"', "sh", *command]
    return subprocess.run(words, capture_output=True, text=True, check=False)


@pytest.mark.thorough
def test_only_assigned_addresses_are_local():
    if _in_namespace("true").returncode:
        pytest.skip("this test needs a network namespace with IPv6")
    own = ["192.0.2.1", "127.0.0.2", "2001:db8::1", "::1"]
    others = ["192.0.2.2", "198.51.100.1", "2001:db8::2", "2001:db8:1::1"]

    result = _in_namespace(sys.executable, "-c", _PROGRAM, *own, *others)

    assert result.stdout.split() == own, result.stderr
