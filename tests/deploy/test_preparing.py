"""What the manual has typed before an `up`: tools, and secrets for the stack file."""

import json
import re
import shutil
from contextlib import closing
from pathlib import Path

import boto3
import yaml

from tests.deploy.project import LOOPBACK, REPOSITORY, STACK, Project, region
from tests.support.certificates import write_certificate
from tests.support.terminal import Terminal

SECRET = "a-secret-of-the-operator"


def test_the_tools_are_those_that_a_shell_gets(project: Project) -> None:
    """`make tools` names them, and deploys nothing."""
    project.declare({"regions": [region("eu")]})
    terminal = project.terminal()

    installed = terminal.type("make tools").out.splitlines()
    has_state = project.state.exists()
    terminal.type('eval "$(make -s env)"')

    assert terminal.type("command -v pulumi").out.strip() in installed
    assert all(Path(tool).is_file() for tool in installed)
    assert not has_state


def test_secrets_that_are_encrypted_in_the_stack_file_reach_the_server(project: Project) -> None:
    """A client signs by the one, trusts the certificate of the other, and has the third encrypt."""
    write_certificate(project.infra, LOOPBACK)
    key = (project.infra / "key.pem").rename(project.infra / "s3.key").read_text()
    certificate = str(project.infra / "cert.pem")
    eu = region("eu", credentials={"access_key_id": "operator"}, buckets=[{"name": "photos"}])
    tls = {"certificate": certificate, "authority": certificate}
    project.declare({"tls": tls, "regions": [eu]})
    terminal = project.terminal(examples={"VALUE": SECRET})

    terminal.type('eval "$(make -s env)"; cd infra')
    terminal.type(
        "pulumi config set --secret --path "
        "'rucket:topology.regions[0].credentials.secret_access_key' VALUE"
    )
    terminal.type("pulumi config set --secret --path 'rucket:topology.tls.key' < s3.key")
    _set_master_key(terminal)
    terminal.type("rm s3.key; cd ..")
    up = terminal.type("make up")

    client = boto3.client(
        "s3",
        endpoint_url=f"https://{LOOPBACK}:{eu['nodes'][0]['port']}",
        region_name="eu",
        aws_access_key_id="operator",
        aws_secret_access_key=SECRET,
        verify=certificate,
    )
    with closing(client):
        put = client.put_object(Bucket="photos", Key="a", Body=b"1", ServerSideEncryption="AES256")
    assert put["ServerSideEncryption"] == "AES256"
    master_key = project.settings("eu", "eu-1")["storage"]["encryption"]["master_key"]
    stack_file = project.infra / f"Pulumi.{STACK}.yaml"
    state = project.state / "pulumi/state/.pulumi/stacks/rucket" / f"{STACK}.json"
    for text in (up.all, stack_file.read_text(), state.read_text()):
        assert [one for one in (SECRET, key.splitlines()[1], master_key) if one in text] == []


def test_the_stack_for_aws_is_prepared_without_an_account(project: Project) -> None:
    """Its state is where that of the others is, also for a shell that is in its directory."""
    stack_file = project.infra / "aws" / "Pulumi.aws.yaml"
    shutil.copy(REPOSITORY / "infra" / "aws" / stack_file.name, stack_file)
    declared = yaml.safe_load(stack_file.read_text())["config"]["rucket:topology"]
    terminal = project.terminal({"AWS_EC2_METADATA_DISABLED": "true"})

    terminal.type("make setup")
    terminal.type("export RUCKET_INFRA_DIR=infra/aws RUCKET_STATE_DIR=.rucket")
    terminal.type('eval "$(make -s env STACK=aws)"')
    terminal.type("cd infra/aws")
    _set_master_key(terminal)
    topology = json.loads(terminal.type("pulumi config get rucket:topology").out)
    terminal.type("cd ../..")
    status = terminal.type("make status STACK=aws")

    master_key = topology.pop("settings")["storage.encryption"]["master_key"]
    assert re.fullmatch("[0-9a-f]{64}", master_key)
    assert master_key not in stack_file.read_text()
    assert topology == declared
    assert (project.state / "pulumi/state/.pulumi/stacks/rucket/aws.json").is_file()
    assert "stack aws has no nodes" in status.out


def _set_master_key(terminal: Terminal) -> None:
    terminal.type(
        "pulumi config set --secret --path "
        "'rucket:topology.settings[\"storage.encryption\"].master_key' "
        '"$(openssl rand -hex 32)"'
    )
