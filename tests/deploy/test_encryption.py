"""A generated master key survives every change to the stack and its state."""

import json
import shutil

import pytest

from tests.deploy.long_runs import on_every_substrate_in_long_runs
from tests.deploy.project import STACK, region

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
