"""A lost region returns to its stack from its backup, as the production guide describes."""

import os
import re
import shlex
import shutil
from functools import partial

import pytest
from botocore.exceptions import ClientError

from tests.deploy.project import STACK, region, region_of_three, s3_client
from tests.support.clients import client_of, code_of
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]
BODY = os.urandom(1 << 20)
RESTORING = {"RUCKET_LOST_REGIONS": "eu", "RUCKET_RESTORE_REGION": "eu"}
APP = {"name": "app", "iam": True, "policies": ["arn:aws:iam::aws:policy/AmazonS3FullAccess"]}


def restore(project, variables):
    message = project.run("up", expect=1, extra=variables).err
    assert "failed" not in message
    command = re.search(r"`rucket (restore .*?)`", message)
    assert command, message
    result = run_rucket(*shlex.split(command[1]))
    assert result.returncode == 0, result.stderr


def read(client, key):
    get = partial(client.get_object, Bucket="photos", Key=key)
    return wait_until(get, key, retry_on=(ClientError,))["Body"].read()


@pytest.mark.long
def test_a_restored_region_keeps_its_users_and_resumes_its_copies_and_backups(project):
    buckets = [{"name": "photos", "copies": {"regions": ["us"], "direction": "both"}}]
    backup = {"region": "us"}
    regions = [region("eu", buckets=buckets, users=[APP], backup=backup), region("us")]
    topology = {"regions": regions, "encryption": {"all_objects": True}}
    project.declare(topology)
    project.run("up")
    outputs = project.regions()
    eu, us = s3_client(outputs["eu"], *outputs["eu"]["users"]["app"]), s3_client(outputs["us"])
    writer = s3_client(outputs["us"], *outputs["us"]["users"]["rucket-backup-eu"])
    for bucket, key in (("photos", "eu/a"), ("rucket-backup-eu", "europe/a")):
        assert code_of(writer.put_object, Bucket=bucket, Key=key) == "AccessDenied"
    eu.put_object(Bucket="photos", Key="before", Body=BODY)
    read(us, "before")
    project.run("backup")
    us.put_object(Bucket="photos", Key="since", Body=BODY)
    read(eu, "since")
    project.kill_node("eu", "eu-1")
    shutil.rmtree(project.state / STACK / "eu")

    project.run("up", expect=1, extra=RESTORING)  # Repeating this step must lose no access key.
    restore(project, RESTORING)
    backup["prefix"] = "eu-2"
    project.declare(topology)
    project.run("up")
    settings = project.node_directory("us", "us-1") / "rucket.toml"
    examples = {"rucket ": ".venv/bin/rucket ", "BUCKET": f"photos -c {settings}"}
    terminal = project.terminal(examples=examples)
    terminal.type("rucket admin replication retry BUCKET --all")
    assert "eu-photos" in terminal.type("rucket admin replication status BUCKET").out

    eu.put_object(Bucket="photos", Key="after", Body=BODY)
    assert read(eu, "before") == read(eu, "since") == read(us, "after") == BODY
    project.run("backup")
    for client in (eu, us):
        assert len(client.list_object_versions(Bucket="photos")["Versions"]) == 3


@pytest.mark.long
def test_a_cluster_is_restored_next_to_a_surviving_region_without_the_state(project):
    backup = {"region": "us"}
    us = region("us", buckets=[{"name": "photos", "copies": {"regions": ["eu"]}}])
    regions = [region_of_three("eu", backup=backup), us]
    topology = {"regions": regions, "encryption": {"all_objects": True}, "start_timeout_s": 180}
    project.declare(topology)
    project.run("up")
    project.s3("eu").put_object(Bucket="photos", Key="before", Body=BODY)
    project.run("backup")
    for number in (1, 2, 3):
        project.kill_node("eu", f"eu-{number}")
    shutil.rmtree(project.state / STACK / "eu")
    shutil.rmtree(project.state / "pulumi")
    adopting = {"RUCKET_ADOPT_REGIONS": "us"}

    restore(project, RESTORING | adopting)
    backup["prefix"] = "eu-2"
    project.declare(topology)
    project.run("up", extra=adopting)

    outputs = project.regions()
    s3_client(outputs["us"]).put_object(Bucket="photos", Key="after", Body=BODY)
    assert [read(s3_client(outputs["eu"]), key) for key in ("before", "after")] == [BODY] * 2
    project.run("backup")


def test_the_saved_file_and_an_outside_backup_restore_an_erased_stack(project, tmp_path_factory):
    with RucketProcess(tmp_path_factory.mktemp("outside")) as outside:
        client_of(outside).create_bucket(Bucket="backups")
        key = {"access_key_id": ROOT.access_key, "secret_access_key": ROOT.secret_key}
        backup = {"url": outside.endpoint, "bucket": "backups", "credentials": key}
        eu = region("eu", buckets=[{"name": "photos"}], users=[APP], backup=backup)
        project.declare({"regions": [eu], "encryption": {"all_objects": True}, "data": "delete"})
        project.run("up")
        project.s3("eu").put_object(Bucket="photos", Key="before", Body=BODY)
        project.run("backup")
        assert "would erase the master keys" in project.run("down", expect=1).err
        assert read(project.s3("eu"), "before") == BODY
        file = project.directory / "saved.json"
        project.run("secrets", "--output", str(file))
        project.run("down")
        shutil.rmtree(project.state)

        restore(project, RESTORING | {"RUCKET_IMPORT_KEYS": str(file)})
        project.run("up")

        outputs = project.regions()["eu"]
        assert read(s3_client(outputs, *outputs["users"]["app"]), "before") == BODY
        assert "Choose another directory or prefix" in project.run("backup", expect=1).err
