"""Pulumi's options keep a region's contents, and nothing is erased without consent in that run."""

import json
import shutil

import pytest

from rucket_platform.provider.erasure import CONSENT
from tests.deploy.project import region, released_code, s3_client
from tests.deploy.resource_options import set_option
from tests.support.server import free_ports

_UP = ("up", "--yes", "--skip-preview")
_NO_CONSENT = {CONSENT: ""}
_PHOTOS = {"name": "photos", "force_destroy": True}


def _resources(project):
    return json.loads(project.pulumi("stack", "export").out)["deployment"]["resources"]


def _urn(project, suffix):
    (urn,) = (each["urn"] for each in _resources(project) if each["urn"].endswith(suffix))
    return urn


def _buckets(s3):
    return {each["Name"] for each in s3.list_buckets()["Buckets"]}


def _deploy(project, **fields):
    eu = region("eu")
    project.declare(
        {"regions": [eu | {"buckets": [_PHOTOS], "users": [{"name": "ann"}]}], **fields}
    )
    project.run("up")
    outputs = project.regions()["eu"]
    s3_client(outputs).put_object(Bucket="photos", Key="a", Body=b"kept")
    project.declare({"regions": [eu], **fields})
    return s3_client(outputs), s3_client(outputs, *outputs["users"]["ann"])


@pytest.mark.long
def test_an_erasure_needs_consent_in_the_same_run(project):
    root, ann = _deploy(project, data="delete")
    data = project.node_directory("eu", "eu-1") / "data"

    refused = project.run("up", expect=1, extra=_NO_CONSENT)

    assert "would erase bucket photos in region eu (1 versions, 4 bytes)" in refused.err
    assert _buckets(root) == {"photos"}
    ann.list_buckets()
    assert "Kept the data of node eu-1" in project.run("down", extra=_NO_CONSENT).err
    assert data.exists()
    assert "Erased all objects in bucket photos" in project.run("up", "-y", extra=_NO_CONSENT).err
    project.run("down", "--yes", extra=_NO_CONSENT)
    assert not data.exists()


@pytest.mark.slow
def test_protected_contents_lose_nothing(project):
    root, ann = _deploy(project)
    project.pulumi("state", "protect", "--yes", _urn(project, "Contents::eu"))

    for command in ("preview", "up"):
        assert "photos in region eu is protected" in project.run(command, expect=1).err
    assert "photos in region eu is protected" in project.pulumi(*_UP, expect=1).all

    project.pulumi("state", "unprotect", "--yes", "--all")
    set_option(project, "protect=True", "Deployment")
    assert "photos in region eu is protected" in project.pulumi(*_UP, expect=1).all
    assert _buckets(root) == {"photos"}
    ann.list_buckets()


@pytest.mark.slow
def test_a_run_that_leaves_the_contents_out_removes_nothing(project):
    root, ann = _deploy(project)
    urn, refusal = _urn(project, "Contents::eu"), "leaves out changes to the contents of region eu"

    assert refusal in project.pulumi(*_UP, "--exclude", urn, expect=1).all
    assert refusal in project.pulumi(*_UP, expect=1, extra={"PULUMI_OPTION_EXCLUDE": urn}).all
    project.pulumi(*_UP, "--target", _urn(project, "Node::eu-eu-1"))
    set_option(project, "ignore_changes=['items']")
    assert refusal in project.pulumi(*_UP, expect=1).all
    project.pulumi("state", "delete", "--yes", "--target-dependents", urn)
    assert "state has lost the contents of region eu" in project.pulumi(*_UP, expect=1).all

    assert _buckets(root) == {"photos"}
    ann.list_buckets()


@pytest.mark.slow
def test_retained_contents_leave_the_stack_and_stay_on_the_servers(project):
    set_option(project, "retain_on_delete=True")
    root, ann = _deploy(project, data="delete")

    assert "have `retain_on_delete`" in project.run("down", "--yes", expect=1).err
    assert "Bucket photos in region eu stays on the servers" in project.run("up").err
    set_option(project, "")
    project.run("up")

    assert _buckets(root) == {"photos"}
    ann.list_buckets()


@pytest.mark.slow
def test_an_option_that_pulumi_has_not_saved_keeps_a_user_and_its_key(project):
    eu = region("eu")
    iam_user = {"regions": [eu | {"users": [{"name": "app", "iam": True}]}]}
    project.declare(iam_user)
    project.run("up")
    before = project.regions()["eu"]
    set_option(project, "protect=True")
    project.declare({"regions": [eu | {"users": [{"name": "app"}]}]})

    unsaved = {"PULUMI_SKIP_CHECKPOINTS": "true", "PULUMI_EXPERIMENTAL": "true"}
    assert "has not saved the state" in project.pulumi(*_UP, expect=1, extra=unsaved).all
    set_option(project, "")
    project.pulumi("state", "unprotect", "--yes", "--all")
    project.declare(iam_user)
    assert "delete user app in region eu" in project.run("up").err

    assert project.regions()["eu"] == before


@pytest.mark.slow
def test_an_update_with_a_target_removes_no_region(project):
    root, _ = _deploy(project)
    project.declare({"regions": [region("us")]})

    node = _urn(project, "Node::eu-eu-1")
    project.pulumi(*_UP, "--target", node, "--target-dependents")
    project.pulumi(*_UP, "--target", "**::eu*", expect=None)

    assert _buckets(root) == {"photos"}


@pytest.mark.slow
def test_an_update_refuses_a_program_that_has_lost_its_deployment(project):
    root, _ = _deploy(project, data="delete")
    (project.infra / "__main__.py").write_text("")
    before = {each["urn"] for each in _resources(project)} - {_urn(project, "deletion-marker")}

    for _ in range(2):
        assert "no longer declares the deployment" in project.pulumi(*_UP, expect=1).all

    assert {each["urn"] for each in _resources(project)} == before
    assert _buckets(root) == {"photos"}
    project.pulumi(*_UP, extra={"RUCKET_LOST_REGIONS": "eu"})
    assert not project.processes()


@pytest.mark.slow
def test_a_destroy_without_consent_loses_no_data_and_no_key(project):
    eu = region("eu", buckets=[_PHOTOS], users=[{"name": "ann"}, {"name": "app", "iam": True}])
    project.declare({"data": "delete", "encryption": {}, "regions": [eu]})
    project.run("up")
    before = project.regions()["eu"]
    root, destroy = s3_client(before), ("destroy", "--yes", "--skip-preview")
    root.put_object(Bucket="photos", Key="a", Body=b"kept", ServerSideEncryption="AES256")

    text = project.pulumi(*destroy, "--run-program", extra=_NO_CONSENT).all

    assert "Kept the data of node eu-1" in text
    project.run("up", extra=_NO_CONSENT)
    assert project.regions()["eu"] == before
    assert root.get_object(Bucket="photos", Key="a")["Body"].read() == b"kept"

    # The state is then the only record of the master key.
    project.kill_node("eu", "eu-1")
    shutil.rmtree(project.node_directory("eu", "eu-1"))
    text = project.pulumi(*destroy, expect=1, extra=_NO_CONSENT).all
    assert "the keys stay in the stack's state" in text
    project.run("down", extra=_NO_CONSENT)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_the_conversion_keeps_the_keys_and_the_options_of_each_bucket(project):
    release, eu = released_code(project.directory / "old", "8492525"), region("eu")
    names = ("protected", "retained", "plain")
    eu["users"] = [{"name": "ann"}, {"name": "app", "iam": True}]

    def declare(*buckets):
        declared = [{"name": name, "force_destroy": True} for name in buckets]
        project.declare({"data": "delete", "regions": [eu | {"buckets": declared}]})

    declare(*names)
    set_option(project, "retain_on_delete=True", "Bucket", "eu-retained")
    project.run("up", extra=release)
    project.pulumi("state", "protect", "--yes", _urn(project, "Bucket::eu-protected"))
    before = project.regions()["eu"]
    root = s3_client(before)
    for name in names:
        root.put_object(Bucket=name, Key="a", Body=b"kept")
    # The state is then the only record of the secret keys.
    (project.node_directory("eu", "eu-1") / "access-keys.json").write_text("{}")

    assert "plain `pulumi` cannot convert" in project.pulumi(*_UP, expect=1).all
    declare("protected", "retained")
    assert "replaced" not in project.run("up").err

    assert project.regions()["eu"] == before
    assert _buckets(root) == {"protected", "retained"}
    assert not [each for each in _resources(project) if each["type"].endswith(":Bucket")]
    project.pulumi("preview", "--expect-no-changes")
    assert "RUCKET_UNPROTECT=protected" in project.run("down", expect=1).err
    project.run("down", "--unprotect", "protected", extra=_NO_CONSENT)
    project.run("up")
    declare()
    assert "RUCKET_UNPROTECT=protected" in project.run("up", expect=1).err
    project.run("up", "--unprotect", "protected")
    assert _buckets(root) == {"retained"}


@pytest.mark.slow
@pytest.mark.parametrize("option", ["--exclude", "--replace"])
def test_a_run_that_skips_the_handover_removes_no_region(project, option):
    eu, us = region("eu", buckets=[{"name": "photos"}]), region("us")
    for each, port in zip((eu, us), free_ports(2), strict=True):
        each["nodes"][0]["geo_port"] = port
    both = {"replicate": True, "data": "delete", "regions": [eu, us]}
    project.declare(both)
    project.run("up")
    only_in_us = project.s3("us")
    project.kill_node("eu", "eu-1")
    only_in_us.put_object(Bucket="photos", Key="a", Body=b"kept")
    project.kill_node("us", "us-1")
    project.declare(both | {"regions": [eu]})

    skipping = project.pulumi(*_UP, option, _urn(project, "-replication"), expect=1)

    assert "has not handed over its data" in skipping.all
    project.run("up", expect=1)
    project.declare(both)
    project.run("up")
    project.declare(both | {"regions": [eu]})
    project.run("up")
    assert not project.node_directory("us", "us-1").exists()
    assert project.s3("eu").get_object(Bucket="photos", Key="a")["Body"].read() == b"kept"


@pytest.mark.slow
def test_a_region_does_not_return_while_its_earlier_handover_counts(project):
    eu, us = region("eu", buckets=[{"name": "photos"}]), region("us")
    for each, port in zip((eu, us), free_ports(2), strict=True):
        each["nodes"][0]["geo_port"] = port
    both = {"replicate": True, "data": "delete", "regions": [eu, us]}
    for stack in (both, both | {"regions": [eu]}):
        project.declare(stack)
        project.run("up")
    project.declare(both)

    skipping = project.pulumi(*_UP, "--exclude", _urn(project, "-replication"), expect=1)

    assert "Region us was not added" in skipping.all
    assert not project.node_directory("us", "us-1").exists()
    project.run("up")
    assert _buckets(project.s3("us")) == {"photos"}
