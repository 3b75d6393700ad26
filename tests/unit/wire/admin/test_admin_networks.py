"""Who is within `server.admin_networks`."""

from ipaddress import ip_network

import pytest

from rucket.model.errors import AccessDenied
from rucket.service.authorization.admin_actions import require_network

_NETWORKS = (ip_network("10.0.0.0/8"), ip_network("2001:db8::/32"))


@pytest.mark.parametrize("remote", ["10.0.0.1:80", "::ffff:10.0.0.1:80", "2001:db8::1:80"])
def test_a_client_of_a_listed_network_passes(remote: str) -> None:
    """Also an IPv4 client as a socket of both versions sees it."""
    require_network(remote, _NETWORKS)


@pytest.mark.parametrize("remote", ["11.0.0.1:80", "::ffff:11.0.0.1:80", "::10.0.0.1:80", ""])
def test_any_other_client_is_refused(remote: str) -> None:
    """Also one without an address."""
    with pytest.raises(AccessDenied, match=r"server\.admin_networks"):
        require_network(remote, _NETWORKS)
