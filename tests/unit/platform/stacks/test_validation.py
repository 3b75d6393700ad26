"""Tests the check of a stack file that runs before Pulumi starts."""

import re

import pytest

from rucket_platform.errors import StackError
from rucket_platform.settings_file.stack_mistakes import INCOMPLETE
from rucket_platform.stacks.validation import check_stack_file, with_lines
from rucket_platform.stacks.workspace import Workspace
from tests.support.paths import REPOSITORY

VALID = """\
config:
  rucket:topology:
    regions:
      - name: eu
        nodes:
          - {name: eu-1, port: 9000, metrics_port: 9001}
        groups:
          - {name: staff, members: [dana]}
    buckets:
      - name: photos
        versioning: Enabled
      - name: logs
        compression: zstd
    users:
      - name: dana
        iam: true
        access_keys: 1
    settings:
      console.oidc:
        label: Okta
"""


@pytest.fixture
def workspace(tmp_path):
    (tmp_path / "Pulumi.yaml").write_text("name: mine\nruntime: python\n")
    (tmp_path / "__main__.py").write_text((REPOSITORY / "infra/__main__.py").read_text())
    return Workspace(tmp_path, tmp_path / ".rucket", "prod")


def refusal(workspace, edits):
    text = VALID
    for old, new in edits.items():
        assert old in text
        text = text.replace(old, new, 1)
    workspace.stack_file.write_text(text)
    try:
        check_stack_file(workspace)
    except StackError as error:
        return str(error)
    return ""


def places(message):
    return re.findall(r"^  Pulumi\.prod\.yaml:(\d+: \S+): ", message, re.MULTILINE)


def test_mistakes_in_keys_types_and_values_are_reported_together(workspace):
    edits = {
        "port: 9000": "port: http",
        "versioning: Enabled": "versionning: Enabled",
        "zstd": "gzip",
        "access_keys: 1": "access_keys: 3",
        "label: Okta": "label: {a: b}",
        "name: logs": "name: Logs!",
    }

    message = refusal(workspace, edits)

    assert message.startswith("the stack file has 6 mistakes")
    assert places(message) == [
        "6: regions[0].nodes[0].port",
        "11: buckets[0].versionning",
        "12: buckets[1].name",
        "13: buckets[1].compression",
        "17: users[0].access_keys",
        "20: settings.console.oidc.label",
    ]


def test_the_same_mistake_is_reported_in_each_place(workspace):
    message = refusal(workspace, {"versioning: Enabled": "compression: lz", "zstd": "lz"})

    assert places(message) == ["11: buckets[0].compression", "13: buckets[1].compression"]
    assert INCOMPLETE not in message


@pytest.mark.parametrize(
    ("edits", "place"),
    [
        ({"- name: dana": "- nmae: dana"}, "15: users[0].nmae"),
        ({"- name: dana": "- name: 7"}, "15: users[0].name"),
        ({"iam: true": "iam: 1"}, "16: users[0].iam"),
        ({"port: 9000, ": ""}, "6: regions[0].nodes[0].port"),
        ({"- {name: eu-1, port: 9000, metrics_port: 9001}": "- eu-1"}, "6: regions[0].nodes[0]"),
    ],
)
def test_the_consequences_of_a_mistake_are_not_reported(workspace, edits, place):
    assert places(refusal(workspace, edits)) == [place]


def test_the_message_says_so_if_a_mistake_prevents_other_checks(workspace):
    assert INCOMPLETE in refusal(workspace, {"- name: logs\n        compression: zstd": "- logs"})


@pytest.mark.parametrize(
    "edits",
    [
        {},
        {"- name: eu": "- name: no"},
        {"port: 9000": "port: 9e3"},
        {"label: Okta": "label: {secure: v1:abc}"},
        {"port: 9000, ": "", "config:": "environment: [ports]\nconfig:"},
    ],
)
def test_a_file_that_pulumi_would_accept_is_not_refused(workspace, edits):
    assert refusal(workspace, edits) == ""


def test_a_program_of_the_users_own_decides_what_the_file_means(workspace):
    (workspace.infra / "__main__.py").write_text("deploy(Stack(**completed(config)))\n")

    assert refusal(workspace, {"port: 9000, ": ""}) == ""


def test_files_are_found_relative_to_the_project(workspace):
    for name in ("s3.crt", "s3.key"):
        (workspace.infra / name).write_text("-----BEGIN X-----\n")
    tls = {"    buckets:": "    tls: {certificate: s3.crt, key: s3.key}\n    buckets:"}

    assert refusal(workspace, tls) == ""


def test_the_programs_reports_get_their_lines(workspace):
    workspace.stack_file.write_text(VALID)
    problems = ["Pulumi.prod.yaml: buckets[1].compression: wrong", "eu-1: failed"]

    assert with_lines(workspace, problems) == [
        "Pulumi.prod.yaml:13: buckets[1].compression: wrong",
        "eu-1: failed",
    ]


def test_an_edit_of_a_file_that_was_valid_is_checked(workspace):
    workspace.valid_digest_file.parent.mkdir(parents=True)
    assert refusal(workspace, {}) == ""
    assert workspace.valid_digest_file.exists()

    for _ in range(2):
        assert places(refusal(workspace, {"port: 9000, ": ""})) == ["6: regions[0].nodes[0].port"]
