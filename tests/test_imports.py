"""Tests that the packages work with the installed dependencies, and that clients work on macOS."""

import ast
import os
import subprocess
import sys
import tomllib
from importlib import metadata

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.support import macos_python
from tests.support.paths import REPOSITORY
from tests.support.server import ROOT, RucketProcess

_IMPORT_ALL = """
import importlib, pkgutil, rucket, rucket_platform
for package in (rucket, rucket_platform):
    for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
"""


def test_every_module_can_be_imported():
    subprocess.run([sys.executable, "-c", _IMPORT_ALL], check=True)


def development_modules():
    """Returns the modules of the packages that neither the wheel nor one of its extras installs."""
    project = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]
    pending = [Requirement(f"rucket[{','.join(project['optional-dependencies'])}]")]
    installed = set()
    while pending:
        requirement = pending.pop()
        name = canonicalize_name(requirement.name)
        for extra in {"", *requirement.extras}:
            if (name, extra) not in installed:
                installed.add((name, extra))
                pending += (
                    each
                    for each in map(Requirement, metadata.requires(name) or ())
                    if each.marker is None or each.marker.evaluate({"extra": extra})
                )
    return {
        module
        for module, names in metadata.packages_distributions().items()
        if not any((canonicalize_name(name), "") in installed for name in names)
    }


def imported_modules(path):
    """Yields the top-level modules that a file imports unconditionally."""
    for statement in ast.parse(path.read_bytes()).body:
        if isinstance(statement, ast.Import):
            yield from (each.name.partition(".")[0] for each in statement.names)
        elif isinstance(statement, ast.ImportFrom) and not statement.level:
            yield statement.module.partition(".")[0]


@pytest.mark.parametrize("folder", ["rucket", "platform", "chaos", "conformance", "loadtests"])
def test_shipped_code_imports_no_development_package(folder):
    missing = development_modules()

    assert "mypy_boto3_s3" in missing
    assert not [
        f"{path.relative_to(REPOSITORY)} imports {module}"
        for path in (REPOSITORY / folder).rglob("*.py")
        for module in imported_modules(path)
        if module in missing
    ]


def test_the_testcontainers_module_needs_nothing_from_linux():
    done = macos_python.run_python("from rucket_platform.containers import RucketContainer")

    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("command", [[], ["login"]])
def test_commands_load_without_linux(command):
    done = macos_python.run_rucket(*command, "--help")

    assert done.returncode == 0, done.stderr


def test_an_admin_command_works_without_linux(tmp_path):
    environment = {
        **os.environ,
        "AWS_ACCESS_KEY_ID": ROOT.access_key,
        "AWS_SECRET_ACCESS_KEY": ROOT.secret_key,
    }
    with RucketProcess(tmp_path) as server:
        done = macos_python.run_rucket(
            "admin", "user", "create", "carol", "-e", server.endpoint, env=environment
        )

    assert done.returncode == 0, done.stderr


def test_the_server_explains_that_it_needs_linux(tmp_path):
    done = macos_python.run_rucket("serve", "--check", "-d", str(tmp_path))

    assert done.returncode == 2
    assert "`rucket serve` needs Linux" in done.stderr
