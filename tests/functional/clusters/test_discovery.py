"""Servers that find each other by a DNS server on this machine."""

from __future__ import annotations

import os
from contextlib import ExitStack
from typing import TYPE_CHECKING

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.support.clients import client_of
from tests.support.dns_server import DnsServer, dns_server
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import RucketProcess, free_port_pair

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

SERVICE = "_rucket._tcp.store.test"
NAMES = ("one", "two", "three")
WAIT_S_MAX = 60.0


@pytest.fixture
def dns() -> Iterator[DnsServer]:
    """The server."""
    with dns_server() as server:
        yield server


def _takes(server: RucketProcess, key: str, body: bytes) -> bool:
    try:
        client_of(server).put_object(Bucket="found", Key=key, Body=body)
    except ClientError, BotoCoreError:
        return False
    return True


@pytest.mark.slow
def test_three_servers_find_each_other_and_one_again_that_has_moved(
    dns: DnsServer, tmp_path: Path
) -> None:
    """Later starts need no DNS, and nobody is let in who is announced later."""
    ports = {name: free_port_pair() for name in NAMES}
    secret = os.urandom(16).hex()
    servers = {
        name: RucketProcess(
            tmp_path / name,
            {
                "cluster": {"node_id": name, "secret": secret, "dns_server": dns.address},
                "server": {"workers": 1},
            },
            arguments=["--discover", f"dns:{SERVICE}", "--expect-nodes", "3"],
        )
        for name in NAMES
    }

    def announce(*names: str) -> None:
        dns.announce(SERVICE, {f"{name}.store.test": ("127.0.0.1", ports[name]) for name in names})

    for server in servers.values():
        server.timers = {"rucket.daemon.membership.discovery.RECHECK_INTERVAL_S": 2.0}

    with ExitStack() as stack:
        announce("one", "two")
        for server in servers.values():
            server.spawn()
            stack.callback(server.kill)
        wait_until(
            lambda: '"missing":1' in servers["one"].log_tail(), "it says how many are missing"
        )
        announce(*NAMES)
        for server in servers.values():
            server.wait_ready(WAIT_S_MAX)
        client_of(servers["one"]).create_bucket(Bucket="found")
        body = os.urandom(300_000)
        assert _takes(servers["two"], "first", body)
        for server in servers.values():
            got = client_of(server).get_object(Bucket="found", Key="first")["Body"].read()
            assert got == body

        servers["three"].stop()
        ports["three"], ports["four"] = free_port_pair(), free_port_pair()
        announce(*NAMES, "four")
        servers["three"].start(ready_timeout_s=WAIT_S_MAX)
        for name in ("one", "two"):
            wait_until(
                lambda name=name: "a node's address has changed" in servers[name].log_tail(200),
                "it sees",
            )
        warning = "ignoring discovered nodes that do not belong to the cluster"
        wait_until(lambda: warning in servers["three"].log_tail(200), "it warns of the fourth node")

        # Without it there is no majority now, for metadata or bytes.
        dns.is_silent = True
        servers["two"].stop()
        wait_until(lambda: _takes(servers["one"], "second", body), "it is reached where it is now")
        wait_until(lambda: _takes(servers["three"], "third", body), "it takes writes itself")

        servers["two"].start(ready_timeout_s=WAIT_S_MAX)
        got = client_of(servers["two"]).get_object(Bucket="found", Key="third")["Body"].read()
        assert got == body


def _refusal(dns: DnsServer, directory: Path, *arguments: str) -> tuple[int, str]:
    """How a server ends that can't start."""
    command = ["serve", "-b", f"127.0.0.1:{free_port_pair()}", "-d"]
    ran = run_rucket(
        *(*command, str(directory / "data"), *arguments),
        cwd=directory,
        environment={
            "RUCKET__CLUSTER__SECRET": "s" * 32,
            "RUCKET__CLUSTER__DNS_SERVER": dns.address,
            "RUCKET__CLUSTER__DISCOVER_TIMEOUT_S": "1",
        },
    )
    return ran.returncode, ran.stderr


def test_a_server_gives_up_where_nobody_is_announced(dns: DnsServer, tmp_path: Path) -> None:
    """It says what was looked for, and leaves nothing that a later start would go by."""
    code, said = _refusal(dns, tmp_path, "--discover", f"dns:{SERVICE}")

    assert code == 1
    assert "expected 3 nodes but found 0 (none) within 1 s" in said
    assert f"found no SRV records for {SERVICE}" in said
    assert not (tmp_path / "data" / "state" / "members.json").exists()


def test_a_server_that_waits_for_others_ends_when_it_is_told_to(
    dns: DnsServer, tmp_path: Path
) -> None:
    """By itself: the first process of a container isn't ended by a signal that it doesn't heed."""
    cluster = {"discover": f"dns:{SERVICE}", "dns_server": dns.address, "secret": "s" * 32}
    server = RucketProcess(tmp_path, {"cluster": cluster})
    server.spawn()
    wait_until(lambda: '"missing":3' in server.log_tail(), "it waits")

    assert server.stop() == 0


def test_wrong_flags_are_told_before_anybody_is_asked(dns: DnsServer, tmp_path: Path) -> None:
    """By the names of the settings."""
    code, said = _refusal(dns, tmp_path, "--discover", "store.test")
    assert code == 2
    assert "cluster.discover: 'store.test' is not a discovery source" in said

    code, said = _refusal(dns, tmp_path, "--discover", f"dns:{SERVICE}", "--expect-nodes", "2")
    assert code == 2
    assert "expect_nodes" in said
    assert dns.asked == []
