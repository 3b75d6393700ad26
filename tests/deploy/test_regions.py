"""Regions that replicate, with the real engine, server and endpoint."""

import json
import os
import re
import shutil
import subprocess
from typing import Any

import pytest
import yaml
from botocore.exceptions import ClientError
from mypy_boto3_s3 import S3Client

from rucket_platform.clients.health import Health, probe
from rucket_platform.wait import wait_until
from tests.deploy.project import (
    LOOPBACK,
    STACK,
    Project,
    create_bucket,
    on_every_substrate,
    region,
    region_of_three,
    s3_client,
)
from tests.support.paths import REPOSITORY
from tests.support.server import free_ports

WAIT_S_MAX = 120.0


@on_every_substrate
@pytest.mark.slow
def test_regions_hold_the_same_come_and_go(project: Project) -> None:
    """They share keys, objects and one endpoint; a new one is filled, one leaves with nothing lost,
    and one that died is given up.
    """
    (port,) = free_ports(1)
    together = {"replicate": True, "endpoint": {"port": port}, "data": "delete"}
    declared = {"buckets": [{"name": "photos"}], "users": [{"name": "alice"}]}
    eu, us = _replicating("eu", **declared), _replicating("us", **declared)
    ap = _replicating("ap")
    project.declare({**together, "regions": [eu, us]})
    up = project.run("up")
    outputs = project.regions()
    in_eu, in_us = s3_client(outputs["eu"]), s3_client(outputs["us"])
    in_eu.put_object(Bucket="photos", Key="cat.jpg", Body=b"miaow")

    assert _arrived(in_us, "cat.jpg") == b"miaow"
    assert "regions eu and us replicate to each other" in up.out
    assert outputs["eu"]["secret_access_key"] == outputs["us"]["secret_access_key"]
    assert project.run("status").out.count("following") == 2
    secret = project.settings("eu", "eu-1")["geo"]["secret"]
    state = project.state / "pulumi/state/.pulumi/stacks/rucket" / f"{STACK}.json"
    command_lines = [" ".join(process.cmdline()) for process in project.processes()]
    assert not any(secret in text for text in (up.all, state.read_text(), *command_lines))

    project.declare({**together, "regions": [eu, us, ap]})
    project.run("up")
    at = f"http://{LOOPBACK}:{ap['nodes'][0]['port']}"
    in_ap = s3_client({**outputs["us"], "endpoints": [at]})
    assert _arrived(in_ap, "cat.jpg") == b"miaow"

    project.kill_node("us", "us-1")
    for number in range(50):
        in_eu.put_object(Bucket="photos", Key=f"last/{number}", Body=bytes(100_000))
    separate = {key: value for key, value in ap["nodes"][0].items() if key != "geo_port"}
    project.declare({"data": "delete", "regions": [{**ap, "nodes": [separate]}]})
    assert "leave `replicate: true`" in project.pulumi("preview", expect=1).all
    project.declare({**together, "regions": [ap], **declared})
    project.terminal().type("RUCKET_LOST_REGIONS=us make up")
    anywhere = s3_client({**outputs["us"], "endpoints": [f"http://{LOOPBACK}:{port}"]})

    assert anywhere.list_objects_v2(Bucket="photos", Prefix="last/")["KeyCount"] == 50
    assert not project.node_directory("eu", "eu-1").exists()
    project.run("down")
    assert project.processes() == []


@pytest.mark.slow
def test_an_operator_moves_the_clients_of_the_endpoint(project: Project) -> None:
    (port,) = free_ports(1)
    regions = [_replicating("eu", buckets=[{"name": "photos"}]), _replicating("us")]
    project.declare({"replicate": True, "endpoint": {"port": port}, "regions": regions})
    project.run("up")
    outputs = project.regions()
    anywhere = s3_client({**outputs["eu"], "endpoints": [f"http://{LOOPBACK}:{port}"]})
    anywhere.put_object(Bucket="photos", Key="cat.jpg", Body=b"miaow")

    pinned = project.terminal().type("make pin REGION=us").out

    assert "The region has all of their writes" in pinned
    assert "clients use region us (pinned to us)" in project.run("status").out
    assert "Choose from: eu, us" in project.run("pin", "--region", "ap", expect=1).err
    project.kill_node("eu", "eu-1")
    assert anywhere.get_object(Bucket="photos", Key="cat.jpg")["Body"].read() == b"miaow"
    refused = project.run("pin", "--region", "eu", expect=1).err
    assert "region eu is not ready. Its clients still use region us" in refused
    assert "is not pinned" in project.run("unpin").out
    assert "waiting to move them: region eu is not ready" in project.run("status", expect=1).out
    project.run("up")
    wait_until(
        lambda: "clients use region eu" in project.terminal().type("make status || true").out,
        timeout_s=WAIT_S_MAX,
        description="the failback",
    )


@pytest.mark.slow
def test_one_command_lets_a_stack_work_without_a_region_until_it_returns(project):
    regions = [_replicating("eu", buckets=[{"name": "photos"}]), _replicating("us")]
    project.declare({"replicate": True, "regions": regions})
    project.run("up")
    versioning = {"Bucket": "photos", "VersioningConfiguration": {"Status": "Enabled"}}
    assert "eu still serves clients" in project.run("away", "eu", "--yes", expect=1).err
    project.kill_node("eu", "eu-1")
    assert "homes that would move to us: 1" in project.run("away", "eu", expect=1).out

    declared = project.terminal().type("make away REGION=eu ARGS=--yes").out

    assert "homes moved to us: 1" in declared
    stack = f"--stack {STACK}"
    project.terminal().type(f".venv/bin/rucketctl away eu --cancel {stack}")
    with pytest.raises(ClientError, match="ServiceUnavailable"):
        project.s3("us").put_bucket_versioning(**versioning)
    project.terminal().type(f".venv/bin/rucketctl away eu --yes {stack}")
    project.s3("us").put_bucket_versioning(**versioning)
    project.s3("us").put_object(Bucket="photos", Key="lock", Body=b"", IfNoneMatch="*")
    project.run("up")
    assert project.s3("eu").head_object(Bucket="photos", Key="lock")["VersionId"]


@pytest.mark.slow
def test_a_bucket_changes_in_the_same_up_that_adds_or_gives_up_a_region(project):
    def declare(versioning, *others):
        eu = {**first, "buckets": [{"name": "photos", "versioning": versioning}]}
        project.declare({"replicate": True, "data": "delete", "regions": [eu, *others]})

    first, us, ap = _replicating("eu"), _replicating("us"), _replicating("ap")
    declare("Enabled", us)
    project.run("up")

    declare("Suspended", us, ap)
    project.run("up")
    assert project.s3("ap").get_bucket_versioning(Bucket="photos")["Status"] == "Suspended"

    project.kill_node("us", "us-1")
    declare("Enabled", ap)
    project.run("up", extra={"RUCKET_LOST_REGIONS": "us"})
    assert project.s3("ap").get_bucket_versioning(Bucket="photos")["Status"] == "Enabled"


@pytest.mark.slow
def test_the_lines_of_a_refusal_keep_what_a_removed_region_declared(project):
    shared = {"name": "shared"}
    eu = _replicating("eu", buckets=[{"name": "photos"}], users=[{"name": "alice"}, shared])
    us = _replicating("us", users=[{"name": "bob"}, shared])
    project.declare({"replicate": True, "regions": [eu, us]})
    project.run("up")
    outputs = project.regions()
    alice, bob, both = (
        s3_client(outputs["us"], *outputs[name]["users"][user])
        for name, user in (("eu", "alice"), ("us", "bob"), ("us", "shared"))
    )
    bob.list_buckets()

    project.declare({"replicate": True, "regions": [{**us, "users": [shared]}]})
    refusal = project.run("up", expect=1).err
    bob.list_buckets()
    kept = {"buckets": [], "users": []}
    for field, line in re.findall(r"^ +(buckets|users):\n +- (.*)$", refusal, re.MULTILINE):
        kept[field].append(json.loads(line))
    project.declare({"replicate": True, "regions": [{**us, **kept}]})
    preview, _ = project.run("preview"), project.run("up")

    assert re.findall(r"- delete user (\w+) in region us", preview.err) == ["bob", "shared"]
    s3_client(outputs["us"]).head_bucket(Bucket="photos")
    alice.list_buckets()
    for revoked in (bob, both):
        with pytest.raises(ClientError, match="InvalidAccessKeyId"):
            revoked.list_buckets()


@pytest.mark.slow
def test_regions_that_had_data_go_on_until_they_join(project: Project) -> None:
    """Told to replicate, they keep objects and keys; joined by the command that `up` prints, they
    hold the same.
    """
    declared = [region("eu"), region("us")]
    project.declare({"regions": declared})
    project.run("up")
    before = project.regions()
    clients = {name: s3_client(found) for name, found in before.items()}
    for name, client in clients.items():
        create_bucket(client, "photos")
        client.put_object(Bucket="photos", Key=name, Body=name.encode())

    for one in declared:
        (one["nodes"][0]["geo_port"],) = free_ports(1)
    project.declare({"replicate": True, "regions": declared})
    taken_over = project.run("up")
    after = project.regions()

    assert after == before
    assert taken_over.out.count(".venv/bin/rucket geo join") == 2
    for name, client in clients.items():
        assert [item["Key"] for item in client.list_objects_v2(Bucket="photos")["Contents"]] == [
            name
        ]

    for found in before.values():
        _join(project, found)
    assert _arrived(clients["us"], "eu") == b"eu"
    assert _arrived(clients["eu"], "us") == b"us"


@pytest.mark.slow
def test_up_returns_only_when_an_emptied_region_has_caught_up(project):
    slow = {"geo": {"max_bytes_per_s": 500_000}}
    declared = [_replicating("eu", buckets=[{"name": "photos"}], settings=slow), _replicating("us")]
    project.declare({"replicate": True, "regions": declared})
    project.run("up")
    body = os.urandom(1_000_000)
    for number in range(4):
        project.s3("us").put_object(Bucket="photos", Key=str(number), Body=body)
    _arrived(project.s3("eu"), "3")
    project.kill_node("us", "us-1")
    shutil.rmtree(project.state / STACK / "us")

    project.run("up", extra={"RUCKET_LOST_REGIONS": "us"})

    assert probe(project.regions()["us"]["endpoints"][0], timeout_s=5) is Health.READY
    assert project.s3("us").get_object(Bucket="photos", Key="3")["Body"].read() == body
    assert "is up to date" in project.run("preview").out


@pytest.mark.slow
def test_a_first_deployment_does_not_wait_for_the_link_between_its_regions(project):
    declared = [_replicating(name, buckets=[{"name": name * 2}]) for name in ("eu", "us")]
    for each in declared:  # Different keys keep the regions from reaching each other.
        each["settings"]["geo"] = {"peer_keys": [each["name"] * 32]}
    project.declare({"replicate": True, "regions": declared})

    project.run("up")

    for name in ("eu", "us"):
        assert [it["Name"] for it in project.s3(name).list_buckets()["Buckets"]] == [name * 2]


@pytest.mark.slow
def test_a_region_beside_a_store_that_has_not_joined_gets_its_buckets_after_the_join(project):
    declared = [region("eu")]
    project.declare({"regions": declared})
    project.run("up")
    create_bucket(project.s3("eu"), "photos")
    project.s3("eu").put_object(Bucket="photos", Key="eu", Body=b"eu")
    original = project.regions()["eu"]
    (declared[0]["nodes"][0]["geo_port"],) = free_ports(1)
    declared.append(_replicating("us", buckets=[{"name": "logs"}]))
    project.declare({"replicate": True, "regions": declared})

    assert "rucket geo join" in project.run("up", expect=1).err

    _join(project, original)
    project.run("up")
    assert project.s3("us").get_object(Bucket="photos", Key="eu")["Body"].read() == b"eu"


@pytest.mark.slow
def test_the_regions_template_deploys_two_clusters_that_replicate(project: Project) -> None:
    template = yaml.safe_load((REPOSITORY / "infra/Pulumi.regions.yaml").read_text())
    topology = template["config"]["rucket:topology"]
    (topology["endpoint"]["port"],) = free_ports(1)
    for declared in topology["regions"]:
        with_free_ports = region_of_three(declared["name"])["nodes"]
        for node, ports in zip(declared["nodes"], with_free_ports, strict=True):
            node.update(ports)
            node["geo_port"], node["console_port"] = free_ports(2)
    project.declare(topology)

    project.run("up")

    outputs = project.regions()
    in_eu, in_us = s3_client(outputs["eu"]), s3_client(outputs["us"])
    in_eu.put_object(Bucket="photos", Key="eu", Body=b"from eu")
    assert _arrived(in_us, "eu") == b"from eu"
    in_us.put_object(Bucket="photos", Key="us", Body=b"from us")
    assert _arrived(in_eu, "us") == b"from us"
    assert "is up to date" in project.run("preview").out


def _replicating(name: str, **more: Any) -> dict[str, Any]:
    declared = region(name, **more)
    (declared["nodes"][0]["geo_port"],) = free_ports(1)
    return declared


def _join(project: Project, found: dict[str, Any]) -> None:
    """Run `rucket geo join` as its region's root."""
    keys = {
        "AWS_ACCESS_KEY_ID": found["access_key_id"],
        "AWS_SECRET_ACCESS_KEY": found["secret_access_key"],
    }
    rucket = project.environment()["RUCKET_SERVER"]
    command = [rucket, "geo", "join", "--yes", "-e", found["endpoints"][0]]
    subprocess.run(command, env={**os.environ, **keys}, check=True, capture_output=True)


def _arrived(client: S3Client, key: str) -> bytes:
    """An object's body, as soon as the client's region has it."""

    def is_there() -> bool:
        try:
            client.head_object(Bucket="photos", Key=key)
        except ClientError:
            return False
        return True

    wait_until(is_there, timeout_s=WAIT_S_MAX, description=f"{key} to arrive")
    return client.get_object(Bucket="photos", Key=key)["Body"].read()
