"""`server.admin_networks` behind the stack's endpoint: what nodes and fronts are told."""

import json
import socket
from dataclasses import replace
from typing import Any

import pytest

from rucket.config.settings import ServerSettings
from rucket_platform.errors import TopologyError
from rucket_platform.provider.properties import UNKNOWN
from rucket_platform.provider.resource_kind import Effect
from rucket_platform.provider.services.endpoint import load_balancer_plan
from rucket_platform.settings_file import server_config
from rucket_platform.settings_file.proxy_networks import proxy_settings, receives_client_addresses
from rucket_platform.substrates import containers
from rucket_platform.topology import Host, Region, Topology
from tests.unit.platform.forked_programs import run_engineless
from tests.unit.platform.hosts.front_inputs import KIND, inputs
from tests.unit.platform.resource_inputs import given

GUARD: dict[str, Any] = {"server": {"admin_networks": ["127.0.0.1"]}}
REGION = Region("eu", "eu", (), GUARD)
HERE = Topology((REGION,), endpoint_port=9008)


def test_only_a_region_with_admin_networks_is_told_of_clients() -> None:
    """The other one isn't restarted, and gets no header that it would refuse."""
    regions = [
        {
            "name": "eu",
            "settings": GUARD,
            "nodes": [{"name": "1", "port": 9000, "metrics_port": 9001}],
        },
        {"name": "us", "nodes": [{"name": "1", "port": 9010, "metrics_port": 9011}]},
    ]

    resources = given("local", regions=regions)

    server = ServerSettings(**resources["Node eu-1"]["sections"]["server"])
    assert server.admin_networks == server.proxy_networks == ("127.0.0.1/32",)
    assert "server" not in resources["Node us-1"]["sections"]
    arguments = load_balancer_plan(resources["Endpoint local-endpoint"]).arguments
    assert arguments[-3:] == ("us=http://us-1", "--proxy-protocol", "eu")


def test_a_stack_without_admin_networks_knows_nothing_of_proxies() -> None:
    """Nothing restarts, and an earlier release takes all that it is given."""
    resources = given("hosts", endpoint={"port": 443, "hosts": ["eu-a"]})

    assert "proxy_" not in json.dumps(resources)
    assert (
        "--proxy-protocol"
        not in load_balancer_plan(resources["Endpoint hosts-endpoint-eu-a"]).arguments
    )
    assert not receives_client_addresses(REGION, replace(HERE, endpoint_port=None))


def test_nodes_on_hosts_know_the_fronts_of_all_regions() -> None:
    """Any of them may lead clients there."""
    resources = given("hosts", endpoint={"port": 443, "hosts": ["us-b", "eu-a"]}, settings=GUARD)

    nodes = [node for name, node in resources.items() if name.startswith("HostNode")]
    networks = [node["sections"]["server"]["proxy_networks"] for node in nodes]
    assert networks == 6 * [["10.0.0.11", "10.1.0.12"]]
    for host in ("eu-a", "us-b"):
        assert resources[f"Endpoint hosts-endpoint-{host}"]["proxy_protocol"] == ["eu", "us"]


@pytest.mark.parametrize(
    ("command", "server"),
    [
        ("up", {"admin_networks": ["10.0.0.0/8"], "proxy_networks": ["10.0.0.2", "192.0.2.2"]}),
        ("preview", UNKNOWN),
    ],
)
def test_a_front_may_be_on_a_machine_that_the_same_up_makes(command: str, server: Any) -> None:
    """It is known by both its addresses."""
    resources = run_engineless("machines", command, "guarded")["given"]

    assert resources["HostNode eu-eu-a"]["sections"]["server"] == server


@pytest.mark.parametrize(
    ("bind", "source"),
    [
        ("localhost", "127.0.0.1"),
        ("127.0.0.5", "127.0.0.1"),
        ("0.0.0.0", "127.0.0.1"),
        ("::", "::1"),
        ("192.0.2.1", "192.0.2.1"),
    ],
)
def test_a_front_of_this_machine_is_known_by_where_it_connects_from(bind: str, source: str) -> None:
    """That isn't always where nodes listen."""
    assert proxy_settings(REGION, replace(HERE, bind=bind)) == {"proxy_networks": [source]}


def test_declared_proxy_networks_stay_and_have_the_front_send_its_header() -> None:
    """If they had a front that sends none, its clients could send theirs."""
    region = replace(REGION, settings={"server": {"proxy_networks": ["10.0.0.0/8"]}})

    assert receives_client_addresses(region, HERE)
    assert proxy_settings(region, HERE) == {"proxy_networks": ["10.0.0.0/8", "127.0.0.1"]}


def test_a_host_with_a_name_is_known_by_the_addresses_of_that(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """In one order, whichever DNS has them in: another one would restart all nodes."""

    def look_up(name: str, *_: Any, **_options: Any) -> list[tuple[Any, ...]]:
        if name != "a.example":
            raise socket.gaierror("not known")
        return [(0, 0, 0, "", (address, 0)) for address in ("2001:db8::1", "192.0.2.1")]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    hosts = replace(HERE, hosts=(Host("a", "a.example"), Host("b", "b.example")))

    found = proxy_settings(REGION, replace(hosts, endpoint_hosts=("a",)))

    assert found == {"proxy_networks": ["192.0.2.1", "2001:db8::1"]}
    with pytest.raises(TopologyError, match=r"cannot resolve b\.example .* by its IP address"):
        proxy_settings(REGION, replace(hosts, endpoint_hosts=("b",)))


def test_a_front_restarts_when_it_has_to_name_clients() -> None:
    """And when it has to stop that."""
    told = inputs(proxy_protocol=["eu"])

    assert (
        KIND.diff(inputs(), told) == KIND.diff(told, inputs()) == {"proxy_protocol": Effect.UPDATE}
    )


def test_a_container_that_knows_proxies_has_the_network_of_its_machine() -> None:
    """At a published port the front would have the engine's address, as everybody."""
    alone = server_config.ServerSettings("127.0.0.1", 9000, 9001, "eu", "/data", "key", "secret")
    behind = replace(alone, sections={"server": proxy_settings(REGION, HERE)})

    assert "ports" in containers._network(alone)
    assert containers._network(behind) == {"network_mode": "host"}
    assert containers._container_settings(behind).bind == "127.0.0.1"
