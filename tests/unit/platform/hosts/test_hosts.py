"""Hosts by SSH: what is declared, what they need, and what a person is told who can't get there."""

from __future__ import annotations

import shlex
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from rucket.config.tables.cluster import ClusterSettings
from rucket.config.tables.geo import GeoSettings
from rucket_platform.errors import HostUnreachable, TopologyError
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.checks import find_problems
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.unit import render_unit
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.topology import Host
from tests.unit.platform.hosts.fake_hosts import (
    EU,
    GIBIBYTE,
    HOSTS,
    NOW_S,
    US,
    declared,
    facts,
    needs,
    ssh,
)
from tests.unit.platform.resource_inputs import given

if TYPE_CHECKING:
    from pathlib import Path

RELEASE = "0.2.0-abc"


def test_nodes_on_hosts_need_no_ports() -> None:
    """Each has those of its host for itself, and listens to everybody."""
    read = read_topology(declared(HOSTS, "a", "b"))

    assert [(region.nodes[0].port, region.nodes[0].host) for region in read.regions] == [
        (9000, "a"),
        (9000, "b"),
    ]
    assert read.bind == "0.0.0.0"


@pytest.mark.parametrize(
    ("config", "path", "reason"),
    [
        (declared([], "a"), "hosts", "List the machines"),
        (declared(HOSTS, "c"), "regions[0].nodes[0].host", "'c' is not declared"),
        (declared(HOSTS, "a", "a"), "regions[1].nodes[0].host", "a host can run only one"),
        (
            declared([*HOSTS, {"name": "c", "address": "10.0.0.1"}], "a"),
            "hosts[2].address",
            "already used in hosts[0].address",
        ),
        (
            declared([{"name": "a", "address": "-oProxyCommand=reboot"}], "a"),
            "hosts[0].address",
            "is not an IP address or a name",
        ),
        (
            declared([{"name": "a", "address": "10.0.0.1", "location": "a"}], "a"),
            "hosts[0].location",
            "as zone=a,rack=7",
        ),
        (declared(HOSTS, "a", endpoint={"port": 9008}), "endpoint.hosts", "is missing"),
        (
            declared(HOSTS, "a", endpoint={"port": 9008, "hosts": ["b"]}),
            "endpoint.hosts[0]",
            "does not run a node",
        ),
        (
            declared(HOSTS, "a", endpoint={"port": 9001, "hosts": ["a"]}),
            "endpoint.port",
            "port 9001 is already used by regions[0].nodes[0].metrics_port",
        ),
        (declared([], "a", substrate="processes"), "regions[0].nodes[0].host", "substrate: hosts"),
    ],
)
def test_a_wrong_declaration_of_hosts_is_told_by_its_place(
    config: dict[str, Any], path: str, reason: str
) -> None:
    """Before any host is asked."""
    with pytest.raises(TopologyError) as caught:
        read_topology(config)

    assert caught.value.path == path
    assert reason in caught.value.reason


def test_nodes_on_hosts_reach_each_other_by_their_addresses() -> None:
    """The server takes what each is told, and all of a region share its secret."""
    resources = given("hosts")

    nodes = [resources[f"HostNode eu-eu-{number}"] for number in (1, 2, 3)]
    members = [ClusterSettings(**node["sections"]["cluster"]) for node in nodes]
    regions = GeoSettings(**nodes[0]["sections"]["geo"])
    assert [str(address) for address in members[0].members.values()] == [
        "10.0.0.11:9002",
        "10.0.0.12:9002",
        "10.0.0.13:9002",
    ]
    assert [member.location for member in members] == ["zone=a", "zone=b", "zone=c"]
    assert list(regions.addresses) == ["eu-central-1", "us-east-1"]
    assert nodes[0]["sections"]["metrics"] == {"bind": "127.0.0.1"}
    check = resources["HostCheck hosts"]["nodes"][0]
    assert check["ports"] == [9000, 9001, 9002, 9003, 9004]
    assert ["10.0.0.12", 9003] in check["reaches"]
    assert ["10.1.0.13", 9004] in check["reaches"]


def test_fit_hosts_lack_nothing() -> None:
    """An `up` goes on."""
    assert find_problems([needs(EU), needs(US)], [facts(EU), facts(US)], RELEASE) == []


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"machine": "riscv64"}, "the processor architecture is riscv64"),
        ({"libc": "glibc 2.17"}, "glibc 2.28 or newer"),
        ({"libc": ""}, "glibc 2.28 or newer"),
        ({"has_systemd": False}, "systemd"),
        ({"taken_ports": [9000]}, "port 9000 is in use"),
        ({"clock_s": NOW_S + 3600}, "ahead of the clocks of the other hosts"),
        ({"boot_id": "us-a"}, "are the same machine"),
        (
            {"free_bytes": {"/opt/rucket": GIBIBYTE, "/var/lib/rucket": 0}},
            "/var/lib/rucket has 0 MiB free",
        ),
        (
            {"owner": {"stack": "other", "region": "eu", "node": "eu-7"}},
            "the host is already used by node eu/eu-7 of stack other",
        ),
    ],
)
def test_what_a_host_lacks_is_told_with_its_name(changes: dict[str, Any], problem: str) -> None:
    """One line for each host and thing."""
    others = [Host(f"other-{number}", f"10.0.1.{number}") for number in range(3)]
    hosts = [EU, US, *others]
    found = [facts(EU, **changes), *map(facts, [US, *others])]

    (told,) = find_problems([needs(host) for host in hosts], found, RELEASE)

    assert "eu-a" in told
    assert problem in told


def test_a_slow_answer_is_no_wrong_clock() -> None:
    """The clock may have been read at any time until then."""
    slow = replace(facts(EU, clock_s=NOW_S + 3), responded_s=NOW_S + 4)

    assert find_problems([needs(EU), needs(US)], [slow, facts(US)], RELEASE) == []


def test_a_full_disk_hinders_no_change_of_a_node_that_has_data() -> None:
    """Another node or device may be what helps."""
    full = {"/opt/rucket": GIBIBYTE, "/var/lib/rucket": 0}
    found = facts(EU, owner=needs(EU).owner, free_bytes=full)

    assert find_problems([needs(EU)], [found], RELEASE) == []


def test_a_host_is_asked_by_standard_input_alone(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """What it is told stands in no argument, and a greeting of its shell does no harm."""
    arguments = tmp_path / "arguments"
    ssh(monkeypatch, tmp_path, f'echo "$@" > {arguments}; echo Welcome; eval "${{@: -1}}"')

    answer = call(EU, messages.CONNECT, {"addresses": [("127.0.0.1", 1)], "secret": "hush"})

    assert list(answer["failed"]) == ["0"]
    assert "10.0.0.1" in arguments.read_text()
    assert "hush" not in arguments.read_text()


@pytest.mark.parametrize(
    ("said", "told"),
    [
        ("Host key verification failed.", "ssh -o StrictHostKeyChecking=ask"),
        ("WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED!", "ssh-keygen -R 10.0.0.1"),
        ("me@10.0.0.1: Permission denied (publickey).", "the SSH login was denied"),
        ("ssh: connect to host 10.0.0.1 port 22: No route to host", "can't be reached"),
    ],
)
def test_who_cannot_get_in_is_told_what_to_do(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, said: str, told: str
) -> None:
    """By OpenSSH's own words, with the command that helps."""
    ssh(monkeypatch, tmp_path, f"echo {shlex.quote(said)} >&2; exit 255")

    with pytest.raises(HostUnreachable) as caught:
        call(EU, messages.FACTS, {"ports": [], "data_dir": "/"})

    assert str(caught.value).startswith("host eu-a (10.0.0.1): ")
    assert told in str(caught.value)


def test_the_unit_may_write_where_the_data_lies() -> None:
    """And waits until that is mounted; the usual place needs no word."""
    elsewhere, usual = render_unit("/mnt/disk1/rucket"), render_unit("/var/lib/rucket/data")

    assert "\nReadWritePaths=/mnt/disk1/rucket\n" in elsewhere
    assert "\nRequiresMountsFor=/mnt/disk1/rucket\n" in elsewhere.partition("[Service]")[0]
    assert "\nReadWritePaths=" not in usual
    assert "ExecStart=/opt/rucket/current/bin/rucket serve" in usual
