"""How a stack declares its canary, and how a host runs it."""

import json

import pytest

from rucket_platform.errors import TopologyError
from rucket_platform.hosts import canary
from rucket_platform.hosts.agent import layout, messages, server, services, system
from rucket_platform.provider.services import canary as provider
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.topology.canary import BUCKET, with_canary
from rucket_platform.topology.copies import copy_links
from rucket_platform.watch.config import parse_config
from tests.unit.platform.hosts.monitoring_host import Systemd
from tests.unit.platform.resource_inputs import given

_ON = {"canary": True}


def _region(name, port, **more):
    return {
        "name": name,
        "nodes": [{"name": f"{name}-1", "port": port, "metrics_port": port + 1}],
        **more,
    }


def test_the_bucket_is_copied_only_in_the_declared_directions():
    photos = {"name": "photos", "copies": {"regions": ["us"]}}
    regions = [_region("eu", 9000, buckets=[photos]), _region("us", 9100), _region("ap", 9200)]

    topology = with_canary(read_topology({"regions": regions, "monitoring": _ON}))

    assert set(map(str, copy_links(topology))) == {"photos/eu/us", f"{BUCKET}/eu/us"}
    assert [region.buckets[-1].name for region in topology.regions] == [BUCKET] * 3


@pytest.mark.parametrize(
    ("region", "message"),
    [
        (_region("eu", 9000, buckets=[{"name": BUCKET}]), "uses the name"),
        (_region("eu", 9000, users=[{"name": "Rucket-Canary-eu"}]), "uses the name"),
        (_region("eu", 9088), "port 9089 is already used"),
    ],
)
def test_the_names_and_the_port_are_reserved_only_with_a_canary(region, message):
    read_topology({"regions": [region], "monitoring": {}})
    with pytest.raises(TopologyError, match=message):
        read_topology({"regions": [region], "monitoring": _ON})


def test_on_hosts_the_canary_runs_beside_prometheus():
    resources = given(
        "hosts", monitoring={**_ON, "host": "eu-a"}, settings={"metrics": {"bind": "0.0.0.0"}}
    )

    inputs, prometheus = resources["Canary hosts-canary"], resources["Monitoring hosts-monitoring"]
    assert (inputs["host"], inputs["port"]) == (prometheus["host"], prometheus["canary_port"])
    config = parse_config(inputs["config"]["value"].encode(), "the stack")
    assert config.regions[0].access_key == "eu-rucket-canary-eu"


def test_a_pod_uses_services_in_its_own_cluster_and_endpoints_elsewhere():
    values = {"persistence": {"storageClass": "ssd", "size": "5Gi"}, "nodeSelector": {"a": "b"}}
    near = {"namespace": "one", "endpoint": "https://127.0.0.1:8000", "values": values}
    far = {"namespace": "two", "endpoint": "https://us.example.com", "context": "far"}
    regions = [{"name": "eu", "kubernetes": near}, {"name": "us", "kubernetes": far}]

    resources = given("kubernetes", monitoring=_ON, regions=regions, replicate=False)

    inputs = resources["CanaryPod kubernetes-canary"]
    endpoints = [one["endpoints"] for one in json.loads(inputs["config"]["value"])["regions"]]
    assert endpoints == [["https://eu.one.svc:443"], ["http://us-pods"]]
    assert inputs["chart_values"]["persistence"] == {"storageClass": "ssd"}
    assert inputs["chart_values"]["nodeSelector"] == {"a": "b"}


@pytest.mark.parametrize("engine", [None, "podman"])
@pytest.mark.parametrize("is_destroying", [True, False])
def test_a_host_protects_the_keys_and_keeps_the_manifest_with_the_data(
    monkeypatch, tmp_path, engine, is_destroying
):
    systemd, kind = Systemd(), provider.CanaryKind()
    handlers = {messages.START_SERVICES: services.start, messages.REMOVE_SERVICES: services.remove}
    for name in ("CANARY", "UNITS", "STATES", "PROGRAMS"):
        (tmp_path / name).mkdir()
        monkeypatch.setattr(layout, name, tmp_path / name)
    monkeypatch.setattr(layout, "ENGINE", engine)
    monkeypatch.setattr(system, "run", systemd.run)
    monkeypatch.setattr(system, "is_port_taken", lambda _: False)
    monkeypatch.setattr(server, "is_ready", lambda _: bool(systemd.active))
    monkeypatch.setattr(canary, "call", lambda _, operation, request: handlers[operation](request))
    monkeypatch.setattr(provider, "is_destroying", lambda: is_destroying)
    inputs = {"stack": "test", "directory": "/none", "port": 9089, "config": "s3cret"}
    inputs |= {"release": "1", "data": "keep", "start_timeout_s": 5}
    inputs["host"] = {"name": "a", "address": "10.0.0.1"}
    with pytest.raises(messages.Refused, match="the release has no canary"):
        kind.create(inputs)
    (layout.PROGRAMS / "1/bin").mkdir(parents=True)
    (layout.PROGRAMS / "1/bin/rucket-canary").touch(0o755)
    (layout.STATES / "rucket-canary").mkdir()

    kind.create(inputs)
    resource_id, state = kind.create(inputs)

    unit = (layout.UNITS / "rucket-canary.service").read_text()
    file = layout.CANARY / "canary/config.json"
    assert (state["status"], systemd.started) == ("running", ["rucket-canary"])
    assert (file.read_text(), file.stat().st_mode & 0o777) == ("s3cret", 0o600)
    assert {f"StandardInput=file:{file}", "StateDirectory=rucket-canary"} <= {*unit.splitlines()}
    assert ("DynamicUser=yes" if engine is None else f"--volume={layout.STATES}") in unit
    kind.delete(resource_id, state)
    assert (file.exists(), (layout.STATES / "rucket-canary").exists()) == (False, is_destroying)
