"""An application team's project from the manual, against a stack: `make opentofu-test`.

Like `lifecycle.py`, pytest collects this file only when it is named.
"""

import json
import os
import shutil
from pathlib import Path

import pytest

from tests.deploy.project import Project
from tests.deploy.team import TeamStack
from tests.support.paths import REPOSITORY
from tests.support.terminal import Terminal


@pytest.fixture
def project(tmp_path):
    created = Project(tmp_path)
    yield created
    created.clean_up()


def test_up_leaves_the_teams_project_alone(project, tmp_path_factory):
    stack, directory = TeamStack(project), tmp_path_factory.mktemp("team")
    prefix = Path(os.environ["RUCKET_OPENTOFU"]).resolve()
    shutil.copy(REPOSITORY / "docs/examples/team/main.tf", directory)
    environment = {
        "PATH": f"{prefix / 'bin'}:{os.environ['PATH']}",
        "HOME": str(directory),
        "AWS_EC2_METADATA_DISABLED": "true",
        # A request for any other host would arrive at the test's own server, and fail there.
        **dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY"), stack.outputs["endpoints"][0]),
        "TF_CLI_ARGS": "-no-color",
    }
    team, variables = Terminal(directory, environment), '-var endpoint="$AWS_ENDPOINT_URL_S3"'
    team.type(project.run("credentials", "--user", "media-team").out)
    team.type(f"tofu init -plugin-dir={prefix / 'plugins'}")

    assert "4 added" in team.type(f"tofu apply -auto-approve {variables}").out
    stack.assert_up_leaves_the_team_alone(json.loads(team.type("tofu output -json key").out))

    team.type(f"tofu plan -detailed-exitcode {variables}")
    assert "4 destroyed" in team.type(f"tofu destroy -auto-approve {variables}").out
