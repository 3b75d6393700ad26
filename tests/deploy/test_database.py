"""A deployed region whose metadata moves into PostgreSQL."""

import os

import pytest

from tests.deploy.project import create_bucket, region_of_three
from tests.support.forked_rucket import run_rucket
from tests.support.postgres import Postgres
from tests.support.toml_text import to_toml


def _move_in(project, home):
    paths = [project.node_directory("home", node["name"]) / "rucket.toml" for node in home["nodes"]]
    for path in paths:
        path.write_text(path.read_text() + to_toml({"database": home["settings"]["database"]}))
    for path in paths * 2:
        done = run_rucket("database", "move-in", "-c", str(path), "--yes")
        assert done.returncode == 0, done.stderr


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_region_changes_its_metadata_mode_only_through_a_move(project):
    home, body = region_of_three("home"), os.urandom(300_000)
    project.declare({"regions": [home]})
    project.run("up")
    s3 = project.s3("home")
    create_bucket(s3, "photos")
    s3.put_object(Bucket="photos", Key="cat.jpg", Body=body)

    with Postgres() as postgres:
        home["settings"]["database"] = postgres.settings(postgres.new_user())
        project.declare({"regions": [home]})
        assert "has embedded metadata" in project.run("up", expect=1).err

        project.run("down")
        _move_in(project, home)
        project.declare({"data": "delete", "regions": [home]})
        project.run("up")
        assert s3.get_object(Bucket="photos", Key="cat.jpg")["Body"].read() == body

        project.run("down")
        assert not project.node_directory("home", "home-1").exists()
        assert "drop its tables" in " ".join(project.run("up", expect=1).err.split())
