"""Clients speak TLS with regions, with the real engine and server."""

import json
import shlex
import subprocess
import sys

import pytest

from rucket_platform.wait import wait_until
from tests.deploy.project import LOOPBACK, STACK, Project, region
from tests.support.server import free_ports

LIST_BUCKETS = (
    "import boto3; print(*(b['Name'] for b in boto3.client('s3').list_buckets()['Buckets']))"
)
WAIT_S_MAX = 120.0


@pytest.mark.slow
def test_clients_trust_the_authority_of_the_stack(project: Project) -> None:
    """They find it in the environment that `credentials` prints. Other names need another
    certificate, which the server shows without a restart; the authority stays.
    """
    (port,) = free_ports(1)
    declared = {"endpoint": {"port": port}, "data": "delete", "regions": [region("eu")]}
    declared["regions"][0]["buckets"] = [{"name": "photos"}]
    project.declare({**declared, "tls": {}})
    project.run("up")
    pid = project.pid("eu", "eu-1")
    outputs = json.loads(project.run("outputs").out)
    exports = project.terminal().type("make credentials").out
    seen = _run_with(exports, LIST_BUCKETS)

    assert seen == "photos"
    assert outputs["endpoint"] == f"https://{LOOPBACK}:{port}"
    assert f"AWS_CA_BUNDLE={outputs['authority_file']}" in exports
    assert "AWS_CA_BUNDLE" not in project.run("env").out  # the engine asks others, too
    assert project.run("status").out.count("running") == 2
    state = project.state / "pulumi/state/.pulumi/stacks/rucket" / f"{STACK}.json"
    assert "PRIVATE KEY" not in state.read_text()

    project.declare({**declared, "tls": {"names": ["s3.example.com"]}})
    project.run("up")

    again = json.loads(project.run("outputs").out)
    assert project.pid("eu", "eu-1") == pid
    assert again["authority_file"] == outputs["authority_file"]
    named = (
        "import os, socket, ssl; "
        "c = ssl.create_default_context(cafile=os.environ['AWS_CA_BUNDLE']); "
        f"c.wrap_socket(socket.create_connection(('{LOOPBACK}', {port})), "
        "server_hostname='s3.example.com'); print('trusted')"
    )
    wait_until(
        lambda: _run_with(exports, named) == "trusted",
        timeout_s=WAIT_S_MAX,
        description="the server to show its new certificate",
    )
    project.run("down")
    assert project.processes() == []


def _run_with(exports: str, script: str) -> str:
    command = f"{exports}\n{shlex.join([sys.executable, '-W', 'ignore', '-c', script])}"
    done = subprocess.run(["bash", "-c", command], capture_output=True, text=True, check=False)
    return done.stdout.strip()
