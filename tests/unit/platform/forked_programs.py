"""Runs the `engineless_*` programs, each of which needs its own process for Pulumi's state."""

import importlib
import json
import runpy
import sys

from tests.support.fork_server import run_forked
from tests.support.paths import REPOSITORY

_PACKAGE = "tests.unit.platform"


def run_engineless(name, *arguments):
    """Returns the JSON output of the module `engineless_NAME`."""
    command = [f"{_PACKAGE}.engineless_{name}", *map(str, arguments)]
    result = run_forked(f"{_PACKAGE}.forked_programs:load", command, cwd=REPOSITORY)
    assert result.returncode == 0, result.stderr
    return json.loads(result.stdout)


def load():
    """Imports what all programs share in the fork server, and returns the main function."""
    importlib.import_module(f"{_PACKAGE}.engineless_deployment")

    def main():
        sys.modules.pop(sys.argv[0], None)
        runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)

    return main
