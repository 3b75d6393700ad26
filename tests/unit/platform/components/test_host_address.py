"""Hosts that the same program makes: their addresses are known once they exist."""

from pathlib import Path
from typing import Any

import pytest

from rucket.config.tables.cluster import ClusterSettings
from rucket_platform.errors import HostKeyUnknown, ResourceRefused
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.checks import gather_facts, wait_for_boot
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.nodes import HostNodes
from rucket_platform.provider.hosts.host_check import HostCheckKind
from rucket_platform.provider.hosts.host_node import HostNodeKind
from rucket_platform.provider.hosts.host_secrets import HostSecretsKind
from rucket_platform.provider.properties import UNKNOWN
from rucket_platform.provider.regions.certificates import CertificatesKind
from rucket_platform.provider.resource_kind import check_input_keys
from rucket_platform.provider.services.monitoring import MonitoringKind, MonitoringServices
from rucket_platform.substrates.helm_releases import HelmReleases
from rucket_platform.topology import Host
from tests.unit.platform.engineless_machines import HOST_KEY
from tests.unit.platform.forked_programs import run_engineless
from tests.unit.platform.hosts.fake_hosts import needs, ssh


def told(command: str) -> dict[str, Any]:
    """What the provider is given by `up` or `preview`, and what the program says."""
    return run_engineless("machines", command)


def test_nodes_are_deployed_to_machines_that_the_same_up_makes() -> None:
    """As if their addresses stood in the stack file."""
    resources = told("up")["given"]

    node = resources["HostNode eu-eu-b"]
    members = ClusterSettings(**node["sections"]["cluster"]).members
    assert [str(address) for address in members.values()] == [
        "10.0.0.1:9002",
        "10.0.0.2:9002",
        "10.0.0.3:9002",
    ]
    assert node["sections"]["metrics"] == {"bind": "10.0.0.2"}
    assert node["hosts"]["eu-b"] == {
        "name": "b",
        "address": "192.0.2.2",
        "private_address": "10.0.0.2",
        "host_key": HOST_KEY,
        "location": "zone=b",
    }
    assert resources["Certificates cloud-certificates"]["names"]["eu/eu-b"] == [
        "192.0.2.2",
        "10.0.0.2",
    ]
    assert resources["Certificates cloud-certificates"]["more_names"] == [
        "s3.example.com",
        "lb.example.com",
    ]
    assert (
        resources["Monitoring cloud-monitoring"]["host"]
        == resources["HostNode eu-eu-a"]["hosts"]["eu-a"]
    )
    check = resources["HostCheck hosts"]
    assert ["10.0.0.3", 9003] in check["nodes"][0]["reaches"]
    assert check["boot_timeout_s"] > 0


def test_a_preview_goes_on_without_the_addresses_and_says_so() -> None:
    """No host is asked, and what follows from an address isn't known either."""
    answer = told("preview")

    assert answer["said"] == [
        "hosts a, b, c do not exist yet, so they will be checked after `up` has created them"
    ]
    given = answer["given"]
    kinds = {
        "HostCheck hosts": HostCheckKind(),
        "HostSecrets eu-root": HostSecretsKind(HelmReleases()),
        "HostNode eu-eu-a": HostNodeKind(HostNodes()),
        "Certificates cloud-certificates": CertificatesKind(),
        "Monitoring cloud-monitoring": MonitoringKind(MonitoringServices()),
    }
    states = {}
    for name, kind in kinds.items():
        assert check_input_keys(kind, given[name]) | kind.check(given[name]) == {}
        states[name] = kind.preview({}, given[name])
    node = states["HostNode eu-eu-a"]
    assert (node["endpoint"], node["metrics"]) == (UNKNOWN, UNKNOWN)


def checked(*addresses: str) -> dict[str, Any]:
    """A deployment of a node on each of these."""
    nodes = [
        {
            "host": {"name": f"host-{number}", "address": address},
            "region": "eu",
            "node": f"eu-{number}",
            "data_dir": "/",
            "ports": [9000],
            "reaches": UNKNOWN,
        }
        for number, address in enumerate(addresses)
    ]
    return {"stack": "test", "release": "1", "nodes": nodes}


def test_a_preview_looks_at_the_hosts_that_are_there(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Others join them later."""
    ssh(monkeypatch, tmp_path, "echo 'No route to host' >&2; exit 255")

    with pytest.raises(ResourceRefused) as caught:
        HostCheckKind().preview({}, checked("10.0.0.1", UNKNOWN))

    assert "host host-0 (10.0.0.1)" in str(caught.value)
    assert "host-1" not in str(caught.value)


def test_an_address_that_is_none_is_refused_once_it_is_known() -> None:
    """The topology couldn't judge it."""
    (problem,) = HostCheckKind().check(checked("10.0.0.1", "-oProxyCommand=reboot")).values()

    assert problem.startswith("hosts.host-1.address: ")


def test_a_machine_has_time_to_boot(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Its SSH server answers a while after it is there."""
    booting = tmp_path / "booting"
    booting.touch()
    refusal = "{ echo 'Connection refused' >&2; exit 255; }"
    ssh(monkeypatch, tmp_path, f'rm {booting} 2>/dev/null && {refusal}; eval "${{@: -1}}"')
    host = needs(Host("a", "10.0.0.1"))

    wait_for_boot([host], 60)

    assert [len(part) for part in gather_facts([host])] == [1, 0]


def test_a_declared_key_is_the_only_one_that_a_host_may_have(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """So that nobody has to accept the keys of machines that are made just now."""
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))
    ssh(monkeypatch, tmp_path, f'echo "$@" > {tmp_path}/arguments; eval "${{@: -1}}"')
    host = Host("a", "10.0.0.1", host_key=HOST_KEY)

    call(host, messages.CONNECT, {"addresses": []})

    arguments = (tmp_path / "arguments").read_text().split()
    (known,) = (word for word in arguments if word.startswith("UserKnownHostsFile="))
    assert Path(known.partition("=")[2]).read_text() == f"rucket-host {HOST_KEY}\n"
    assert "HostKeyAlias=rucket-host" in arguments

    ssh(monkeypatch, tmp_path, "echo 'Host key verification failed.' >&2; exit 255")
    with pytest.raises(HostKeyUnknown, match="another machine may be using this address"):
        call(host, messages.CONNECT, {"addresses": []})
