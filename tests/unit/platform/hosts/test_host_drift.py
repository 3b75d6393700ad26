"""Files that are removed from a host are noticed, although the services keep running."""

import os
import pwd
import shutil
from dataclasses import replace

import pytest

from rucket_platform.hosts import nodes, peers
from rucket_platform.hosts.agent import (
    layout,
    main,
    messages,
    server,
    services,
    start_check,
    system,
)
from rucket_platform.provider.hosts.host_node import host_plan
from rucket_platform.substrates.substrate import ConfigStatus
from tests.unit.platform.hosts.monitoring_host import Systemd
from tests.unit.platform.provider.hosts.local_agents import KNOWN, node


@pytest.fixture
def systemd(monkeypatch, tmp_path):
    """A host in `tmp_path` whose agent runs in this process."""
    fake = Systemd()
    paths = {
        "PROGRAMS": "opt",
        "SETTINGS": "etc",
        "MONITORING": "monitoring",
        "UNITS": ".",
        "UNIT": "rucket.service",
        "COMMAND": "bin/rucket",
        "LOOPBACK_DROP_IN": "rucket.service.d/hidden.conf",
    }
    for name, path in paths.items():
        monkeypatch.setattr(layout, name, tmp_path / path)
    handlers = {route.operation.name: route.handler for route in main.ROUTES}
    for module in ("nodes", "peers"):
        monkeypatch.setattr(
            f"rucket_platform.hosts.{module}.call",
            lambda _, operation, request: handlers[operation.name](request),
        )
    monkeypatch.setattr(system, "run", fake.run)
    monkeypatch.setattr(system, "account", lambda: pwd.getpwuid(os.getuid()))
    monkeypatch.setattr(system, "is_port_taken", lambda _: False)
    monkeypatch.setattr(os, "chown", lambda *_: None)
    monkeypatch.setattr(start_check, "require_startable", lambda *_: None)
    monkeypatch.setattr(server, "is_ready", lambda _: True)
    monkeypatch.setattr(
        server,
        "service_properties",
        lambda: {"MainPID": str(int("rucket" in fake.active)), "UnitFileState": "enabled"},
    )
    return fake


@pytest.fixture
def plan(systemd, tmp_path):
    del systemd
    data_dir = str(tmp_path / "data")
    settings = {"bind": "0.0.0.0", "s3_region": "eu", "data_dir": data_dir, "start_timeout_s": 5}
    deployed = host_plan({**KNOWN, **node("a", root_disk_paths=[data_dir], **settings)})
    nodes.HostNodes().ensure(deployed)
    return deployed


@pytest.mark.parametrize("path", ["opt/current", "etc/check-mounts", "bin/rucket"])
def test_a_removed_file_of_a_node_is_restored(plan, tmp_path, path):
    def config():
        return nodes.HostNodes().observe(plan).observation.config

    def content():
        file = tmp_path / path
        return file.readlink() if file.is_symlink() else (file.read_bytes(), file.stat().st_mode)

    original = content()
    assert config() is ConfigStatus.AS_DECLARED
    (tmp_path / path).unlink()
    assert config() is not ConfigStatus.AS_DECLARED

    nodes.HostNodes().ensure(plan)

    assert content() == original
    assert config() is ConfigStatus.AS_DECLARED


def test_a_new_node_gets_time_for_the_restarts_on_the_other_hosts(plan, systemd, monkeypatch):
    members = [f"{name}=127.0.0.1:9001" for name in "bcd"]
    member = {"settings": {"cluster": {"peers": members}}, "is_ready": True}
    cluster = {"peers": [*members, f"{plan.node.name}=127.0.0.1:9001"]}
    settings = replace(plan.node.settings, sections={"cluster": cluster})
    hosts = {**plan.hosts, **dict.fromkeys("bcd", plan.host)}
    agent, timeouts_s = nodes.call, []

    def call(host, operation, request):
        if operation is messages.APPLY:
            timeouts_s.append(request["timeout_s"])
        if operation is messages.SETTINGS and request["owner"] != plan.owner():
            return member
        return agent(host, operation, request)

    monkeypatch.setattr(nodes, "call", call)
    monkeypatch.setattr(peers, "call", call)
    systemd.active.clear()

    nodes.HostNodes().ensure(replace(plan, node=replace(plan.node, settings=settings), hosts=hosts))

    assert timeouts_s == [4 * plan.node.start_timeout_s]


def test_removal_stops_a_node_whose_settings_are_gone(plan, systemd):
    shutil.rmtree(layout.SETTINGS)

    nodes.HostNodes().remove(plan, delete_data=False)

    assert systemd.active == set()


def test_removal_leaves_a_unit_that_was_installed_by_hand(plan, systemd):
    shutil.rmtree(layout.SETTINGS)
    layout.UNIT.write_text("[Service]\nExecStart=/opt/rucket/bin/rucket serve\n")

    nodes.HostNodes().remove(plan, delete_data=False)

    assert systemd.active == {"rucket"}


@pytest.fixture
def prometheus(systemd):
    del systemd
    service = {
        "name": "prometheus",
        "programs": [["sh"]],
        "home": None,
        "arguments": [],
        "texts": {"alerts.yaml": "rules"},
        "port": 9090,
        "health": "",
        "digest": "1",
    }
    request = {"stack": "test", "services": [service], "timeout_s": 5}
    assert services.start(request) == {"prometheus": "running"}
    return request


@pytest.mark.parametrize("path", ["rucket-prometheus.service", "monitoring/prometheus/alerts.yaml"])
def test_a_removed_file_of_a_service_is_restored(prometheus, tmp_path, path):
    (tmp_path / path).unlink()
    assert services.observe(prometheus) == {"prometheus": "dead"}

    services.start(prometheus)

    assert (tmp_path / path).exists()


@pytest.mark.usefixtures("prometheus")
@pytest.mark.parametrize(("stack", "active"), [("test", set()), ("tes", {"rucket-prometheus"})])
def test_only_its_stack_removes_a_service_whose_settings_are_gone(systemd, stack, active):
    shutil.rmtree(layout.MONITORING)

    services.remove({"stack": stack, "names": ["prometheus", "grafana"], "delete_data": False})

    assert systemd.active == active
