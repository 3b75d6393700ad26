"""The commands that only read a stack, with a real deployment and without starting Pulumi."""

import json
import subprocess
import sys

import pytest
from pydantic import TypeAdapter

from rucket_platform.components.output_types import StackOutputs
from rucket_platform.provider.engine.stack_state import plaintext
from rucket_platform.stacks.local_state import local_resources
from rucket_platform.stacks.workspace import Workspace
from tests.deploy.project import COMMAND_TIMEOUT_S, STACK, region, s3_client


def _rucketctl(project, *arguments):
    """Run a command, and fail if it needs Pulumi's engine or its SDK."""
    unusable = {"PATH": "", "RUCKET_TOOLS_DIR": "/dev/null/tools"}
    done = subprocess.run(
        [sys.executable, "-X", "importtime", "-m", "rucket_platform.ctl", *arguments],
        env=project.environment({"RUCKET_STACK": STACK, **unusable}),
        capture_output=True,
        text=True,
        timeout=COMMAND_TIMEOUT_S,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr[-2000:]
    assert " pulumi\n" not in done.stderr
    return done.stdout


def _deploy(project, eu, access_keys):
    """Deploy the stack, and return the key that `credentials` prints."""
    project.declare({"regions": [eu], "users": [{"name": "app", "access_keys": access_keys}]})
    project.run("up")
    printed = json.loads(_rucketctl(project, "credentials", "--user", "app", "--format", "json"))
    return {key: printed[f"AWS_{key.upper()}"] for key in ("access_key_id", "secret_access_key")}


@pytest.mark.slow
def test_an_application_keeps_working_through_a_rotation(project):
    eu = region("eu")

    old, new, last = (_deploy(project, eu, count) for count in (1, 2, 1))

    assert old != new == last
    assert s3_client(project.regions()["eu"], new).list_buckets()["Buckets"] == []
    assert "running" in _rucketctl(project, "status")
    printed = json.loads(_rucketctl(project, "outputs", "--show-secrets"))
    assert printed == json.loads(project.pulumi("stack", "output", "-j", "--show-secrets").out)
    assert TypeAdapter(StackOutputs).validate_python(printed, strict=True) == printed
    exported = json.loads(project.pulumi("stack", "export", "--show-secrets").out)
    decrypted = local_resources(Workspace(project.infra, project.state, STACK))
    assert plaintext(decrypted) == plaintext(exported["deployment"]["resources"])
