"""Commands find a running server's generated root key, and use it only for that server."""

import shutil
from contextlib import ExitStack

import pytest

from rucket.datadir.local_servers import LocalServer, publish_server
from rucket.datadir.root_secret import ensure_root_secret
from rucket.runtime.system import SystemRandom
from tests.unit.cli.admin_server import admin_server

LIST = ("admin", "user", "list")
KEYS = {"rucket": "generated-secret", "AWSKEY": "aws-secret"}


@pytest.fixture
def start(command_line, tmp_path):
    """Starts a stub server that has published its key from the given data directory."""
    command_line.monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    with ExitStack() as stack:

        def start(name):
            server = stack.enter_context(admin_server(KEYS))
            server.answer = {"users": []}
            record = LocalServer(server.endpoint, "eu-west-1", "rucket", KEYS["rucket"])
            stack.enter_context(publish_server(tmp_path / name, record))
            return server

        yield start


def _signers(server):
    return [each.access_key_id for each in server.received]


@pytest.mark.parametrize("name", ["data", "elsewhere"])
def test_admin_needs_no_options_despite_foreign_aws_variables(command_line, start, name):
    server = start(name)
    command_line.monkeypatch.setenv("AWS_ACCESS_KEY_ID", "AWSKEY")
    command_line.monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", KEYS["AWSKEY"])

    assert command_line.run(*LIST).exit_code == 0
    assert _signers(server) == ["rucket"]


@pytest.mark.parametrize("options", [(), ("-c", "own.toml")])
def test_the_key_signs_for_no_other_endpoint(command_line, start, tmp_path, options):
    ensure_root_secret(tmp_path / "data", SystemRandom())
    start("data")
    (tmp_path / "own.toml").write_text('[storage]\ndata_dir = "data"\n')
    with admin_server(KEYS) as other:
        ran = command_line.run(*LIST, "-e", other.endpoint, *options)

    assert (ran.exit_code, other.received) == (2, [])
    assert "no access key" in ran.errors


def test_a_command_in_a_stacks_project_points_to_rucketctl(command_line, tmp_path):
    (tmp_path / "Pulumi.yaml").touch()
    with admin_server(KEYS) as other:
        assert "`rucketctl run`" in command_line.run(*LIST, "-e", other.endpoint).errors


def test_the_record_of_a_killed_server_is_ignored(command_line, start, tmp_path):
    server = start("running")
    shutil.copytree(tmp_path / "running", tmp_path / "killed")  # The copy is not locked.
    command_line.monkeypatch.setenv("RUCKET__STORAGE__DATA_DIR", "killed")

    assert command_line.run(*LIST).exit_code == 2
    assert server.received == []


def test_one_of_several_servers_must_be_chosen(command_line, start):
    first, second = start("first"), start("second")

    assert "several servers" in command_line.run(*LIST).errors
    assert command_line.run(*LIST, "-e", second.endpoint).exit_code == 0
    assert (_signers(first), _signers(second)) == ([], ["rucket"])
    assert first.endpoint in command_line.run("credentials", "-e", first.endpoint).output
    assert second.endpoint in command_line.run("credentials", "-d", "second").output


def test_the_key_of_a_stopped_server_is_printed(command_line, tmp_path):
    refused = command_line.run("credentials", "-d", "stopped")
    assert (refused.exit_code, (tmp_path / "stopped").exists()) == (2, False)
    secret = ensure_root_secret(tmp_path / "stopped", SystemRandom())

    lines = command_line.run("credentials", "-d", "stopped").output.splitlines()

    assert f"export AWS_SECRET_ACCESS_KEY={secret}" in lines
