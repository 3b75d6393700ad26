"""A region of three nodes, with the real engine and the real server."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from threading import Event, Thread
from typing import Any

import psutil
import pytest
from botocore.exceptions import BotoCoreError, ClientError
from mypy_boto3_s3 import S3Client

from rucket_platform.wait import wait_until
from tests.deploy.long_runs import on_every_substrate_in_long_runs
from tests.deploy.project import (
    STACK,
    Project,
    on_every_substrate,
    region,
    region_of_three,
    s3_client,
)
from tests.support.forked_rucket import run_rucket
from tests.support.server import free_ports

NAMES = ("home-1", "home-2", "home-3")


@pytest.mark.slow
def test_members_share_what_they_are_told_and_nobody_else_learns_it(project: Project) -> None:
    """All nodes have the same secrets, which stand in no output, log, state or process list."""
    project.declare({"regions": [region_of_three("home")]})

    up = project.run("up")
    again = project.run("up")
    settings = [project.settings("home", name) for name in NAMES]
    outputs = project.regions()["home"]
    checkpoint = project.state / "pulumi/state/.pulumi/stacks/rucket" / f"{STACK}.json"
    said = [up.all, again.all, project.pulumi("up", "--yes", "--diff").all]
    said.append(project.run("outputs").all)
    said += [" ".join(process.cmdline()) for process in project.processes()]
    said += [checkpoint.read_text(), (project.state / STACK / "engine.log").read_text()]

    assert "test is already up" in again.out
    for section, key in (("cluster", "secret"), ("auth", "secret_key")):
        (shared,) = {one[section][key] for one in settings}
        assert not any(shared in text for text in said)
    assert [one["cluster"]["node_id"] for one in settings] == list(NAMES)
    assert len({tuple(one["cluster"]["peers"]) for one in settings}) == 1
    assert outputs["endpoints"] == [f"http://{one['server']['bind']}" for one in settings]
    assert project.run("status").out.count("running") == 3


@pytest.mark.long
def test_a_region_with_data_keeps_its_nodes(project: Project) -> None:
    """A node less is refused before any is touched; on deleted data it is fine."""
    home = region_of_three("home")
    project.declare({"data": "delete", "regions": [home]})
    project.run("up")
    pids = [project.pid("home", name) for name in NAMES]

    alone = {**home, "nodes": [{**home["nodes"][0]}]}
    del alone["nodes"][0]["cluster_port"]
    project.declare({"data": "delete", "regions": [alone]})
    refused = [project.pulumi("preview", expect=1).all, project.run("up", expect=1).err]

    assert all("at least three" in text for text in refused)
    assert [project.pid("home", name) for name in NAMES] == pids
    project.run("down")
    assert project.processes() == []
    project.run("up")
    assert len(project.regions()["home"]["endpoints"]) == 1


@on_every_substrate_in_long_runs
@pytest.mark.slow
def test_a_single_node_becomes_three(project: Project) -> None:
    """With what it has, its users included; new nodes give the same answers."""
    several = region_of_three(
        "home", users=[{"name": "alice"}], buckets=[{"name": "photos", "force_destroy": True}]
    )
    alone = {**several, "nodes": [{**several["nodes"][0]}]}
    del alone["nodes"][0]["cluster_port"]
    project.declare({"regions": [alone]})
    project.run("up")
    before = project.regions()["home"]
    s3_client(before).put_object(Bucket="photos", Key="cat.jpg", Body=bytes(100_000))

    project.declare({"regions": [several]})
    preview = project.pulumi("preview").all
    project.run("up")
    again = project.run("up")

    after = project.regions()["home"]
    assert "home-home-2" in preview
    assert "test is already up" in again.out
    assert after["users"] == before["users"]
    for endpoint in after["endpoints"]:
        client = s3_client({**after, "endpoints": [endpoint]})
        assert client.get_object(Bucket="photos", Key="cat.jpg")["ContentLength"] == 100_000
        alice = s3_client({**after, "endpoints": [endpoint]}, after["users"]["alice"][0])
        assert alice.list_buckets()["Buckets"] == []


@pytest.mark.slow
def test_a_user_and_a_bucket_are_deleted_in_the_up_that_removes_the_first_node(project):
    users, buckets = [{"name": "alice"}, {"name": "bob"}], [{"name": "kept"}, {"name": "old"}]
    home = region_of_three("home", users=users, buckets=buckets)
    home["nodes"].append({**region_of_three("home")["nodes"][0], "name": "home-4"})
    project.declare({"regions": [home]})
    project.run("up")
    keys = project.regions()["home"]["users"]

    smaller = {**home, "nodes": home["nodes"][1:], "users": users[:1], "buckets": buckets[:1]}
    project.declare({"regions": [smaller]})
    project.run("up")

    outputs = project.regions()["home"]
    with pytest.raises(ClientError, match="InvalidAccessKeyId"):
        s3_client(outputs, *keys["bob"]).list_buckets()
    s3_client(outputs, *keys["alice"]).list_buckets()
    assert [bucket["Name"] for bucket in s3_client(outputs).list_buckets()["Buckets"]] == ["kept"]


def _healthy_status(project: Project) -> str:
    """The output of `status` once the new nodes have their replicas."""
    terminal = project.terminal()
    wait_until(
        lambda: "needs attention" not in terminal.type("make status || true").out,
        timeout_s=240,
        description="a healthy region",
    )
    return project.run("status").out


@pytest.mark.long
def test_a_region_grows_and_shrinks(project: Project) -> None:
    """From three nodes to five, and to four, while clients write; each node ends with nothing
    left.
    """
    home = region_of_three("home", buckets=[{"name": "photos", "force_destroy": True}])
    project.declare({"data": "delete", "regions": [home]})
    project.run("up")
    first = _clients(project)[0]
    for number in range(20):
        first.put_object(Bucket="photos", Key=f"before/{number}", Body=bytes(100_000))

    more = region_of_three("home")["nodes"][:2]
    home["nodes"] += [{**node, "name": f"home-{4 + place}"} for place, node in enumerate(more)]
    project.declare({"data": "delete", "regions": [home]})
    with _writing(_clients(project)) as written:
        project.run("up")
    assert _healthy_status(project).count("follower") == 4
    del home["nodes"][1]
    project.declare({"data": "delete", "regions": [home]})
    project.run("up")

    clients = _clients(project)
    assert len(clients) == 4
    assert len(written) > 5
    for client in clients:
        for key in ("before/7", *written[:: len(written) // 5]):
            assert client.head_object(Bucket="photos", Key=key)
    assert not project.node_directory("home", "home-2").exists()


@pytest.mark.long
def test_every_node_gives_the_same_answers(project: Project) -> None:
    """What is written at one is read at the others; declared users and buckets are everywhere."""
    users, buckets = [{"name": "alice"}], [{"name": "photos", "force_destroy": True}]
    project.declare({"regions": [region_of_three("home", users=users, buckets=buckets)]})
    project.run("up")
    first, *others = _clients(project)

    first.put_object(Bucket="photos", Key="cat.jpg", Body=b"miaow")

    for client in others:
        assert client.get_object(Bucket="photos", Key="cat.jpg")["Body"].read() == b"miaow"
    home = project.regions()["home"]
    for endpoint in home["endpoints"]:
        alice = s3_client({**home, "endpoints": [endpoint]}, home["users"]["alice"][0])
        assert alice.list_buckets()["Buckets"] == []
    status = _healthy_status(project)
    assert (status.count("leader"), status.count("follower")) == (1, 2)


@pytest.mark.slow
def test_a_region_goes_on_without_a_node_and_up_heals_it(project: Project) -> None:
    """The others serve, and say where; a node that lost its disk gets everything back."""
    home = region_of_three("home", buckets=[{"name": "photos", "force_destroy": True}])
    project.declare({"regions": [home]})
    project.run("up")
    clients = _clients(project)

    project.kill_node("home", "home-1")
    shutil.rmtree(project.node_directory("home", "home-1") / "data")
    _put(clients, "written-meanwhile", b"miaow")
    status = project.run("status", expect=1)
    credentials = project.run("credentials")
    home["buckets"].append({"name": "papers", "force_destroy": True})
    project.declare({"regions": [home]})
    healed = project.run("up")

    assert "dead" in status.out
    assert "unreachable" in status.out
    assert project.regions()["home"]["endpoints"][0] not in credentials.out
    assert "node home-home-1 changed (status)" in healed.err
    body = clients[0].get_object(Bucket="photos", Key="written-meanwhile")["Body"].read()
    assert body == b"miaow"
    names = [bucket["Name"] for bucket in clients[0].list_buckets()["Buckets"]]
    assert names == ["papers", "photos"]


@on_every_substrate
@pytest.mark.slow
def test_new_settings_interrupt_nobody(project: Project) -> None:
    """While nodes restart, each write succeeds at one of them, and stays."""
    home = region_of_three("home", buckets=[{"name": "photos", "force_destroy": True}])
    project.declare({"regions": [home]})
    project.run("up")
    before = [project.pid("home", name) for name in NAMES]

    home["settings"]["logging"] = {"level": "debug"}
    project.declare({"regions": [home]})
    with _writing(_clients(project)) as written:
        project.run("up")

    assert not any(psutil.pid_exists(pid) for pid in before)
    assert len(written) > 10
    for client in _clients(project):
        pages = client.get_paginator("list_objects_v2").paginate(Bucket="photos")
        keys = {item["Key"] for page in pages for item in page.get("Contents", [])}
        assert set(written) <= keys


@pytest.mark.long
def test_the_cluster_secret_is_changed_while_clients_write(project: Project) -> None:
    home = region_of_three("home", buckets=[{"name": "photos", "force_destroy": True}])
    secret = "fedcba9876543210" * 2

    def up(*secrets: str) -> str:
        home["settings"]["cluster"] = {"active_secrets": list(secrets)}
        project.declare({"data": "delete", "regions": [home]})
        if secret in secrets:
            setting = "rucket:topology.regions[0].settings.cluster.active_secrets"
            path = f"{setting}[{secrets.index(secret)}]"
            project.pulumi("config", "set", "--secret", "--path", path, secret)
        return project.run("up").all

    def await_state(state: str) -> None:
        config = project.node_directory("home", home["nodes"][0]["name"]) / "rucket.toml"
        command = "admin", "cluster-secret", "status", "-c", str(config)
        wait_until(
            lambda: f"\n{state}:" in run_rucket(*command).stdout, timeout_s=120, description=state
        )

    output = up("initial")
    with _writing(_clients(project)):
        output += up("initial", secret) + up(secret, "initial")
        await_state("removable")
        output += up(secret)
        await_state("complete")

    assert secret not in output


@pytest.mark.long
def test_peer_keys_are_rotated_while_clients_write(project: Project) -> None:
    """Those of nodes and of regions; a step that is left out stops `up` at the first node."""
    home = region_of_three("home", buckets=[{"name": "photos", "force_destroy": True}])
    away = region("away")
    for node in home["nodes"] + away["nodes"]:
        (node["geo_port"],) = free_ports(1)
    key = "fedcba9876543210" * 2

    def up(of_nodes: list[str], of_regions: list[str], expect: int = 0, **more: Any) -> str:
        home["settings"]["cluster"] = {"peer_keys": of_nodes}
        home["settings"]["geo"] = away["settings"]["geo"] = {"peer_keys": of_regions}
        project.declare({"replicate": True, "data": "delete", "regions": [home, away], **more})
        for number, section in ((0, "cluster"), (0, "geo"), (1, "geo")):
            keys = of_nodes if section == "cluster" else of_regions
            if key in keys:
                settings = f"rucket:topology.regions[{number}].settings"
                path = f"{settings}.{section}.peer_keys[{keys.index(key)}]"
                project.pulumi("config", "set", "--secret", "--path", path, key)
        return project.run("up", expect=expect).all

    said = [up(["none"], ["none"])]
    with _writing(_clients(project)) as written:
        said += [up(keys, keys) for keys in (["none", key], [key, "none"], [key])]
    in_away = project.s3("away")
    wait_until(
        lambda: in_away.list_objects_v2(Bucket="photos", Prefix=written[-1])["KeyCount"] > 0,
        timeout_s=60,
        description="the last object to reach the other region",
    )
    clients = _clients(project)
    refused = up(["none"], [key], start_timeout_s=15, expect=1)
    _put(clients, "afterwards", b"miaow")

    assert "peer key" in refused
    assert refused.count("was left unchanged") == 2
    state = project.state / "pulumi/state/.pulumi/stacks/rucket" / f"{STACK}.json"
    assert not any(key in text for text in (*said, refused, state.read_text()))


def _clients(project: Project) -> list[S3Client]:
    home = project.regions()["home"]
    return [s3_client({**home, "endpoints": [endpoint]}) for endpoint in home["endpoints"]]


def _put(clients: list[S3Client], key: str, body: bytes) -> None:
    """Write at the first node that takes it."""
    errors: list[Any] = []
    for client in clients:
        try:
            client.put_object(Bucket="photos", Key=key, Body=body)
        except (BotoCoreError, ClientError) as error:
            errors.append(error)
        else:
            return
    raise AssertionError(errors)


@contextmanager
def _writing(clients: list[S3Client]) -> Iterator[list[str]]:
    """Write one object after the other; the keys of those that were acknowledged."""
    written: list[str] = []
    failed: list[AssertionError] = []
    is_over = Event()

    def write() -> None:
        for number in count():
            if is_over.is_set():
                return
            try:
                _put(clients, f"{number}", b"miaow")
            except AssertionError as error:
                failed.append(error)
                return
            written.append(f"{number}")

    thread = Thread(target=write)
    thread.start()
    try:
        yield written
    finally:
        is_over.set()
        thread.join()
    assert failed == []
