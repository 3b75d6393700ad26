"""The package finds its files, and names its commands, without a checkout."""

import ast
import json
from importlib.metadata import version

import pytest

from rucket_platform import invocation
from rucket_platform.invocation import COMMAND_VARIABLE, STACK_VARIABLE, command
from rucket_platform.provider.schema.provider_schema import schema
from rucket_platform.resources import checkout, package_directory
from tests.support.paths import REPOSITORY

_SHIPPED = ("rucket", "platform/rucket_platform", "chaos", "conformance", "loadtests", "infra")


def _climbs_from_its_file(node: ast.AST) -> bool:
    """Whether an expression goes from `__file__` to above the module's own directory."""
    if not isinstance(node, ast.Attribute):
        return False
    text = ast.unparse(node)
    return "__file__" in text and (node.attr == "parents" or text.count(".parent") > 1)


def test_no_shipped_module_finds_files_by_climbing_from_its_own_path():
    """In an installed package, such a path leads into `site-packages`."""
    climbing = [
        str(path.relative_to(REPOSITORY))
        for folder in _SHIPPED
        for path in (REPOSITORY / folder).rglob("*.py")
        if "__file__" in (source := path.read_text())
        and any(map(_climbs_from_its_file, ast.walk(ast.parse(source))))
    ]

    assert climbing == []


def test_every_resource_link_has_a_target():
    """A moved file would otherwise be missing from the wheel."""
    entries = list((package_directory() / "resources").rglob("*"))

    assert [path for path in entries if not path.exists()] == []
    assert checkout() == REPOSITORY


def test_the_provider_has_the_version_of_the_product():
    """Pulumi shows the version of the schema."""
    assert json.loads(schema([]))["version"] == version("rucket")


@pytest.mark.parametrize(
    ("launcher", "selected", "up", "credentials"),
    [
        ("make", None, "make up STACK=prod", "make -s credentials REGION=eu"),
        (None, None, "pulumi up --stack prod", "rucketctl credentials --region eu"),
        ("rucketctl", "", "rucketctl up", "rucketctl credentials --region eu"),
        (
            ".venv/bin/rucketctl",
            "my stacks/prod.yaml",
            ".venv/bin/rucketctl up --stack 'my stacks/prod.yaml'",
            ".venv/bin/rucketctl credentials --stack 'my stacks/prod.yaml' --region eu",
        ),
    ],
)
def test_messages_name_the_command_that_the_user_has(
    monkeypatch, launcher, selected, up, credentials
):
    """Without a launcher, plain Pulumi has started the code."""
    monkeypatch.setattr(invocation, "checkout", lambda: None)
    for variable, value in ((COMMAND_VARIABLE, launcher), (STACK_VARIABLE, selected)):
        monkeypatch.delenv(variable, raising=False)
        if value is not None:
            monkeypatch.setenv(variable, value)

    assert command("up", "prod") == up
    assert command("credentials", region="eu") == credentials
