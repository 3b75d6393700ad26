"""The endpoint of all regions on hosts. No host is touched."""

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from rucket_platform.hosts.agent import (
    layout,
    releases,
    server,
    services,
    system,
)
from rucket_platform.hosts.agent.messages import Refused
from rucket_platform.hosts.release import install_load_balancer
from rucket_platform.provider.resource_kind import Effect
from rucket_platform.settings_file.stack_config import read_topology
from tests.unit.platform.hosts.fake_hosts import HOSTS, declared, ssh
from tests.unit.platform.hosts.front_inputs import KIND, inputs
from tests.unit.platform.hosts.monitoring_host import Systemd
from tests.unit.platform.resource_inputs import given


def test_hosts_lead_clients_to_their_own_region_first() -> None:
    """TLS ends at the nodes, whose certificates name the hosts that clients use."""
    resources = given("hosts", endpoint={"port": 443, "hosts": ["eu-a", "us-b"]}, tls={})

    fronts = [resources[f"Endpoint hosts-endpoint-{host}"] for host in ("eu-a", "us-b")]
    regions = [[region.partition("=")[0] for region in front["regions"]] for front in fronts]
    assert regions == [["eu", "us"], ["us", "eu"]]
    assert [front["host"]["address"] for front in fronts] == ["10.0.0.11", "10.1.0.12"]
    names = resources["Certificates hosts-certificates"]["more_names"]
    assert names == ["10.0.0.11", "10.1.0.12"]


def test_other_hosts_may_use_the_port_of_the_endpoint() -> None:
    """It is taken on those alone that have it."""
    config = declared(HOSTS, "a", "b", replicate=True, endpoint={"port": 9008, "hosts": ["a"]})
    config["regions"][1]["nodes"][0]["port"] = 9008

    assert read_topology(config).endpoint_hosts == ("a",)


def test_a_host_runs_the_front_of_its_release(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """It is ready when a node behind it is."""
    asked = tmp_path / "asked"
    ssh(monkeypatch, tmp_path, f'tail -n 1 > {asked}; echo \'{{"front": "running"}}\'')

    _, state = KIND.create(inputs())

    request = json.loads(asked.read_text())
    (service,) = request["services"]
    assert (request["operation"], request["place"]) == ("start_services", "/etc/rucket-front")
    assert service["programs"] == [["/opt/rucket/1/bin/rucket-front"]]
    assert "--state-dir" not in service["arguments"]  # A rollback to 0.6.0 would reject it.
    assert service["health"] == "https://127.0.0.1:443/minio/health/ready?scope=node"
    assert state["endpoint"] == "https://10.0.0.1:443"
    colleague = inputs(directory="/other", host={"name": "a", "address": "10.0.0.9"})
    assert KIND.diff(state, colleague) == {"host": Effect.UPDATE}
    assert KIND.diff(state, inputs(host={"name": "b", "address": "b"})) == {"host": Effect.REPLACE}


@pytest.mark.parametrize(
    ("engine", "right"),
    [
        (None, "AmbientCapabilities=CAP_NET_BIND_SERVICE\n"),
        ("podman", "--name=rucket-front --user=0 --cap-add=NET_BIND_SERVICE "),
    ],
)
def test_a_front_is_a_service_that_may_take_a_low_port(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, engine: str | None, right: str
) -> None:
    """Monitoring of the same host is left alone."""
    systemd, place = Systemd(), tmp_path / "etc"
    for name, path in {
        "LOAD_BALANCER": place,
        "UNITS": tmp_path,
        "STATES": tmp_path / "states",
    }.items():
        monkeypatch.setattr(layout, name, path)
    monkeypatch.setattr(layout, "ENGINE", engine)
    monkeypatch.setattr(system, "run", systemd.run)
    monkeypatch.setattr(server, "is_ready", lambda _: bool(systemd.active))
    monkeypatch.setattr(system, "is_port_taken", lambda _: False)
    service = {
        "name": "front",
        "programs": [[sys.executable]],
        "home": None,
        "arguments": ["--bind", "0.0.0.0:443"],
        "texts": {},
        "port": 443,
        "health": "",
        "digest": "1",
    }
    request = {"place": str(place), "stack": "test", "services": [service], "timeout_s": 5}

    assert services.start(request) == {"front": "running"}

    unit = (tmp_path / "rucket-front.service").read_text()
    assert f"ExecStart={shlex.join([sys.executable, '--bind', '0.0.0.0:443'])}\n" in unit
    assert right in unit
    assert f"RUCKET_FRONT_STATE_DIR={tmp_path}/states/rucket-front" in unit
    assert "StateDirectory=rucket-front\n" in unit
    assert ("DynamicUser=yes\n" in unit) == (engine is None)
    with pytest.raises(Refused, match="already runs the load balancer of stack test"):
        services.start({**request, "stack": "other"})
    service["programs"] = [["/opt/rucket/0/bin/rucket-front"]]
    with pytest.raises(Refused, match="the release has no load balancer"):
        services.start(request)
    services.remove({**request, "names": ["front"], "delete_data": True})
    assert list(tmp_path.iterdir()) == []


def test_the_release_that_a_front_runs_from_is_kept(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """It follows the nodes, and may be behind by several."""
    programs = tmp_path / "opt"
    for number in range(6):
        (programs / f"{number}/bin").mkdir(parents=True)
        (programs / f"{number}/bin/rucket").touch()
        os.utime(programs / str(number), (number, number))
    (programs / "current").symlink_to("5")
    (tmp_path / "rucket-front.service").write_text(f"ExecStart={programs}/1/bin/rucket-front\n")
    monkeypatch.setattr(layout, "PROGRAMS", programs)
    monkeypatch.setattr(layout, "UNITS", tmp_path)

    releases.remove_old()

    assert {path.name for path in programs.iterdir()} == {"current", "1", "3", "4", "5"}


def test_a_release_has_all_that_its_front_needs(tmp_path: Path) -> None:
    """Of this package little, and nothing that the server doesn't depend on."""
    install_load_balancer(tmp_path)
    # Of this package alone.
    missing = "dict.fromkeys(('boto3', 'httpx', 'psutil', 'pulumi', 'yaml'))"
    program = (
        f"import sys; sys.path.insert(0, {str(tmp_path)!r}); sys.modules |= {missing}; "
        f"import rucket_platform.front.__main__ as front; print(front.__file__); front.main()"
    )

    done = subprocess.run(
        [sys.executable, "-c", program, "--bind", "127.0.0.1:1"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )

    assert done.stdout.startswith(str(tmp_path))
    assert "the following arguments are required: --region" in done.stderr
