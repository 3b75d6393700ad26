"""Edits of the stack file that could lose data, with the real engine and the real server."""

import os
import signal
import subprocess
from typing import Any

import pytest

from rucket_platform.wait import wait_until
from tests.deploy.project import COMMAND_TIMEOUT_S, Project, region, region_of_three, s3_client
from tests.support.client_load import body_of, under_load, unreadable

_BUCKETS = [{"name": "photos", "force_destroy": True}]
_NAMES = ("home-1", "home-2", "home-3")


def test_a_program_that_drops_its_deployment_removes_nothing_until_the_region_is_named(
    project: Project,
) -> None:
    eu = region("eu", buckets=_BUCKETS)
    project.declare({"data": "delete", "regions": [eu]})
    project.run("up")
    client = project.s3("eu")
    client.put_object(Bucket="photos", Key="cat", Body=body_of("cat"))
    pid = project.pid("eu", "eu-1")

    project.declare({"data": "delete", "regions": [{**eu, "s3_region": "europe"}]})
    assert "Restore `s3_region: eu`" in project.terminal().type("make preview", expect=2).err
    (project.infra / "__main__.py").write_text("")
    refused = project.run("up", "--yes", expect=1).all

    assert "RUCKET_LOST_REGIONS=eu" in refused
    assert project.pid("eu", "eu-1") == pid
    assert unreadable(client, "photos", ["cat"]) == []
    project.terminal().type(
        'eval "$(make -s env)"; cd infra; RUCKET_LOST_REGIONS=eu pulumi up --yes --skip-preview'
    )
    assert not project.node_directory("eu", "eu-1").exists()


@pytest.mark.long
def test_a_local_node_fills_drains_and_erases_its_devices(project: Project) -> None:
    eu = region("eu", buckets=_BUCKETS)
    devices = [{"path": "data", "weight": 0}, {"path": "disk-2"}, {"path": "disk-3"}]
    eu["nodes"][0]["devices"] = devices
    project.declare({"data": "delete", "regions": [eu]})
    project.run("up")
    directory, body = project.node_directory("eu", "eu-1"), os.urandom(2 << 20)
    for number in range(4):
        project.s3("eu").put_object(Bucket="photos", Key=str(number), Body=body)
    assert len(list(directory.glob("disk-*/files/*/*"))) == 4

    devices.pop()
    project.declare({"data": "delete", "regions": [eu]})
    project.run("up")

    assert list(directory.glob("disk-3/files/*/*")) == []
    assert project.s3("eu").get_object(Bucket="photos", Key="0")["Body"].read() == body
    project.run("down")
    assert [each for each in directory.rglob("*") if each.is_file()] == []


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_node_with_parity_can_only_grow_and_is_erased_from_all_disks(project: Project) -> None:
    eu = region("eu", buckets=_BUCKETS)
    eu["settings"]["storage"] = {"assume_separate_disks": True}
    (node,) = eu["nodes"]
    node |= {"parity": True, "devices": [{"path": f"disk-{number}"} for number in (1, 2, 3)]}
    project.declare({"data": "delete", "regions": [eu]})
    project.run("up")
    directory = project.node_directory("eu", "eu-1")
    assert len(list(directory.glob("disk-*/machine.json"))) == 3

    project.s3("eu").put_object(Bucket="photos", Key="cat", Body=body_of("cat"))
    node["devices"].append({"path": "disk-4"})
    project.declare({"data": "delete", "regions": [eu]})
    assert "grow_to: 4" in project.run("up", expect=1).err
    node["settings"] = {"machine": {"grow_to": 4}}
    project.declare({"data": "delete", "regions": [eu]})
    project.run("up")
    assert len(list(directory.glob("disk-*/machine.json"))) == 4
    assert project.s3("eu").get_object(Bucket="photos", Key="cat")["Body"].read() == body_of("cat")

    project.declare({"data": "delete", "regions": [{**eu, "nodes": [node | {"parity": False}]}]})
    assert "cannot change" in project.run("up", expect=1).err

    project.run("down")
    assert [each for each in directory.rglob("*") if each.is_file()] == []


@pytest.mark.long
def test_edits_that_would_lose_a_region_change_nothing(project: Project) -> None:
    eu, us = region("eu", buckets=_BUCKETS), region("us")
    project.declare({"data": "delete", "regions": [eu, us]})
    project.run("up")
    client = project.s3("eu")
    client.put_object(Bucket="photos", Key="cat", Body=body_of("cat"))
    pids = [project.pid(name, f"{name}-1") for name in ("eu", "us")]
    us["settings"]["logging"] = {"level": "debug"}
    (node,) = eu["nodes"]
    edits: list[list[dict[str, Any]]] = [
        [],
        [{**eu, "name": "europe"}],
        [{**eu, "nodes": [{**node, "name": "other"}]}],
        [{**eu, "nodes": [{**node, "devices": [{"path": "new"}]}]}],
    ]

    for edited in edits:
        project.declare({"data": "delete", "regions": [*edited, us]})
        assert "RUCKET_LOST_REGIONS=eu" in project.run("up", expect=1).err

    assert [project.pid(name, f"{name}-1") for name in ("eu", "us")] == pids
    assert unreadable(client, "photos", ["cat"]) == []
    project.declare({"data": "delete", "regions": [us]})
    preview = project.run("preview", extra={"RUCKET_LOST_REGIONS": "eu"})
    assert "node eu-eu-1 would be removed" in preview.err
    assert unreadable(client, "photos", ["cat"]) == []
    project.terminal().type("RUCKET_LOST_REGIONS=eu make up")
    assert not project.node_directory("eu", "eu-1").exists()


@pytest.mark.long
@pytest.mark.timeout(900)
def test_a_disk_change_under_load_continues_after_a_killed_up(project: Project) -> None:
    home = region_of_three("home", buckets=_BUCKETS)
    project.declare({"data": "delete", "regions": [home]})
    project.run("up")
    outputs = project.regions()["home"]
    clients = [s3_client({**outputs, "endpoints": [one]}) for one in outputs["endpoints"]]
    keys = [f"before/{number}" for number in range(60)]
    for key in keys:
        clients[0].put_object(Bucket="photos", Key=key, Body=body_of(key))
    for node in home["nodes"]:
        node["devices"] = [{"path": "new"}]
    project.declare({"data": "delete", "regions": [home]})

    def moved() -> list[str]:
        return [name for name in _NAMES if (project.node_directory("home", name) / "new").exists()]

    with under_load(clients, "photos", "during") as load:
        with subprocess.Popen(
            project.command("up"),
            env=project.environment(),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        ) as up:
            try:
                wait_until(
                    lambda: bool(moved()), timeout_s=COMMAND_TIMEOUT_S, description="a new disk"
                )
            finally:
                os.killpg(up.pid, signal.SIGKILL)
        assert len(moved()) == 1
        project.run("up")

    assert load.failures == []
    assert moved() == list(_NAMES)
    for name, client in zip(_NAMES, clients, strict=True):
        assert list((project.node_directory("home", name) / "data").iterdir()) == []
        assert unreadable(client, "photos", [*keys, *load.keys]) == []
