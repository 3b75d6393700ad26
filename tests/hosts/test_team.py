"""Colleagues who keep the state of their stack in a bucket, here of a Rucket on loopback.

The tests follow one another on the same region, which each leaves well.
"""

import os
import re
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial

import psutil
import pytest
from mypy_boto3_s3 import S3Client

from rucket_platform.wait import wait_until
from tests.deploy.project import STACK, create_bucket, s3_client
from tests.hosts.deployment import (
    COMMAND_TIMEOUT_S,
    FAILED,
    Deployment,
    declared,
    is_one_store,
)
from tests.support.server import ROOT, RucketProcess
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]
_REGION, _BUCKET = "eu-central-1", "photos"


@dataclass(frozen=True, slots=True)
class Team:
    """The first one's shell is that of `deployment`."""

    deployment: Deployment
    second: Terminal
    backend: S3Client


@pytest.fixture(scope="module")
def team(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Team]:
    """The region, brought up by the first one."""
    directory = tmp_path_factory.mktemp("hosts")
    settings = {"server": {"region": _REGION, "workers": 1}}
    with declared(directory) as made, RucketProcess(directory / "backend", settings) as server:
        second = made.terminal_of(made.colleague("second"))
        for terminal in (made.terminal, second):
            _share(terminal, server.endpoint)
        key = {"access_key_id": ROOT.access_key, "secret_access_key": ROOT.secret_key}
        with closing(s3_client({"endpoints": [server.endpoint], "s3_region": _REGION}, key)) as s3:
            create_bucket(s3, "deployments")
            made.terminal.type("make up STACK=hosts")
            create_bucket(made.clients()[0], _BUCKET)
            yield Team(made, second, s3)


def _share(terminal: Terminal, endpoint: str) -> None:
    terminal.environment |= {
        "AWS_ACCESS_KEY_ID": ROOT.access_key,
        "AWS_SECRET_ACCESS_KEY": ROOT.secret_key,
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    }
    terminal.examples["?region="] = f"?endpoint={endpoint}&use_path_style=true&region="
    terminal.type(
        "export RUCKET_BACKEND_URL='s3://deployments?region=eu-central-1' "
        "RUCKET_PASSPHRASE_FILE=~/rucket.passphrase"
    )


@contextmanager
def _up_at_work(deployment: Deployment, *variables: str) -> Iterator[subprocess.Popen[str]]:
    """The first one's `make up`, from when it changes a node."""
    log = deployment.project.state / STACK / "engine.log"
    log.unlink(missing_ok=True)
    with subprocess.Popen(
        ["env", *variables, "make", "up"],
        cwd=deployment.project.directory,
        env=deployment.terminal.environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    ) as process:

        def is_at_work() -> bool:
            assert process.poll() is None, process.communicate()[0]
            return log.exists() and bool(re.search(r"HostNode \S+ updating", log.read_text()))

        try:
            wait_until(is_at_work, timeout_s=COMMAND_TIMEOUT_S, description="a node to be changed")
            yield process
        finally:
            if process.poll() is None:
                _kill(process)


@contextmanager
def _slow_healing(deployment: Deployment) -> Iterator[Callable[[], str]]:
    """A stopped node, which no `up` can start until the function is called."""
    run = partial(deployment.machines.run, deployment.host["eu-3"])
    run("systemctl stop rucket")
    run("systemd-run --unit=busy flock /run/lock/rucket-deployment.lock sleep infinity")
    go_on = partial(run, "systemctl stop busy || true")
    try:
        yield go_on
    finally:
        go_on()


def _kill(process: subprocess.Popen[str]) -> None:
    """With all that it has started, as when its machine loses power."""
    first = psutil.Process(process.pid)
    for one in (first, *first.children(recursive=True)):
        with suppress(psutil.NoSuchProcess):
            one.kill()
    process.wait()


def test_the_bucket_has_all_that_a_colleague_needs_and_no_secret_in_clear(team: Team) -> None:
    """For `make`, and for Pulumi itself."""
    assert "test is already up" in team.second.type("make up STACK=hosts").out
    said = team.second.type(
        '( eval "$(make -s env)"; cd infra; pulumi login "$RUCKET_BACKEND_URL"; pulumi stack ls )'
    )

    assert "test" in said.out.splitlines()[-1]
    secret = team.deployment.outputs()["regions"]["eu"]["secret_access_key"]
    keys = [one["Key"] for one in team.backend.list_objects_v2(Bucket="deployments")["Contents"]]
    assert ".pulumi/stacks/rucket/test.json" in keys
    for key in keys:
        body = team.backend.get_object(Bucket="deployments", Key=key)["Body"].read()
        assert secret.encode() not in body


def test_a_second_up_is_refused_while_the_first_goes_on(team: Team) -> None:
    """It is told who is at work."""
    with _slow_healing(team.deployment) as go_on, _up_at_work(team.deployment) as first:
        refused = team.second.type("make up", expect=FAILED).err
        go_on()
        said, _ = first.communicate()

    assert f"@{os.uname().nodename} (pid " in refused
    assert first.returncode == 0, said
    assert is_one_store(team.deployment.clients(), _BUCKET)


def test_an_up_that_is_interrupted_is_run_again(team: Team) -> None:
    """By Ctrl-C, while it waits for a host; the other nodes serve meanwhile."""
    clients = team.deployment.clients()
    with _slow_healing(team.deployment) as go_on, _up_at_work(team.deployment) as first:
        os.killpg(first.pid, signal.SIGINT)
        go_on()
        said, _ = first.communicate()

    assert "interrupted. Run the command again to continue." in said
    assert "Traceback" not in said
    assert is_one_store(clients[:2], _BUCKET)
    team.deployment.terminal.type("make up")
    assert is_one_store(clients, _BUCKET)


def test_a_colleague_goes_on_with_an_upgrade_whose_machine_is_gone(team: Team) -> None:
    """Its lock stays in the bucket, where nobody can tell that it is dead."""
    deployment, machines = team.deployment, team.deployment.machines
    release = deployment.plant_next_release()
    has_it = f"readlink /opt/rucket/current | grep -qx {release}"
    with _up_at_work(deployment, f"RUCKET_RELEASE={release}") as first:
        machines.run(deployment.host["eu-2"], f"until {has_it}; do sleep 0.2; done")
        _kill(first)

    refused = team.second.type(f"RUCKET_RELEASE={release} make up", expect=FAILED).err

    assert "pulumi cancel" in refused
    team.second.type('( eval "$(make -s env)"; cd infra; pulumi cancel --yes )')
    team.second.type(f"RUCKET_RELEASE={release} make up")
    for address in machines.addresses:
        machines.run(address, has_it)
    assert is_one_store(deployment.clients(), _BUCKET)
