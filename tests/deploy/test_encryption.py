"""A generated master key survives every change to the stack and its state."""

import json
import shutil

import pytest
from botocore.exceptions import ClientError

from rucket_platform.rehearse.__main__ import main as rehearse
from tests.deploy.long_runs import on_every_substrate_in_long_runs
from tests.deploy.project import STACK, region, region_of_three, s3_client
from tests.support.polling import wait_until
from tests.support.server import free_ports

pytestmark = pytest.mark.slow


@on_every_substrate_in_long_runs
def test_encrypted_objects_outlive_a_rotation_a_removed_field_and_a_lost_state(project):
    plain = {"regions": [region("eu", buckets=[{"name": "photos"}])]}
    project.declare(plain | {"encryption": {}})
    assert "have not been saved" in project.run("up").out
    client, file = project.s3("eu"), project.directory / "saved.json"
    client.put_object(Bucket="photos", Key="a", Body=b"kept", ServerSideEncryption="AES256")
    project.run("secrets", "--output", str(file))
    saved = json.loads(file.read_text())["regions"]["eu"]["settings"]["storage.encryption"]

    rotated = plain | {"encryption": {"key_version": 2}}
    project.declare(rotated)
    assert "have changed since you saved them" in project.run("up").out
    keys = project.settings("eu", "eu-1")["storage"]["encryption"]
    assert keys["previous_keys"] == [saved["master_key"]]
    assert "Nothing was written" in project.run("secrets", "--output", str(file), expect=1).err
    files = [
        *(project.state / "pulumi/state").rglob("*.json"),
        project.state / STACK / "engine.log",
    ]
    recorded = "".join(path.read_text() for path in files)
    assert keys["master_key"] not in recorded
    assert saved["master_key"] not in recorded

    project.run("down")
    shutil.rmtree(project.state / "pulumi")
    project.declare(plain)
    adopting = {"RUCKET_ADOPT_REGIONS": "eu"}
    assert "Add `encryption: {key_version: 2}`" in project.run("up", expect=1, extra=adopting).err
    project.declare(rotated | {"data": "delete"})
    project.run("up", extra=adopting)

    assert project.settings("eu", "eu-1")["storage"]["encryption"] == keys
    assert client.get_object(Bucket="photos", Key="a")["Body"].read() == b"kept"
    project.run("down")
    assert list(project.state.rglob("master-keys.json")) == []


@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("mode", ["cluster", "parity", "regions"])
def test_a_running_deployment_gains_encryption_and_rotates_its_key(project, mode):
    eu = (region_of_three if mode == "cluster" else region)("eu", buckets=[{"name": "photos"}])
    topology = {"regions": [eu], "start_timeout_s": 180}
    if mode == "parity":
        eu["settings"]["storage"] = {"assume_separate_disks": True}
        eu["nodes"][0] |= {"parity": True, "devices": [{"path": f"disk-{n}"} for n in (1, 2, 3)]}
    if mode == "regions":
        topology |= {"regions": [eu, region("us")], "replicate": True}
        for one, port in zip(topology["regions"], free_ports(2), strict=True):
            one["nodes"][0]["geo_port"] = port
    eu["settings"]["backup"] = {"target": str(project.directory / "backups")}
    project.declare(topology)
    project.run("up")
    clients = [s3_client(outputs) for outputs in project.regions().values()]

    for version in (1, 2):
        project.declare(topology | {"encryption": {"key_version": version}})
        project.run("up")
        name = {"Bucket": "photos", "Key": str(version)}
        clients[0].put_object(**name, Body=b"kept", ServerSideEncryption="AES256")

    def read_all():
        return [clients[-1].get_object(Bucket="photos", Key=key)["Body"].read() for key in "12"]

    assert wait_until(read_all, "both objects", retry_on=(ClientError,)) == [b"kept"] * 2
    file = project.directory / "saved.json"
    project.run("secrets", "--output", str(file))
    project.run("backup")
    assert rehearse([str(file), "--strict", "--scratch-dir", str(project.directory)]) == 0
