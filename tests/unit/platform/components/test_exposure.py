"""A stack uses TLS outside loopback, and keeps its metrics private."""

import tomllib

import pytest
import yaml

from rucket_platform.components.exposure import check_exposure
from rucket_platform.components.host_address import HostAddress
from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.replication_section import address_settings
from rucket_platform.settings_file.server_config import ServerSettings, render
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.substrates import containers
from rucket_platform.topology import is_loopback
from tests.support.paths import REPOSITORY
from tests.unit.platform.resource_inputs import chart_values, given

TEMPLATES = sorted((REPOSITORY / "infra").glob("**/Pulumi.*.yaml"))
HOST = {"name": "a", "address": "192.0.2.1"}
ON_HOST = {
    "substrate": "hosts",
    "hosts": [HOST],
    "regions": [{"name": "eu", "nodes": [{"name": "eu-1", "host": "a"}]}],
}
LOCAL = {"regions": [{"name": "eu", "nodes": [{"name": "a", "port": 9000, "metrics_port": 9001}]}]}


def _in_pods(**pods):
    regions = [{"name": name, "kubernetes": {"namespace": "s", **pods}} for name in ("eu", "us")]
    return {"substrate": "kubernetes", "image": "rucket:1", "regions": regions}


def _check(stack, **addresses):
    check_exposure(read_topology(stack), addresses)


@pytest.mark.parametrize("file", TEMPLATES, ids=lambda file: file.name)
def test_every_template_uses_tls_outside_loopback(file):
    topology = read_topology(yaml.safe_load(file.read_text())["config"]["rucket:topology"])

    assert topology.tls is not None or (is_loopback(topology.bind) and not topology.has_pods)
    assert not topology.allow_plain_http


@pytest.mark.parametrize("stack", [ON_HOST, _in_pods(), LOCAL | {"bind": "0.0.0.0"}])
def test_plain_http_outside_loopback_needs_an_explicit_choice(stack):
    with pytest.raises(TopologyError, match=r"Add `tls: \{\}`"):
        _check(stack)

    _check(stack | {"tls": {}})
    _check(stack | {"allow_plain_http": True})


@pytest.mark.parametrize("tls", [{"existingSecret": "mine"}, {"enabled": False}])
def test_chart_values_are_an_explicit_choice(tls):
    _check(_in_pods(values={"tls": tls}))


def test_pods_with_tls_refuse_a_plain_endpoint():
    with pytest.raises(TopologyError, match="must begin with https://"):
        _check(_in_pods(endpoint="http://192.0.2.1") | {"tls": {}})


def test_the_stack_issues_the_certificates_of_pods():
    resources = given("kubernetes")

    release = resources["HelmRelease eu-pods"]
    values = chart_values(resources, "eu")
    (secret,) = values["extraObjects"]
    assert release["endpoint"] == "https://eu.rucket-eu.svc"
    assert values["tls"]["existingSecret"] == secret["metadata"]["name"]
    assert secret["data"].keys() == {"tls.crt", "tls.key", "ca.crt"}
    names = resources["Certificates kubernetes-certificates"]["names"]["eu/pods"]
    assert {"eu.rucket-eu.svc", "*.eu-headless.rucket-eu.svc.cluster.local"} <= set(names)


def test_pods_copy_to_the_tls_port_of_another_region():
    topology = read_topology(_in_pods() | {"tls": {}})

    assert address_settings("eu", "us", topology)["url"] == "https://us.s.svc:443"


@pytest.mark.parametrize(
    ("private", "bind"), [(None, "127.0.0.1"), ("a.lan", "127.0.0.1"), ("10.0.0.1", "10.0.0.1")]
)
def test_the_metrics_of_a_host_listen_only_on_a_private_address(private, bind):
    stack = ON_HOST | {"hosts": [HOST | {"private_address": private}], "replicate": False}

    assert given("hosts", **stack)["HostNode eu-eu-1"]["sections"]["metrics"] == {"bind": bind}


def test_monitoring_needs_metrics_that_prometheus_can_reach():
    stack = ON_HOST | {"tls": {}, "monitoring": {}}
    with pytest.raises(TopologyError, match="Prometheus cannot reach the metrics of node eu-1"):
        _check(stack)

    _check(stack | {"hosts": [HOST | {"private_address": "10.0.0.1"}]})
    _check(stack | {"settings": {"metrics": {"bind": "0.0.0.0"}}})
    _check(stack | {"monitoring": {"host": "a"}})
    _check(stack, a=HostAddress("192.0.2.1", "10.0.0.1"))


@pytest.mark.parametrize(
    ("sections", "bind"), [({}, "127.0.0.1"), ({"metrics": {"bind": "10.0.0.1"}}, "10.0.0.1")]
)
def test_local_nodes_do_not_serve_metrics_on_their_public_address(sections, bind):
    settings = ServerSettings("0.0.0.0", 9000, 9001, "eu", "/data", "key", "secret", sections)

    assert tomllib.loads(render(settings))["metrics"]["bind"] == bind


def test_a_container_publishes_its_metrics_only_on_loopback():
    settings = ServerSettings("0.0.0.0", 9000, 9001, "eu", "/data", "key", "secret")

    ports = containers._network(settings)["ports"]

    assert ports == {"9000/tcp": ("0.0.0.0", 9000), "9001/tcp": ("127.0.0.1", 9001)}
    inside = tomllib.loads(render(containers._container_settings(settings)))
    assert inside["metrics"]["bind"] == "0.0.0.0"
