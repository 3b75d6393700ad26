"""The manual's page on setting up a team, with the AWS CLI and `rucket admin`."""

import os
import shlex
import sys
from pathlib import Path

import pytest

from tests.clients.conftest import ProvideClient
from tests.clients.locked_environments import AWS_CLI
from tests.support.server import ROOT, RucketProcess
from tests.support.sign_on_page import blocks
from tests.support.terminal import Terminal

pytestmark = pytest.mark.clients


def test_every_command_of_the_page_has_the_described_effect(
    provide_client: ProvideClient, tmp_path: Path
) -> None:
    steps = blocks("sh", "permissions.md")["Set up a team"]
    setup, *group, add_dana, as_dana, narrow, simulate, undo, add_omar, as_omar, remove = steps
    programs = {"aws": provide_client(AWS_CLI), "rucket": [sys.executable, "-m", "rucket"]}
    for name, command in programs.items():
        (tmp_path / name).write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        (tmp_path / name).chmod(0o755)
    with RucketProcess(tmp_path / "server") as server:
        environment = {
            "PATH": f"{tmp_path}:{os.environ['PATH']}",
            "HOME": str(tmp_path),
            "AWS_ACCESS_KEY_ID": ROOT.access_key,
            "AWS_SECRET_ACCESS_KEY": ROOT.secret_key,
            "AWS_DEFAULT_REGION": server.region,
            "AWS_EC2_METADATA_DISABLED": "true",
            **{f"AWS_ENDPOINT_URL_{name}": server.endpoint for name in ("S3", "IAM", "STS")},
        }
        examples = {"https://s3.example.com": server.endpoint}
        root, dana, omar, shop = (Terminal(tmp_path, environment, examples) for _ in range(4))

        for block in (setup, *group, add_dana):
            root.type(block)
        assert dana.type(as_dana).out == "revenue,42\n"

        root.type(narrow)
        assert root.type(simulate).out == "implicitDeny\n"
        root.type(undo)
        assert root.type(simulate).out == "allowed\n"

        root.type(add_omar)
        assert "alice" in omar.type(as_omar).out
        assert "AccessDenied" in omar.type("aws s3 ls s3://reports", expect=255).err

        root.type(remove)
        assert "InvalidAccessKeyId" in dana.type("aws s3 ls s3://reports", expect=255).err

        (application,) = blocks("sh", "permissions.md")["Give an application a bucket"]
        assert "0 of 536870912000" in root.type(application).out
        shop.type("read -r AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY < shop.key")
        shop.type("echo order | aws s3 cp - s3://uploads/order && aws s3 rm s3://uploads/order")
        assert "AccessDenied" in shop.type("aws s3 ls s3://reports", expect=255).err
