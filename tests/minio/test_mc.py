"""Runs the real mc against a real server."""

import json
import re
import shlex
from pathlib import Path

import pytest

from tests.minio.programs import Mc
from tests.support.server import ALICE, ROOT, RucketProcess

_PAGE = Path(__file__).parents[2] / "docs" / "reference" / "minio.md"
_POLICY = {
    "Version": "2012-10-17",
    "Statement": [
        {
            "Effect": "Allow",
            "Action": ["s3:GetObject", "s3:ListBucket"],
            "Resource": ["arn:aws:s3:::photos/*"],
        }
    ],
}
_CORS = """<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin>
<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>"""


@pytest.fixture(autouse=True)
def _prepare(mc: Mc, rucket: RucketProcess) -> None:
    (mc.directory / "cat.jpg").write_text("meow")
    (mc.directory / "cors.xml").write_text(_CORS)
    (mc.directory / "policy.json").write_text(json.dumps(_POLICY))
    mc("alias", "set", "store", rucket.endpoint, ROOT.access_key, ROOT.secret_key)


def _documented(start: str, end: str) -> list[list[str]]:
    """Returns the arguments of the commands in the first column of a section's tables."""
    section = _PAGE.read_text().partition(start)[2].partition(end)[0]
    cells = re.findall(r"^\| (`mc .*?) \|", section, re.MULTILINE)
    commands = [shlex.split(each) for cell in cells for each in re.findall(r"`mc (.*?)`", cell)]
    assert commands
    return commands


def test_the_documented_commands_work_or_are_refused_by_name(mc: Mc) -> None:
    problems = []
    for command in _documented("## Supported commands", "## Refused commands"):
        done = mc.run(*command)
        if done.returncode or "<ERROR>" in done.stdout + done.stderr:
            problems.append((command, done.stdout + done.stderr))
    for command in _documented("## Refused commands", "All other paths"):
        done = mc.run(*command)
        if not re.search("Rucket does not support|is not supported", done.stdout + done.stderr):
            problems.append((command, done.stdout + done.stderr))
    assert problems == []


def test_json_output_has_the_fields_that_scripts_read(mc: Mc) -> None:
    mc("mb", "store/photos")
    mc("cp", "cat.jpg", "store/photos")
    mc("admin", "policy", "create", "store", "photos", "policy.json")
    for name in ("zoe", "ada"):
        mc("admin", "user", "add", "store", name, "user-secret")
    mc("admin", "policy", "attach", "store", "photos", "--user", "ada")
    mc("admin", "group", "add", "store", "team", "ada")
    mc("quota", "set", "store/photos", "--size", "1KiB")

    [user] = mc.json("admin", "user", "info", "store", "ada")
    assert (user["userStatus"], user["policyName"]) == ("enabled", "photos")
    assert [group["name"] for group in user["memberOf"]] == ["team"]
    assert mc.json("admin", "group", "info", "store", "team")[0]["members"] == ["ada"]
    assert (
        mc.json("admin", "policy", "info", "store", "photos")[0]["policyInfo"]["Policy"] == _POLICY
    )
    # mc signs repeated parameters in the given order, which is not alphabetical here.
    [entities] = mc.json("admin", "policy", "entities", "store", "--user", "zoe", "--user", "ada")
    assert [each["user"] for each in entities["result"]["userMappings"]] == ["zoe", "ada"]
    assert mc.json("quota", "info", "store/photos")[0]["quota"] == 1024
    info = mc.json("admin", "info", "store")[0]["info"]
    assert (info["objects"]["count"], info["usage"]["size"]) == (1, 4)
    assert info["sqsARN"] == ["arn:minio:sqs::PRIMARY:webhook"]


def test_users_manage_their_own_keys_and_see_the_usage_of_their_buckets(
    mc: Mc, rucket: RucketProcess
) -> None:
    mc("mb", "store/photos")
    mc("cp", "cat.jpg", "store/photos")
    mc("admin", "policy", "create", "store", "photos", "policy.json")
    mc("admin", "user", "add", "store", "ada@example.com", "user-secret")
    mc("admin", "policy", "attach", "store", "photos", "--user", "ada@example.com")
    mc("alias", "set", "ada", rucket.endpoint, "ada@example.com", "user-secret")

    [key] = mc.json("admin", "accesskey", "create", "ada")
    assert key["accessKey"] in mc("admin", "accesskey", "ls", "ada")
    mc.alias("key", rucket.endpoint, key["accessKey"], key["secretKey"])
    assert mc("cat", "key/photos/cat.jpg") == "meow"
    assert "Objects count: 1" in mc("stat", "ada/photos")
    chosen = "--access-key", "chosen", "--secret-key", "chosen-secret"
    assert "admin:CreateServiceKey" in mc.fails("admin", "accesskey", "create", "ada", *chosen)

    mc.alias("other", rucket.endpoint, ALICE.access_key, ALICE.secret_key)
    mc("mb", "other/own")
    mc("cp", "cat.jpg", "other/own")
    assert "Objects count: 1" in mc("stat", "other/own")
    assert "same account as the root user" in mc.fails("admin", "user", "ls", "other")
