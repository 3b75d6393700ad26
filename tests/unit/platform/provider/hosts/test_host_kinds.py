"""What the provider refuses of regions on hosts, before any host is asked."""

import json
import os
import pwd
from pathlib import Path
from typing import Any

import pytest

from rucket_platform.errors import ResourceRefused
from rucket_platform.hosts.agent import (
    layout,
    machine,
    server,
    start_check,
    system,
)
from rucket_platform.hosts.agent import node as agent_node
from rucket_platform.hosts.agent.messages import Refused
from rucket_platform.hosts.node_requirements import directories_of
from rucket_platform.hosts.nodes import HostNodes
from rucket_platform.hosts.rebooting import reboot
from rucket_platform.hosts.release import RELEASE
from rucket_platform.provider.hosts.host_check import HostCheckKind
from rucket_platform.provider.hosts.host_node import HostNodeKind, host_plan
from rucket_platform.provider.hosts.host_secrets import HostSecretsKind
from rucket_platform.provider.removal import region_removal
from rucket_platform.provider.resource_kind import Effect
from rucket_platform.substrates.helm_releases import HelmReleases
from tests.unit.platform.fake_region import answering, other, status, write_settings
from tests.unit.platform.hosts.fake_hosts import EU, facts, ssh
from tests.unit.platform.provider.hosts.local_agents import KNOWN, bring_up, node, secrets

FOUR = ("eu-1", "eu-2", "eu-3", "eu-4")


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (FOUR, FOUR[:3]),
        (FOUR[:3], FOUR),
        (FOUR[:1], FOUR[:3]),
        (("eu-0", *FOUR), ("eu-9", *FOUR[1:])),
    ],
)
def test_a_region_grows_and_shrinks_around_three_nodes(
    before: tuple[str, ...], after: tuple[str, ...]
) -> None:
    """Or around the only one that it had."""
    known = {**secrets("cluster", *before), "secret": "hush"}

    assert (
        HostSecretsKind(HelmReleases()).preview(known, secrets("cluster", *after))["secret"]
        == "hush"
    )


@pytest.mark.parametrize(
    ("before", "after"), [(FOUR, FOUR[:1]), (FOUR[:1], FOUR[1:]), (FOUR[:3], FOUR[1:])]
)
def test_a_region_is_not_emptied_by_a_change_of_its_nodes(
    before: tuple[str, ...], after: tuple[str, ...]
) -> None:
    """New nodes know nothing of what it has acknowledged."""
    with pytest.raises(ResourceRefused, match="at least three"):
        HostSecretsKind(HelmReleases()).preview(
            secrets("cluster", *before), secrets("cluster", *after)
        )


def without_us(both: dict[str, Any]) -> dict[str, Any]:
    """What is declared once the region `us` is taken out of the stack file."""
    nodes = [node for node in both["nodes"] if node["region"] != "us"]
    return {key: both[key] for key in ("stack", "section")} | {"nodes": nodes}


def test_a_region_on_hosts_leaves_when_others_have_what_it_has(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Clients can't write to it for the last moment."""
    answers = [
        status(),
        status(other(name="eu-central-1", waiting_records=2)),
        status(other(name="eu-central-1")),
        status(other(name="eu-central-1", lag_s=1)),
        status(other(name="eu-central-1"), other(state="unreachable", waiting_records=1)),
    ]
    said: list[str] = []
    monkeypatch.setattr(region_removal, "report_progress", said.append)
    with answering(*answers) as us, answering(status()) as eu:
        both = bring_up(monkeypatch, tmp_path, eu=eu, us=us)

        after = HostSecretsKind(HelmReleases()).update("test/geo", both, without_us(both))

    assert [node["region"] for node in after["nodes"]] == ["eu"]
    assert "lacks 2 changes" in said[0]
    hidden = (tmp_path / "host-us" / "hidden.conf").read_text()
    assert hidden == f"[Service]\nEnvironment=RUCKET__SERVER__BIND={us.removeprefix('http://')}\n"
    assert not (tmp_path / "host-eu" / "hidden.conf").exists()


def test_a_region_that_leaves_is_hidden_until_its_nodes_go(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Also after a reboot, which empties /run; nothing of it stays behind."""
    assert layout.LOOPBACK_DROP_IN == layout.UNITS / "rucket.service.d" / "hidden.conf"
    hidden, place = tmp_path / "rucket.service.d" / "hidden.conf", tmp_path / "eu" / "eu-1"
    places = {"SETTINGS": place, "UNIT": tmp_path / "rucket.service", "LOOPBACK_DROP_IN": hidden}
    for name, path in places.items():
        monkeypatch.setattr(layout, name, path)
    monkeypatch.setattr(system, "run", lambda *_, **__: "")
    monkeypatch.setattr(server, "is_ready", lambda _: True)
    write_settings(tmp_path / "eu", "http://10.0.0.1:9000")
    owner = {"stack": "test", "region": "eu", "node": "eu-1"}
    (place / "node.json").write_text(json.dumps(owner))

    agent_node.hide({"owner": owner, "timeout_s": 5})
    assert "BIND=127.0.0.1:9000\n" in hidden.read_text()
    agent_node.remove({"owner": owner, "data_dir": str(place / "data"), "delete_data": False})

    assert not hidden.parent.exists()


def test_a_region_on_hosts_stays_while_others_lack_something(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The error says who lacks what, and how to give it up; so it does where none answers."""
    monkeypatch.setattr(region_removal, "_BLOCKED_TIMEOUT_S", 0.0)
    refusing = other(name="eu-central-1", state="refused", reason="no room", waiting_records=7)
    with answering(status(refusing)) as us, answering(status()) as eu:
        both = bring_up(monkeypatch, tmp_path, eu=eu, us=us)
        with pytest.raises(ResourceRefused, match=r"refused \(no room\) and lacks 7 changes"):
            HostSecretsKind(HelmReleases()).update("test/geo", both, without_us(both))
        with pytest.raises(ResourceRefused, match="confirmed because eu cannot be reached"):
            HostSecretsKind(HelmReleases()).update("test/geo", both, secrets("geo", "eu-1"))

    with pytest.raises(ResourceRefused, match=r"nodes is ready.*RUCKET_LOST_REGIONS=us"):
        HostSecretsKind(HelmReleases()).update("test/geo", both, without_us(both))
    monkeypatch.setenv("RUCKET_LOST_REGIONS", "us")
    assert (
        HostSecretsKind(HelmReleases()).update("test/geo", both, secrets("geo", "eu-1"))["secret"]
        == "0"
    )


def test_a_node_stays_on_its_host_unless_that_is_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its data is there; what others have of it fills another host."""
    before, after = secrets("cluster", "eu-1"), secrets("cluster", "eu-1")
    after["nodes"][0]["host"] = {"name": "b", "address": "10.0.0.2"}

    with pytest.raises(ResourceRefused, match="has its data on host eu-1"):
        HostSecretsKind(HelmReleases()).preview(before, after)

    monkeypatch.setenv("RUCKET_LOST_HOSTS", "eu-1")
    assert HostSecretsKind(HelmReleases()).preview(before, after)["nodes"] == after["nodes"]


def test_what_differs_on_a_host_is_a_change_in_place() -> None:
    """So is a new release."""
    kind = HostNodeKind(HostNodes())
    found = node("a", status="dead", config="changed by hand")

    assert kind.diff(found, node("a", release="2")) == dict.fromkeys(
        ("release", "status", "config"), Effect.UPDATE
    )


def test_hosts_that_go_back_again_do_not_go_forward(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The first time may have been cut off. The next `up` knows the way back, too."""
    known = tmp_path / "facts"
    ssh(monkeypatch, tmp_path, f"cat > /dev/null; cat {known}")
    needs = {"region": "eu", "node": "eu-1", "data_dir": "/", "ports": [], "reaches": []}
    nodes = [{**needs, "host": {"name": EU.name, "address": EU.address}}]
    inputs = {"stack": "test", "nodes": nodes, "hosts": "ready"}

    def deploy(state: dict[str, Any], release: str, *, running: str) -> dict[str, Any]:
        found = facts(EU, releases=["old", "new"], release=running).facts
        known.write_text(json.dumps(found))
        return HostCheckKind().update("test", state, {**inputs, "release": release})

    upgraded = deploy({**inputs, "release": "old"}, "new", running="old")
    assert upgraded["previous_release"] == "old"
    monkeypatch.setenv(RELEASE, "old")
    cut_off = deploy(upgraded, "old", running="new")
    assert cut_off["previous_release"] == "old"
    assert deploy(cut_off, "old", running="old")["previous_release"] == "old"
    monkeypatch.delenv(RELEASE)
    for running in ("old", "new"):
        assert deploy(cut_off, "new", running=running)["previous_release"] == "old"


def test_a_region_that_is_down_gets_another_release(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The one that it runs may be why; to wait for the other nodes would keep it."""
    names = ("eu-1", "eu-2", "eu-3")
    peers = [f"{name}=10.0.0.{number}:9002" for number, name in enumerate(names, 1)]
    sections = {"cluster": {"node_id": "eu-1", "secret": "0", "peers": peers}}
    seen = {"engine": None, "pid": 1, "is_ready": False, "is_enabled": True, "release": "new"}
    digests = {"config_digest": "1", "unit_digest": "1", "tls_digests": [], "applied": None}
    answers = {
        "apply": {},
        "observe": {**seen, **digests, "has_data": True, "used_bytes": 0},
        "settings": {"settings": sections, "is_ready": False, "sealing_key": None},
    }
    for operation, answer in answers.items():
        (tmp_path / operation).write_text(json.dumps(answer))
    asked = tmp_path / "asked"
    asks = f"operation=$(tail -n 1 | cut -d '\"' -f 4); echo $operation >> {asked}"
    ssh(monkeypatch, tmp_path, f"{asks}; cat {tmp_path}/$operation")
    monkeypatch.setattr("rucket_platform.substrates.rolling_restarts._ELECTION_TIMEOUT_S", 0.1)
    hosts = {name: {"name": name, "address": f"10.0.0.{n}"} for n, name in enumerate(names, 1)}
    declared = node("eu-1", hosts=hosts, release="old", sections=sections, start_timeout_s=5)
    more = {"bind": "0.0.0.0", "s3_region": "eu", "data_dir": "/", "certificate": None}

    HostNodes().ensure(host_plan({**KNOWN, **declared, **more}))

    assert asked.read_text().split("\n").count("apply") == 1


def test_the_way_back_outlives_releases_that_fail(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """However many were tried since, and whatever settings came after the one that didn't."""
    programs, unit = tmp_path / "opt", tmp_path / "rucket.service"
    places = {"PROGRAMS": programs, "SETTINGS": tmp_path / "etc", "UNITS": tmp_path, "UNIT": unit}
    places["COMMAND"] = tmp_path / "bin" / "rucket"
    for name, path in {**places, "LOOPBACK_DROP_IN": tmp_path / "d" / "hidden.conf"}.items():
        monkeypatch.setattr(layout, name, path)
    monkeypatch.setattr(system, "account", lambda: pwd.getpwuid(os.getuid()))
    monkeypatch.setattr(start_check, "require_startable", lambda *_: None)
    monkeypatch.setattr(system, "run", lambda *_, **__: "")
    monkeypatch.setattr(os, "chown", lambda *_: None)

    def wait_ready(*_: object) -> None:
        if "bad" in (programs / "current").readlink().name:
            raise Refused("it did not start")

    monkeypatch.setattr(server, "restart", wait_ready)
    request = {"data_dir": str(tmp_path / "data"), "ports": [], "owner": {"stack": "test"}}
    texts = {"config": "", "unit": "", "digest": "1", "health": "", "has_tls": False}
    texts["directories"] = directories_of(request["data_dir"], {}, [request["data_dir"]])

    def apply(release: str) -> Any:
        agent_node.apply({**request, **texts, "release": release, "timeout_s": 1})
        return machine.facts(request)["release"]

    for seconds, release in enumerate(("old", "bad-1", "bad-2", "new")):
        (programs / release / "bin").mkdir(parents=True)
        (programs / release / "bin" / "rucket").touch()
        os.utime(programs / release, (seconds, seconds))
        if "bad" in release:
            with pytest.raises(Refused):
                apply(release)
            assert machine.facts(request)["release"] == "old"
        else:
            assert apply(release) == release
    apply("new")

    assert (programs / "old").is_dir()


def test_a_host_that_goes_down_may_fail_in_any_way(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """An engine there starts nothing any more, while SSH still lets somebody in."""
    seen = {"engine": "podman", "pid": 1, "is_ready": True, "is_enabled": True, "release": "1"}
    digests = {"config_digest": "1", "unit_digest": "1", "tls_digests": [], "applied": None}
    answers = {
        "reboot": {"boot_id": "1"},
        "facts": {"boot_id": "2"},
        "observe": {**seen, **digests, "has_data": True, "used_bytes": 0},
    }
    for operation, answer in answers.items():
        (tmp_path / operation).write_text(json.dumps(answer))
    down = tmp_path / "down"
    asks = "operation=$(tail -n 1 | cut -d '\"' -f 4)"
    fails = f"[ $operation != facts ] || [ -e {down} ] || {{ touch {down}; exit 126; }}"
    ssh(monkeypatch, tmp_path, f"{asks}; {fails}; cat {tmp_path}/$operation")
    more = {"bind": "0.0.0.0", "s3_region": "eu", "data_dir": "/", "start_timeout_s": 5}

    reboot(host_plan({**KNOWN, **node("a"), **more}))

    assert down.exists()
