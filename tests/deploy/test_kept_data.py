"""`down` keeps the data after a part of the deployment or of the project was lost."""

import json
import shutil

import pytest

from rucket_platform.provider.erasure import CONSENT
from tests.deploy.project import Project, region, region_of_three, s3_client

pytestmark = pytest.mark.slow


def test_down_keeps_buckets_and_keys_after_the_first_node_was_lost(project: Project) -> None:
    contents = {"buckets": [{"name": "photos", "force_destroy": True}], "users": [{"name": "ann"}]}
    project.declare({"data": "keep", "regions": [region_of_three("eu", **contents)]})
    project.run("up")
    users = project.regions()["eu"]["users"]
    project.s3("eu").put_object(Bucket="photos", Key="a", Body=b"kept")
    project.kill_node("eu", "eu-1")
    shutil.rmtree(project.node_directory("eu", "eu-1"))

    assert "Erased" not in project.run("down").all

    project.run("up")
    assert project.regions()["eu"]["users"] == users
    assert project.s3("eu").get_object(Bucket="photos", Key="a")["Body"].read() == b"kept"


def test_a_partial_destroy_keeps_buckets_and_keys(project):
    contents = {"buckets": [{"name": "photos", "force_destroy": True}], "users": [{"name": "ann"}]}
    regions = [region_of_three("eu", **contents), region("us", **contents)]
    project.declare({"data": "keep", "regions": regions})
    project.run("up")
    before = project.regions()
    for name in before:
        project.s3(name).put_object(Bucket="photos", Key="a", Body=b"kept")
    for resource in json.loads(project.pulumi("stack", "export").out)["deployment"]["resources"]:
        if resource["type"] == "rucket:platform:Credentials":
            project.pulumi("state", "protect", "--yes", resource["urn"])

    project.terminal().type(
        'eval "$(make -s env)"; cd infra; pulumi destroy --yes --skip-preview --exclude-protected'
    )

    assert project.processes() == []
    project.run("up")
    for name, outputs in project.regions().items():
        assert outputs["users"] == before[name]["users"]
        assert project.s3(name).get_object(Bucket="photos", Key="a")["Body"].read() == b"kept"


@pytest.mark.parametrize("is_dead", [False, True])
def test_a_cluster_that_is_given_up_and_replaced_keeps_its_objects(project, is_dead):
    contents = {"buckets": [{"name": "photos", "force_destroy": True}], "users": [{"name": "ann"}]}
    old, new, lost = region_of_three("eu", **contents), region("eu"), {"RUCKET_LOST_REGIONS": "eu"}
    new["nodes"][0]["name"] = "new"
    project.declare({"data": "keep", "regions": [old]})
    project.run("up")
    project.s3("eu").put_object(Bucket="photos", Key="a", Body=b"kept")
    for node in old["nodes"] if is_dead else ():
        project.kill_node("eu", node["name"])

    project.declare({"data": "keep", "regions": [new]})
    project.run("up", extra=lost)

    assert project.s3("eu").list_buckets()["Buckets"] == []
    project.run("down")
    shutil.rmtree(project.node_directory("eu", "new"))
    project.declare({"data": "keep", "regions": [old]})
    project.run("up", extra=lost)
    assert project.s3("eu").get_object(Bucket="photos", Key="a")["Body"].read() == b"kept"


def test_an_up_that_finishes_a_replacement_deletes_nothing_on_the_old_nodes(project):
    contents = {"buckets": [{"name": "photos", "force_destroy": True}], "users": [{"name": "ann"}]}
    old, new = region_of_three("eu", **contents), region("eu")
    new["nodes"][0]["name"] = "new"
    project.declare({"data": "keep", "regions": [old]})
    project.run("up")
    outputs = project.regions()["eu"]
    root, ann = s3_client(outputs), s3_client(outputs, *outputs["users"]["ann"])
    root.put_object(Bucket="photos", Key="a", Body=b"kept")
    project.declare({"data": "keep", "regions": [new]})
    project.run("up", expect=1, extra={"RUCKET_LOST_REGIONS": "eu", "RUCKET_RESTORE_REGION": "eu"})

    refused = project.run("up", expect=1)

    assert "RUCKET_LOST_REGIONS=eu" in refused.err
    assert root.get_object(Bucket="photos", Key="a")["Body"].read() == b"kept"
    ann.list_buckets()
    project.run("up", extra={"RUCKET_LOST_REGIONS": "eu"})
    assert project.s3("eu").list_buckets()["Buckets"] == []


def test_a_destroy_without_consent_erases_nothing(project: Project) -> None:
    project.declare({"data": "delete", "regions": [region("eu")]})
    project.run("up")
    project.pulumi("preview", "--expect-no-changes")

    kept = project.pulumi("destroy", "--yes", "--skip-preview", extra={CONSENT: ""})

    assert "Kept the data of node eu-1" in kept.all
    project.run("up")
    erased = project.terminal({CONSENT: ""}).type(
        'eval "$(make -s env)"; cd infra; RUCKET_CONFIRM_ERASE=yes pulumi destroy --yes'
    )
    assert "Erased the data of node eu-1" in erased.all


def test_a_destroy_leaves_protected_contents_and_their_node_running(project: Project) -> None:
    project.declare({"data": "delete", "regions": [region("eu", buckets=[{"name": "photos"}])]})
    project.run("up")
    terminal = project.terminal()
    terminal.type('eval "$(make -s env)"; cd infra')
    state = json.loads(terminal.type("pulumi stack export").out)["deployment"]
    (urn,) = (each["urn"] for each in state["resources"] if each["type"].endswith(":Contents"))
    terminal.type(f"pulumi state protect --yes '{urn}'")

    assert "protected" in project.run("down", "--yes", expect=1).err

    project.s3("eu").head_bucket(Bucket="photos")
