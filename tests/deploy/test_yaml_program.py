"""The manual's Pulumi YAML program, with the real engine and language host."""

import json
import re

import pytest
import yaml
from rich.console import Console

from rucket_platform.tools.install import ensure_tools, ensure_yaml_host
from rucket_platform.tools.progress import Progress
from tests.deploy.project import REPOSITORY, STACK, region
from tests.support.server import free_ports

# The first run builds the language host.
pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

SECRET = "a-secret-from-the-yaml-program"


@pytest.fixture
def program(project):
    progress = Progress(Console(stderr=True))
    ensure_yaml_host(ensure_tools(progress), progress)
    (project.infra / f"Pulumi.{STACK}.yaml").write_text("config: {}\n")
    (page,) = (REPOSITORY / "docs").rglob("stacks.md")
    return yaml.safe_load(re.search(r"```yaml\n(name:.*?)```", page.read_text(), re.DOTALL)[1])


def run(project, program, *arguments, expect=0):
    (project.infra / "Pulumi.yaml").write_text(yaml.safe_dump(program))
    return project.pulumi(*arguments, expect=expect).all


def test_a_yaml_program_deploys_with_the_safety_checks_of_a_python_program(project, program):
    storage = program["resources"]["storage"]
    (eu,) = storage["properties"]["topology"]["regions"]
    credentials = {"access_key_id": "root", "secret_access_key": {"fn::secret": SECRET}}
    eu |= region("eu", credentials=credentials)

    run(project, program, "up", "--yes")

    s3 = project.s3("eu")
    s3.put_object(Bucket="photos", Key="a", Body=b"1")
    state = project.pulumi("stack", "export").out
    assert SECRET not in state
    renamed = json.loads(json.dumps(program).replace("${storage", "${renamed"))
    run(project, renamed | {"resources": {"renamed": storage}}, "preview", "--expect-no-changes")

    eu["s3_region"] = "elsewhere"
    refusal = run(project, program, "up", "--yes", "--skip-preview", expect=1)
    assert "s3_region" in refusal
    assert "Traceback" not in refusal, refusal
    emptied = program | {"resources": {}, "outputs": {}}
    run(project, emptied, "up", "--yes", "--skip-preview")
    eu["s3_region"] = "eu"
    run(project, program, "up", "--yes", "--skip-preview")
    assert s3.get_object(Bucket="photos", Key="a")["Body"].read() == b"1"

    s3.delete_object(Bucket="photos", Key="a")
    run(project, program, "destroy", "--yes", "--skip-preview")
    assert project.processes() == []


def test_an_invalid_topology_is_refused_with_the_field(project, program):
    (eu,) = program["resources"]["storage"]["properties"]["topology"]["regions"]
    eu["nodes"][0]["port"] = 70000

    refusal = run(project, program, "preview", expect=1)

    assert "regions[0].nodes[0].port" in refusal
    assert "Traceback" not in refusal, refusal
    assert ".py" not in refusal


def test_a_preview_accepts_the_address_of_a_machine_that_does_not_exist_yet(project, program):
    # The ID of any new resource is unknown, like the address of a new machine.
    machine = {"type": "rucket:platform:CopySecret", "properties": {"key_version": 1}}
    program["resources"]["machine"] = machine
    program["resources"]["storage"]["properties"] = {
        "topology": {
            "substrate": "hosts",
            "hosts": [{"name": "localhost", "port": free_ports(1)[0]}],
            "regions": [{"name": "eu", "nodes": [{"name": "eu-1", "host": "localhost"}]}],
            "tls": {},
        },
        "addresses": {"localhost": {"address": "${machine.id}"}},
        "names": ["${machine.id}"],
    }

    assert "do not exist yet" in run(project, program, "preview")
