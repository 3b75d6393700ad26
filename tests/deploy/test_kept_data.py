"""`down` keeps the data after a part of the deployment or of the project was lost."""

import shutil

import pytest

from tests.deploy.project import STACK, Project, region, region_of_three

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
