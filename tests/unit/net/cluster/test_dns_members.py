"""Members by DNS, from a server on this machine."""

from __future__ import annotations

import pytest

from rucket.net.cluster import dns_members
from rucket.net.cluster.dns_members import DnsMemberFinder
from tests.support.dns_server import DnsServer, dns_server

SERVICE = "_rucket._tcp.store.test"
HEADLESS = "rucket.default.svc.cluster.test"


@pytest.fixture
def dns():
    """The server."""
    with dns_server() as server:
        yield server


def _find(dns: DnsServer, name: str = SERVICE, port: int | None = None):
    return DnsMemberFinder(name, port, ("127.0.0.1", dns.port)).find()


def test_srv_records_name_members_and_their_ports(dns) -> None:
    """The first label of a host is its name."""
    dns.announce(
        SERVICE,
        {"node-2.store.test": ("10.0.0.2", 9102), "Node-1.store.test": ("10.0.0.1", 9002)},
    )
    dns.records["node-1.store.test.", "A"] = ["10.0.0.1"]

    found = _find(dns)

    assert found.members == {"node-1": ("10.0.0.1", 9002), "node-2": ("10.0.0.2", 9102)}
    assert found.problems == ()


def test_pods_of_a_headless_service_are_members_at_the_port_that_is_said(dns) -> None:
    """Kubernetes has a record for each port of each pod."""
    pods = {f"rucket-{number}.{HEADLESS}": (f"10.1.0.{number}", 9000) for number in range(3)}
    dns.announce(HEADLESS, pods)
    dns.records[f"{HEADLESS}.", "SRV"] += [f"0 0 9002 {pod}." for pod in pods]

    found = _find(dns, HEADLESS, 9002)

    assert found.members == {f"rucket-{n}": (f"10.1.0.{n}", 9002) for n in range(3)}
    assert found.problems == ()


def test_a_host_with_several_addresses_has_the_same_one_for_all(dns) -> None:
    """And one of IPv6 where there is no other."""
    dns.announce(SERVICE, {"a.test": ("10.0.0.9", 1), "b.test": ("10.0.0.1", 1)})
    dns.records["a.test.", "A"] = ["10.0.0.9", "10.0.0.3"]
    del dns.records["b.test.", "A"]
    dns.records["b.test.", "AAAA"] = ["fd00::2"]

    assert _find(dns).members == {"a": ("10.0.0.3", 1), "b": ("fd00::2", 1)}


@pytest.mark.parametrize(
    ("host", "address", "trouble"),
    [
        ("node-1.test", "", "no address for node-1.test"),
        ("node-1.test", "169.254.7.7", "not a valid node address"),
        ("node-1.test", "0.0.0.0", "not a valid node address"),
        ("10-1-0-7.rucket.test", "10.1.0.7", "run it in a StatefulSet"),
        ("node-2.elsewhere.test", "10.0.0.7", "more than one host or port for node node-2"),
    ],
)
def test_who_can_be_no_member_is_told_and_the_others_are_found(dns, host, address, trouble) -> None:
    """Nothing is connected to for it."""
    dns.announce(SERVICE, {"node-2.a.test": ("10.0.0.2", 1), "node-3.a.test": ("10.0.0.3", 1)})
    dns.records[f"{SERVICE}.", "SRV"].append(f"0 0 1 {host}.")
    if address:
        dns.records[f"{host}.", "A"] = [address]

    found = _find(dns)

    assert found.members["node-3"] == ("10.0.0.3", 1)
    assert len(found.problems) == 1
    assert trouble in found.problems[0]


def test_no_records_are_told(dns) -> None:
    """Whether there is such a name or not."""
    assert _find(dns).problems == (f"the DNS lookup found no SRV records for {SERVICE}",)
    dns.records[f"{SERVICE}.", "A"] = ["10.0.0.1"]
    assert _find(dns).problems == (f"the DNS lookup found no SRV records for {SERVICE}",)


@pytest.mark.parametrize("garbage", [b"", b"\xff", b"\0" * 500])
def test_silence_and_garbage_are_trouble_within_a_bounded_time(dns, monkeypatch, garbage) -> None:
    """Nobody is found, and nothing is raised."""
    monkeypatch.setattr(dns_members, "RESPONSE_TIMEOUT_S", 0.5)
    dns.is_silent, dns.garbage = not garbage, garbage

    found = _find(dns)

    assert found.members == {}
    assert f"DNS can't resolve {SERVICE}" in found.problems[0]


def test_a_name_with_very_many_hosts_is_another_one(dns) -> None:
    """They aren't all looked up."""
    dns.records[f"{SERVICE}.", "SRV"] = [f"0 0 1 n{number}." for number in range(101)]

    assert "returned 101 hosts" in _find(dns).problems[0]
    assert len(dns.asked) == 1
