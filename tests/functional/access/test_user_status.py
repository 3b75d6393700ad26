"""`rucket admin user disable` blocks a single IAM user, and the audit log shows who did what."""

import json
import os
import subprocess

import boto3
import pytest
from botocore.exceptions import ClientError

from tests.support.polling import WAIT_S_MAX, wait_until
from tests.support.server import ROOT, RucketProcess, rucket_command


def test_a_declared_user_is_disabled_and_enabled_from_the_command_line(tmp_path):
    file = tmp_path / "audit.jsonl"
    file.touch()
    declared = {"name": "app", "access_key": "app-key", "secret_key": "app-secret-key"}
    config = {
        "server": {"workers": 1},
        "audit": {"file": str(file)},
        "declare": {"users": [declared]},
    }
    keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}

    def changes():
        records = map(json.loads, file.read_bytes().split(b"\n")[:-1])
        return {
            (each["actor"]["type"], each["request"]["operation"], each["change"]["command"])
            for each in records
            if each["type"] == "change"
        }

    with RucketProcess(tmp_path, config) as server:

        def run(*arguments):
            command = [*rucket_command(), "admin", "user", *arguments, "-e", server.endpoint]
            return subprocess.call(command, env=os.environ | keys, timeout=WAIT_S_MAX)

        session = boto3.Session(declared["access_key"], declared["secret_key"])
        sts = session.client("sts", server.region, endpoint_url=server.endpoint)
        account_id = sts.get_caller_identity()["Account"]

        assert run("disable", f"{account_id}/app") == 0
        with pytest.raises(ClientError, match="Invalid"):
            sts.get_caller_identity()
        assert run("enable", "app") == 0
        sts.get_caller_identity()
        assert run("disable", "missing") != 0

        wait_until(lambda: ("account", "Admin", "PutEntities") in changes(), "the records arrive")
        assert ("server", "ApplyDeclarations", "CreateIamUser") in changes()
