"""`down` keeps the data after a part of the deployment or of the project was lost."""

import json
import shutil

import pytest

from tests.deploy.project import STACK, Project, region, region_of_three, s3_client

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


def test_nothing_is_erased_without_the_stack_file(project: Project) -> None:
    topology = {"data": "delete", "regions": [region("eu")]}
    project.declare(topology)
    project.run("up")
    project.pulumi("preview", "--expect-no-changes")
    file, refusal = project.infra / f"Pulumi.{STACK}.yaml", "deployed from a stack file"

    file.write_text("")
    assert refusal in project.run("down", expect=1).err
    file.unlink()
    assert refusal in project.pulumi("destroy", "--yes", "--skip-preview", expect=1).all

    project.declare(topology)
    assert "Erased the data of node eu-1" in project.run("down").all


def test_a_protected_or_excluded_bucket_is_not_erased(project):
    eu = region("eu")
    project.declare({"regions": [eu | {"buckets": [{"name": "photos", "force_destroy": True}]}]})
    project.run("up")
    s3 = project.s3("eu")
    s3.put_object(Bucket="photos", Key="a", Body=b"kept")
    resources = json.loads(project.pulumi("stack", "export").out)["deployment"]["resources"]
    (urn,) = (each["urn"] for each in resources if each["type"] == "rucket:platform:Bucket")
    project.pulumi("state", "protect", "--yes", urn)
    project.declare({"regions": [eu]})

    assert "protected" in project.run("up", expect=1).all
    assert s3.get_object(Bucket="photos", Key="a")["Body"].read() == b"kept"

    project.pulumi("state", "unprotect", "--yes", urn)
    refused = project.pulumi("up", "--yes", "--skip-preview", "--exclude", urn, expect=1)
    assert "would erase bucket photos" in refused.all
    project.declare({"regions": [eu | {"buckets": [{"name": "photos"}, {"name": "photos-2"}]}]})
    refused = project.pulumi("up", "--yes", "--refresh=false", "--target", f"{urn}-2", expect=1)
    assert "run `up` without `--target`" in refused.all
    assert s3.get_object(Bucket="photos", Key="a")["Body"].read() == b"kept"
