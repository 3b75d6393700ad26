"""Tests which key `rucketctl credentials` selects, and the formats in which it prints the key."""

import json
import subprocess

import pytest
import yaml

from rucket_platform.errors import StackError
from rucket_platform.stacks.credentials import (
    format_credentials,
    rotation_note,
    select_credentials,
)
from rucket_platform.stacks.outputs import read_outputs, write_ca_file
from tests.unit.platform.stacks.sample_outputs import ENDPOINTS, OUTPUTS

CERTIFICATE = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
VARIABLES = {
    "AWS_ACCESS_KEY_ID": "root",
    "AWS_SECRET_ACCESS_KEY": "hush",
    "AWS_REGION": "us-east-1",
    "AWS_DEFAULT_REGION": "us-east-1",
    "AWS_ENDPOINT_URL_S3": ENDPOINTS[2],
}


def region(*key_ids, user="app", **more):
    keys = [{"access_key_id": each, "secret_access_key": f"{each}-secret"} for each in key_ids]
    return {**OUTPUTS, "endpoints": ENDPOINTS[2:], "users": {user: {"access_keys": keys}}, **more}


def select(outputs, user=None):
    return select_credentials(read_outputs({"regions": {"eu": outputs}}), None, user)


def test_the_newest_key_is_selected_during_a_rotation():
    credentials = select(region("OLD", "NEW"), "app")

    assert (credentials.access_key_id, credentials.secret_access_key) == ("NEW", "NEW-secret")
    assert rotation_note(credentials).endswith("Lowering `access_keys` deletes OLD first.")
    assert rotation_note(select(region("NEW"), "app")) is None


def test_the_newest_key_can_come_from_another_replicating_region():
    regions = {"eu": region("OLD"), "us": region("OLD", "NEW")}
    deployment = read_outputs({"replicates": True, "regions": regions})

    assert select_credentials(deployment, "eu", "app").access_key_id == "NEW"


def test_a_shell_receives_any_secret_unchanged():
    secret = "a'b $HOME \"#"
    script = format_credentials(select(region(secret_access_key=secret)), "shell")

    printed = subprocess.check_output(
        ["/bin/sh", "-c", f'{script}\necho "$AWS_SECRET_ACCESS_KEY$AWS_PROFILE"'],
        env={"AWS_PROFILE": "stale"},
        text=True,
    )

    assert printed == f"{secret}\n"


def test_all_formats_have_the_same_variables_and_the_ca(tmp_path):
    deployment = read_outputs({"regions": {"eu": region(authority=CERTIFICATE)}})
    ca_file = write_ca_file(deployment, tmp_path / "my project" / "authority.pem")
    credentials = select_credentials(deployment, None, None, ca_file)

    env_file = format_credentials(credentials, "env").splitlines()

    expected = VARIABLES | {"AWS_CA_BUNDLE": str(ca_file)}
    assert dict(line.split("=", 1) for line in env_file) == expected
    assert json.loads(format_credentials(credentials, "json")) == expected
    assert yaml.safe_load(format_credentials(credentials, "kubernetes")) == {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "rucket-root"},
        "type": "Opaque",
        "stringData": VARIABLES | {"ca.crt": CERTIFICATE},
    }


@pytest.mark.parametrize("secret", ["hush$HOME", "hush #1", "hush'", "hush\nA=b", "hush "])
def test_an_env_file_refuses_a_secret_that_its_readers_would_change(secret):
    with pytest.raises(StackError, match="AWS_SECRET_ACCESS_KEY contains") as refusal:
        format_credentials(select(region(secret_access_key=secret)), "env")

    assert "hush" not in str(refusal.value)


def test_a_kubernetes_secret_has_a_valid_name():
    credentials = select(region("KEY", user="CI_bot@team."), "CI_bot@team.")

    def name(given):
        secret = yaml.safe_load(format_credentials(credentials, "kubernetes", given))
        return secret["metadata"]["name"]

    assert (name(None), name("123")) == ("rucket-ci-bot-team", "123")
    with pytest.raises(StackError, match="not a valid name"):
        name("Photos")
    with pytest.raises(StackError, match="needs `--format kubernetes`"):
        format_credentials(credentials, "env", "photos")
