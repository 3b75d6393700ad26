"""`down` keeps the data after a part of the deployment or of the project was lost."""

import shutil

import pytest

from tests.deploy.project import Project, region_of_three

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
