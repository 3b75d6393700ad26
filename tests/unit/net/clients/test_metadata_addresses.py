"""Addresses that are never asked. Nothing here connects to anything."""

from __future__ import annotations

import pytest

from rucket.net.clients.metadata_addresses import is_metadata_address, is_valid_node_address


@pytest.mark.parametrize(
    "host", ["169.254.169.254", "::ffff:169.254.169.254", "fd00:ec2::254", "fd00:ec2::254%eth0"]
)
def test_a_metadata_service_is_known_in_all_spellings(host) -> None:
    """And no member is there."""
    assert is_metadata_address(host)
    assert not is_valid_node_address(host)


@pytest.mark.parametrize("host", ["127.0.0.1", "10.0.0.1", "fd00::1"])
def test_addresses_of_machines_are_none(host) -> None:
    """Members may be there."""
    assert not is_metadata_address(host)
    assert is_valid_node_address(host)


@pytest.mark.parametrize("host", ["node-1", "", "169.254.169"])
def test_a_name_is_no_address(host) -> None:
    """What it leads to is asked again."""
    assert not is_metadata_address(host)
