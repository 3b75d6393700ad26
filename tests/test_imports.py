"""Tests that the packages work with the installed dependencies, and that clients work on macOS."""

import os
import subprocess
import sys

import pytest

from tests.support import macos_python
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


def test_the_testcontainers_module_needs_nothing_from_linux():
    done = macos_python.run_python("from rucket_platform.containers import RucketContainer")

    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("command", [[], ["login"]])
def test_commands_load_without_linux(command):
    done = macos_python.run_rucket(*command, "--help")

    assert done.returncode == 0, done.stderr


def test_an_admin_command_works_without_linux(tmp_path):
    environment = {**os.environ, "RUCKET__AUTH__SECRET_KEY": ROOT.secret_key}
    with RucketProcess(tmp_path) as server:
        done = macos_python.run_rucket(
            "admin", "user", "create", "carol", "-e", server.endpoint, env=environment
        )

    assert done.returncode == 0, done.stderr


def test_the_server_explains_that_it_needs_linux(tmp_path):
    done = macos_python.run_rucket("serve", "--check", "-d", str(tmp_path))

    assert done.returncode == 2
    assert "`rucket serve` needs Linux" in done.stderr
