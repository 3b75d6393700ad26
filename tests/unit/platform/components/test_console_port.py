"""The web console of a stack."""

from dataclasses import replace

import pytest

from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.server_config import ServerSettings, console_settings
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.stacks.example_commands import region_lines
from rucket_platform.stacks.outputs import as_json, read_outputs
from rucket_platform.substrates import containers
from tests.unit.platform.resource_inputs import given
from tests.unit.platform.stacks.sample_outputs import OUTPUTS


def test_the_local_stack_serves_a_console_in_each_region():
    resources = given("local", settings={"console.oidc": {"label": "Okta"}})

    sections = [resources[f"Node {name}"]["sections"] for name in ("eu-eu-1", "us-us-1")]
    assert [each["console"] for each in sections] == [
        {"enabled": True, "bind": f"127.0.0.1:{port}"} for port in (9080, 9081)
    ]
    assert sections[0]["console.oidc"] == {"label": "Okta"}


def test_up_prints_the_address_of_the_console():
    region = {**OUTPUTS, "consoles": ["http://127.0.0.1:9080"]}
    deployment = read_outputs({"regions": {"home": region}})

    assert "web console http://127.0.0.1:9080" in region_lines(deployment.regions[0], "local")[0]
    assert as_json({"regions": {"home": region}}, show_secrets=True)["regions"]["home"] == region


@pytest.mark.parametrize("port", [9001, 9002, 70000])
def test_a_console_port_that_cannot_be_used_is_refused(port):
    nodes = [{"name": f"n{at}", "port": at, "metrics_port": at + 1} for at in (9000, 9010, 9020)]
    nodes[0]["console_port"] = port

    with pytest.raises(TopologyError, match="console_port"):
        read_topology({"regions": [{"name": "eu", "nodes": nodes}]})


def test_a_container_publishes_its_console():
    settings = ServerSettings("127.0.0.1", 9000, 9001, "eu", "/data", "key", "secret")
    settings = replace(settings, sections={"console": console_settings("127.0.0.1", 9080)})

    assert containers._network(settings)["ports"]["9080/tcp"] == ("127.0.0.1", 9080)
    assert containers._container_settings(settings).sections["console"]["bind"] == "0.0.0.0:9080"
