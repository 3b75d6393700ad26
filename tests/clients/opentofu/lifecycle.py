"""OpenTofu's AWS provider creates, edits and destroys every IAM resource: `make opentofu-test`.

The provider is a download of 300 MB, so pytest collects this file only when it is named.
RUCKET_OPENTOFU is a conda environment with the packages `opentofu` and `terraform-provider-aws`.
"""

import os
import shutil
from pathlib import Path

import pytest

from tests.support.clients import boto_client
from tests.support.server import ROOT, RucketProcess
from tests.support.terminal import Terminal


@pytest.fixture
def server(tmp_path):
    with RucketProcess(tmp_path / "server") as running:
        yield running


@pytest.fixture
def terminal(server, tmp_path):
    prefix = Path(os.environ["RUCKET_OPENTOFU"]).resolve()
    shutil.copy(Path(__file__).with_name("main.tf"), tmp_path)
    environment = {
        "PATH": f"{prefix / 'bin'}:{os.environ['PATH']}",
        "HOME": str(tmp_path),
        "AWS_ACCESS_KEY_ID": ROOT.access_key,
        "AWS_SECRET_ACCESS_KEY": ROOT.secret_key,
        "AWS_REGION": server.region,
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_ENDPOINT_URL": server.endpoint,
        "TF_CLI_ARGS": "-no-color",
        "TF_VAR_endpoint": server.endpoint,
        "TF_VAR_edited": "false",
    }
    opened = Terminal(tmp_path, environment)
    opened.type(f"tofu init -plugin-dir={prefix / 'plugins'}")
    return opened


def test_every_iam_resource_is_created_edited_and_destroyed(server, terminal):
    iam = boto_client(server, "iam")

    assert "17 added, 0 changed" in terminal.type("tofu apply -auto-approve").out
    terminal.type("tofu plan -detailed-exitcode")
    alice = iam.get_user(UserName="alice")["User"]
    analysts = iam.get_group(GroupName="analysts")["Group"]

    terminal.type("export TF_VAR_edited=true; tofu apply -auto-approve")
    terminal.type("tofu plan -detailed-exitcode")
    renamed = iam.get_group(GroupName="analysts-renamed")
    assert renamed["Group"]["GroupId"] == analysts["GroupId"]
    assert [(user["UserName"], user["UserId"]) for user in renamed["Users"]] == [
        ("alice-renamed", alice["UserId"])
    ]
    (policy,) = iam.list_policies(Scope="Local")["Policies"]
    assert policy["DefaultVersionId"] == "v2"

    assert "17 destroyed" in terminal.type("tofu destroy -auto-approve").out
    assert iam.list_users()["Users"] == iam.list_groups()["Groups"] == []
    assert iam.list_roles()["Roles"] == iam.list_policies(Scope="Local")["Policies"] == []
    assert iam.list_open_id_connect_providers()["OpenIDConnectProviderList"] == []
