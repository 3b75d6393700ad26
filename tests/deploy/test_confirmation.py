"""`up` asks on a terminal before it erases data, and the AWS program can read its own state."""

import json
import os
import subprocess
from contextlib import suppress

import pytest

from rucket_platform.provider.erasure import CONSENT
from tests.deploy.project import region

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
READ_STATE = """
import sys

import pulumi

sys.path.append("aws")
from relocation import _recorded_resources

found = _recorded_resources().values()
pulumi.export("ports", [one["outputs"]["port"] for one in found if one["type"].endswith(":Node")])
"""


def up_on_terminal(project, answer):
    controller, terminal = os.openpty()
    with os.fdopen(controller, "r+b", buffering=0) as screen:
        process = subprocess.Popen(
            project.command("up"),
            cwd=project.directory,
            env=project.environment({"CI": "", "TERM": "dumb", CONSENT: ""}),
            stdin=terminal,
            stdout=terminal,
            stderr=terminal,
        )
        os.close(terminal)
        screen.write(answer)
        shown = b""
        with suppress(OSError):  # Linux reports a closed terminal as an error.
            while chunk := screen.read(4096):
                shown += chunk
    return process.wait(60), shown.decode()


def test_an_erasure_waits_for_the_operator(project):
    eu, us = region("eu"), region("us")
    project.declare({"regions": [eu, us], "data": "delete"})
    project.run("up")
    project.declare({"regions": [eu], "data": "delete"})

    code, shown = up_on_terminal(project, b"no\n")

    assert code == 1, shown
    assert "  - erase node us-us-1" in shown
    assert (project.node_directory("us", "us-1") / "data").exists()

    code, shown = up_on_terminal(project, b"yes\n")

    assert code == 0, shown
    assert not (project.node_directory("us", "us-1") / "data").exists()


def test_the_aws_program_reads_the_state_of_its_own_stack(project):
    eu = region("eu")
    project.declare({"regions": [eu]})
    with (project.infra / "__main__.py").open("a") as file:
        file.write(READ_STATE)

    project.run("up")
    assert json.loads(project.pulumi("stack", "output", "ports", "--json").out) == []

    project.run("up")
    ports = json.loads(project.pulumi("stack", "output", "ports", "--json").out)
    assert ports == [eu["nodes"][0]["port"]]
